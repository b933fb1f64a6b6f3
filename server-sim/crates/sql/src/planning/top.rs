//! Recognises a Top-N: a condition that limits a rank.

use crate::expressions::functions;
use crate::expressions::{Comparison, Expression, Operation};
use crate::logical::query::Block;
use crate::values::Value;

/// A limit that a query puts on a column of its subquery.
#[derive(Debug, Clone)]
pub(super) struct ColumnLimit {
    pub(super) name: String,
    pub(super) max: u64,
    /// Whether the query needs the value for more than this limit.
    pub(super) is_used: bool,
}

/// Returns the column that a condition limits, its largest accepted value, and whether some smaller ranks are refused
/// too.
pub(super) fn limit(condition: &Expression) -> Option<(usize, u64, bool)> {
    use Comparison::{Equal, Greater, GreaterOrEqual, Less, LessOrEqual};
    use Expression::{Column, Constant};
    let Expression::Call { operation, arguments, .. } = condition else { return None };
    let (column, low, high) = match (operation, &arguments[..]) {
        (Operation::Compare(LessOrEqual), [Column(column), Constant(Value::Integer(high))])
        | (Operation::Compare(GreaterOrEqual), [Constant(Value::Integer(high)), Column(column)]) => {
            (column, 1, *high)
        }
        (Operation::Compare(Less), [Column(column), Constant(Value::Integer(end))])
        | (Operation::Compare(Greater), [Constant(Value::Integer(end)), Column(column)]) => {
            (column, 1, end.saturating_sub(1))
        }
        (
            Operation::Compare(Equal),
            [Column(column), Constant(Value::Integer(only))]
            | [Constant(Value::Integer(only)), Column(column)],
        ) => (column, *only, *only),
        (
            Operation::Function(function),
            [Column(column), Constant(Value::Integer(low)), Constant(Value::Integer(high))],
        ) if *function == &functions::BETWEEN => (column, *low, *high),
        _ => return None,
    };
    Some((*column, high.max(1).unsigned_abs(), low > 1))
}

/// The limits among the conditions on a table. `conditions` are no longer part of the block.
pub(super) fn column_limits(block: &mut Block, table: usize, conditions: &[Expression]) -> Vec<ColumnLimit> {
    let mut used: Vec<usize> =
        block.row_expressions().into_iter().flat_map(|expression| expression.columns()).collect();
    used.extend(
        block
            .tables
            .iter()
            .flat_map(|table| &table.join)
            .flat_map(|join| &join.conditions)
            .flat_map(Expression::columns),
    );
    let in_conditions: Vec<usize> = conditions.iter().flat_map(Expression::columns).collect();
    let limits = conditions.iter().filter_map(limit).map(|(column, max, has_minimum)| {
        let own = block.owners[column].as_ref().map_or(&block.select.columns[column], |(_, own)| own);
        let is_repeated = in_conditions.iter().filter(|other| **other == column).count() > 1;
        let is_used = has_minimum || is_repeated || used.contains(&column) || block.starred.contains(&table);
        ColumnLimit { name: own.name().to_owned(), max, is_used }
    });
    limits.collect()
}
