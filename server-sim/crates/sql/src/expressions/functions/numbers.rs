//! Numeric functions.

use super::arguments::{FLOAT, INTEGER, NUMBER, number, whole_number};
use crate::expressions::function_entry::{Expansion, Function, Outcome};
use crate::expressions::{Arithmetic, decimal_overflow};
use crate::values::Value;
use crate::values::decimal::{self, DecimalArithmetic as _, NARROW_DIGITS};
use crate::values::number::{self, finite};
use hstreamdb_proto::sql_error::SqlState;

/// A way to round, for floats and for decimals.
type Rounding = (fn(f64) -> f64, decimal::Rounding);

const TRUNCATE: Rounding = (f64::trunc, decimal::Rounding::ToZero);

pub(super) static FUNCTIONS: &[Function] = &[
    Function::new("ABS", &[NUMBER], NUMBER, |of| match &of[0] {
        Value::Integer(value) if *value != i64::MIN => Ok(Value::Integer(value.abs())),
        Value::Decimal(value) => Ok(Value::Decimal(value.abs())),
        other => Ok(Value::Float(number(other)?.abs())),
    })
    .doc("x", "Absolute value.")
    .example("ABS(-2.5)", "2.5"),
    Function::new("CBRT", &[NUMBER], FLOAT, |of| float(of, f64::cbrt))
        .doc("x", "Cube root.")
        .example("CBRT(27)", "3"),
    Function::new("CEIL", &[NUMBER], NUMBER, |of| {
        to_whole(&of[0], (f64::ceil, decimal::Rounding::Ceiling))
    })
    .alias(&["CEILING"])
    .doc("x", "Rounds up to an INTEGER.")
    .example("CEIL(2.1)", "3"),
    Function::new("DIV", &[NUMBER, NUMBER], NUMBER, |of| {
        if let (Some(x), Some(y)) = (of[0].as_integer(), of[1].as_integer())
            && let Some(quotient) = x.checked_div(y)
        {
            return Ok(Value::Integer(quotient));
        }
        let (x, y) = (number(&of[0])?, number(&of[1])?);
        let has_decimal = of.iter().any(|value| matches!(value, Value::Decimal(_)));
        let exact = of[0].to_exact_operand().zip(of[1].to_exact_operand()).filter(|_| y != 0.0);
        let quotient = match exact.map(|(x, y)| x.checked_div_whole(y)) {
            Some(Some(quotient)) if has_decimal || quotient.is_narrow() => Value::Decimal(quotient),
            Some(None) if has_decimal => return Err(decimal_overflow()),
            _ => Arithmetic::Divide.apply(&Value::Float(x), &Value::Float(y))?,
        };
        to_whole(&quotient, TRUNCATE)
    })
    .doc("x, y", "Integer division, which rounds towards zero.")
    .example("DIV(7, 2)", "3"),
    Function::new("EXP", &[NUMBER], FLOAT, |of| float(of, f64::exp))
        .doc("x", "Raises e to the power of `x`.")
        .example("EXP(0)", "1"),
    Function::new("FLOOR", &[NUMBER], NUMBER, |of| {
        to_whole(&of[0], (f64::floor, decimal::Rounding::Floor))
    })
    .doc("x", "Rounds down to an INTEGER.")
    .example("FLOOR(-2.1)", "-3"),
    Function::new("GCD", &[NUMBER, NUMBER], NUMBER, |of| {
        let (mut x, mut y) = (whole_number(&of[0])?.unsigned_abs(), whole_number(&of[1])?.unsigned_abs());
        while y != 0 {
            (x, y) = (y, x % y);
        }
        Ok(Value::of_unsigned(x))
    })
    .doc("x, y", "Greatest common divisor.")
    .example("GCD(12, 18)", "6"),
    Function::new("LN", &[NUMBER], FLOAT, |of| float(of, f64::ln))
        .doc("x", "Natural logarithm of a positive number.")
        .example("LN(1)", "0"),
    Function::new("LOG", &[NUMBER, NUMBER], FLOAT, |of| match of {
        [base, _] => {
            let base = Some(number(base)?)
                .filter(|base| *base > 0.0)
                .ok_or_else(|| base.type_error("a positive base"))?;
            // Dividing two logarithms misses exact powers, such as LOG(10, 1000).
            float(&of[1..], |x| {
                Some(x.log(base).round())
                    .filter(|power| x > 0.0 && base.powf(*power) == x)
                    .unwrap_or(x.log(base))
            })
        }
        _ => float(of, f64::ln),
    })
    .optional(1)
    .doc("[base,] x", "Logarithm of a positive number. The default base is e, or 10 with declared columns.")
    .example("LOG(10, 1000)", "3"),
    Function::new("LOG2", &[NUMBER], FLOAT, |of| float(of, f64::log2))
        .doc("x", "Base-2 logarithm of a positive number.")
        .example("LOG2(8)", "3"),
    Function::new("LOG10", &[NUMBER], FLOAT, |of| float(of, f64::log10))
        .doc("x", "Base-10 logarithm of a positive number.")
        .example("LOG10(100)", "2"),
    Function::expanding("MOD", &[NUMBER, NUMBER], Expansion::Remainder)
        .doc("x, y", "The remainder `x % y`, which has the sign of `x`.")
        .example("MOD(-7, 3)", "-1"),
    Function::new("POWER", &[NUMBER, NUMBER], NUMBER, |of| {
        let base = of[0].as_integer().filter(|_| !matches!(of[0], Value::Float(_)));
        let exact = || base?.checked_pow(of[1].as_integer()?.try_into().ok()?);
        let exponent = number(&of[1])?;
        exact().map_or_else(|| float(of, |x| x.powf(exponent)), |power| Ok(Value::Integer(power)))
    })
    .alias(&["POW"])
    .doc("x, y", "Raises `x` to the power of `y`.")
    .example("POWER(2, 10)", "1024"),
    Function::new("RANDOM", &[], FLOAT, |_| Ok(Value::Float(rand::random())))
        .alias(&["RAND"])
        .volatile()
        .doc("", "A random number from 0 up to but excluding 1, drawn for each row.")
        .example("RANDOM() < 1", "true"),
    Function::new("ROUND", &[NUMBER, NUMBER], NUMBER, |of| match of {
        [value, digits] => to_digits(value, digits, (f64::round, decimal::Rounding::HalfAway)),
        _ => to_whole(&of[0], (f64::round_ties_even, decimal::Rounding::HalfAway)),
    })
    .optional(1)
    .doc(
        "x [, digits]",
        "Rounds to an INTEGER, or to `digits` after the point. Ties go away from zero, except that a FLOAT without \
             `digits` goes to the even number.",
    )
    .example("ROUND(2.345, 2)", "2.35"),
    Function::new("SIGN", &[NUMBER], INTEGER, |of| {
        let number = number(&of[0])?;
        Ok(Value::Integer(i64::from(number > 0.0) - i64::from(number < 0.0)))
    })
    .doc("x", "Returns -1, 0 or 1 for a negative, zero or positive number.")
    .example("SIGN(-0.5)", "-1"),
    Function::new("SQRT", &[NUMBER], FLOAT, |of| float_or(SqlState::InvalidPowerArgument, of, f64::sqrt))
        .doc("x", "Square root of a non-negative number.")
        .example("SQRT(6.25)", "2.5"),
    Function::new("TRUNC", &[NUMBER, NUMBER], NUMBER, |of| match of {
        [value, digits] => to_digits(value, digits, TRUNCATE),
        _ => to_whole(&of[0], TRUNCATE),
    })
    .optional(1)
    .alias(&["TRUNCATE"])
    .doc("x [, digits]", "Rounds towards zero, to an INTEGER or to `digits` after the point.")
    .example("TRUNC(-2.78, 1)", "-2.7"),
    Function::new("WIDTH_BUCKET", &[NUMBER; 4], NUMBER, |of| {
        let low = number(&of[1])?;
        let high = number(&of[2])?;
        let buckets = whole_number(&of[3])? as f64;
        if buckets < 1.0 || low == high {
            return Err("the bounds must differ, and the count must be positive".into());
        }
        let bucket = ((number(&of[0])? - low) * buckets / (high - low)).floor() + 1.0;
        number::integer(bucket.clamp(0.0, buckets + 1.0)).map(Value::Integer)
    })
    .doc(
        "x, low, high, count",
        "The number of the histogram bucket for `x`: from 1 to `count`, or 0 and `count + 1` outside the bounds.",
    )
    .example("WIDTH_BUCKET(35, 0, 100, 10)", "4"),
    Function::new("XOR", &[NUMBER; 2], INTEGER, |of| Ok(Value::Integer(whole_number(&of[0])? ^ whole_number(&of[1])?)))
        .alias(&["BITXOR"])
        .doc("x, y", "The bitwise exclusive OR of two integers.")
        .example("XOR(6, 3)", "5"),
];

