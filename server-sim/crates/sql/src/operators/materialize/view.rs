//! The last operator of a view whose rows are not groups.

use super::kept_rows::KeptRows;
use super::narrowing::narrowed;
use super::rows::{BY_ID, BY_NUMBER, Row, rows_of};
use crate::expressions::sort_key::Direction;
use crate::expressions::window::duration;
use crate::operators::current_rows::CurrentRows;
use crate::operators::flow::{END, Input, Origin};
use crate::operators::group_by::wall_clock;
use crate::operators::node::{InterimRows, MAX_OUTPUT_BYTES, Node, Outcome};
use crate::operators::view_rows::Source;
use crate::state::index::Index;
use crate::values::record::HIDDEN;
use hashbrown::HashSet;
use hstream_query::engine::{IndexKey, SqlError};
use std::sync::LazyLock;

/// Maximum number of rows that one step evicts.
static MAX_EVICTED: LazyLock<usize> = LazyLock::new(|| *MAX_OUTPUT_BYTES / 64);

pub(super) struct View {
    columns: Vec<String>,
    has_all: bool,
    /// Whether it emits its changes. The id of a row is then its state key.
    is_copy: bool,
    /// How long a row of an append-only input is kept.
    keep_ms: Option<i64>,
    /// The wall-clock time of the last step.
    now: i64,
    rows: KeptRows,
    /// The number of the next row without an id.
    next_number: u64,
    /// See [`CurrentRows::order`].
    pub(super) order: Vec<Direction>,
    /// See [`Node::narrow`].
    kept_fields: Option<Vec<String>>,
}

impl View {
    pub(super) fn new(columns: Vec<String>, has_all: bool, is_copy: bool, keep_ms: Option<i64>) -> View {
        View {
            columns,
            has_all,
            is_copy,
            keep_ms,
            now: 0,
            rows: KeptRows::default(),
            next_number: 0,
            order: Vec::new(),
            kept_fields: None,
        }
    }

    fn set(&mut self, key: &[u8], row: Row<'_>, origin: Origin, outcome: &mut Outcome) {
        if self.is_copy
            && let Some(old) = self.rows.store.get(key)
        {
            let fields = old.fields();
            if row == (Row { key: old.partition_key(), fields: &fields }) {
                return;
            }
            outcome.rows.push_old(key, old.partition_key(), |out| out.extend_from_slice(&fields));
        }
        if self.rows.set(key, row) {
            outcome.changes.set(|out| out.extend_from_slice(key), |out| row.write(out));
        }
        if self.is_copy {
            outcome.rows.push(Some(key), origin, row.key, |out| out.extend_from_slice(row.fields));
        }
    }

    fn remove(&mut self, key: &[u8], outcome: &mut Outcome) {
        if self.is_copy
            && let Some(old) = self.rows.store.get(key)
        {
            outcome.rows.push_old(key, old.partition_key(), |out| old.write_fields(out));
            outcome.rows.delete(key);
        }
        if self.rows.remove(key) {
            outcome.changes.remove(|out| out.extend_from_slice(key));
        }
    }

    /// The state key of the next row to evict, and the time until then.
    fn next_eviction(&self) -> Option<(&[u8], u64)> {
        let keep_ms = self.keep_ms?;
        let (row, time) = self.rows.oldest()?;
        Some((row.key, time.saturating_add(keep_ms).saturating_sub(self.now).try_into().unwrap_or(0)))
    }

    /// The fields that only `*` selects, in the order in which the rows have them.
    fn other_fields(&self) -> Vec<String> {
        let mut known: HashSet<&[u8]> = self.columns.iter().map(String::as_bytes).collect();
        let names = self.rows.store.iter().flat_map(|row| row.each_field()).map(|field| field.name);
        let names =
            names.filter(|name| known.insert(name)).map(|name| String::from_utf8_lossy(name).into_owned());
        names.filter(|name| !name.starts_with(HIDDEN)).collect()
    }
}

/// Replaces `key` with a state key.
fn state_key<'k>(key: &'k mut Vec<u8>, kind: u8, rest: &[u8]) -> &'k [u8] {
    key.clear();
    key.push(kind);
    key.extend_from_slice(rest);
    key
}

