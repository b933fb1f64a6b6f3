//! The functions that replace released ones with wrong results. The binder chooses them, and statements cannot name
//! them.

use super::arguments::{
    ANY, BINARY, DATE, DOCUMENT, INSTANT, INTEGER, INTERVAL, JSON, NUMBER, TEXT, TIME, TIMESTAMP,
};
use super::arguments::{array, integer, kernel, text, values, whole_number};
use super::arrays::index_of;
use super::json::at_keys;
use super::navigation::{as_text, part};
use super::number_format::NumberFormat;
use super::time_conversions::{formatted_time, zone};
use super::time_template::Template;
use super::{arrays, encodings, strings, time_conversions};
use crate::expressions::cast::check_year;
use crate::expressions::cast::to_array;
use crate::expressions::function_entry::{Body, Function, Kernel, Outcome};
use crate::values::time::Zone;
use crate::values::{Value, quoted};
use chrono::NaiveDateTime;
use hstreamdb_proto::sql_error::{Fault, SqlState};

/// The length of a line of Base64 in PostgreSQL.
const BASE64_LINE: usize = 76;

/// Each has the name and the arguments of the function that it replaces.
pub(crate) static FUNCTIONS: &[Function] = &[
    Function::new("->>", &[DOCUMENT, TEXT.or(NUMBER)], TEXT, |of| json_text(part(&of[0], &of[1..])))
        .revised(),
    Function::new("#>>", &[ANY, DOCUMENT], TEXT, |of| json_text(part(&of[0], &values(&to_array(&of[1])?)?)))
        .revised(),
    Function::new("JSON_EXTRACT_PATH_TEXT", &[DOCUMENT, TEXT.or(NUMBER)], TEXT, |of| json_text(at_keys(of)?))
        .variadic()
        .revised(),
    Function::compiling("TO_CHAR", &[INSTANT.or(TIME).or(INTERVAL), TEXT, TEXT], TEXT, &[1, 2], to_char)
        .optional(1)
        .revised(),
    Function::compiling("TO_DATE", &[INSTANT, TEXT], DATE, &[1], |of| {
        parser("TO_DATE", of, |local, _| Value::Date(local.date()))
    })
    .revised(),
    Function::compiling("TO_TIMESTAMP", &[INSTANT, TEXT, TEXT], TIMESTAMP, &[1, 2], |of| {
        parser("TO_TIMESTAMP", of, |local, zone| Value::Timestamp(zone.to_utc(local)))
    })
    .optional(1)
    .revised(),
    Function::new("ENCODE", &[BINARY, TEXT], TEXT, encode).revised(),
    Function::new("ARRAY_POSITION", &[JSON, ANY], INTEGER, |of| match of[0] {
        Value::Null => Ok(Value::Null),
        _ => index_of(of)?.map_or(Ok(Value::Null), |index| integer(index + 1)),
    })
    .accepting_null()
    .revised(),
    Function::new("ARRAY_TO_STRING", &[JSON, TEXT, TEXT], TEXT, |of| match of {
        [Value::Null, ..] | [_, Value::Null, _] => Ok(Value::Null),
        [given @ .., Value::Null] | given => released(arrays::FUNCTIONS, "ARRAY_TO_STRING")?.run(given),
    })
    .accepting_null()
    .revised(),
    Function::new("STRING_TO_ARRAY", &[TEXT, TEXT], JSON, |of| match of {
        [Value::Null, _] => Ok(Value::Null),
        [whole, Value::Null] => array(text(whole)?.split_inclusive(|_| true).map(quoted)),
        _ => released(strings::FUNCTIONS, "STRING_TO_ARRAY")?.run(of),
    })
    .accepting_null()
    .revised(),
];

/// Converts a year in which -1 is 1 BC to one in which 0 is.
pub(crate) static ASTRONOMICAL_YEAR: Function =
    Function::new("YEAR OF ERA", &[NUMBER], INTEGER, |of| match whole_number(&of[0])? {
        0 => Err("there is no year 0".into()),
        year => Ok(Value::Integer(year + i64::from(year < 0))),
    });

/// Passes the operand of a cast on, unless it is a date whose meaning depends on a session's `DateStyle`.
pub(crate) static FULL_YEAR: Function =
    Function::new("CAST OF TEXT", &[ANY], ANY, |of| check_year(&of[0]).map(|()| of[0].clone()));

/// Gives an array a further dimension, unless it is empty.
pub(crate) static AS_ROW: Function = Function::new("AS ROW", &[JSON], JSON, |of| {
    if of[0].elements()?.is_empty() { Ok(of[0].clone()) } else { array([of[0].to_json()]) }
});

/// Whether a format has other results here than in the released functions. Those differ for any template before our
/// era.
pub(crate) fn changes_format(format: &str, in_any_era: bool) -> bool {
    match NumberFormat::new(format) {
        Some(number) => number.may_end_with_point(),
        None => Template::new(format).is_some_and(|template| in_any_era || !template.is_basic),
    }
}

fn released(functions: &'static [Function], name: &str) -> Result<&'static Function, Fault> {
    functions
        .iter()
        .find(|function| function.name == name)
        .ok_or_else(|| SqlState::UndefinedFunction.fault(format!("there is no function {name}")))
}

/// Compiles a format that is no PostgreSQL template.
fn other_format(name: &str, of: &[Value<'_>]) -> Result<Kernel, Fault> {
    match released(time_conversions::FUNCTIONS, name)?.body {
        Body::Compiled(_, compile) => compile(of),
        _ => Err(format!("{name} takes no format").into()),
    }
}

fn json_text(value: Value<'_>) -> Outcome<'_> {
    match value {
        Value::Boolean(truth) => Ok(Value::text(if truth { "true" } else { "false" })),
        other => as_text(other),
    }
}

pub(super) fn to_char(of: &[Value<'_>]) -> Result<Kernel, Fault> {
    if let Some(format) = NumberFormat::new(text(&of[1])?).filter(|_| of.len() == 2) {
        return kernel(move |of| format.write_revised(&of[0]).map(Value::text));
    }
    let Some(template) = Template::new(text(&of[1])?) else { return other_format("TO_CHAR", of) };
    let zone = zone(of, 2)?;
    kernel(move |of| match &of[0] {
        Value::Interval(interval) => template.write_interval(*interval).map(Value::text),
        time => template.write(formatted_time(time, zone)?, zone).map(Value::text),
    })
}

pub(super) fn parser(
    name: &str,
    of: &[Value<'_>],
    finish: fn(NaiveDateTime, Zone) -> Value<'static>,
) -> Result<Kernel, Fault> {
    let Some(template) = Template::new(text(&of[1])?) else { return other_format(name, of) };
    template.check_readable()?;
    let zone = zone(of, 2)?;
    kernel(move |of| {
        template
            .read(text(&of[0])?)
            .map(|(local, offset)| finish(local, offset.unwrap_or(zone)))
            .ok_or_else(|| of[0].type_error("a time of this format"))
    })
}

fn encode<'a>(of: &[Value<'a>]) -> Outcome<'a> {
    let encoded = released(encodings::FUNCTIONS, "ENCODE")?.run(of)?;
    if text(&of[1])?.eq_ignore_ascii_case("hex") {
        return Ok(encoded);
    }
    let mut lines = String::new();
    let mut rest = text(&encoded)?;
    while let Some((line, after)) =
        rest.split_at_checked(BASE64_LINE).filter(|(line, _)| !line.ends_with('='))
    {
        lines.extend([line, "\n"]);
        rest = after;
    }
    Ok(Value::text(lines + rest))
}
