//! Groups an updating input. The state is the input rows, from which the aggregates are computed.
//!
//! | key | state |
//! | --- | --- |
//! | 0 | the [`StateSchema`] |
//! | 3, generation, row id | arrival number, length-prefixed `GROUP BY` values, the inputs of each aggregate as a numbered state |
//! | 4, generation, `GROUP BY` values | the time of the group's last row; only with a TTL |

mod aggregation;
mod tree;
mod writer;

use super::flow_sink::{FlowKind, FlowSink, only, step_time};
use super::identity::IdentityOf;
use super::indexes::ViewGroups;
use super::options::{describe_groups, describe_having, describe_time};
use super::output::Output;
use super::rows::Rows;
use super::state_schema::{GROUP_TIME, INPUT_ROW, SCHEMA, StateSchema};
use super::table::Table;
use super::view::{View, ViewRows};
use super::window::Windows;
use super::{MAX_EXPIRED, input};
use crate::expressions::window::Span;
use crate::logical::access_path::AccessPath;
use crate::logical::operator_plans::Role;
use crate::logical::select::Select;
use crate::operators::failures::Failures;
use crate::operators::flow::{END, Input};
use crate::operators::node::{Node, Outcome};
use crate::operators::results::{NO_ROW, unreadable_state};
use crate::operators::scan::Scan;
use crate::operators::view_rows::{Key, RowVisitor, Source};
use crate::state::changes::Changes;
use crate::state::index::Index;
use crate::state::state_codec::{signed, write_signed};
use crate::values::Value;
use crate::values::record::Records;
use aggregation::{Aggregation, InputRow, InputRows};
use hstream_query::engine::{IndexKey, SqlError, StateFormat};
use hstream_query::part_of;
use std::cell::{Cell, Ref, RefCell};
use writer::Writer;

/// The operator for aggregates over rows that can change.
pub(crate) struct UpdatingGroups {
    role: Role,
    scan: Scan,
    /// It stays empty. Each step fills a copy.
    keys: Rows,
    /// The number of inputs of each aggregate.
    input_counts: Vec<usize>,
    schema: StateSchema,
    rows: InputRows,
    /// A view can be read before its first step. The read then computes the aggregates of the restored rows.
    aggregation: RefCell<Aggregation>,
    is_restoring: Cell<bool>,
    last_arrival: u64,
    has_ttl: bool,
    /// Whether restored groups may lack the time of their last row, because the TTL is new.
    may_be_undated: bool,
    windows: Windows,
    output: Output,
    view: Option<View>,
    description: Vec<String>,
    /// The time of the last step's results.
    time_ms: i64,
    /// The input watermark of the last step, by which groups expire.
    now: i64,
}

impl UpdatingGroups {
    /// The query must have a grouping without a window.
    pub(crate) fn new(mut select: Select, role: Role, identity_of: IdentityOf) -> UpdatingGroups {
        let grouping = select.grouping.take().unwrap_or_default();
        let keys = Rows::new(StateFormat::Exact);
        let mut description = describe_groups(&grouping);
        description.push("Keeps the aggregate inputs of each current input row.".to_owned());
        description.extend(describe_time(&grouping, false).into_iter().chain(describe_having(&grouping)));
        let schema = StateSchema::new(&grouping, StateFormat::Exact, identity_of);
        let mut aggregation = Aggregation::new(&grouping, keys.hasher().clone());
        aggregation.table.set_prefix(schema.key(GROUP_TIME));
        UpdatingGroups {
            role,
            scan: input::scan(&select, &grouping),
            input_counts: grouping.aggregates.iter().map(|aggregate| aggregate.inputs.len()).collect(),
            schema,
            rows: InputRows::default(),
            aggregation: aggregation.into(),
            keys,
            is_restoring: false.into(),
            last_arrival: 0,
            has_ttl: grouping.ttl.is_some(),
            may_be_undated: false,
            windows: Windows::new(None, 0, grouping.ttl),
            view: matches!(role, Role::View | Role::ViewCopy)
                .then(|| View::new(&grouping, &select.items, select.rules.strict)),
            output: Output::new(&grouping, select.items),
            description,
            time_ms: 0,
            now: 0,
        }
    }