impl Node for View {
    fn step(&mut self, inputs: &[Input<'_>], outcome: &mut Outcome) -> Result<i64, SqlError> {
        let Some(input) = inputs.first() else { return Ok(END) };
        self.now = self.now.max(wall_clock()).max(if input.watermark == END { 0 } else { input.watermark });
        let mut key = Vec::new();
        for _ in 0..*MAX_EVICTED {
            let Some((oldest, 0)) = self.next_eviction() else { break };
            oldest.clone_into(&mut key);
            self.remove(&key, outcome);
        }
        input.deleted.iter().for_each(|id| self.remove(state_key(&mut key, BY_ID, id), outcome));
        for (index, (row, origin)) in rows_of(input).enumerate() {
            let key = match input.ids.get(index) {
                Some(id) => state_key(&mut key, BY_ID, id),
                None => {
                    let number_and_time = [self.next_number.to_be_bytes(), self.now.to_be_bytes()];
                    self.next_number += 1;
                    state_key(&mut key, BY_NUMBER, number_and_time.as_flattened())
                }
            };
            self.set(key, row, origin, outcome);
        }
        Ok(input.watermark)
    }

    fn emits_old_rows(&self) -> bool {
        self.is_copy && self.keep_ms.is_none()
    }

    fn interim_rows(&self, of_inputs: InterimRows) -> InterimRows {
        of_inputs
    }

    fn describe(&self) -> Vec<String> {
        let what = if self.is_copy { "Keeps a copy of each current row" } else { "Stores each current row" };
        let eviction = self.keep_ms.map(|keep| format!("Evicts a row after {}.", duration(keep)));
        [format!("{what} of the view.")].into_iter().chain(eviction).collect()
    }

    fn is_busy(&self) -> bool {
        self.wait_ms() == Some(0)
    }

    fn wait_ms(&self) -> Option<u64> {
        self.next_eviction().map(|(_, wait_ms)| wait_ms)
    }

    fn restore(&mut self, key: &[u8], state: &[u8]) -> Result<bool, SqlError> {
        let (row, next_number) = Row::restored(key, state)?;
        self.next_number = next_number.unwrap_or(self.next_number);
        let narrow = self.kept_fields.as_ref().and_then(|kept| narrowed(row.fields, kept));
        self.rows.set(key, Row { fields: narrow.as_deref().unwrap_or(row.fields), ..row });
        Ok(true)
    }

    fn replayed_prefix(&self) -> Option<Vec<u8>> {
        Some(vec![BY_ID])
    }

    fn replay_row(&mut self, key: &[u8], state: Option<&[u8]>) -> Result<bool, SqlError> {
        let Some(state) = state else { return Ok(self.rows.remove(key)) };
        let before = self.rows.store.len();
        self.rows.set(key, Row::restored(key, state)?.0);
        Ok(self.rows.store.len() == before)
    }

    fn index_rows(&mut self, key: &[String]) {
        self.rows.store.index_key(key);
    }

    fn build_indexes(&mut self, keys: &[IndexKey]) -> bool {
        self.rows.store.build_indexes(keys)
    }

    fn narrow(&mut self, _: &[String]) {
        self.kept_fields = (!self.has_all).then(|| self.columns.clone());
    }

    fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        self.rows.part(part, each);
    }

    fn held_bytes(&self) -> usize {
        self.rows.held_bytes()
    }

    fn memory_advice(&self) -> String {
        let option = if self.rows.oldest().is_some() { "KEEP" } else { "TTL" };
        format!("remove old rows sooner using WITH ({option} = …), or select fewer rows or columns")
    }

    fn view_rows(&self) -> Option<Box<dyn Source + '_>> {
        let mut columns = if self.has_all { self.other_fields() } else { Vec::new() };
        columns.extend_from_slice(&self.columns);
        let key = self.rows.store.key_index().into_iter().flat_map(Index::typed_columns);
        let key =
            key.map_while(|(name, types)| Some((columns.iter().position(|column| column == name)?, types)));
        Some(Box::new(CurrentRows {
            key: key.collect(),
            columns,
            has_all: self.has_all,
            rows: self.rows.store.clone(),
            order: self.order.clone(),
            notes: None,
        }))
    }

    fn emit_current(&self, part: u32, time_ms: i64, outcome: &mut Outcome) -> Result<(), SqlError> {
        for row in self.rows.store.part(part) {
            outcome
                .rows
                .push(Some(row.key), Origin::at(time_ms), row.partition_key(), |out| row.write_fields(out));
        }
        Ok(())
    }
}
