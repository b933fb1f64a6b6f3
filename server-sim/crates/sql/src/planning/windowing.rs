//! Plans the calls with `OVER` of a `SELECT`.

use super::builder::Builder;
use super::edge::Edge;
use super::top::{ColumnLimit, limit};
use super::warnings::Running;
use crate::expressions::Expression;
use crate::logical::operator_plans::{OverFunction, OverPlan, TimeOptions};
use crate::logical::query::{FIRST_CALL, WindowCall};
use crate::logical::select::{Item, Select};
use crate::logical::upkeep::Upkeep;
use crate::operators::node::Mode;
use crate::operators::over;
use crate::values::record::{Column, hidden_field};
use hstream_query::engine::SqlError;

/// The index of a ranking call, its largest accepted value, and whether the value is needed for more than that.
pub(super) type Top = (usize, u64, bool);

/// The hidden column with the value of a call.
pub(super) fn call_column(call: usize) -> Column {
    Column::Hidden(format!("OVER {}", call + 1))
}

/// Finds a limit on a rank in `QUALIFY`, or in the query around this one.
pub(super) fn find_top(
    select: &Select,
    calls: &[WindowCall],
    qualify: Option<&Expression>,
    outer: &[ColumnLimit],
) -> Option<Top> {
    let first = calls.first()?;
    // Any other function would need the rows beyond the limit.
    let is_ranking = |call: &WindowCall| {
        matches!(call.function, OverFunction::RowNumber | OverFunction::Rank | OverFunction::DenseRank)
            && (&call.partition, &call.order) == (&first.partition, &first.order)
    };
    if !calls.iter().all(is_ranking) {
        return None;
    }
    let items = select.items.iter().filter_map(|item| match item {
        Item::Field(_, expression) | Item::Key(expression) => Some(expression),
        Item::All => None,
    });
    let uses = items
        .chain(qualify)
        .chain(select.order.iter().map(|key| &key.expression))
        .flat_map(Expression::columns);
    let is_reused = uses.filter(|column| *column >= FIRST_CALL).count() > 1;
    let conditions = qualify.cloned().into_iter().flat_map(Expression::conjuncts);
    let mut own = conditions.filter_map(|condition| limit(&condition));
    if let Some((column, max, has_minimum)) = own.find(|(column, ..)| *column >= FIRST_CALL) {
        return Some((column - FIRST_CALL, max, has_minimum || is_reused));
    }
    let is_whole = select.limit.is_none() && select.offset == 0 && select.distinct_keys == 0;
    outer.iter().filter(|_| is_whole).find_map(|ColumnLimit { name, max, is_used }| {
        select.items.iter().find_map(|item| match item {
            Item::Field(own, Expression::Column(column @ FIRST_CALL..)) if own == name => {
                Some((column - FIRST_CALL, *max, *is_used || is_reused))
            }
            _ => None,
        })
    })
}

impl Builder<'_> {
    /// Adds one operator for each combination of `PARTITION BY` and `ORDER BY`. With `upkeep`, it warns about the
    /// calls.
    pub(super) fn window_calls(
        &mut self,
        mut edge: Edge,
        columns: &[Column],
        calls: Vec<WindowCall>,
        top: Option<Top>,
        (options, upkeep): (TimeOptions, Option<Upkeep>),
    ) -> Result<Edge, SqlError> {
        let mut plans: Vec<OverPlan> = Vec::new();
        for (index, WindowCall { function, partition, order, text }) in calls.into_iter().enumerate() {
            let function = (hidden_field(call_column(index).name()), function);
            if let Some(plan) =
                plans.iter_mut().find(|plan| (&plan.partition, &plan.order) == (&partition, &order))
            {
                plan.functions.push(function);
                plan.text = format!("{}, {text}", plan.text);
                continue;
            }
            plans.push(OverPlan {
                columns: columns.to_vec(),
                partition,
                order,
                is_arrival_order: false,
                functions: vec![function],
                top: top.map(|(call, max, _)| (call, max)),
                is_rank_used: top.is_none_or(|(.., is_used)| is_used),
                has_updating_input: false,
                is_per_window: false,
                options: self.options_for(options, edge.disorder_ms),
                text,
            });
        }
        for mut plan in plans {
            let is_row_time = |key: &Expression| {
                matches!(key, Expression::Column(column) if columns[*column] == Column::Time)
                    || edge.window(key, columns).is_some()
            };
            plan.is_arrival_order = matches!(&plan.order[..], [key] if is_row_time(&key.expression));
            plan.is_per_window = plan.partition.iter().any(|key| edge.window(key, columns).is_some());
            plan.has_updating_input = edge.is_updating;
            if plan.is_arrival_order {
                self.graph.schedule.needs_time_order = true;
                self.graph.ordered.extend(&edge.sources);
            } else if plan.order.is_empty() {
                self.read_in_time_order(&edge);
            }
            let keeps_time = plan.is_per_window;
            let running = Running::of(&plan);
            let (node, is_updating) = over::node(plan, self.graph.mode)?;
            if let (Some(upkeep), Mode::Continuous, false) =
                (upkeep, self.graph.mode, is_updating || keeps_time)
            {
                self.check_running(&running, upkeep, options.grace.or(self.options.grace).is_some());
            }
            let added = self.add(node, &[&edge], edge.clocks.clone())?;
            let windows = if keeps_time && !is_updating { edge.windows } else { Vec::new() };
            edge = Edge { is_updating, windows, ..added };
        }
        Ok(edge)
    }
}
