//! The last operator of a view whose rows are not groups.

use super::current_rows::{CurrentRows, Lookup};
use super::key_index::KeyIndex;
use super::narrowing::narrowed;
use super::rows::{Row, StoredRows, rows_of};
use crate::expressions::sort_key::Direction;
use crate::expressions::window::duration;
use crate::operators::flow::{END, Input, Origin};
use crate::operators::group_by::wall_clock;
use crate::operators::node::{MAX_OUTPUT_BYTES, Node, Outcome};
use crate::operators::view_rows::Source;
use crate::values::record::HIDDEN;
use crate::values::struct_codec;
use hashbrown::HashSet;
use hstream_query::engine::SqlError;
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
    rows: StoredRows,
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
            rows: StoredRows::default(),
            order: Vec::new(),
            kept_fields: None,
        }
    }

    /// Withdraws the current row from the output of a copy.
    fn withdraw(&self, outcome: &mut Outcome) {
        if self.is_copy {
            outcome.rows.delete(self.rows.current_key());
        }
    }

    /// The fields that only `*` selects, in the order in which the rows have them.
    fn other_fields(&self) -> Vec<&str> {
        let mut known: HashSet<&str> = self.columns.iter().map(String::as_str).collect();
        let rows = self.rows.rows().flat_map(|row| struct_codec::members(row.fields));
        let names = rows.flatten().map(|(name, _)| name);
        names.filter(|name| !name.starts_with(HIDDEN) && known.insert(name)).collect()
    }
}

impl Node for View {
    fn step(&mut self, inputs: &[Input<'_>], outcome: &mut Outcome) -> Result<i64, SqlError> {
        let Some(input) = inputs.first() else { return Ok(END) };
        self.now = self.now.max(wall_clock()).max(if input.watermark == END { 0 } else { input.watermark });
        for _ in 0..*MAX_EVICTED {
            if !self.is_busy() {
                break;
            }
            self.rows.remove_oldest(&mut outcome.changes);
            self.withdraw(outcome);
        }
        for id in input.deleted {
            if let Some(known) = self.rows.seek(id) {
                self.rows.remove(known, &mut outcome.changes);
                self.withdraw(outcome);
            }
        }
        for (index, (row, origin)) in rows_of(input).enumerate() {
            match input.ids.get(index).map(|id| self.rows.seek(id)) {
                None => self.rows.append(row, self.now, &mut outcome.changes),
                Some(Some(known)) if self.rows.row(known) == row => continue,
                Some(known) => {
                    self.rows.set(known, row, &mut outcome.changes);
                }
            }
            if self.is_copy {
                let id = Some(self.rows.current_key());
                outcome.rows.push(id, origin, row.key, |out| out.extend_from_slice(row.fields));
            }
        }
        Ok(input.watermark)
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
        let due = self.rows.oldest()?.saturating_add(self.keep_ms?);
        Some(due.saturating_sub(self.now).try_into().unwrap_or(0))
    }

    fn restore(&mut self, key: &[u8], state: &[u8]) -> Result<bool, SqlError> {
        let number = self.rows.restore(key, state)?;
        let Row { key, fields } = self.rows.row(number);
        if let Some(fields) = self.kept_fields.as_ref().and_then(|kept| narrowed(fields, kept)) {
            let key = key.to_owned();
            self.rows.store(Some(number), Row { key: &key, fields: &fields });
        }
        Ok(true)
    }

    fn index_rows(&mut self, key: &[String]) {
        self.rows.index = Some(KeyIndex::new(key));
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
        columns.extend(self.columns.iter().map(String::as_str));
        let lookup = self.rows.index.as_ref().and_then(|index| {
            let key = index.columns().iter();
            let key =
                key.map(|(name, types)| Some((columns.iter().position(|column| column == name)?, *types)));
            Some((Lookup::ByIndex(index), key.collect::<Option<_>>()?))
        });
        Some(Box::new(CurrentRows {
            columns,
            has_all: self.has_all,
            rows: &self.rows,
            lookup,
            order: &self.order,
        }))
    }

    fn emit_current(&self, part: u32, time_ms: i64, outcome: &mut Outcome) -> Result<(), SqlError> {
        for (id, row) in self.rows.rows_in(part) {
            outcome
                .rows
                .push(Some(id), Origin::at(time_ms), row.key, |out| out.extend_from_slice(row.fields));
        }
        Ok(())
    }
}
