//! Numeric functions and type checks.

use super::function::{Function, Outcome, number};
use crate::number::{finite, integer, whole};
use crate::value::{Type, Value};

pub(super) static FUNCTIONS: &[Function] = &[
    Function::new("SIN", (1, 1), |of| float(of, f64::sin)),
    Function::new("SINH", (1, 1), |of| float(of, f64::sinh)),
    Function::new("ASIN", (1, 1), |of| float(of, f64::asin)),
    Function::new("ASINH", (1, 1), |of| float(of, f64::asinh)),
    Function::new("COS", (1, 1), |of| float(of, f64::cos)),
    Function::new("COSH", (1, 1), |of| float(of, f64::cosh)),
    Function::new("ACOS", (1, 1), |of| float(of, f64::acos)),
    Function::new("ACOSH", (1, 1), |of| float(of, f64::acosh)),
    Function::new("TAN", (1, 1), |of| float(of, f64::tan)),
    Function::new("TANH", (1, 1), |of| float(of, f64::tanh)),
    Function::new("ATAN", (1, 1), |of| float(of, f64::atan)),
    Function::new("ATANH", (1, 1), |of| float(of, f64::atanh)),
    Function::new("SQRT", (1, 1), |of| float(of, f64::sqrt)),
    Function::new("LOG", (1, 1), |of| float(of, f64::ln)),
    Function::new("LOG2", (1, 1), |of| float(of, f64::log2)),
    Function::new("LOG10", (1, 1), |of| float(of, f64::log10)),
    Function::new("EXP", (1, 1), |of| float(of, f64::exp)),
    Function::new("CEIL", (1, 1), |of| rounded(of, f64::ceil)),
    Function::new("FLOOR", (1, 1), |of| rounded(of, f64::floor)),
    Function::new("ROUND", (1, 1), |of| rounded(of, f64::round_ties_even)),
    Function::new("ABS", (1, 1), |of| match &of[0] {
        Value::Integer(value) if *value != i64::MIN => Ok(Value::Integer(value.abs())),
        other => Ok(Value::Float(number(other)?.abs())),
    }),
    Function::new("SIGN", (1, 1), |of| {
        let number = number(&of[0])?;
        Ok(Value::Integer(i64::from(number > 0.0) - i64::from(number < 0.0)))
    }),
    Function::new("IS_INT", (1, 1), |of| Ok(Value::Boolean(is_whole(&of[0]) == Some(true)))),
    Function::new("IS_FLOAT", (1, 1), |of| Ok(Value::Boolean(is_whole(&of[0]) == Some(false)))),
    Function::new("IS_NUM", (1, 1), |of| Ok(Value::Boolean(is_whole(&of[0]).is_some()))),
    Function::new("IS_BOOL", (1, 1), |of| is(of, Type::Boolean)),
    Function::new("IS_STR", (1, 1), |of| is(of, Type::Text)),
    Function::new("IS_DATE", (1, 1), |of| is(of, Type::Date)),
    Function::new("IS_TIME", (1, 1), |of| is(of, Type::Time)),
    Function::new("IS_ARRAY", (1, 1), |of| {
        Ok(Value::Boolean(matches!(&of[0], Value::Json(text) if text.starts_with('['))))
    }),
];

fn float<'a>(of: &[Value<'_>], function: fn(f64) -> f64) -> Outcome<'a> {
    let argument = number(&of[0])?;
    finite(function(argument)).map(Value::Float).ok_or_else(|| format!("there is no result for {argument}"))
}

fn rounded<'a>(of: &[Value<'_>], round: fn(f64) -> f64) -> Outcome<'a> {
    match &of[0] {
        Value::Integer(value) => Ok(Value::Integer(*value)),
        other => integer(round(number(other)?)).map(Value::Integer),
    }
}

fn is<'a>(of: &[Value<'_>], kind: Type) -> Outcome<'a> {
    Ok(Value::Boolean(of[0].kind() == kind))
}

/// Returns `None` if the value is not a number.
fn is_whole(value: &Value<'_>) -> Option<bool> {
    match value {
        Value::Integer(_) => Some(true),
        Value::Float(value) => Some(whole(*value).is_some()),
        _ => None,
    }
}
