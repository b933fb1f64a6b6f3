//! Decides where a view follows the clock, and where its windows stay open.
//!
//! Both turn append-only rows into rows that change, which windows and joins of two streams cannot read. The rows below
//! such an operator are therefore *pinned*: they stay append-only, and `CREATE` warns.

use super::join_tree::{Owners, is_padded, is_unnest, kind_of, sides_of, tables_of};
use super::windowing::find_top;
use crate::expressions::Expression;
use crate::logical::feature_use::FeatureUse;
use crate::logical::operator_plans::{Frame, JoinKind, OverFunction, Role};
use crate::logical::query::{Block, Blocks, Rows, Table, WindowCall};
use crate::logical::select::{Grouping, Item, Select, SortKey, WINDOW};
use crate::logical::upkeep::{Mark, Upkeep};
use crate::operators::clock_filter::{can_follow_clock, is_volatile};
use crate::operators::over::MAX_UPDATED_FRAME_ROWS;
use crate::values::Value;
use crate::values::record::Column;
use hstream_query::engine::{Context, Source, feature};
use std::ops::Range;

/// The `KEEP` of windows whose results count towards rows that are never evicted.
const UNLIMITED_KEEP_MS: i64 = 36_500 * 86_400_000;

/// The kind of rows that a table or a block gives in the first plan.
#[derive(Debug, Clone, Copy, Default)]
struct Flow {
    is_append_only: bool,
    /// Whether its rows change unless it is pinned.
    can_change: bool,
    /// Whether the rows derive from a windowed subquery.
    has_windows: bool,
}

/// Whether a view of one `SELECT` over one stream needs more than its `GROUP BY` operator.
pub(super) fn needs_pipeline(Blocks { root, features, .. }: &Blocks) -> bool {
    let select = &root.select;
    let follows_clock = || {
        let is_windowed = select.grouping.as_ref().is_some_and(|grouping| grouping.window.is_some());
        let in_having = has_clock_condition(having(select)) && !has_volatile_items(select);
        in_having || !is_windowed && has_clock_condition(select.filter.as_ref())
    };
    select.query.is_view
        && !select.rules.view_is_one_grouping
        && (select.is_ranked() || follows_clock() && features.try_use(feature::CLOCK_CONDITION))
}

/// Sets the upkeep of each block of a view or of its copy.
pub(super) fn prepare(blocks: &mut Blocks, context: &Context, role: Role) {
    if !matches!(role, Role::View | Role::ViewCopy) || context.rules().view_is_one_grouping {
        return;
    }
    let Blocks { subqueries, root, features, .. } = blocks;
    let default_grace = root.options.grace;
    let mut all: Vec<&mut Block> = subqueries.iter_mut().chain([root]).collect();
    let last = all.len() - 1;
    let mut flows = Vec::new();
    for block in &all {
        flows.push(output_flow(block, &table_flows(block, &flows, context), default_grace));
    }
    let windows = || all.iter().filter(|block| window_of(block).is_some());
    let keep = all[last].keep;
    let mut pinned = vec![false; all.len()];
    // KEEP evicts append-only results, unless open windows take it over.
    pinned[last] = keep.is_some()
        && !(flows[last].has_windows && windows().all(|block| can_stay_open(block, default_grace)));
    let mut spans_windows = vec![false; all.len()];
    let mut has_open_windows = false;

    for index in (0..all.len()).rev() {
        let block = &mut *all[index];
        let tables = table_flows(block, &flows, context);
        let pins_groups = pinned[index] || block.calls.iter().any(has_long_frame);
        let pins_rows = pins_groups || window_of(block).is_some();
        let pins_tables = pins_rows || joins_streams(block, &tables);
        let spans = spans_windows[index] || combines_windows(block);
        let reads_time = |column: &Column| *column == Column::Time;
        let has_window_time = block
            .select
            .columns
            .iter()
            .chain(block.owners.iter().flatten().map(|(_, own)| own))
            .any(reads_time);
        for table in &block.tables {
            let Rows::Blocks(members) = &table.rows else { continue };
            for member in members {
                let Flow { is_append_only, has_windows, .. } = flows[*member];
                pinned[*member] |=
                    pins_tables && (is_append_only || has_windows) || has_window_time && has_windows;
                spans_windows[*member] |= spans;
            }
        }

        let ends_with_groups = index == last && block.calls.is_empty();
        let stays_open = !ends_with_groups
            && !pins_groups
            && can_stay_open(block, default_grace)
            && block.uses > 0
            && features.try_use(feature::OPEN_WINDOWS);
        if let (true, Some(grouping)) = (stays_open, &mut block.select.grouping) {
            grouping.keep = grouping.keep.or(keep).or(spans.then_some(UNLIMITED_KEEP_MS));
            has_open_windows = true;
        }
        // A view that ends with its groups evaluates HAVING and its columns for each read.
        let is_read_late = ends_with_groups && !block.select.is_ranked() && has_volatile_items(&block.select);
        block.select.view.upkeep = Upkeep {
            follows_clock: true,
            warns: role == Role::View,
            may_withdraw_tables: !pins_tables,
            may_withdraw_rows: !pins_rows,
            may_withdraw_groups: !pins_groups && !is_read_late,
            has_open_windows: stays_open || ends_with_groups,
        };
        if block.is_joined() && !pins_rows {
            defer_clock_conditions(block, pins_tables, features);
        }
        mark_kept_tables(block, &tables, pins_tables, features);
    }
    if has_open_windows {
        all[last].keep = None;
    }
}

