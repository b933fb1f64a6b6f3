//! Decides whether two rows with the same hash match.

use super::columns::narrow;
use super::keys;
use super::row::Row;
use crate::expressions::Expression;
use crate::logical::operator_plans::JoinPlan;
use crate::values::Value;
use crate::values::struct_codec;
use chrono::{SubsecRound as _, Utc};
use hstreamdb_proto::sql_error::Fault;
use smallvec::{SmallVec, smallvec};

/// The keys and the rest of the condition, without the interval.
#[derive(Debug)]
pub(super) struct Condition {
    expression: Option<Expression>,
    /// The expression before `NOW()` was replaced, if it calls that function.
    with_now: Option<Expression>,
    /// The name of each column of the expression. The planner projects metadata to fields.
    fields: Vec<String>,
}

impl Condition {
    pub(super) fn new(plan: &JoinPlan) -> Condition {
        let mut expression = plan.condition.clone().map(Expression::folded);
        let columns = narrow(&plan.columns, expression.as_mut_slice());
        Condition {
            with_now: expression.clone().filter(Expression::uses_now),
            expression,
            fields: columns.iter().map(|column| column.field().unwrap_or_default()).collect(),
        }
    }

    /// Sets `NOW()` to the current time.
    pub(super) fn refresh_now(&mut self) {
        if let Some(expression) = &self.with_now {
            self.expression = Some(expression.clone().at(Utc::now().trunc_subsecs(6)));
        }
    }

    /// # Errors
    /// The keys cannot be compared, or the expression fails.
    #[inline]
    pub(super) fn holds(&self, (left, right): (&Row<'_>, &Row<'_>)) -> Result<bool, Fault> {
        match (keys::are_equal(left.key, right.key)?, &self.expression) {
            (true, Some(expression)) => self.evaluate(expression, [left.fields, right.fields]),
            (are_equal, _) => Ok(are_equal),
        }
    }

    fn evaluate(&self, expression: &Expression, rows: [&[u8]; 2]) -> Result<bool, Fault> {
        let mut values: SmallVec<[Value<'_>; 8]> = smallvec![Value::Null; self.fields.len()];
        for row in rows {
            for entry in struct_codec::entries(row) {
                let (name, value) = entry.ok_or("the record is damaged")?;
                if let Some(column) = self.fields.iter().position(|known| known.as_bytes() == name) {
                    struct_codec::read_into(value, &mut values[column])
                        .ok_or_else(|| format!("{} is damaged", self.fields[column]))?;
                }
            }
        }
        expression.holds(&values)
    }
}

/// Whether an expression can have different values for the same row.
pub(super) fn is_volatile(expression: &Expression) -> bool {
    let Expression::Call { operation, arguments, .. } = expression else { return false };
    expression.uses_now()
        || operation.function().is_some_and(|function| function.is_volatile)
        || arguments.iter().any(is_volatile)
}