    /// Returns the groups, after computing the aggregates of restored rows.
    fn current(&self) -> Ref<'_, Aggregation> {
        if self.is_restoring.take() {
            let mut aggregation = self.aggregation.borrow_mut();
            let (groups, _) = aggregation.table.take_changed();
            groups.into_iter().for_each(|group| aggregation.refresh(group, &self.rows, &self.schema));
        }
        self.aggregation.borrow()
    }

    fn view_groups(&mut self) -> Option<(&mut View, ViewGroups<'_>)> {
        let groups =
            ViewGroups { table: &mut self.aggregation.get_mut().table, closed: None, schema: &self.schema };
        Some((self.view.as_mut()?, groups))
    }

    /// Returns whether an entry is still needed, or `None` if it cannot be decoded.
    fn restore_entry(&mut self, key: &[u8], mut state: &[u8]) -> Option<bool> {
        let aggregation = self.aggregation.get_mut();
        if key == [SCHEMA] {
            self.schema.restore(state)?;
            aggregation.table.set_prefix(self.schema.key(GROUP_TIME));
            return Some(true);
        }
        match self.schema.split(key)? {
            (true, INPUT_ROW, _) => {
                let input = InputRow::parse(state)?;
                let group = aggregation.table.group(aggregation.table.row(input.key), Span::default());
                aggregation.add(group, (input, &self.schema), |_, _| ())?;
                let row = self.rows.insert(key, state, group);
                aggregation.link(group, &self.rows, row);
                self.last_arrival =
                    self.last_arrival.max(input.arrival.checked_add(1).map(|_| input.arrival)?);
                self.may_be_undated = self.has_ttl;
                self.is_restoring.set(true);
                Some(true)
            }
            (true, GROUP_TIME, by) if self.has_ttl => {
                let Some(group) = aggregation.table.with_key(by).pop() else { return Some(false) };
                let span = Span::at(signed(&mut state)?);
                aggregation.table.widen(group, span);
                self.windows.expect(span);
                Some(true)
            }
            _ => Some(false),
        }
    }

    /// Applies the changes of the input.
    fn apply(
        &mut self,
        input: &Input<'_>,
        Outcome { changes, errors, .. }: &mut Outcome,
    ) -> Result<(), SqlError> {
        let UpdatingGroups { scan, keys, schema, input_counts, rows, last_arrival, windows, .. } = self;
        let mut keys = keys.clone();
        let aggregation = self.aggregation.get_mut();
        let has_ttl = self.has_ttl;
        let key = schema.key(INPUT_ROW);
        let prefix_bytes = key.len();
        let state = Vec::new();
        let mut writer = Writer {
            schema,
            input_counts,
            rows,
            aggregation,
            last_arrival,
            has_ttl,
            changes,
            key,
            prefix_bytes,
            state,
        };
        input.deleted.iter().for_each(|id| writer.delete(id));

        scan.refresh_now();
        let records = Records::read(input.batches, None, |row, why| errors.leave_out(NO_ROW, row, why));
        let mut is_accepted = vec![false; input.ids.len()];
        scan.read(&records, errors, |evaluated, errors| {
            let time = |index: usize| Ok(i64::try_from(records.time_ms(evaluated.rows[index])).unwrap_or(0));
            keys.read(evaluated, schema.key_count(), time, |index, (reason, why)| {
                errors.leave_out_row(reason, (&records, evaluated.rows[index]), why);
            });
            for (index, (key, row)) in keys.iter().zip(&evaluated.rows).enumerate() {
                let Some((key, id)) = key.zip(input.ids.get(*row)) else { continue };
                is_accepted[*row] = true;
                windows.expect(Span::at(key.time));
                writer.encode(key.key, evaluated, index);
                writer.upsert(id, key, |aggregate, why| {
                    let why = why.about(&schema.aggregates[aggregate].text);
                    errors.leave_out_row(input::LEFT_OUT, (&records, *row), why);
                });
            }
            Ok(())
        })?;
        // A row that no longer satisfies WHERE leaves its group.
        let rejected = input.ids.iter().zip(is_accepted).filter(|(_, is_accepted)| !is_accepted);
        rejected.for_each(|(id, _)| writer.delete(id));
        Ok(())
    }

    /// Gives the time of this step to restored groups that have none.
    fn date(&mut self, changes: &mut Changes) {
        let table = &mut self.aggregation.get_mut().table;
        let undated: Vec<u32> = table.groups().filter(|group| table.span(*group).last == 0).collect();
        undated.iter().for_each(|group| table.widen(*group, Span::at(self.time_ms)));
        table.take_changed();
        self.windows.expect(Span::at(self.time_ms));
        undated.into_iter().for_each(|group| self.write_time(group, changes));
    }

    fn write_time(&self, group: u32, changes: &mut Changes) {
        let table = &self.aggregation.borrow().table;
        changes.set(|out| table.write_key(group, out), |out| write_signed(out, table.span(group).last));
    }

    /// Removes a group and its rows.
    fn remove(&mut self, group: u32, changes: &mut Changes) {
        if self.has_ttl {
            changes.remove(|out| self.aggregation.borrow().table.write_key(group, out));
        }
        for row in self.aggregation.get_mut().remove(group) {
            changes.remove(|out| out.extend_from_slice(self.rows.entry(row).0));
            self.rows.remove(row);
        }
    }
}

