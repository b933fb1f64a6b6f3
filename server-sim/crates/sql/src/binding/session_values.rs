//! The rounding that only a PostgreSQL session has: a `REAL` has 32 bits, and a cast can give a time fewer digits.

use super::bound::Bound;
use super::scope::Binder;
use crate::expressions::functions::Function;
use crate::expressions::{Expression, Operation};
use crate::values::declared::{ColumnType, DeclaredColumn, Scalar};
use crate::values::{Types, Value};
use chrono::{Datelike as _, SubsecRound as _, TimeDelta};
use hstream_query::engine::SqlError;
use hstreamdb_proto::sql_error::{Fault, SqlState};
use hstreamdb_proto::sql_value::pg_input::{narrowed, widened};

static AS_REAL: Function = Function::new("AS REAL", &[Types::ANY], Types::ANY, |of| real(&of[0]));

/// Rounds a time to a number of digits after the point.
pub(super) static ROUNDED_TIME: Function = Function::new("PRECISION", &[Types::ANY; 2], Types::ANY, |of| {
    let digits = of[1].as_integer().unwrap_or(0).clamp(0, 6) as u16;
    let half = 500_000_000 / 10_i64.pow(digits.into());
    let rounded = match of[0] {
        // PostgreSQL rounds a tie away from the year 2000.
        Value::Timestamp(time) => time
            .checked_add_signed(TimeDelta::nanoseconds(half - i64::from(time.year() < 2000)))
            .map(|later| Value::Timestamp(later.trunc_subsecs(digits))),
        Value::Time(time) => Some(time + TimeDelta::nanoseconds(half))
            .filter(|later| *later > time)
            .map(|later| Value::Time(later.trunc_subsecs(digits))),
        _ => None,
    };
    rounded.ok_or_else(|| {
        SqlState::OutOfRange.fault(format!("{} is out of range once it is rounded", of[0].shown()))
    })
});

/// Rounds a number, or those of an array, to the digits that a session shows. Other values stay as they are.
pub(super) fn real<'a>(value: &Value<'a>) -> Result<Value<'a>, Fault> {
    if matches!(value, Value::Json(text) if text.starts_with('[')) {
        let elements = value.elements()?.into_iter().filter_map(Value::of_json);
        let rounded = elements.map(|element| real(&element).map(|element| element.to_json()));
        return rounded.collect::<Result<Vec<_>, _>>().map(Value::array);
    }
    let Ok(Value::Float(wide)) = ColumnType::from(Scalar::Real).convert(value.borrowed()) else {
        return Ok(value.clone());
    };
    narrowed(wide)
        .map(|narrow| Value::Float(widened(narrow)))
        .ok_or_else(|| SqlState::OutOfRange.fault(format!("{wide:e} is out of range for REAL")))
}

impl Binder<'_> {
    fn rounds_to_real(&self, to: Option<ColumnType>) -> bool {
        self.rules.session.precision && to.is_some_and(|to| to.scalar == Scalar::Real)
    }

    /// Rounds a value that a session writes to a `REAL` column.
    pub(super) fn narrowed_value(
        &self,
        column: &DeclaredColumn,
        value: Value<'static>,
    ) -> Result<Value<'static>, Fault> {
        if self.rounds_to_real(column.data_type) { real(&value) } else { Ok(value) }
    }

    /// Rounds an expression that a session assigns or casts to `REAL`.
    pub(super) fn narrowed(
        &self,
        at: usize,
        to: Option<ColumnType>,
        expression: Expression,
    ) -> Result<Expression, SqlError> {
        if !self.rounds_to_real(to) {
            return Ok(expression);
        }
        let value = Bound { expression, types: Types::ANY };
        Ok(self.plain_call(at, Operation::Function(&AS_REAL), vec![value])?.expression)
    }
}