/// Applies a function to the first argument.
pub(super) fn float<'a>(of: &[Value<'_>], function: impl Fn(f64) -> f64) -> Outcome<'a> {
    float_or(SqlState::DataException, of, function)
}

/// Like [`float`], with the kind of error for an argument that has no result.
fn float_or<'a>(state: SqlState, of: &[Value<'_>], function: impl Fn(f64) -> f64) -> Outcome<'a> {
    let argument = number(&of[0])?;
    finite(function(argument))
        .map(Value::Float)
        .ok_or_else(|| state.fault(format!("there is no result for {argument}")))
}

fn to_whole<'a>(value: &Value<'_>, (round, strategy): Rounding) -> Outcome<'a> {
    match value {
        Value::Integer(value) => Ok(Value::Integer(*value)),
        Value::Decimal(value) => {
            let whole = Value::Decimal(value.round(0, strategy));
            Ok(whole.as_integer().map_or(whole, Value::Integer))
        }
        other => Ok(Value::of_number(round(number(other)?))),
    }
}

/// Rounds the decimal digits that a number is written with, and keeps its type.
fn to_digits<'a>(value: &Value<'_>, digits: &Value<'_>, (round, strategy): Rounding) -> Outcome<'a> {
    let float = number(value)?;
    let digits = whole_number(digits)?.clamp(-308, 308) as i32;
    let exact = value.to_exact_operand().and_then(|decimal| match u32::try_from(digits) {
        Ok(digits) => Some(decimal.round(digits, strategy).padded(digits)),
        Err(_) => decimal.round_whole(digits.unsigned_abs(), strategy),
    });
    if matches!(value, Value::Decimal(_)) {
        return Ok(Value::Decimal(exact.ok_or_else(decimal_overflow)?));
    }
    let Some(exact) = exact.filter(|_| digits >= -NARROW_DIGITS.cast_signed()) else {
        let factor = 10_f64.powi(digits);
        return Ok(Value::Float(finite(round(float * factor) / factor).unwrap_or(float)));
    };
    Ok(match (value, Value::Decimal(exact).as_integer()) {
        (Value::Integer(_), Some(whole)) => Value::Integer(whole),
        _ => Value::Float(number::to_float(exact)),
    })
}
