//! Plans the clauses of a `SELECT` that follow `FROM`.

use super::builder::Builder;
use super::clock::Condition;
use super::edge::{Edge, WindowField, selected_windows};
use super::ordering::take_sort;
use super::top::ColumnLimit;
use super::upkeep::has_clock_condition;
use super::warnings::Warning;
use super::windowing::{call_column, find_top};
use crate::expressions::Expression;
use crate::expressions::window::Shape;
use crate::logical::operator_plans::{
    Encoding, GroupSettings, JoinKind, ProjectionPlan, Role, Star, TimeOptions,
};
use crate::logical::query::{Block, FIRST_CALL, VIEW_NEEDS_GROUPS, WindowCall, names};
use crate::logical::select::{Grouping, Item, Select};
use crate::operators::group_by::pipeline_node;
use crate::operators::materialize;
use crate::operators::node::{Mode, Node};
use crate::operators::pipeline::{Clocks, Stage, ViewCopy};
use crate::operators::results::refused;
use crate::operators::sort;
use crate::values::record::{Column, hidden_field};
use hstream_query::engine::{SqlError, feature};

const MISPLACED_KEEP: &str = "KEEP is for a view of final results; TTL is for rows that can still change";
const NO_APPEND_TIME: &str = "the rows of a view have no append time, so @time and windows by append time cannot read them: use a time column of the view";

/// The meaning of `*` in a block.
fn star_of(block: &Block) -> Star {
    if !block.is_joined() {
        return Star::default();
    }
    let mut starred = block.starred.clone();
    starred.sort_unstable();
    starred.dedup();
    let is_foreign = |column: &usize| {
        block.owners.get(*column).and_then(Option::as_ref).is_some_and(|(table, _)| starred != [*table])
    };
    let reserved = block.select.items.iter().filter_map(|item| match item {
        Item::Field(name, Expression::Column(column)) if is_foreign(column) => Some(name.clone()),
        _ => None,
    });
    Star {
        reserved: reserved.collect(),
        prefixes: starred.iter().map(|table| format!("{}.", block.tables[*table].alias)).collect(),
        qualifies_later: block
            .tables
            .iter()
            .flat_map(|table| &table.join)
            .any(|join| matches!(join.kind, JoinKind::Right | JoinKind::Full)),
        shared: block.shared.clone(),
        ..Star::default()
    }
}

fn for_role(node: Box<dyn Node>, role: Role) -> Box<dyn Node> {
    if role == Role::ViewCopy { Box::new(ViewCopy::new(node)) } else { node }
}

