//! Computes each row's encoded group key and time.

use crate::expressions::evaluator::Evaluated;
use crate::operators::results::Refusal;
use crate::state::state_codec;
use crate::values::Value;
use hashbrown::DefaultHashBuilder;
use hstream_query::engine::StateFormat;
use std::hash::BuildHasher as _;

/// Maximum size of the encoded `GROUP BY` values.
const MAX_KEY_BYTES: usize = 64 << 10;

/// The group keys and times of a chunk of rows.
#[derive(Debug, Clone)]
pub(super) struct Rows {
    format: StateFormat,
    labels_decimals: bool,
    hasher: DefaultHashBuilder,
    /// The concatenated keys.
    keys: Vec<u8>,
    /// End offset and hash of each key, and the row's time. `None` for a dropped row.
    rows: Vec<Option<(usize, u64, i64)>>,
}

/// The group key and time of one row.
#[derive(Debug, Clone, Copy)]
pub(super) struct Row<'a> {
    pub(super) hash: u64,
    pub(super) key: &'a [u8],
    /// Milliseconds since 1970.
    pub(super) time: i64,
}

impl Rows {
    pub(super) fn new(format: StateFormat) -> Rows {
        Rows {
            format,
            labels_decimals: false,
            hasher: DefaultHashBuilder::default(),
            keys: Vec::new(),
            rows: Vec::new(),
        }
    }

    /// Sets whether a DECIMAL in a key is written with [`state_codec::write_labelled`].
    pub(super) fn with_labelled_decimals(self, labels_decimals: bool) -> Rows {
        Rows { labels_decimals, ..self }
    }

    pub(super) fn hasher(&self) -> &DefaultHashBuilder {
        &self.hasher
    }

    /// Reads rows whose first expressions are the `GROUP BY` values. `time` returns the time of the row at an index.
    /// Dropped rows are reported to `failed`.
    pub(super) fn read(
        &mut self,
        evaluated: &Evaluated<'_>,
        by: usize,
        mut time: impl FnMut(usize) -> Result<i64, Refusal>,
        mut failed: impl FnMut(usize, Refusal),
    ) {
        self.keys.clear();
        self.rows.clear();
        for index in 0..evaluated.rows.len() {
            let start = self.keys.len();
            for column in 0..by {
                match evaluated.stored(column, index) {
                    Value::Decimal(number) if self.labels_decimals => {
                        state_codec::write_labelled(&mut self.keys, *number)
                    }
                    value => state_codec::write_as(&mut self.keys, value, self.format),
                }
            }
            let key = self.keys.get(start..).unwrap_or_default();
            let time = match key.len() {
                ..=MAX_KEY_BYTES => time(index),
                bytes => {
                    Err(("too long for a group", format!("the values of GROUP BY have {bytes} bytes").into()))
                }
            };
            self.rows.push(match time {
                Ok(time) => Some((self.keys.len(), 0, time)),
                Err(refusal) => {
                    failed(index, refusal);
                    self.keys.truncate(start);
                    None
                }
            });
        }
        // Hashing a key right after writing it would stall on the pending stores.
        let mut start = 0;
        for (end, hash, _) in self.rows.iter_mut().flatten() {
            *hash = self.hasher.hash_one(self.keys.get(start..*end).unwrap_or_default());
            start = *end;
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Option<Row<'_>>> {
        let mut start = 0;
        self.rows.iter().map(move |row| {
            let (end, hash, time) = (*row)?;
            let key = self.keys.get(start..end).unwrap_or_default();
            start = end;
            Some(Row { hash, key, time })
        })
    }
}
