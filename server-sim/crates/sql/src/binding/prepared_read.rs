//! Keeps the plan of a described view read, so that its runs only fill in their values.

use super::inference::placeholder_index;
use super::parameter_values::ValueBudget;
use super::purpose::Purpose;
use crate::expressions::Expression;
use crate::logical::query::Blocks;
use crate::logical::select::{Item, Select};
use crate::logical::upkeep::ViewPlan;
use hstream_query::engine::{Context, ParameterSet, Query, SqlError};
use hstreamdb_proto::sql_error::Fault;

/// The [attachment](Context::attachment) of a `SELECT` that a view can answer by itself.
#[derive(Debug)]
pub(super) struct PreparedRead {
    /// The plan with placeholders, unless it depends on the values.
    template: Option<Select>,
}

impl PreparedRead {
    pub(super) fn of(blocks: &Blocks, is_reusable: bool) -> Option<PreparedRead> {
        let select = &blocks.root.select;
        // Computed constants and compiled patterns could take far more memory than the text, for which a session is
        // charged.
        let is_small = |expression: &Expression| super::table::size(expression) <= select.query.text.len();
        let template = ungrouped_copy(select)
            .filter(|_| is_reusable && blocks.surprises.is_empty())
            .and_then(|mut copy| {
                let is_kept = expressions(&mut copy).all(|expression| is_small(expression));
                is_kept.then_some(copy)
            });
        fits_one_view(blocks).then_some(PreparedRead { template })
    }
}

fn fits_one_view(blocks: &Blocks) -> bool {
    blocks.is_simple()
        && blocks.root.select.grouping.as_ref().is_none_or(|grouping| grouping.window.is_none())
}

/// See [`Engine::is_view_read`](hstream_query::engine::Engine::is_view_read).
pub(crate) fn is_view_read(query: &Query, context: &Context) -> bool {
    query.sources.len() == 1
        && (context.attachment.get::<PreparedRead>().is_some()
            || super::blocks(query, context, Purpose::Read).is_ok_and(|blocks| fits_one_view(&blocks)))
}

/// Returns the plan of a view read, and its [surprises](Blocks::surprises).
pub(crate) fn view_read(query: &Query, context: &Context) -> Result<(Select, Vec<String>), SqlError> {
    let prepared = context.attachment.get::<PreparedRead>();
    let set = context.typed_parameters.as_ref().and_then(|typed| typed.sets.first());
    let Some((mut select, set)) = prepared.and_then(|read| ungrouped_copy(read.template.as_ref()?)).zip(set)
    else {
        return super::blocks(query, context, Purpose::Read)
            .map(|blocks| (blocks.root.select, blocks.surprises));
    };
    let mut budget = ValueBudget::default();
    let filled = expressions(&mut select).try_for_each(|expression| fill(expression, set, &mut budget));
    filled.map(|()| (select, Vec::new())).map_err(super::scope::unbound)
}

fn ungrouped_copy(select: &Select) -> Option<Select> {
    select.grouping.is_none().then(|| Select {
        query: select.query.clone(),
        columns: select.columns.clone(),
        items: select.items.clone(),
        filter: select.filter.clone(),
        order: select.order.clone(),
        grouping: None,
        view: ViewPlan::default(),
        ..*select
    })
}

fn expressions(Select { items, filter, order, .. }: &mut Select) -> impl Iterator<Item = &mut Expression> {
    let condition = filter.iter_mut().map(|(condition, _)| condition);
    let keys = order.iter_mut();
    items.iter_mut().filter_map(Item::expression).chain(condition).chain(keys.map(|key| &mut key.expression))
}

/// Replaces the placeholders of an expression.
pub(super) fn fill(
    expression: &mut Expression,
    set: &ParameterSet,
    budget: &mut ValueBudget,
) -> Result<(), Fault> {
    if let Some(index) = placeholder_index(expression) {
        *expression = Expression::Constant(budget.take(set, index)?);
    } else if let Expression::Call { arguments, .. } = expression {
        arguments.iter_mut().try_for_each(|argument| fill(argument, set, budget))?;
    }
    Ok(())
}