impl Builder<'_> {
    /// Plans a block over the rows of its `FROM`. `limits` come from the query around it.
    pub(super) fn select(
        &mut self,
        mut block: Block,
        input: Edge,
        role: Role,
        limits: &[ColumnLimit],
    ) -> Result<Edge, SqlError> {
        let grouping = block.select.grouping.as_ref();
        let has_append_windows =
            grouping.is_some_and(|grouping| grouping.window.is_some() && grouping.time.is_none());
        if input.lacks_time && (has_append_windows || block.select.columns.contains(&Column::Time)) {
            return Err(refused(NO_APPEND_TIME));
        }
        let upkeep = block.select.view.upkeep;
        let is_finite = self.graph.mode == Mode::Finite;
        let is_view = matches!(role, Role::View | Role::ViewCopy);
        let input = self.follow_where(&mut block, input)?;
        let star = star_of(&block);
        let top = find_top(&block.select, &block.calls, block.qualify.as_ref(), limits);
        let listed = names(&block.select.items);
        let has_all = block.select.items.contains(&Item::All);
        let has_only_groups = block.select.grouping.is_some() && block.calls.is_empty();
        let (timed_having, is_read_late) = self.take_timed_having(&mut block, is_view && has_only_groups);
        self.check_values(&mut block, is_read_late);
        // The LIMIT of a push query counts its results.
        let sort = if is_finite || role != Role::Results { take_sort(&mut block.select)? } else { None };
        let has_keys = sort.as_ref().is_some_and(|sort| !sort.order.is_empty());
        // Labels are added after a sort, which may drop most rows.
        let [encoding, sorted_encoding] = match (role, has_keys) {
            (Role::Results, false) => [Encoding::Labelled; 2],
            (Role::Results, true) => [Encoding::Complete, Encoding::Labelled],
            _ => [Encoding::Complete; 2],
        };
        let mut keep = block.keep;
        let mut window_keep = None;
        if let Some(grouping) = &mut block.select.grouping {
            grouping.keep = keep.take_if(|_| has_only_groups).or(grouping.keep);
            window_keep = grouping.keep;
        }
        let mut edge = if has_only_groups && timed_having.is_none() {
            let own_role = if sort.is_some() && !is_finite { Role::Subquery } else { role };
            self.group(block.select, &input, own_role, block.options)?
        } else if block.select.grouping.is_none() && block.calls.is_empty() {
            let Select { columns, filter, items, .. } = block.select;
            self.project(&input, ProjectionPlan { columns, filter, items, star, encoding })?
        } else {
            let calls = std::mem::take(&mut block.calls);
            let options = block.options;
            let (mut edge, columns, last) = self.before_calls(block, &input, &calls)?;
            if let Some(condition) = timed_having {
                edge = self.filter_by_clock(&edge, &columns, condition)?;
            }
            let edge = self.window_calls(edge, &columns, calls, top, (options, Some(upkeep)))?;
            let last = ProjectionPlan { star, encoding, ..last };
            self.project_following(&edge, last, upkeep, upkeep.may_withdraw_groups)?
        };
        let mut order = Vec::new();
        match sort {
            Some(plan) if is_finite => {
                edge = self.add(sort::node(plan)?, &[&edge], Clocks::default())?;
                if has_keys {
                    let items = vec![Item::All];
                    let encoding = sorted_encoding;
                    edge =
                        self.project(&edge, ProjectionPlan { items, encoding, ..ProjectionPlan::default() })?;
                }
            }
            Some(plan) => {
                edge = self.rank(edge, &plan, Some(&listed[..]).filter(|_| !has_all))?;
                self.has_keys |= plan.limit.is_some() || plan.distinct_keys > 0;
                order = plan.order;
            }
            None => {}
        }
        if !is_view || is_read_late {
            return Ok(edge);
        }
        if !edge.is_updating && !self.has_keys {
            return Err(refused(VIEW_NEEDS_GROUPS));
        }
        let expires = !edge.is_updating && (edge.clocks.has_windows || keep.is_some());
        if expires && keep.or(window_keep).is_none() {
            self.warn(upkeep, Warning::DefaultKeep);
        }
        let node = match expires {
            true => materialize::expiring_view(listed, has_all, role, keep.or(window_keep)),
            false if keep.is_some() => return Err(refused(MISPLACED_KEEP)),
            false if order.is_empty() => materialize::view(listed, has_all, role),
            false => materialize::ordered_view(listed, has_all, role, order),
        };
        Ok(Edge { is_updating: true, ..self.add(for_role(node, role), &[&edge], Clocks::default())? })
    }

    /// Takes the part of `HAVING` that follows the clock. Also returns whether the groups are the last operator of a
    /// view, whose reads then evaluate `HAVING` and the select list.
    fn take_timed_having(&mut self, block: &mut Block, may_end_view: bool) -> (Option<Condition>, bool) {
        let upkeep = block.select.view.upkeep;
        let may_end_view = may_end_view && !block.select.is_ranked();
        let Some(Grouping { having, .. }) = &mut block.select.grouping else { return (None, false) };
        let follows = || {
            upkeep.may_withdraw_groups
                && has_clock_condition(having.as_ref())
                && self.features.try_use(feature::CLOCK_CONDITION)
        };
        match may_end_view && !follows() {
            true => (None, true),
            false => (self.take_clock_condition(having, upkeep, upkeep.may_withdraw_groups), false),
        }
    }

    fn group(
        &mut self,
        mut select: Select,
        input: &Edge,
        role: Role,
        own: TimeOptions,
    ) -> Result<Edge, SqlError> {
        self.note_filter(input, &select.columns, select.filter.as_ref());
        let upkeep = select.view.upkeep;
        let Select { grouping: Some(grouping), columns, items, .. } = &mut select else {
            return Ok(input.clone());
        };
        if grouping.needs_time_order() {
            self.read_in_time_order(input);
        }
        let own = TimeOptions {
            grace: grouping.grace.or(own.grace),
            idle_timeout: grouping.idle_timeout.or(own.idle_timeout),
            ttl: grouping.ttl.or(own.ttl),
        };
        let keys: Vec<Option<WindowField>> =
            grouping.by.iter().map(|key| input.window(&key.expression, columns).cloned()).collect();
        let is_per_window = grouping.window.is_none() && keys.iter().any(Option::is_some);
        if grouping.window.is_none() && !is_per_window && grouping.keep.is_some() {
            return Err(refused(MISPLACED_KEEP));
        }
        // Open windows have the state of a view, and emit its changes as a copy does.
        let is_windowed = grouping.window.is_some() || is_per_window;
        let is_open = role == Role::Subquery && is_windowed && upkeep.has_open_windows;
        let outer_role = role;
        let role = if is_open { Role::ViewCopy } else { role };
        let is_view = matches!(role, Role::View | Role::ViewCopy);
        let asks_to_close = grouping.is_final || own.grace.is_some();
        if is_view && is_windowed && grouping.keep.is_none() {
            self.warn(upkeep, Warning::DefaultKeep);
        } else if !is_view && grouping.window.is_some() && !asks_to_close && self.options.grace.is_none() {
            let is_old = !self.context.rules().plans_with_features && grouping.time.is_some();
            self.warn(upkeep, if is_old { Warning::FirstPlanWindows } else { Warning::ClosedWindows });
        }
        // A view without GRACE accepts any order.
        let needs_order = grouping.time.is_some() && (asks_to_close || !is_view);
        let options = self.options_for(own, if needs_order { input.disorder_ms } else { 0 });
        let mut bounds = if is_per_window { keys } else { vec![None; keys.len()] };
        match &grouping.window {
            Some(window) => {
                grouping.grace = options.grace;
                grouping.idle_timeout = options.idle_timeout.filter(|_| grouping.time.is_some());
                let field = |start_of| WindowField { name: String::new(), start_of };
                let has_fixed_end = !matches!(window.shape, Shape::Session { .. });
                bounds
                    .extend([has_fixed_end.then(|| field(Some(window.shape.identity()))), Some(field(None))]);
            }
            None => grouping.ttl = options.ttl.filter(|_| !is_per_window),
        }
        let has_windows = is_per_window || (grouping.window.is_some() && role == Role::Subquery);
        let bound = |item: &Expression| {
            if let Expression::Column(column) = item { bounds.get(*column)?.clone() } else { None }
        };
        let windows = selected_windows(items, bound);

        let lacks_time = input.lacks_time && grouping.window.is_none();
        let settings = GroupSettings {
            role,
            has_updating_input: input.is_updating,
            has_old_rows: self.has_old_rows(input),
            is_per_window,
        };
        let (node, is_updating) = pipeline_node::node(select, settings, self.graph.mode)?;
        let edge = self.add(for_role(node, outer_role), &[input], input.clocks.clone())?;
        // A group never repeats its result because another column of a row has changed.
        if let Stage::Operation(groups) = &mut self.graph.stages[edge.stage] {
            groups.skips_repeats = true;
        }
        Ok(match has_windows && !is_updating && self.graph.mode == Mode::Continuous {
            true => Edge {
                windows,
                clocks: Clocks { sources: Vec::new(), has_windows },
                disorder_ms: 0,
                is_updating,
                ..edge
            },
            false => Edge {
                is_updating: is_updating || role == Role::ViewCopy,
                is_view: self.graph.mode == Mode::Finite,
                lacks_time,
                ..edge
            },
        })
    }

    /// Plans the clauses before the calls with `OVER`. Returns their rows, the columns that the calls read, and the
    /// final projection.
    fn before_calls(
        &mut self,
        Block { mut select, mut qualify, options, .. }: Block,
        input: &Edge,
        calls: &[WindowCall],
    ) -> Result<(Edge, Vec<Column>, ProjectionPlan), SqlError> {
        let mut items = std::mem::take(&mut select.items);
        let (edge, columns, mut last) = match &select.grouping {
            Some(grouping) => {
                let count = grouping.first_aggregate() + grouping.aggregates.len();
                let columns: Vec<Column> =
                    (1..=count).map(|number| Column::Hidden(format!("group {number}"))).collect();
                let member = |(index, column): (usize, &Column)| {
                    Item::Field(hidden_field(column.name()), Expression::Column(index))
                };
                select.items = columns.iter().enumerate().map(member).collect();
                (self.group(select, input, Role::Subquery, options)?, columns.clone(), columns)
            }
            None => {
                // Later operators can change the time of a row, and keep no attributes.
                let stored = |column: &Column| match column {
                    Column::Time | Column::Attributes | Column::Row => {
                        Column::Hidden(column.name().to_owned())
                    }
                    other => other.clone(),
                };
                let last: Vec<Column> = select.columns.iter().map(stored).collect();
                let mut used: Vec<usize> = items
                    .iter_mut()
                    .filter_map(Item::expression)
                    .chain(&mut qualify)
                    .flat_map(|value| value.columns())
                    .collect();
                let is_ordered_by_time = |column: usize| select.columns[column] == Column::Time;
                used.extend(
                    calls
                        .iter()
                        .flat_map(|call| call.columns())
                        .filter(|column| !is_ordered_by_time(*column)),
                );
                let copies = last.iter().enumerate().filter(|(index, _)| used.contains(index));
                let copies = copies.filter_map(|(index, column)| {
                    Some(Item::Field(column.field()?, Expression::Column(index)))
                });
                let first = items.iter().filter(|item| **item == Item::All).cloned().chain(copies).collect();
                let read = select
                    .columns
                    .iter()
                    .map(|column| if *column == Column::Time { Column::Time } else { stored(column) })
                    .collect();
                let plan = ProjectionPlan {
                    columns: select.columns,
                    filter: select.filter,
                    items: first,
                    ..ProjectionPlan::default()
                };
                (self.project(input, plan)?, read, last)
            }
        };
        let first_call = last.len();
        last.extend((0..calls.len()).map(call_column));
        for expression in items.iter_mut().filter_map(Item::expression).chain(&mut qualify) {
            expression.substitute(&mut |column| {
                Expression::Column(column.checked_sub(FIRST_CALL).map_or(column, |call| first_call + call))
            });
        }
        let filter = qualify.map(|condition| (condition, "the condition of QUALIFY".to_owned()));
        Ok((edge, columns, ProjectionPlan { columns: last, filter, items, ..ProjectionPlan::default() }))
    }
}
