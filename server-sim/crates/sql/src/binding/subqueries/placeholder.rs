//! The expressions that stand for subqueries and for outer columns while a query is being bound.
//!
//! Both are calls whose first argument is a number. An outer column reads no column of its own `SELECT`, so it is a
//! constant for `GROUP BY`. A subquery has its operands and the outer columns that it reads as further arguments, so
//! aliases and `GROUP BY` treat it like a function of those.

use super::expressions::{arguments, call, visit};
use crate::expressions::function_entry::{Function, Outcome};
use crate::expressions::{Comparison, Expression, Operation};
use crate::values::declared::ColumnType;
use crate::values::{Types, Value};
use hstreamdb_proto::sql_error::SqlState;

static OUTER: Function = Function::new("OUTER", &[Types::ANY], Types::ANY, unresolved).volatile();
static SUBQUERY: Function =
    Function::new("SUBQUERY", &[Types::ANY], Types::ANY, unresolved).variadic().accepting_null().volatile();

fn unresolved<'a>(_: &[Value<'a>]) -> Outcome<'a> {
    Err(SqlState::Unsupported.fault("a subquery is not supported here: give a constant"))
}

/// The subqueries and outer columns of a statement.
#[derive(Debug, Default)]
pub(in crate::binding) struct Placeholders {
    pub(in crate::binding) outer_columns: Vec<OuterColumn>,
    pub(super) subqueries: Vec<Subquery>,
    /// Whether a `SELECT` has a subquery that is not one of its tables yet.
    pub(super) needs_rewrite: bool,
}

/// A column that a subquery reads from a `SELECT` around it.
#[derive(Debug)]
pub(in crate::binding) struct OuterColumn {
    /// The index of that `SELECT` in `Binder::outer`.
    pub(in crate::binding) level: usize,
    /// The value in that `SELECT`.
    pub(in crate::binding) expression: Expression,
    pub(in crate::binding) is_declared: bool,
    /// See [`GroupKey::number_type`](crate::logical::select::GroupKey::number_type).
    pub(in crate::binding) number_type: Option<ColumnType>,
}

#[derive(Debug, Clone)]
pub(super) struct Subquery {
    pub(super) at: usize,
    pub(super) form: Form,
    /// Several are a `UNION ALL`, which only [`Form::Lateral`] has.
    pub(super) blocks: Vec<usize>,
    /// The numbers of the outer columns that it reads. Their values are the last arguments of the placeholder.
    pub(super) outer_columns: Vec<usize>,
    pub(super) is_declared: bool,
}

#[derive(Debug, Clone)]
pub(super) enum Form {
    Value,
    Exists,
    /// `operands comparison ANY (…)`, with one expression over the columns of the subquery for each operand.
    Any(Comparison, Vec<Expression>),
    /// A table in `FROM`. The placeholder is a condition of its join.
    Lateral,
}

impl Placeholders {
    /// Whether an expression is a placeholder for something that has a declared type.
    pub(in crate::binding) fn is_declared(&self, expression: &Expression) -> bool {
        let column = outer_number(expression).and_then(|number| self.outer_columns.get(number));
        let subquery = subquery_number(expression).and_then(|number| self.subqueries.get(number));
        column.is_some_and(|column| column.is_declared)
            || subquery.is_some_and(|subquery| subquery.is_declared)
    }

    /// Whether an expression is the placeholder of a `LATERAL` subquery.
    pub(super) fn is_lateral(&self, expression: &Expression) -> bool {
        let subquery = subquery_number(expression).and_then(|number| self.subqueries.get(number));
        subquery.is_some_and(|subquery| matches!(subquery.form, Form::Lateral))
    }
}

fn numbered(function: &'static Function, number: usize, rest: Vec<Expression>) -> Expression {
    let number = Expression::Constant(Value::Integer(number as i64));
    call(Operation::Function(function), [vec![number], rest].concat())
}

fn number_of(expression: &Expression, function: &Function) -> Option<usize> {
    let Expression::Call { operation: Operation::Function(called), arguments, .. } = expression else {
        return None;
    };
    match arguments.first() {
        Some(Expression::Constant(Value::Integer(number))) if *called == function => {
            usize::try_from(*number).ok()
        }
        _ => None,
    }
}

pub(in crate::binding) fn outer_column(number: usize) -> Expression {
    numbered(&OUTER, number, Vec::new())
}

pub(super) fn outer_number(expression: &Expression) -> Option<usize> {
    number_of(expression, &OUTER)
}

/// The numbers of the outer columns in an expression, with repeats.
pub(super) fn outer_numbers(expression: &Expression) -> Vec<usize> {
    let mut numbers = Vec::new();
    visit(expression, &mut |part| numbers.extend(outer_number(part)));
    numbers
}

pub(super) fn subquery(number: usize, arguments: Vec<Expression>) -> Expression {
    numbered(&SUBQUERY, number, arguments)
}

pub(super) fn subquery_number(expression: &Expression) -> Option<usize> {
    number_of(expression, &SUBQUERY)
}

/// Finds a subquery that has no other among its arguments.
pub(super) fn innermost_subquery(expression: &Expression) -> Option<&Expression> {
    let inner = arguments(expression).iter().find_map(innermost_subquery);
    inner.or_else(|| subquery_number(expression).map(|_| expression))
}
