//! A table of counters. The record or statement `k+2` adds to the counter `k`, and `k=2` sets it. While the key `!`
//! exists, a truncation is unfinished, and each step removes one row.

use crate::engine::{
    Applied, ChangeError, Context, Effects, Execution, KeyedRow, Operator, Output, Query, RowSet,
    RowSnapshot, Rows, SqlError, Step, TableOperator, TableStatement,
};
use crate::{RowChange, part_of};
use bytes::Bytes;
use hstreamdb_proto::api::HStreamRecord;
use prost::Message as _;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Decimal numbers by key.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Counters(pub BTreeMap<Bytes, Bytes>);

impl Counters {
    pub fn get(&self, key: &[u8]) -> u64 {
        self.0.get(key).map_or(0, |value| str::from_utf8(value).unwrap().parse().unwrap())
    }

    /// Returns the key and its old value.
    pub fn apply(&mut self, text: &str) -> (Bytes, Option<Bytes>) {
        let key = Bytes::from(text[..1].to_owned());
        let value = text[2..].parse::<u64>().unwrap() + if &text[1..2] == "+" { self.get(&key) } else { 0 };
        (key.clone(), self.0.insert(key, value.to_string().into()))
    }
}

impl RowSnapshot for Counters {
    fn held_bytes(&self) -> usize {
        0
    }

    fn pinned_bytes(&self) -> usize {
        0
    }

    fn page(&self, _: &[u8], _: usize) -> Vec<KeyedRow> {
        self.0.clone().into_iter().map(|(key, fields)| KeyedRow { key, fields }).collect()
    }

    fn select(&self, _: &Query, _: &Context, _: usize) -> Result<Box<dyn RowSet>, SqlError> {
        unreachable!()
    }
}

#[derive(Default)]
pub struct CounterTable {
    rows: Counters,
    is_row_by_row: bool,
    records: bool,
    step: Step,
    effects: Effects,
}

impl CounterTable {
    pub fn row_by_row() -> CounterTable {
        CounterTable { is_row_by_row: true, ..CounterTable::default() }
    }

    /// Returns the echo of a change that has an effect.
    fn apply(&mut self, text: &str, time_ms: u64) -> Option<Output> {
        let (key, old) = self.rows.apply(text);
        let new = Some(self.rows.0[&key].clone()).filter(|new| Some(new) != old.as_ref())?;
        let change = RowChange { key: &key, old: old.as_deref(), new: Some(&new) };
        if self.records {
            self.effects.changes.push(time_ms, change);
        }
        self.step.changes.push((key.clone(), Some(new.clone())));
        self.echo(change).ok()
    }
}

impl Operator for CounterTable {
    fn restore(&mut self, key: &[u8], state: &[u8]) -> Result<bool, SqlError> {
        self.replay(key, Some(state)).map(|_| true)
    }

    fn step(&mut self, rows: &[Rows<'_>], _: u64) -> Result<Step, SqlError> {
        if self.is_truncating() {
            self.rows.0.pop_last();
        }
        for batch in rows {
            for record in batch.records {
                let text = HStreamRecord::decode(record.clone()).unwrap().payload;
                self.apply(str::from_utf8(&text).unwrap(), batch.time_ms);
            }
        }
        Ok(std::mem::take(&mut self.step))
    }

    fn max_step_rows(&self) -> usize {
        if self.is_row_by_row { 1 } else { usize::MAX }
    }

    fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        self.rows.0.iter().filter(|(key, _)| part_of(key) == part).for_each(|(key, value)| each(key, value));
    }

    fn table(&mut self) -> Option<&mut dyn TableOperator> {
        Some(self)
    }

    fn rows(&self) -> Option<Arc<dyn RowSnapshot>> {
        Some(Arc::new(self.rows.clone()))
    }

    fn held_bytes(&self) -> usize {
        0
    }
}

impl TableOperator for CounterTable {
    fn record_changes(&mut self, records: bool) {
        self.records = records;
    }

    fn take_effects(&mut self) -> Effects {
        std::mem::take(&mut self.effects)
    }

    /// The row count is the new value.
    fn execute(
        &mut self,
        statement: &TableStatement,
        execution: &Execution<'_>,
    ) -> Result<Applied, ChangeError> {
        let text: &String = statement.bound.downcast_ref().unwrap();
        let echo = self.apply(text, execution.time_ms);
        self.effects.echoes.extend(echo);
        Ok(Applied { row_count: self.rows.get(&text.as_bytes()[..1]), ..Applied::default() })
    }

    fn is_truncating(&self) -> bool {
        self.rows.0.contains_key(&b"!"[..])
    }

    fn has_unfinished_change(&self) -> bool {
        self.is_truncating()
    }

    fn is_current_row(&self, key: &[u8], state: &[u8]) -> bool {
        self.rows.0.get(key).is_some_and(|row| row[..] == *state)
    }

    fn part_without_rows(&self, _: u32, _: &mut dyn FnMut(&[u8], &[u8])) {}

    fn uncommitted_bytes(&self) -> usize {
        0
    }

    fn echo(&self, change: RowChange<'_>) -> Result<Output, SqlError> {
        let record =
            HStreamRecord { header: None, payload: [change.key, b"=", change.new.unwrap()].concat().into() };
        Ok(Output { key: String::from_utf8_lossy(change.key).into(), record: record.encode_to_vec().into() })
    }

    fn replay(&mut self, key: &[u8], state: Option<&[u8]>) -> Result<bool, SqlError> {
        Ok(self.rows.0.insert(key.to_vec().into(), state.unwrap().to_vec().into()).is_some())
    }
}