impl Node for UpdatingGroups {
    fn step(&mut self, inputs: &[Input<'_>], outcome: &mut Outcome) -> Result<i64, SqlError> {
        let input = only(inputs)?;
        self.time_ms = step_time(input, self.time_ms);
        self.now = if input.watermark == END { self.time_ms } else { input.watermark };
        drop(self.current());
        if std::mem::take(&mut self.may_be_undated) {
            self.date(&mut outcome.changes);
        }
        self.output.refresh_now();
        self.apply(input, outcome)?;

        let aggregation = self.aggregation.get_mut();
        let (changed, created) = aggregation.table.take_changed();
        let mut removed =
            self.windows.expired(&aggregation.table, self.windows.last_scan(self.now), MAX_EXPIRED);
        self.windows.postpone(&aggregation.table, &mut removed, &changed);
        let (emptied, changed): (Vec<_>, Vec<_>) =
            changed.iter().partition(|group| aggregation.is_empty(**group));
        removed.extend(emptied);
        changed.iter().for_each(|group| aggregation.refresh(*group, &self.rows, &self.schema));

        // A copy of a view gets its first row from `emit_current`.
        let is_first = self.schema.is_unstored() && self.view.is_none() && aggregation.table.len() == 0;
        if self.role != Role::View || outcome.errors.failed.is_some() {
            let kind = FlowKind::of_updating(self.role);
            let table = &aggregation.table;
            let sink = &mut FlowSink::new(kind, self.time_ms, outcome);
            // A group without aggregates has the same result after each of its rows.
            self.output.write(table, if self.input_counts.is_empty() { &created } else { &changed }, sink)?;
            if self.output.is_one_group() && (is_first || !removed.is_empty()) {
                sink.emit_empty(&self.output, table)?;
            } else {
                removed.iter().for_each(|group| sink.remove(table, *group));
            }
        }
        removed.into_iter().for_each(|group| self.remove(group, &mut outcome.changes));
        if self.has_ttl {
            changed.into_iter().for_each(|group| self.write_time(group, &mut outcome.changes));
        }
        self.schema.store(&mut outcome.changes);
        self.view_groups().into_iter().for_each(|(view, groups)| view.indexes.follow(groups));
        Ok(if self.is_busy() { self.now } else { input.watermark })
    }

    fn describe(&self) -> Vec<String> {
        self.description.clone()
    }

    fn restore(&mut self, key: &[u8], state: &[u8]) -> Result<bool, SqlError> {
        self.restore_entry(key, state).ok_or_else(unreadable_state)
    }

    fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        self.rows.part(part).for_each(|(key, state)| each(key, state));
        let mut states = Changes::default();
        if !self.schema.is_unstored() || self.schema.is_outdated() {
            states.set(|out| out.push(SCHEMA), |out| self.schema.write(out));
        }
        let mut visit = |states: Changes| {
            let states = states.finish().into_iter().filter(|(key, _)| part_of(key) == part);
            states.for_each(|(key, state)| each(&key, &state.unwrap_or_default()));
        };
        visit(states);
        if self.has_ttl {
            for group in self.aggregation.borrow().table.part(part) {
                let mut time = Changes::default();
                self.write_time(group, &mut time);
                visit(time);
            }
        }
    }

