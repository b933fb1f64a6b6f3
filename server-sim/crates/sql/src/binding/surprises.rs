//! Warns about expressions without declared columns that PostgreSQL reads differently.
//!
//! Only forms that are almost never meant in this server's sense get a warning, and each names a spelling that has
//! none.

use super::bound::Bound;
use super::call::name_of;
use super::scope::Binder;
use crate::expressions::cast::{Modifier, Target};
use crate::expressions::{Arithmetic, Expression, Operation};
use crate::values::{Type, Value};
use sqlparser::ast::{DataType, Expr, TimezoneInfo};

/// Maximum number of warnings for one statement.
const MAX_SURPRISES: usize = 8;

impl Binder<'_> {
    /// Examines a call that has no declared operand.
    pub(super) fn note_surprise(&self, operation: &Operation, arguments: &[Bound]) {
        let warning = match (operation, arguments) {
            (Operation::Arithmetic(Arithmetic::Multiply), [left, right]) => {
                bucket(&left.expression, &right.expression).or_else(|| bucket(&right.expression, &left.expression))
            }
            (Operation::Cast(Target { to: Type::Integer, levels: 0, modifier: Modifier::None }), [value]) => {
                rounded_down(&value.expression)
            }
            (Operation::Function(function), [array, index])
                if function.name == "[]" && index.expression == Expression::Constant(Value::Integer(1)) =>
            {
                self.is_postgres_array(&array.expression).then(|| {
                    "[1] is the second element, because subscripts count from 0 without declared columns: write [0] or \
                     ELEMENT_AT(array, 1) for the first, or ELEMENT_AT(array, 2) for the second"
                        .to_owned()
                })
            }
            _ => None,
        };
        warning.into_iter().for_each(|warning| self.warn(warning));
    }

    /// Examines an item of the select list.
    pub(super) fn note_selected(&self, item: &Expr) {
        if !self.rules.strict
            && matches!(item, Expr::Function(function) if name_of(function) == "GENERATE_SERIES")
        {
            self.warn(
                "GENERATE_SERIES in the select list gives one array: for rows, move it to FROM or add WITH (STRICT = TRUE); \
                 for the array, cast it to BIGINT[]"
                    .to_owned(),
            );
        }
    }

    /// Examines the time before `AT TIME ZONE`.
    pub(super) fn note_zone_conversion(&self, time: &Expr) {
        if let Expr::TypedString(literal) = time
            && matches!(
                literal.data_type,
                DataType::Timestamp(_, TimezoneInfo::None | TimezoneInfo::WithoutTimeZone)
            )
            && self.rules.warns_of_surprises
            && !self.follows_postgres()
        {
            self.warn(
                "without declared columns, AT TIME ZONE converts a TIMESTAMP from UTC to the zone: write \
                 CONVERT_TZ(time, zone, 'UTC') for a wall-clock time in that zone, or TIMESTAMPTZ for a time in UTC"
                    .to_owned(),
            );
        }
    }

    /// Whether the value comes from a function that PostgreSQL has, or is a constant array.
    fn is_postgres_array(&self, array: &Expression) -> bool {
        match array {
            Expression::Call { operation: Operation::Aggregate(index), .. } => {
                self.aggregates.get(*index).is_some_and(|aggregate| aggregate.text.starts_with("ARRAY_AGG"))
            }
            Expression::Call { operation, .. } => operation.function().is_some_and(|function| {
                matches!(function.name, "STRING_TO_ARRAY" | "REGEXP_MATCH" | "REGEXP_SPLIT_TO_ARRAY")
            }),
            Expression::Constant(value) => value.kind() == Type::Json,
            Expression::Column(_) => false,
        }
    }

    pub(super) fn warn(&self, warning: String) {
        let mut warnings = self.surprises.borrow_mut();
        if warnings.len() < MAX_SURPRISES && !warnings.contains(&warning) {
            warnings.push(warning);
        }
    }
}

/// `x / 10 * 10`, which has no purpose unless the division truncates.
fn bucket(quotient: &Expression, factor: &Expression) -> Option<String> {
    let Expression::Call { operation: Operation::Arithmetic(Arithmetic::Divide), arguments, .. } = quotient
    else {
        return None;
    };
    let Expression::Constant(Value::Integer(size @ 2..)) = factor else { return None };
    (arguments.last() == Some(factor)).then(|| {
        format!(
            "x / {size} * {size} is x again, because / keeps the fraction without declared columns: write \
             DIV(x, {size}) * {size} for buckets"
        )
    })
}

/// A cast to INTEGER of a constant that PostgreSQL rounds up.
fn rounded_down(value: &Expression) -> Option<String> {
    let Expression::Constant(value) = value else { return None };
    let number = value.to_float().filter(|number| number.round_ties_even() > number.floor())?;
    Some(format!(
        "a cast to INTEGER rounds {number} down without declared columns: cast to INT for the nearest integer, or write FLOOR"
    ))
}
