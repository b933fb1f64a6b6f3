//! Presents the groups of a view as the rows of a finite `SELECT`.

use super::closed_windows::ClosedWindows;
use super::eviction::Evicted;
use super::indexes::{EntryWriter, GroupIndexes, ViewGroups, closed_group, open_group};
use super::output::{GroupColumns, Output, Sink};
use super::state_schema::{StateSchema, group_id};
use super::table::Table;
use crate::expressions::Expression;
use crate::expressions::evaluator::MAX_CHUNK_ROWS;
use crate::expressions::window::Span;
use crate::logical::access_path::AccessPath;
use crate::logical::select::{Grouping, Item};
use crate::operators::failures::Failures;
use crate::operators::view_rows::{Key, RowVisitor, Source};
use crate::state::index::Index;
use crate::state::state_codec;
use crate::values::{Types, Value};
use chrono::Utc;
use hstream_query::engine::{Cause, IndexKey, SqlError};
use hstream_query::part_of;
use hstreamdb_proto::sql_error::Fault;
use std::cell::RefCell;
use std::ops::ControlFlow;

/// Each lookup passes over the keys of all closed windows.
const MAX_WINDOW_LOOKUPS: usize = 16;

/// The condition and select list of a view's query.
#[derive(Debug)]
pub(super) struct View {
    group_columns: GroupColumns,
    having: Option<Expression>,
    /// Name and expression of each view column.
    columns: Vec<(String, Expression)>,
    /// Whether only closed windows are visible.
    is_final: bool,
    /// Whether a read fails if any column or the condition fails for one of its groups.
    is_strict: bool,
    pub(super) indexes: GroupIndexes,
}

impl View {
    pub(super) fn new(grouping: &Grouping, items: &[Item], is_strict: bool) -> View {
        let columns = items.iter().filter_map(|item| match item {
            Item::Field(name, expression) => Some((name.clone(), expression.clone())),
            Item::All | Item::Key(_) => None,
        });
        View {
            group_columns: GroupColumns::new(grouping),
            having: grouping.having.as_ref().map(|(condition, _)| condition.clone()),
            columns: columns.collect(),
            is_final: grouping.is_final,
            is_strict,
            indexes: GroupIndexes::default(),
        }
    }

    /// See [`Operator::build_indexes`](hstream_query::engine::Operator::build_indexes).
    pub(super) fn build_indexes(&mut self, keys: &[IndexKey], groups: ViewGroups<'_>) -> bool {
        let column = |name: &String| Some(self.columns.iter().find(|column| column.0 == *name)?.1.clone());
        // An aggregate without GROUP BY has one row, which can lack a group.
        let writers = keys.iter().filter(|_| self.group_columns.first_aggregate > 0).filter_map(|key| {
            let columns = key.iter().map(column).collect::<Option<_>>()?;
            Some((key, EntryWriter::new(self.group_columns, self.having.as_ref(), columns, self.is_strict)?))
        });
        self.indexes.build(writers.collect(), groups)
    }

    pub(super) fn index_bytes(&self) -> usize {
        self.indexes.held_bytes()
    }

    pub(super) fn is_final(&self) -> bool {
        self.is_final
    }

    pub(super) fn names(&self) -> Vec<&str> {
        self.columns.iter().map(|(name, _)| name.as_str()).collect()
    }

    /// The columns with the `GROUP BY` values, if the view has them all.
    pub(super) fn key_columns(&self, max_lookups: usize) -> Option<Key> {
        let column =
            |by| self.columns.iter().position(|(_, expression)| *expression == Expression::Column(by));
        let columns: Vec<_> =
            (0..self.group_columns.by).map(|by| Some((column(by)?, Types::ANY))).collect::<Option<_>>()?;
        (!columns.is_empty()).then_some(Key { columns, max_lookups })
    }