    fn is_busy(&self) -> bool {
        self.windows.next().is_some_and(|next| next <= self.windows.last_scan(self.now))
    }

    fn wait_ms(&self) -> Option<u64> {
        let due = self.windows.next_scan(self.windows.next()?);
        Some(due.saturating_sub(self.now).try_into().unwrap_or(0))
    }

    fn held_bytes(&self) -> usize {
        self.rows.held_bytes()
            + self.aggregation.borrow().held_bytes(self.rows.len())
            + self.view.as_ref().map_or(0, View::index_bytes)
    }

    fn memory_advice(&self) -> String {
        "expire old rows using WITH (TTL = …), or aggregate fewer rows".to_owned()
    }

    fn build_indexes(&mut self, keys: &[IndexKey]) -> bool {
        drop(self.current());
        self.view_groups().is_none_or(|(view, groups)| view.build_indexes(keys, groups))
    }

    fn view_rows(&self) -> Option<Box<dyn Source + '_>> {
        Some(Box::new(CurrentRows { view: self.view.as_ref()?, groups: self, skipped: None }))
    }

    fn emit_current(&self, part: u32, time_ms: i64, outcome: &mut Outcome) -> Result<(), SqlError> {
        let table = &self.current().table;
        let sink = &mut FlowSink::new(FlowKind::ViewRows, time_ms, outcome);
        if self.output.is_one_group() && table.len() == 0 && part == part_of(&[]) {
            sink.emit_empty(&self.output, table)?;
        }
        self.output.write(table, &table.part(part).collect::<Vec<_>>(), sink)
    }
}

/// The rows of a view over an updating input.
struct CurrentRows<'a> {
    view: &'a View,
    groups: &'a UpdatingGroups,
    skipped: Option<&'a RefCell<Failures>>,
}

impl CurrentRows<'_> {
    fn over<'t>(&'t self, table: &'t Table) -> ViewRows<'t> {
        let UpdatingGroups { windows, schema, .. } = self.groups;
        ViewRows {
            view: self.view,
            table,
            evicted: &windows.evicted,
            closed_windows: None,
            schema,
            skipped: self.skipped,
        }
    }
}

impl Source for CurrentRows<'_> {
    fn columns(&self) -> Vec<&str> {
        self.view.names()
    }

    fn key(&self) -> Option<Key> {
        self.view.key_columns(usize::MAX)
    }

    fn scan(
        &self,
        needed: &[bool],
        equal: &[Option<&Value<'static>>],
        each: &mut RowVisitor<'_>,
    ) -> Result<(), SqlError> {
        self.over(&self.groups.current().table).scan(needed, equal, each)
    }

    fn skipping_failures<'s>(&'s self, skipped: &'s RefCell<Failures>) -> Option<Box<dyn Source + 's>> {
        Some(Box::new(CurrentRows { skipped: Some(skipped), ..*self }))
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
        self.over(&self.groups.current().table).scan_index(needed, path, each)
    }
}
