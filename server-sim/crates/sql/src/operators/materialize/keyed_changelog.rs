//! A changelog for a reader that keeps one row for each value of `CHANGE_KEY`, such as a sink.
//!
//! An update of the key is a deletion and an insertion. Several rows can have keys with the same text. The reader then
//! has the one that changed last, so a deletion is followed by the last one that remains.
//!
//! | key | state |
//! | --- | --- |
//! | 1, row id | the number of the row's last change among those of its key, the length-prefixed record key, the fields |

use super::changelog::emit;
use super::row_table::RowTable;
use super::rows::{Row, rows_of};
use crate::operators::flow::{Input, Origin};
use crate::operators::node::{Node, Outcome};
use crate::operators::results::unreadable_state;
use crate::state::changes::Changes;
use crate::state::state_codec::{self, text, write_sized};
use crate::values::Value;
use crate::values::struct_codec::{self, varint, write_varint};
use hashbrown::HashSet;
use hstream_query::engine::SqlError;
use std::collections::BTreeMap;
use xxhash_rust::xxh3::xxh3_128;

const ROW: u8 = 1;
/// The memory of an entry of [`KeyedChangelog::by_key`].
const INDEX_BYTES: usize = 48;

/// The hash of the texts of a key's values. It is not stored.
type KeyHash = [u8; 16];

pub(super) struct KeyedChangelog {
    column: String,
    key: Vec<String>,
    rows: RowTable,
    /// The rows by their key and the number of their last change.
    by_key: BTreeMap<(KeyHash, u64), u32>,
}

fn parse(mut state: &[u8]) -> Option<(u64, Row<'_>)> {
    Some((varint(&mut state)?, Row { key: text(&mut state)?, fields: state }))
}

impl KeyedChangelog {
    pub(super) fn new(column: String, key: Vec<String>) -> KeyedChangelog {
        KeyedChangelog { column, key, rows: RowTable::default(), by_key: BTreeMap::new() }
    }

    fn values<'r>(&self, row: Row<'r>) -> impl Iterator<Item = Value<'r>> {
        self.key.iter().map(move |column| {
            let fields = struct_codec::entries(row.fields).map_while(|entry| entry);
            let field = fields.filter(|(name, _)| *name == column.as_bytes()).last();
            field.and_then(|(_, value)| struct_codec::read(value)).unwrap_or(Value::Null)
        })
    }

    fn hash(&self, row: Row<'_>) -> KeyHash {
        let mut texts = Vec::new();
        let mut encoded = Vec::new();
        for value in self.values(row) {
            // This gives equal numbers the same text.
            encoded.clear();
            state_codec::write(&mut encoded, &value);
            let value = state_codec::read(&mut &encoded[..]).unwrap_or(Value::Null);
            write_sized(&mut texts, value.to_text().as_bytes());
        }
        xxh3_128(&texts).to_be_bytes()
    }

    fn find(&self, id: &[u8]) -> Option<u32> {
        self.rows.find(&[&[ROW], id].concat())
    }

    fn row(&self, number: u32) -> (u64, Row<'_>) {
        parse(self.rows.entry(number).1).unwrap_or_default()
    }

    fn latest(&self, hash: KeyHash) -> Option<(u64, Row<'_>)> {
        self.by_key.range((hash, 0)..=(hash, u64::MAX)).next_back().map(|(_, number)| self.row(*number))
    }

    /// Removes a row from memory.
    fn forget(&mut self, number: u32) -> KeyHash {
        let (change, row) = self.row(number);
        let hash = self.hash(row);
        self.by_key.remove(&(hash, change));
        self.rows.remove(number);
        hash
    }

    fn remove(&mut self, number: u32, changes: &mut Changes) -> KeyHash {
        changes.remove(|out| out.extend_from_slice(self.rows.entry(number).0));
        self.forget(number)
    }

    fn insert(&mut self, id: &[u8], row: Row<'_>, changes: &mut Changes) -> KeyHash {
        let hash = self.hash(row);
        let key = [&[ROW], id].concat();
        let mut state = Vec::new();
        let change = self.latest(hash).map_or(0, |(change, _)| change.saturating_add(1));
        write_varint(&mut state, change);
        write_sized(&mut state, row.key.as_bytes());
        state.extend_from_slice(row.fields);
        self.by_key.insert((hash, change), self.rows.insert(&key, &state, ()));
        changes.set(|out| out.extend_from_slice(&key), |out| out.extend_from_slice(&state));
        hash
    }
}

impl Node for KeyedChangelog {
    fn step(&mut self, inputs: &[Input<'_>], outcome: &mut Outcome) -> Result<i64, SqlError> {
        let input = &inputs[0];
        let Outcome { rows: output, changes, .. } = outcome;
        let now = Origin::at(input.watermark);
        let mut vacated = Vec::new();
        let mut upserts = Vec::new();
        for id in input.deleted {
            if let Some(known) = self.find(id) {
                emit(&self.column, "delete", self.row(known).1, now, output);
                vacated.push(self.remove(known, changes));
            }
        }
        for ((row, origin), id) in rows_of(input).zip(input.ids) {
            let change = match self.find(id).map(|known| (known, self.row(known).1)) {
                None => "insert",
                Some((_, old)) if old == row => continue,
                Some((known, old)) if old.key == row.key && self.values(old).eq(self.values(row)) => {
                    self.forget(known);
                    "update"
                }
                Some((known, old)) => {
                    emit(&self.column, "delete", old, origin, output);
                    vacated.push(self.forget(known));
                    "insert"
                }
            };
            upserts.push((change, id, row, origin));
        }
        let mut written = HashSet::new();
        for (change, id, row, origin) in upserts {
            emit(&self.column, change, row, origin, output);
            written.insert(self.insert(id, row, changes));
        }
        for (_, row) in
            vacated.into_iter().filter(|hash| written.insert(*hash)).filter_map(|hash| self.latest(hash))
        {
            emit(&self.column, "update", row, now, output);
        }
        for id in input.settled {
            if let Some(known) = self.find(id) {
                self.remove(known, changes);
            }
        }
        Ok(input.watermark)
    }

    fn describe(&self) -> Vec<String> {
        let column = &self.column;
        let key = self.key.join(", ");
        vec![
            format!("Adds the column {column} with insert, update or delete, by the key {key}."),
            "Keeps the last version of each result that can still change.".to_owned(),
        ]
    }

    fn restore(&mut self, key: &[u8], state: &[u8]) -> Result<bool, SqlError> {
        let (change, row) =
            parse(state).filter(|_| key.first() == Some(&ROW)).ok_or_else(unreadable_state)?;
        self.by_key.insert((self.hash(row), change), self.rows.insert(key, state, ()));
        Ok(true)
    }

    fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        self.rows.part(part).for_each(|(key, state)| each(key, state));
    }

    fn emit_current(&self, part: u32, time_ms: i64, outcome: &mut Outcome) -> Result<(), SqlError> {
        for (_, row) in self.rows.part(part).filter_map(|(_, state)| parse(state)) {
            emit(&self.column, "insert", row, Origin::at(time_ms), &mut outcome.rows);
        }
        Ok(())
    }

    fn held_bytes(&self) -> usize {
        self.rows.held_bytes() + self.by_key.len() * INDEX_BYTES
    }
}
