//! Expression trees, and their simplification before evaluation.

use super::arithmetic::{Arithmetic, Width};
use super::cast::Target;
use super::function_entry::{Body, Compiled, Function};
use crate::values::Value;
use hstreamdb_proto::sql_error::Fault;
use std::cmp::Ordering;

/// Maximum height of an expression. It bounds the stack that evaluation needs.
pub(crate) const MAX_LEVELS: usize = 100;

/// An expression over the columns of a row.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Expression {
    Constant(Value<'static>),
    /// Index into the query's column list.
    Column(usize),
    Call {
        operation: Operation,
        arguments: Vec<Expression>,
        /// Height of this subtree, including this node.
        depth: usize,
    },
}

/// An operator or function that is applied to arguments.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Operation {
    /// `AND` of any number of arguments.
    And,
    /// `OR` of any number of arguments.
    Or,
    Not,
    IsNull,
    Compare(Comparison),
    Arithmetic(Arithmetic),
    /// Arithmetic on declared integers.
    IntegerArithmetic(Arithmetic, Width),
    /// Arithmetic on declared decimals.
    DecimalArithmetic(Arithmetic),
    /// Arithmetic with a declared float.
    FloatArithmetic(Arithmetic),
    Cast(Target),
    Function(&'static Function),
    /// A function whose constant arguments [`Expression::folded`] has compiled.
    Compiled(Compiled),
    /// Its argument, or NULL if that fails.
    OrNull,
    /// `CASE WHEN …`. The arguments are pairs of a condition and a value, followed by the `ELSE` value.
    Case,
    /// `CASE x WHEN …`. The arguments are `x`, pairs of a candidate and a value, and the `ELSE` value.
    CaseOf,
    /// The first argument that neither is NULL nor fails.
    Coalesce,
    /// The first argument that is not NULL. It fails if an argument before that one does.
    StrictCoalesce,
    /// The current time, which [`Expression::at`] fills in.
    Now,
    /// The aggregate with this index. Grouped queries read its result as a column.
    Aggregate(usize),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

impl Expression {
    /// Creates a call. Returns `None` if it would be higher than [`MAX_LEVELS`].
    pub(crate) fn call(operation: Operation, arguments: Vec<Expression>) -> Option<Expression> {
        let depth = 1 + arguments.iter().map(Expression::depth).max().unwrap_or(0);
        (depth <= MAX_LEVELS).then_some(Expression::Call { operation, arguments, depth })
    }

    pub(crate) fn depth(&self) -> usize {
        match self {
            Expression::Call { depth, .. } => *depth,
            _ => 0,
        }
    }

    pub(crate) fn uses_now(&self) -> bool {
        matches!(self, Expression::Call { operation, arguments, .. }
            if matches!(operation, Operation::Now) || arguments.iter().any(Expression::uses_now))
    }

    /// Returns the columns that the expression references, with repeats.
    pub(crate) fn columns(&self) -> Vec<usize> {
        match self {
            Expression::Constant(_) => Vec::new(),
            Expression::Column(column) => vec![*column],
            Expression::Call { arguments, .. } => arguments.iter().flat_map(Expression::columns).collect(),
        }
    }

    /// Replaces each column with an expression.
    pub(crate) fn substitute(&mut self, with: &mut impl FnMut(usize) -> Expression) {
        match self {
            Expression::Constant(_) => {}
            Expression::Column(column) => *self = with(*column),
            Expression::Call { arguments, .. } => {
                arguments.iter_mut().for_each(|argument| argument.substitute(with))
            }
        }
    }

    /// Splits a condition at `AND`.
    pub(crate) fn conjuncts(self) -> Vec<Expression> {
        match self {
            Expression::Call { operation: Operation::And, arguments, .. } => {
                arguments.into_iter().flat_map(Expression::conjuncts).collect()
            }
            Expression::Constant(Value::Boolean(true)) => Vec::new(),
            other => vec![other],
        }
    }

    /// Combines conditions with `AND`.
    pub(crate) fn all(conditions: Vec<Expression>) -> Option<Expression> {
        let depth = 1 + conditions.iter().map(Expression::depth).max()?;
        Some(Expression::Call { operation: Operation::And, arguments: conditions, depth })
    }

    /// Marks the columns that the expression references.
    pub(crate) fn mark(&self, columns: &mut [bool]) {
        match self {
            Expression::Constant(_) => {}
            Expression::Column(column) => columns[*column] = true,
            Expression::Call { arguments, .. } => {
                arguments.iter().for_each(|argument| argument.mark(columns));
            }
        }
    }
}

impl Operation {
    pub(crate) fn function(&self) -> Option<&'static Function> {
        match self {
            Operation::Function(function) | Operation::Compiled(Compiled { function, .. }) => Some(function),
            _ => None,
        }
    }

    /// Whether the result depends only on the arguments.
    pub(super) fn is_pure(&self) -> bool {
        !matches!(self, Operation::Now | Operation::Aggregate(_))
            && !self.function().is_some_and(|function| function.is_volatile)
    }

    /// Compiles the pattern, format, unit or zone of a call. Returns `None` unless they are constants other than NULL.
    pub(crate) fn compile(&self, arguments: &[Expression]) -> Option<Result<Operation, Fault>> {
        let Operation::Function(function) = self else { return None };
        let Body::Compiled(indexes, compile) = function.body else { return None };
        let values = arguments.iter().enumerate().map(|(index, argument)| match argument {
            _ if !indexes.contains(&index) => Some(Value::Null),
            Expression::Constant(value) if !value.is_null() => Some(value.borrowed()),
            _ => None,
        });
        let kernel = compile(&values.collect::<Option<Vec<_>>>()?);
        Some(kernel.map(|kernel| Operation::Compiled(Compiled { function, kernel })))
    }
}

impl Comparison {
    /// Whether the comparison holds for two values in this order.
    #[inline(always)]
    pub(super) fn accepts(self, order: Ordering) -> bool {
        match self {
            Comparison::Equal => order.is_eq(),
            Comparison::NotEqual => order.is_ne(),
            Comparison::Less => order.is_lt(),
            Comparison::LessOrEqual => order.is_le(),
            Comparison::Greater => order.is_gt(),
            Comparison::GreaterOrEqual => order.is_ge(),
        }
    }

    #[inline]
    pub(crate) fn holds(self, left: &Value<'_>, right: &Value<'_>) -> Result<bool, Fault> {
        match (left, right) {
            (Value::Integer(left), Value::Integer(right)) => Ok(self.accepts(left.cmp(right))),
            _ => self.holds_for_any_types(left, right),
        }
    }

    fn holds_for_any_types(self, left: &Value<'_>, right: &Value<'_>) -> Result<bool, Fault> {
        Ok(match self {
            Comparison::Equal => left.is(right)?,
            Comparison::NotEqual => !left.is(right)?,
            Comparison::Less => left.order(right)?.is_lt(),
            Comparison::LessOrEqual => left.order(right)?.is_le(),
            Comparison::Greater => left.order(right)?.is_gt(),
            Comparison::GreaterOrEqual => left.order(right)?.is_ge(),
        })
    }
}