    /// Returns the encoded group key if `equal` fixes every `GROUP BY` value, which allows a lookup instead of a scan.
    fn key(&self, equal: &[Option<&Value<'static>>]) -> Option<Vec<u8>> {
        let mut key = Vec::new();
        for by in 0..self.group_columns.by {
            let value = self.columns.iter().zip(equal).find_map(|((_, expression), value)| {
                value.filter(|_| *expression == Expression::Column(by))
            })?;
            state_codec::write(&mut key, value);
        }
        Some(key)
    }
}

/// A view and its current groups.
pub(super) struct ViewRows<'a> {
    pub(super) view: &'a View,
    pub(super) table: &'a Table,
    pub(super) evicted: &'a Evicted,
    pub(super) closed_windows: Option<&'a ClosedWindows>,
    pub(super) schema: &'a StateSchema,
    /// See [`Source::skipping_failures`].
    pub(super) skipped: Option<&'a RefCell<Failures>>,
}

impl<'a> ViewRows<'a> {
    fn is_visible(&self, group: u32) -> bool {
        !self.view.is_final && !self.evicted.is_partial(self.table.span(group).first)
    }

    /// Decodes the closed groups whose stored key is `wanted`, and passes them to `each` in small tables until it
    /// breaks.
    fn closed_groups(
        &self,
        wanted: impl Fn(&'a [u8]) -> bool,
        mut each: impl FnMut(&Table) -> Result<ControlFlow<()>, SqlError>,
    ) -> Result<(), SqlError> {
        let Some(closed_windows) = self.closed_windows else { return Ok(()) };
        let mut chunk = self.table.another();
        for (stored, state) in closed_windows.iter().filter(|(stored, _)| wanted(stored)) {
            chunk.restore(group_id(stored).ok_or_else(damaged)?, state, self.schema).ok_or_else(damaged)?;
            if chunk.len() == MAX_CHUNK_ROWS {
                if each(&chunk)?.is_break() {
                    return Ok(());
                }
                chunk = self.table.another();
            }
        }
        each(&chunk).map(drop)
    }

    /// Writes the rows of the groups in one state part.
    pub(super) fn emit_part(&self, part: u32, output: &Output, sink: &mut impl Sink) -> Result<(), SqlError> {
        let open: Vec<u32> = self.table.part(part).filter(|group| self.is_visible(*group)).collect();
        output.write(self.table, &open, sink)?;
        self.closed_groups(
            |stored| part_of(stored) == part,
            |chunk| output.write(chunk, &chunk.groups().collect::<Vec<_>>(), sink).map(ControlFlow::Continue),
        )
    }
}

fn damaged() -> SqlError {
    Cause::State.error("a closed window of this view cannot be decoded")
}

impl Source for ViewRows<'_> {
    fn columns(&self) -> Vec<&str> {
        self.view.names()
    }

    fn key(&self) -> Option<Key> {
        let has_closed = self.closed_windows.is_some_and(|closed| closed.iter().next().is_some());
        self.view.key_columns(if has_closed { MAX_WINDOW_LOOKUPS } else { usize::MAX })
    }

    fn skipping_failures<'s>(&'s self, skipped: &'s RefCell<Failures>) -> Option<Box<dyn Source + 's>> {
        Some(Box::new(ViewRows { skipped: Some(skipped), ..*self }))
    }

    fn indexes(&self) -> &[Index] {
        &self.view.indexes.indexes
    }

    fn scan_index(
        &self,
        needed: &[bool],
        path: &AccessPath,
        each: &mut RowVisitor<'_>,
    ) -> Result<(), SqlError> {
        let reader = RowReader::new(self, needed);
        let index = path.index.map(|index| &self.indexes()[index]);
        let mut ids =
            index.into_iter().flat_map(|index| path.ranges.iter().flat_map(|range| index.ids(range)));
        while let Some(id) = if path.is_descending { ids.next_back() } else { ids.next() } {
            let flow = match (open_group(id), self.closed_windows) {
                (None, Some(closed)) => {
                    let table = closed_group(id, closed, self.table, self.schema).ok_or_else(damaged)?;
                    reader.read(&table, table.groups(), each)?
                }
                (group, _) => reader.read(
                    self.table,
                    group.into_iter().filter(|group| self.is_visible(*group)),
                    each,
                )?,
            };
            if flow.is_break() {
                break;
            }
        }
        Ok(())
    }

