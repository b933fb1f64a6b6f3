//! Functions that test the type of a value.

use super::arguments::{ANY, BOOLEAN, NUMBER, TEXT, number};
use crate::expressions::function_entry::{Function, Outcome};
use crate::values::{Type, Value};

pub(super) static FUNCTIONS: &[Function] = &[
    Function::new("IS_ARRAY", &[ANY], BOOLEAN, |of| {
        Ok(Value::Boolean(matches!(&of[0], Value::Json(json) if json.starts_with('['))))
    })
    .doc("value", "Whether the value is an array.")
    .example("IS_ARRAY([1])", "true"),
    Function::new("IS_BOOL", &[ANY], BOOLEAN, |of| is(of, Type::Boolean))
        .doc("value", "Whether the value is a BOOLEAN.")
        .example("IS_BOOL(FALSE)", "true"),
    Function::new("IS_DATE", &[ANY], BOOLEAN, |of| is(of, Type::Date))
        .doc("value", "Whether the value is a DATE.")
        .example("IS_DATE(DATE '2023-01-02')", "true"),
    Function::new("IS_FLOAT", &[ANY], BOOLEAN, |of| {
        Ok(Value::Boolean(of[0].is_number() && of[0].as_integer().is_none()))
    })
    .doc("value", "Whether the value is a number that `IS_INT` rejects.")
    .example("IS_FLOAT(7.5)", "true"),
    Function::new("IS_INT", &[ANY], BOOLEAN, |of| Ok(Value::Boolean(of[0].as_integer().is_some())))
        .doc("value", "Whether the value is a whole number that fits in 64 bits.")
        .example("IS_INT(7.0)", "true"),
    Function::new("IS_NAN", &[NUMBER], BOOLEAN, |of| number(&of[0]).map(|_| Value::Boolean(false)))
        .alias(&["ISNAN"])
        .doc("x", "FALSE for every number, because a result that would be NaN is an error.")
        .example("IS_NAN(1.5)", "false"),
    Function::new("IS_NUM", &[ANY], BOOLEAN, |of| Ok(Value::Boolean(of[0].is_number())))
        .doc("value", "Whether the value is a number.")
        .example("IS_NUM('7')", "false"),
    Function::new("IS_STR", &[ANY], BOOLEAN, |of| is(of, Type::Text))
        .doc("value", "Whether the value is a STRING.")
        .example("IS_STR('7')", "true"),
    Function::new("IS_TIME", &[ANY], BOOLEAN, |of| is(of, Type::Time))
        .doc("value", "Whether the value is a TIME.")
        .example("IS_TIME(TIME '12:13:14')", "true"),
    Function::new("TYPEOF", &[ANY], TEXT, |of| {
        Ok(Value::text(of[0].oversized_decimal().map_or(of[0].kind(), |_| Type::Decimal).name()))
    })
    .alias(&["PG_TYPEOF"])
    .accepting_null()
    .doc("value", "The name of the value's type, which is `'NULL'` for NULL.")
    .example("TYPEOF(1.5)", r#""FLOAT""#),
];

fn is<'a>(of: &[Value<'_>], kind: Type) -> Outcome<'a> {
    Ok(Value::Boolean(of[0].kind() == kind))
}
