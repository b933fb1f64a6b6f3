//! Binds comparisons with several values: row values such as `(a, b)`, and `ANY` or `ALL` with a list.

use super::bound::Bound;
use super::call::{name_of, plain_arguments};
use super::parameters::Operand;
use super::scope::Binder;
use crate::expressions::{Comparison, Operation};
use hstream_query::engine::SqlError;
use sqlparser::ast::Expr;

type Outcome = Result<Bound, SqlError>;

/// The elements of `ARRAY[a, b]` or `(a, b)`, which may stand in parentheses.
pub(super) fn listed(expr: &Expr) -> Option<&[Expr]> {
    match expr {
        Expr::Nested(inner) => listed(inner),
        Expr::Array(array) => Some(&array.elem),
        Expr::Tuple(elements) => Some(elements),
        _ => None,
    }
}

/// The patterns of `LIKE ALL (…)`, which `sqlparser` reads as a call.
pub(super) fn all_patterns(pattern: &Expr) -> Option<Vec<&Expr>> {
    let Expr::Function(function) = pattern else { return None };
    let arguments = plain_arguments(function).filter(|_| name_of(function) == "ALL")?;
    Some(match arguments[..] {
        [only] => listed(only)?.iter().collect(),
        _ => arguments,
    })
}

impl Binder<'_> {
    /// Tests a value against each element, and combines the results with `AND` or `OR`.
    pub(super) fn quantified<'e>(
        &mut self,
        value: &Expr,
        (test, is_negated): (Operation, bool),
        elements: impl IntoIterator<Item = &'e Expr>,
        combine: Operation,
    ) -> Outcome {
        self.needs_standard_syntax(self.at, "ANY or ALL")?;
        let value = self.operand(value)?;
        let mut results = Vec::new();
        for element in elements {
            let operands = vec![self.copied(&value)?, self.operand(element)?];
            let operands = match test {
                Operation::Compare(_) => self.adapted(operands, false)?,
                _ => operands.into_iter().map(|operand| operand.bound).collect(),
            };
            results.push(self.not_if(is_negated, self.call(self.at, test.clone(), operands)?)?);
        }
        self.call(self.at, combine, results)
    }

    /// Binds `(a, b) IN ((1, 2), …)`, or the comparison of a row with a single other row.
    pub(super) fn rows<'e>(
        &mut self,
        row: &[Expr],
        comparison: Comparison,
        others: impl IntoIterator<Item = &'e Expr>,
    ) -> Outcome {
        self.needs_standard_syntax(self.at, "a row value")?;
        let row = self.operands(row)?;
        let mut results = Vec::new();
        for other in others {
            let other = match other {
                Expr::Tuple(other) if other.len() == row.len() => self.operands(other)?,
                _ => return Err(self.error(self.at, format!("expected a row of {} values", row.len()))),
            };
            results.push(self.compare_rows(&row, comparison, &other)?);
        }
        self.call(self.at, Operation::Or, results)
    }

    fn operands<'e>(&mut self, row: &'e [Expr]) -> Result<Vec<Operand<'e>>, SqlError> {
        row.iter().map(|expr| self.operand(expr)).collect()
    }

    /// The first pair of values that are not equal decides an order.
    fn compare_rows(
        &mut self,
        left: &[Operand<'_>],
        comparison: Comparison,
        right: &[Operand<'_>],
    ) -> Outcome {
        let at = self.at;
        let pair = |binder: &mut Self, comparison, (left, right): (&Operand<'_>, &Operand<'_>)| {
            let operands = vec![binder.copied(left)?, binder.copied(right)?];
            let operands = binder.adapted(operands, false)?;
            binder.call(at, Operation::Compare(comparison), operands)
        };
        let mut pairs = left.iter().zip(right);
        let strict = match comparison {
            Comparison::Less | Comparison::LessOrEqual => Comparison::Less,
            Comparison::Greater | Comparison::GreaterOrEqual => Comparison::Greater,
            Comparison::Equal | Comparison::NotEqual => {
                let results = pairs.map(|one| pair(self, comparison, one)).collect::<Result<_, _>>()?;
                let combine = if comparison == Comparison::Equal { Operation::And } else { Operation::Or };
                return self.call(at, combine, results);
            }
        };
        let last = pairs.next_back().ok_or_else(|| self.error(at, "a row needs a value"))?;
        let mut result = pair(self, comparison, last)?;
        for one in pairs.rev() {
            let decided = pair(self, strict, one)?;
            let tied = pair(self, Comparison::Equal, one)?;
            let later = self.call(at, Operation::And, vec![tied, result])?;
            result = self.call(at, Operation::Or, vec![decided, later])?;
        }
        Ok(result)
    }
}
