//! Plans `DISTINCT`, `DISTINCT ON`, `ORDER BY`, `OFFSET` and `LIMIT`.

use super::builder::Builder;
use super::edge::Edge;
use super::windowing::call_column;
use crate::expressions::sort_key::SortKey;
use crate::expressions::{Comparison, Expression, Operation};
use crate::logical::operator_plans::{Encoding, OverFunction, ProjectionPlan, SortPlan, TimeOptions};
use crate::logical::query::WindowCall;
use crate::logical::select::{Item, Select};
use crate::operators::results::refused;
use crate::values::Value;
use crate::values::record::{Column, hidden_field};
use hstream_query::engine::SqlError;

/// Moves the sort keys of a `SELECT` into hidden items, and returns the plan that applies its last clauses.
pub(super) fn take_sort(select: &mut Select) -> Result<Option<SortPlan>, SqlError> {
    if !select.is_ranked() {
        return Ok(None);
    }
    let mut order = std::mem::take(&mut select.order);
    let mut columns = Vec::new();
    for (index, key) in order.iter_mut().enumerate() {
        if let Expression::Constant(Value::Integer(position)) = key.expression {
            return Err(refused(format!(
                "ORDER BY {position} needs a select list without *: name the column"
            )));
        }
        let name = format!("ORDER BY {}", index + 1);
        let value = std::mem::replace(&mut key.expression, Expression::Column(index));
        select.items.push(Item::Field(hidden_field(&name), value));
        columns.push(Column::Hidden(name));
    }
    Ok(Some(SortPlan {
        columns,
        is_distinct: std::mem::take(&mut select.is_distinct),
        order,
        distinct_keys: std::mem::take(&mut select.distinct_keys),
        offset: std::mem::take(&mut select.offset),
        limit: select.limit.take(),
    }))
}

/// The rows of each partition whose row number is above `offset` and at most `end`.
struct Slice {
    partition: Vec<Expression>,
    order: Vec<SortKey>,
    offset: u64,
    end: u64,
    clause: &'static str,
}

impl Builder<'_> {
    /// Applies the last clauses in a continuous query, each as a Top-N. The rows keep their sort keys.
    ///
    /// `listed` are the names of the select list, or `None` if it has `*`.
    pub(super) fn rank(
        &mut self,
        mut edge: Edge,
        plan: &SortPlan,
        listed: Option<&[String]>,
    ) -> Result<Edge, SqlError> {
        let first = |partition, order: &[SortKey], clause| Slice {
            partition,
            order: order.to_vec(),
            offset: 0,
            end: 1,
            clause,
        };
        let mut columns = plan.columns.clone();
        let mut slices = Vec::new();
        if let Some((keys, rest)) =
            plan.order.split_at_checked(plan.distinct_keys).filter(|_| plan.distinct_keys > 0)
        {
            slices.push(first(keys.iter().map(|key| key.expression.clone()).collect(), rest, "DISTINCT ON"));
        } else if plan.is_distinct {
            let names = listed.ok_or_else(|| {
                refused("DISTINCT * is not supported in a continuous query: list the columns")
            })?;
            columns.extend(names.iter().cloned().map(Column::Field));
            slices.push(first(
                (plan.columns.len()..columns.len()).map(Expression::Column).collect(),
                &[],
                "DISTINCT",
            ));
        }
        if plan.offset > 0 || plan.limit.is_some() {
            let end = plan.limit.map_or(u64::MAX, |limit| limit.saturating_add(plan.offset));
            slices.push(Slice { offset: plan.offset, end, ..first(Vec::new(), &plan.order, "LIMIT") });
        }
        for slice in slices {
            edge = self.slice(edge, &columns, slice)?;
        }
        Ok(edge)
    }

    fn slice(&mut self, edge: Edge, columns: &[Column], slice: Slice) -> Result<Edge, SqlError> {
        let Slice { partition, order, offset, end, clause } = slice;
        let partition = partition.into_iter().map(|value| self.features.key_of(value)).collect();
        let call = WindowCall {
            function: OverFunction::RowNumber,
            partition,
            order,
            text: format!("the row number for {clause}"),
        };
        // Without OFFSET, a row that only moves within the limit is not emitted again.
        let top = (0, end.max(1), offset > 0);
        let edge = self.window_calls(edge, columns, vec![call], Some(top), (TimeOptions::default(), None))?;

        let bound = |comparison, number: u64| {
            let number = Expression::Constant(Value::Integer(number.try_into().unwrap_or(i64::MAX)));
            Expression::call(Operation::Compare(comparison), vec![Expression::Column(columns.len()), number])
        };
        let bounds = [bound(Comparison::Greater, offset), bound(Comparison::LessOrEqual, end)];
        let text = match end {
            u64::MAX => format!("row number > {offset}"),
            _ => format!("row number BETWEEN {} AND {end}", offset.saturating_add(1)),
        };
        let sort_keys = columns.iter().enumerate().filter_map(|(index, column)| match column {
            Column::Hidden(name) => Some(Item::Field(hidden_field(name), Expression::Column(index))),
            _ => None,
        });
        let plan = ProjectionPlan {
            columns: columns.iter().cloned().chain([call_column(0)]).collect(),
            filter: Expression::all(bounds.into_iter().flatten().collect())
                .map(|condition| (condition, text)),
            items: [Item::All].into_iter().chain(sort_keys).collect(),
            encoding: Encoding::Complete,
            ..ProjectionPlan::default()
        };
        self.project(&edge, plan)
    }
}