/// Takes the conditions on `NOW()` that cannot filter a single table out of `WHERE` and of inner joins.
fn defer_clock_conditions(block: &mut Block, pins_tables: bool, features: &FeatureUse) {
    let Block { select, tables, owners, .. } = block;
    let is_late = |condition: &mut Expression| {
        can_follow_clock(condition)
            && (pins_tables || only_table(condition, owners).is_none())
            && features.try_use(feature::CLOCK_CONDITION)
    };
    let late = &mut select.view.late_conditions;
    if let Some((condition, _)) = &mut select.filter {
        let mut conditions = condition.clone().conjuncts();
        late.extend(conditions.extract_if(.., is_late));
        if !late.is_empty() {
            *condition = Expression::all(conditions).unwrap_or(Expression::Constant(Value::Boolean(true)));
        }
    }
    for index in 1..tables.len() {
        let [left, right] = sides_of(tables, index);
        let is_movable = kind_of(&tables[index]) == JoinKind::Inner
            && !is_padded(tables, left.start..right.end, 0..tables.len());
        if let (true, Some(join)) = (is_movable, &mut tables[index].join) {
            late.extend(join.conditions.extract_if(.., is_late));
        }
    }
}

/// Replaces each condition on `NOW()` over a changing table whose rows an outer join keeps with a [`Mark`].
fn mark_kept_tables(block: &mut Block, flows: &[Flow], pins_tables: bool, features: &FeatureUse) {
    let changes = |flow: Flow| !flow.is_append_only || flow.can_change && !pins_tables;
    let Block { select, tables, owners, .. } = block;
    for index in 1..tables.len() {
        let [left, right] = sides_of(tables, index);
        let kept = match kind_of(&tables[index]) {
            JoinKind::Left | JoinKind::Anti => vec![left],
            JoinKind::Right => vec![right],
            JoinKind::Full => vec![left, right],
            JoinKind::Inner | JoinKind::Semi => continue,
        };
        let Some(mut conditions) = tables[index].join.as_ref().map(|join| join.conditions.clone()) else {
            continue;
        };
        for condition in conditions.iter_mut().filter(|condition| can_follow_clock(condition)) {
            let is_kept = |table: &usize| {
                let is_whole = |side: &Range<usize>| {
                    side.contains(table) && !is_padded(tables, *table..table + 1, side.clone())
                };
                kept.iter().any(is_whole) && changes(flows[*table]) && !is_unnest(&tables[*table])
            };
            let table = only_table(condition, owners).filter(is_kept);
            let Some(table) = table.filter(|_| features.try_use(feature::CLOCK_CONDITION)) else { continue };
            let name = format!("NOW {}", select.view.marks.len() + 1);
            let alias = &tables[table].alias;
            let mut own = std::mem::replace(condition, Expression::Column(select.columns.len()));
            let mut columns = Vec::new();
            own.substitute(&mut |column| {
                let own = owners[column].as_ref().map_or(&select.columns[column], |(_, own)| own);
                let known = columns.iter().position(|known| known == own).unwrap_or(columns.len());
                columns.extend((known == columns.len()).then(|| own.clone()));
                Expression::Column(known)
            });
            select.columns.push(Column::Hidden(format!("{alias}.{name}")));
            owners.push(Some((table, Column::Hidden(name.clone()))));
            select.view.marks.push(Mark {
                name,
                columns,
                condition: (own, format!("the condition on {alias} in ON")),
            });
        }
        if let Some(join) = &mut tables[index].join {
            join.conditions = conditions;
        }
    }
}

/// The table of an expression that reads exactly one.
fn only_table(expression: &Expression, owners: &Owners) -> Option<usize> {
    let tables = tables_of(expression, owners);
    tables.first().copied().filter(|_| tables.len() == 1)
}

/// Whether a join of the block relies on append-only input.
fn joins_streams(block: &Block, tables: &[Flow]) -> bool {
    let streams = || tables.iter().filter(|flow| flow.is_append_only);
    let has_fixed_condition = block.tables.iter().flat_map(|table| &table.join).any(|join| {
        let is_movable = |condition: &Expression| {
            can_follow_clock(condition)
                && (join.kind == JoinKind::Inner || only_table(condition, &block.owners).is_some())
        };
        join.within_ms.is_some()
            || join.conditions.iter().any(|condition| is_volatile(condition) && !is_movable(condition))
    });
    has_fixed_condition || streams().count() > 1 && !streams().all(|flow| flow.can_change)
}

