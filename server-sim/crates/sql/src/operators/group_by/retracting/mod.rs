//! Groups an input that has old rows. It subtracts them from their groups, and so keeps no input rows.

mod groups;

use super::eviction::Evicted;
use super::flow_sink::{FlowKind, FlowSink, only, step_time};
use super::identity::IdentityOf;
use super::indexes::ViewGroups;
use super::input::{self, LEFT_OUT};
use super::options::{describe_groups, describe_having};
use super::output::{Output, Sink as _};
use super::rows::Rows;
use super::state_schema::StateSchema;
use super::view::{View, ViewRows};
use crate::logical::operator_plans::Role;
use crate::logical::select::{Item, Select};
use crate::operators::clock_filter::is_volatile;
use crate::operators::flow::Input;
use crate::operators::node::{Node, Outcome};
use crate::operators::results::{NO_ROW, Results, unreadable_state};
use crate::operators::scan::Scan;
use crate::operators::view_rows::Source;
use crate::values::record::Records;
use groups::{Direction, Groups};
use hstream_query::engine::{self, IndexKey, SqlError, StateFormat};

pub(super) struct RetractingGroups {
    kind: FlowKind,
    scan: Scan,
    /// It stays empty. Each step fills a copy.
    keys: Rows,
    groups: Groups,
    output: Output,
    /// Whether the same aggregates always give the same result.
    has_repeatable_output: bool,
    view: Option<View>,
    /// A view read needs these two. They are not stored, and no group is evicted.
    schema: StateSchema,
    evicted: Evicted,
    description: Vec<String>,
    /// The time of the last step's results.
    time_ms: i64,
}

impl RetractingGroups {
    /// Whether subtracting an old row undoes exactly what the row has added. That fails for a group that has expired
    /// meanwhile.
    pub(super) fn supports(select: &Select) -> bool {
        select.grouping.as_ref().is_some_and(|grouping| {
            grouping.window.is_none()
                && grouping.ttl.is_none()
                && grouping.aggregates.iter().all(|one| one.function.reversible_column().is_some())
                && input::scan(select, grouping).is_repeatable()
        })
    }

    pub(super) fn new(mut select: Select, role: Role, identity_of: IdentityOf) -> RetractingGroups {
        let grouping = select.grouping.take().unwrap_or_default();
        let keys = Rows::new(StateFormat::Exact);
        let mut description = describe_groups(&grouping);
        description.push("Subtracts the old rows, and keeps no input rows.".to_owned());
        let counting = grouping.aggregates.iter().filter(|aggregate| aggregate.function.counts_values());
        description.extend(counting.map(|one| format!("Keeps the distinct values of {}.", one.text)));
        description.extend(describe_having(&grouping));
        let has_volatile_output =
            select.items.iter_mut().filter_map(Item::expression).any(|item| is_volatile(item))
                || grouping.having.as_ref().is_some_and(|(condition, _)| is_volatile(condition));
        RetractingGroups {
            kind: FlowKind::of_updating(role),
            scan: input::scan(&select, &grouping),
            groups: Groups::new(&grouping, keys.hasher().clone()),
            keys,
            has_repeatable_output: !has_volatile_output,
            view: matches!(role, Role::View | Role::ViewCopy)
                .then(|| View::new(&grouping, &select.items, select.rules.strict)),
            output: Output::new(&grouping, select.items),
            schema: StateSchema::new(&grouping, StateFormat::Exact, identity_of),
            evicted: Evicted::default(),
            description,
            time_ms: 0,
        }
    }

    fn view_groups(&mut self) -> Option<(&mut View, ViewGroups<'_>)> {
        let groups = ViewGroups { table: &mut self.groups.table, closed: None, schema: &self.schema };
        Some((self.view.as_mut()?, groups))
    }