    fn scan(
        &self,
        needed: &[bool],
        equal: &[Option<&Value<'static>>],
        each: &mut RowVisitor<'_>,
    ) -> Result<(), SqlError> {
        let view = self.view;
        let table = self.table;
        let reader = RowReader::new(self, needed);
        let key = view.key(equal);
        // An aggregate without GROUP BY has one row, also over no input.
        if view.group_columns.first_aggregate == 0 && table.len() == 0 {
            let mut empty = table.another();
            let group = empty.begin(empty.row(&[]), Span::default());
            return reader.read(&empty, [group].into_iter(), each).map(drop);
        }
        let is_visible = |group: &u32| self.is_visible(*group);
        let flow = match &key {
            _ if view.is_final => ControlFlow::Continue(()),
            Some(key) => reader.read(table, table.with_key(key).into_iter().filter(is_visible), each)?,
            None => reader.read(table, table.groups().filter(is_visible), each)?,
        };
        if flow.is_break() {
            return Ok(());
        }
        let values = |stored| Some(table.split_key(group_id(stored)?)?.1);
        self.closed_groups(
            |stored| key.is_none() || key.as_deref() == values(stored),
            |chunk| reader.read(chunk, chunk.groups(), each),
        )
    }
}

/// Evaluates the columns of a view that one read needs.
struct RowReader<'a> {
    group_columns: GroupColumns,
    /// The columns of a group that the expressions use.
    wanted: Vec<bool>,
    having: Option<Expression>,
    /// `None` for a column that the read does not need.
    expressions: Vec<Option<Expression>>,
    is_strict: bool,
    skipped: Option<&'a RefCell<Failures>>,
}

impl<'a> RowReader<'a> {
    fn new(&ViewRows { view, skipped, .. }: &ViewRows<'a>, needed: &[bool]) -> RowReader<'a> {
        let now = Utc::now();
        let having = view.having.clone().map(|condition| condition.at(now));
        let columns = view.columns.iter().zip(needed);
        let expressions: Vec<_> = columns
            .map(|((_, expression), is_needed)| {
                (*is_needed || view.is_strict).then(|| expression.clone().at(now))
            })
            .collect();
        let mut wanted = vec![false; view.group_columns.count];
        having.iter().chain(expressions.iter().flatten()).for_each(|expression| expression.mark(&mut wanted));
        RowReader {
            group_columns: view.group_columns,
            wanted,
            having,
            expressions,
            is_strict: view.is_strict,
            skipped,
        }
    }

    fn read(
        &self,
        table: &Table,
        groups: impl Iterator<Item = u32>,
        each: &mut RowVisitor<'_>,
    ) -> Result<ControlFlow<()>, SqlError> {
        let mut values = Vec::new();
        for group in groups {
            self.group_columns.read(table, group, &self.wanted, &mut values);
            let mut is_counted = false;
            let holds = self.having.as_ref().map_or(Ok(true), |condition| condition.holds(&values));
            if !holds.or_else(|why| self.failed(why, false, &mut is_counted))? {
                continue;
            }
            let mut row = smallvec::SmallVec::<[_; 8]>::with_capacity(self.expressions.len());
            for expression in &self.expressions {
                let value =
                    expression.as_ref().map_or(Ok(Value::Null), |expression| expression.evaluate(&values));
                row.push(value.or_else(|why| self.failed(why, Value::Null, &mut is_counted))?);
            }
            if each(&row).is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Returns the value of a failed expression in the default mode.
    fn failed<T>(&self, why: Fault, default: T, is_counted: &mut bool) -> Result<T, SqlError> {
        if self.is_strict && !std::mem::replace(is_counted, true) {
            let why = why.about("a group of this strict view fails");
            let Some(mut skipped) = self.skipped.map(RefCell::borrow_mut) else {
                return Err(Cause::Evaluation.error(why));
            };
            skipped.next_row();
            skipped.add("failed group", why);
        }
        Ok(default)
    }
}
