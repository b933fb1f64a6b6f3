//! Words the warnings of `CREATE`: where a view can differ from its own `SELECT`, and how to avoid that.

use super::builder::Builder;
use super::edge::Edge;
use crate::expressions::window::duration;
use crate::expressions::{Expression, Operation};
use crate::logical::operator_plans::{Frame, JoinKind, JoinPlan, OverFunction, OverPlan};
use crate::logical::query::{Block, Rows};
use crate::logical::select::Item;
use crate::logical::upkeep::Upkeep;
use crate::operators::clock_filter::{is_random, is_volatile};
use crate::operators::group_by::KEEP_MS;
use crate::state::watermark::GRACE_MS;
use crate::values::record::Column;
use crate::values::{Type, Types};
use std::fmt;

const RECREATE: &str =
    "once all nodes are upgraded, drop the view and create it again WITH (START = EARLIEST)";

/// The strings are the text of a condition or of a call, or the names of tables.
#[derive(Debug, Clone, Copy)]
pub(super) enum Warning<'a> {
    FixedCondition(&'a str),
    PinnedCondition(&'a str),
    FirstPlanCondition(&'a str),
    JoinCondition(&'a str),
    FixedValue,
    CopiedValue,
    RecomputedValue,
    Lookup { stream: &'a str, table: &'a str },
    SubqueryLookup { stream: &'a str },
    LateJoinRows(&'a str),
    UnmatchedRows(&'a str),
    DefaultKeep,
    ClosedWindows,
    FirstPlanWindows,
    EventTimeOrder(&'a str),
    FollowingRows(&'a str),
    LaterTies(&'a str),
}

impl fmt::Display for Warning<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let grace = duration(GRACE_MS);
        let keep = duration(KEEP_MS);
        match self {
            Warning::FixedCondition(text) => write!(
                f,
                "the view tests {text} once for each row, because it cannot tell when the result changes: compare a \
                 time with NOW(), as in at > NOW() - INTERVAL 1 HOUR, or apply the condition when you read the view"
            ),
            Warning::PinnedCondition(text) => write!(
                f,
                "the view tests {text} once for each row, because a window, a join of streams, a long frame or KEEP \
                 cannot take a row back: test the results instead, as in HAVING window_end > NOW() - INTERVAL 1 HOUR, \
                 or apply the condition when you read the view"
            ),
            Warning::FirstPlanCondition(text) => {
                write!(
                    f,
                    "the view has the plan of an earlier release, which tests {text} once for each row: {RECREATE}"
                )
            }
            Warning::JoinCondition(text) => write!(
                f,
                "the view tests {text} once for each pair of rows: filter one table by NOW() in a subquery, or move \
                 that condition to WHERE"
            ),
            Warning::FixedValue => write!(
                f,
                "the view computes NOW() and random values once for each row, and they then stay as they are: store \
                 the time itself, and compute such values when you read the view"
            ),
            Warning::CopiedValue => write!(
                f,
                "a view that this query reads has NOW() or a random value in HAVING or in its columns, and its copy \
                 computes that only when a group changes: move that expression to the SELECT that reads the result"
            ),
            Warning::RecomputedValue => write!(
                f,
                "a view that this view reads computes NOW() or a random value once for each row, and its copy computes \
                 other values: store them in a table, or compute them when you read the view"
            ),
            Warning::Lookup { stream, table } => write!(
                f,
                "each record of {stream} is joined once, with the rows that {table} has at that time, so later changes \
                 of {table} do not reach its results: group {stream} in a subquery before the join, or make it a table \
                 with a primary key"
            ),
            Warning::SubqueryLookup { stream } => write!(
                f,
                "each record of {stream} is tested once, against the result that the subquery has at that time: \
                 group {stream} in a subquery before the test, or make it a table with a primary key"
            ),
            Warning::LateJoinRows(text) => write!(
                f,
                "the join on {text} drops a record whose time is more than {grace} behind the others: set \
                 WITH (GRACE = INTERVAL …) to the largest delay, or join tables"
            ),
            Warning::UnmatchedRows(text) => write!(
                f,
                "a record without a match for {text} reaches the view only after the interval of the join has passed: \
                 to see it at once, join tables or grouped subqueries"
            ),
            Warning::DefaultKeep => write!(
                f,
                "the view evicts old windows after {keep}: set WITH (KEEP = INTERVAL …) to the time for which you need them"
            ),
            Warning::ClosedWindows => write!(
                f,
                "a window reaches the view only when it closes, {grace} after its end, and later rows are dropped: \
                 create a view of the windows alone and select from that, or set WITH (GRACE = INTERVAL …)"
            ),
            Warning::FirstPlanWindows => write!(
                f,
                "the view has the plan of an earlier release, in which a window appears only when it closes, and later \
                 rows are dropped: {RECREATE}"
            ),
            Warning::EventTimeOrder(text) => write!(
                f,
                "over a stream, {text} takes its first sort key as an event time: a row appears only after a row that \
                 is {grace} later, and late rows are dropped; set WITH (GRACE = INTERVAL …) if the key is a time, and \
                 otherwise order by @time or read a table"
            ),
            Warning::FollowingRows(text) => write!(
                f,
                "a row reaches the view only after the following rows that {text} reads: use LAG or a frame that ends \
                 at the current row, or read a table"
            ),
            Warning::LaterTies(text) => write!(
                f,
                "the frame of {text} leaves out later records with the same append time: write ROWS UNBOUNDED PRECEDING, \
                 or read a table"
            ),
        }
    }
}

impl Builder<'_> {
    pub(super) fn warn(&mut self, upkeep: Upkeep, warning: Warning<'_>) {
        match warning {
            Warning::FixedValue
            | Warning::FixedCondition(_)
            | Warning::PinnedCondition(_)
            | Warning::FirstPlanCondition(_)
            | Warning::JoinCondition(_) => {
                let is_copy = self.is_copy();
                self.graph.stack.note_history(is_copy);
                self.graph.stack.copies_fixed_values |= is_copy;
            }
            Warning::Lookup { .. } | Warning::SubqueryLookup { .. } => {
                self.graph.stack.traits.looks_up_rows |= !self.is_copy();
                self.graph.stack.traits.needs_tables = true;
            }
            Warning::LateJoinRows(_)
            | Warning::UnmatchedRows(_)
            | Warning::EventTimeOrder(_)
            | Warning::FollowingRows(_)
            | Warning::LaterTies(_) => self.graph.stack.traits.needs_tables = true,
            _ => {}
        }
        if upkeep.warns {
            self.add_warning(warning);
        }
    }

    fn add_warning(&mut self, warning: Warning<'_>) {
        let text = warning.to_string();
        if !self.graph.warnings.contains(&text) {
            self.graph.warnings.push(text);
        }
    }

    /// Warns about `NOW()` and random values outside of conditions. `is_read_late` says that each read evaluates the
    /// groups.
    pub(super) fn check_values(&mut self, block: &mut Block, is_read_late: bool) {
        let upkeep = block.select.view.upkeep;
        if self.graph.stack.copies_fixed_values {
            self.warn(upkeep, Warning::RecomputedValue);
        }
        let conditions = (block.select.filter.take(), block.qualify.take());
        let in_rows = block.row_expressions().into_iter().any(|expression| is_volatile(expression));
        (block.select.filter, block.qualify) = conditions;
        let in_arrays = block
            .tables
            .iter()
            .any(|table| matches!(&table.rows, Rows::Unnest(array, _) if is_volatile(array)));
        let select = &mut block.select;
        let items = select.items.iter_mut().filter_map(Item::expression);
        let others = select.order.iter_mut().map(|key| &mut key.expression);
        let mut results =
            items.chain(others).chain(block.calls.iter_mut().flat_map(|call| call.expressions()));
        let in_results = results.any(|expression| is_volatile(expression));
        if in_rows || in_arrays || in_results && !is_read_late {
            self.warn(upkeep, Warning::FixedValue);
        }
        let having = select.grouping.as_ref().and_then(|grouping| grouping.having.as_ref());
        let in_having = having.is_some_and(|(condition, _)| is_random(condition) || condition.uses_now());
        if is_read_late && (in_results || in_having) && upkeep.follows_clock && !upkeep.warns {
            self.add_warning(Warning::CopiedValue);
        }
    }

    /// Warns about a join of a block. `edges` are its inputs.
    pub(super) fn check_join(&mut self, plan: &JoinPlan, block: &Block, edges: [&Edge; 2]) {
        let upkeep = block.select.view.upkeep;
        let [left, right] = &plan.sides;
        let text = if plan.text.is_empty() { &right.name } else { &plan.text };
        if left.keys.iter().chain(&right.keys).chain(&plan.condition).any(is_volatile) {
            self.warn(upkeep, Warning::JoinCondition(text));
        }
        if plan.interval_ms.is_some() {
            let has_event_time = left.time.is_some() || right.time.is_some();
            if has_event_time && block.options.grace.or(self.options.grace).is_none() {
                self.warn(upkeep, Warning::LateJoinRows(text));
            }
            let joins_windows = edges.iter().all(|edge| !edge.windows.is_empty());
            if !matches!(plan.kind, JoinKind::Inner | JoinKind::Semi) && !joins_windows {
                self.warn(upkeep, Warning::UnmatchedRows(text));
            }
        } else if left.is_updating != right.is_updating {
            let side = usize::from(right.is_updating);
            let stream = &plan.sides[1 - side].name;
            let table = &plan.sides[side].name;
            let is_test =
                matches!(plan.kind, JoinKind::Semi | JoinKind::Anti) || table.starts_with("subquery");
            // Constant rows are updating too, but have no source.
            if !edges[side].sources.is_empty() {
                self.warn(
                    upkeep,
                    if is_test {
                        Warning::SubqueryLookup { stream }
                    } else {
                        Warning::Lookup { stream, table }
                    },
                );
            }
        }
    }

    /// Warns about calls with `OVER` whose results never change. `upkeep` is that of their `SELECT`.
    pub(super) fn check_running(&mut self, found: &Running, upkeep: Upkeep, has_grace: bool) {
        let Running { text, order, has_following, has_range } = found;
        let writes_stream = !upkeep.follows_clock;
        match order {
            Order::Arrival if *has_range => self.warn(upkeep, Warning::LaterTies(text)),
            Order::Unknown if writes_stream && !has_grace => self.add_warning(Warning::EventTimeOrder(text)),
            Order::Unknown | Order::Time if !has_grace => self.warn(upkeep, Warning::EventTimeOrder(text)),
            _ => {}
        }
        if *has_following {
            self.warn(upkeep, Warning::FollowingRows(text));
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Order {
    Arrival,
    Time,
    /// The first sort key is not known to be a time.
    Unknown,
}

/// The properties of calls with `OVER` that delay or change their results over a stream.
#[derive(Debug)]
pub(super) struct Running {
    text: String,
    order: Order,
    has_following: bool,
    has_range: bool,
}

impl Running {
    pub(super) fn of(plan: &OverPlan) -> Running {
        let is_instant = |types: Types| matches!(types.only(), Some(Type::Timestamp | Type::Date));
        let is_time = |key: &Expression| match key {
            Expression::Column(column) => {
                matches!(plan.columns.get(*column), Some(Column::Declared(column)) if is_instant(column.types()))
            }
            Expression::Call { operation: Operation::Cast(target), .. } => is_instant(Types::of(target.to)),
            Expression::Call { operation, .. } => {
                operation.function().is_some_and(|function| is_instant(function.returns))
            }
            Expression::Constant(_) => false,
        };
        let functions = || plan.functions.iter().map(|(_, function)| function);
        Running {
            text: plan.text.clone(),
            order: match plan.order.first().filter(|_| !plan.is_arrival_order) {
                None => Order::Arrival,
                Some(key) if is_time(&key.expression) => Order::Time,
                Some(_) => Order::Unknown,
            },
            has_following: functions().any(|function| {
                matches!(
                    function,
                    OverFunction::Offset { rows: 1.., .. }
                        | OverFunction::Aggregate { frame: Frame::Rows(_, Some(1..)), .. }
                )
            }),
            has_range: functions()
                .any(|function| matches!(function, OverFunction::Aggregate { frame: Frame::Range(_), .. })),
        }
    }
}