fn table_flows(block: &Block, flows: &[Flow], context: &Context) -> Vec<Flow> {
    let flow = |table: &Table| match &table.rows {
        Rows::Source(source) => {
            let is_view =
                matches!(context.sources.get(*source), Some(Source::View { .. } | Source::TableLog { .. }));
            Flow { is_append_only: !is_view, ..Flow::default() }
        }
        Rows::Blocks(members) => {
            let members = || members.iter().filter_map(|member| flows.get(*member));
            Flow {
                is_append_only: members().all(|member| member.is_append_only),
                can_change: members().any(|member| member.can_change),
                has_windows: members().any(|member| member.has_windows),
            }
        }
        _ => Flow::default(),
    };
    block.tables.iter().map(flow).collect()
}

fn output_flow(block: &Block, tables: &[Flow], default_grace: Option<i64>) -> Flow {
    let select = &block.select;
    let streams = || tables.iter().filter(|flow| flow.is_append_only);
    let has_within = block.tables.iter().flat_map(|table| &table.join).any(|join| join.within_ms.is_some());
    let mut flow = Flow {
        is_append_only: streams().next().is_some(),
        can_change: has_clock_condition(select.filter.as_ref())
            || !has_within && streams().all(|flow| flow.can_change),
        has_windows: tables.iter().any(|flow| flow.has_windows),
    };
    match &select.grouping {
        Some(Grouping { window: Some(_), .. }) => {
            flow = Flow {
                is_append_only: true,
                can_change: can_stay_open(block, default_grace),
                has_windows: true,
            };
        }
        Some(grouping) => {
            flow.is_append_only &= grouping.is_distinct || flow.has_windows && !combines_windows(block)
        }
        None => {}
    }
    flow.can_change |= has_clock_condition(having(select));
    // In order of arrival, the first rows stay the first.
    let is_displacing = |key: &SortKey| {
        key.is_descending
            || !matches!(key.expression, Expression::Column(column) if select.columns.get(column) == Some(&Column::Time))
    };
    let is_top = block.calls.iter().any(|call| call.order.first().is_some_and(is_displacing))
        && !flow.has_windows
        && find_top(select, &block.calls, block.qualify.as_ref(), &[]).is_some();
    let is_sliced = select.limit.is_some() || select.offset > 0;
    let is_ranked =
        is_sliced && !select.order.is_empty() || (1..select.order.len()).contains(&select.distinct_keys);
    flow.is_append_only &= !is_top && !is_ranked;
    flow
}

fn window_of(block: &Block) -> Option<&Grouping> {
    block.select.grouping.as_ref().filter(|grouping| grouping.window.is_some())
}

/// Whether a block has windows over event time, and no option that asks for closing them.
fn can_stay_open(block: &Block, default_grace: Option<i64>) -> bool {
    window_of(block).is_some_and(|grouping| {
        let grace = grouping.grace.or(block.options.grace).or(default_grace);
        grouping.time.is_some() && !grouping.is_final && grace.is_none()
    })
}

/// Whether a result of the block can depend on the rows of several windows.
fn combines_windows(block: &Block) -> bool {
    let is_bound_of_row = |key: &Expression| {
        let Expression::Column(column) = key else { return false };
        let own = block.owners.get(*column).and_then(|owner| Some(&owner.as_ref()?.1));
        own.or(block.select.columns.get(*column)).is_some_and(|column| WINDOW.contains(&column.name()))
    };
    let grouping = block.select.grouping.as_ref();
    let is_bound = |key: &Expression| match (grouping, key) {
        (None, _) => is_bound_of_row(key),
        (Some(grouping), Expression::Column(column)) => match grouping.by.get(*column) {
            Some(key) => is_bound_of_row(&key.expression),
            None => *column < grouping.first_aggregate(),
        },
        _ => false,
    };
    let groups_across = |grouping: &Grouping| {
        grouping.window.is_none() && !grouping.by.iter().any(|key| is_bound_of_row(&key.expression))
    };
    grouping.is_some_and(groups_across) || block.calls.iter().any(|call| !call.partition.iter().any(is_bound))
}

/// Whether a call reaches further than the operator over changing rows allows.
fn has_long_frame(call: &WindowCall) -> bool {
    let rows = match call.function {
        OverFunction::Offset { rows, .. } => rows.unsigned_abs(),
        OverFunction::Aggregate { frame: Frame::Rows(first, last), .. } => {
            first.into_iter().chain(last).map(i64::unsigned_abs).sum()
        }
        _ => 0,
    };
    rows > MAX_UPDATED_FRAME_ROWS
}

fn having(select: &Select) -> Option<&(Expression, String)> {
    select.grouping.as_ref()?.having.as_ref()
}

pub(super) fn has_clock_condition(clause: Option<&(Expression, String)>) -> bool {
    clause.is_some_and(|(condition, _)| {
        condition.uses_now() && condition.clone().conjuncts().iter().any(can_follow_clock)
    })
}

/// Whether the select list, or a part of `HAVING` that cannot follow the clock, has `NOW()` or a random value.
fn has_volatile_items(select: &Select) -> bool {
    let mut conditions = having(select).into_iter().flat_map(|(condition, _)| condition.clone().conjuncts());
    select.items.iter().any(|item| matches!(item, Item::Field(_, value) if is_volatile(value)))
        || conditions.any(|condition| is_volatile(&condition) && !can_follow_clock(&condition))
}