    /// Adds or subtracts rows. `before` receives the result of each group before its first change in this step.
    fn apply(
        &mut self,
        (batches, direction): (&[engine::Rows<'_>], Direction),
        errors: &mut Results,
        before: &mut Outcome,
    ) -> Result<(), SqlError> {
        let emits_old_rows = self.emits_old_rows();
        let mut keys = self.keys.clone();
        let RetractingGroups { scan, groups, output, schema, .. } = self;
        let records = Records::read(batches, None, |row, why| errors.leave_out(NO_ROW, row, why));
        scan.read(&records, errors, |evaluated, errors| {
            let mut leave_out = |index: usize, (reason, why)| {
                errors.leave_out_row(reason, (&records, evaluated.rows[index]), why);
            };
            keys.read(evaluated, schema.key_count(), |_| Ok(0), &mut leave_out);
            let mut rows = Vec::with_capacity(evaluated.rows.len());
            let mut unchanged = Vec::new();
            for (index, key) in keys.iter().enumerate().filter_map(|(index, key)| Some((index, key?))) {
                let (group, is_unchanged) = groups.touch(key);
                groups.count_row(group, direction);
                unchanged.extend((is_unchanged && emits_old_rows).then_some(group));
                rows.push((index, (group, key.key)));
            }
            output.write(&groups.table, &unchanged, &mut FlowSink::new(FlowKind::ViewRows, 0, before))?;
            let mut inputs = Vec::new();
            for aggregate in 0..groups.aggregates.len() {
                for (index, group) in rows.iter().copied() {
                    inputs.clear();
                    let columns = groups.aggregates[aggregate].inputs.clone();
                    inputs.extend(columns.map(|input| evaluated.result(input, index)));
                    if let Err(why) = groups.apply(group, aggregate, &inputs, direction) {
                        leave_out(index, (LEFT_OUT, why.about(&groups.aggregates[aggregate].text)));
                    }
                }
            }
            Ok(())
        })
    }
}

impl Node for RetractingGroups {
    fn step(&mut self, inputs: &[Input<'_>], outcome: &mut Outcome) -> Result<i64, SqlError> {
        let input = only(inputs)?;
        let is_one_group = self.output.is_one_group();
        self.time_ms = step_time(input, self.time_ms);
        self.output.refresh_now();
        // An aggregate without GROUP BY has its group also over no rows.
        if is_one_group && self.groups.table.len() == 0 {
            self.groups.touch(self.groups.table.row(&[]));
        }
        let mut before = Outcome::default();
        if let Some(old) = input.old {
            // The errors of these rows were reported when they arrived.
            self.apply((&old.batches(), Direction::Subtract), &mut Results::default(), &mut before)?;
        }
        self.apply((input.batches, Direction::Add), &mut outcome.errors, &mut before)?;
        outcome.rows.set_old(before.rows);

        let (changed, _) = self.groups.table.take_changed();
        let (removed, changed): (Vec<u32>, Vec<u32>) =
            changed.iter().partition(|group| !is_one_group && self.groups.is_empty(**group));
        let table = &self.groups.table;
        let sink = &mut FlowSink::new(self.kind, self.time_ms, outcome);
        self.output.write(table, &changed, sink)?;
        for group in &changed {
            self.groups.failures(*group).for_each(|why| sink.report_group((table, *group), LEFT_OUT, &why));
        }
        removed.iter().for_each(|group| sink.remove(table, *group));
        self.groups.save(&changed, &removed, &mut outcome.changes);
        self.view_groups().into_iter().for_each(|(view, groups)| view.indexes.follow(groups));
        Ok(input.watermark)
    }

    fn describe(&self) -> Vec<String> {
        self.description.clone()
    }

    fn restore(&mut self, key: &[u8], state: &[u8]) -> Result<bool, SqlError> {
        self.groups.restore(key, state).map(|()| true).ok_or_else(unreadable_state)
    }

    fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        self.groups.part(part, each);
    }

    fn emits_old_rows(&self) -> bool {
        self.has_repeatable_output && self.kind != FlowKind::Unread
    }

    fn held_bytes(&self) -> usize {
        self.groups.held_bytes() + self.view.as_ref().map_or(0, View::index_bytes)
    }

    fn memory_advice(&self) -> String {
        "use fewer groups, or fewer distinct values in MIN, MAX and DISTINCT".to_owned()
    }

    fn build_indexes(&mut self, keys: &[IndexKey]) -> bool {
        self.view_groups().is_none_or(|(view, groups)| view.build_indexes(keys, groups))
    }

    fn view_rows(&self) -> Option<Box<dyn Source + '_>> {
        let RetractingGroups { groups: Groups { table, .. }, evicted, schema, .. } = self;
        Some(Box::new(ViewRows {
            view: self.view.as_ref()?,
            table,
            evicted,
            closed_windows: None,
            schema,
            skipped: None,
        }))
    }

    fn emit_current(&self, part: u32, time_ms: i64, outcome: &mut Outcome) -> Result<(), SqlError> {
        let table = &self.groups.table;
        let sink = &mut FlowSink::new(FlowKind::ViewRows, time_ms, outcome);
        self.output.write(table, &table.part(part).collect::<Vec<_>>(), sink)
    }

    fn part_of_row(&self, id: &[u8]) -> u32 {
        Groups::part_of(id)
    }
}
