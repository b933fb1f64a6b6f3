//! Collects the keys of one side of a finite join, so that the other side can be read by key.

use super::columns::narrow;
use crate::expressions::Expression;
use crate::logical::equalities::MAX_CANDIDATES;
use crate::operators::flow::{END, Input};
use crate::operators::node::{Node, Outcome};
use crate::operators::results::Results;
use crate::operators::scan::Scan;
use crate::state::key_set::KeySet;
use crate::state::state_codec;
use crate::values::Value;
use crate::values::record::{Column, Records};
use hstream_query::engine::SqlError;
use std::sync::{Arc, OnceLock, Weak};

const MAX_KEY_BYTES: usize = 1 << 20;

/// Receives the distinct values other than NULL when the side ends, unless they are too many. Dropping it ends the
/// collection.
pub(crate) type JoinKeys = Arc<OnceLock<Vec<Value<'static>>>>;

/// Reads the same rows as the join, and has no output.
pub(crate) struct KeyCollector {
    scan: Scan,
    seen: KeySet,
    values: Vec<Value<'static>>,
    result: Weak<OnceLock<Vec<Value<'static>>>>,
}

impl KeyCollector {
    pub(crate) fn new(columns: &[Column], key: Expression, result: &JoinKeys) -> KeyCollector {
        let mut expressions = vec![key];
        let scan = Scan::new(&narrow(columns, &mut expressions), None, expressions);
        KeyCollector { scan, seen: KeySet::default(), values: Vec::new(), result: Arc::downgrade(result) }
    }
}

impl Node for KeyCollector {
    fn step(&mut self, inputs: &[Input<'_>], _: &mut Outcome) -> Result<i64, SqlError> {
        let (Some(input), Some(result)) = (inputs.first(), self.result.upgrade()) else { return Ok(END) };
        let KeyCollector { scan, seen, values, .. } = &mut *self;
        let mut key = Vec::new();
        if !input.batches.is_empty() {
            // The join reports the errors.
            scan.read(
                &Records::read(input.batches, None, |_, _| ()),
                &mut Results::default(),
                |evaluated, _| {
                    for value in (0..evaluated.rows.len()).map(|row| evaluated.result(0, row)) {
                        key.clear();
                        state_codec::write(&mut key, &value);
                        if !value.is_null() && seen.insert(&key).1 {
                            values.push(value.into_owned());
                        }
                    }
                    Ok(())
                },
            )?;
        }
        if values.len() <= MAX_CANDIDATES && seen.held_bytes() <= MAX_KEY_BYTES {
            if input.watermark != END {
                return Ok(input.watermark);
            }
            let _ = result.set(std::mem::take(values));
        }
        (self.seen, self.values, self.result) = Default::default();
        Ok(END)
    }

    fn describe(&self) -> Vec<String> {
        vec!["Collects the keys by which the other side of the join is read.".to_owned()]
    }

    fn held_bytes(&self) -> usize {
        2 * self.seen.held_bytes()
    }
}
