//! Calls that correct a wrong result of an earlier release. The binder inserts them. Stored identities have only
//! [`INTERVAL_KEY`].

use super::arguments::ANY;
use crate::expressions::function_entry::{Function, Outcome};
use crate::state::state_codec::equal_form;
use crate::values::{Type, Value};

/// The length of `2024-01-15`.
pub(crate) const DATE_BYTES: usize = 10;

/// A constant. The arguments are its released value and its exact value.
pub(crate) static CORRECTED: Function =
    Function::new("CORRECTED", &[ANY; 2], ANY, |of| Ok(of[1].clone())).accepting_null();

/// A string literal beside a JSON operand. The arguments are the string and the JSON value that it spells.
pub(crate) static LITERAL_AS_JSON: Function =
    Function::new("AS JSON", &[ANY; 2], ANY, |of| Ok(of[1].clone())).accepting_null();

/// Converts a string that is a date or a timestamp, and leaves other values unchanged.
pub(crate) static TEXT_AS_TIME: Function =
    Function::new("AS TIME", &[ANY], ANY, |of| as_time(&of[0], DATE_BYTES));

/// Like [`TEXT_AS_TIME`], for a comparison with dates. Two dates already compare correctly as text.
pub(crate) static LONG_TEXT_AS_TIME: Function =
    Function::new("AS TIME WITH HOURS", &[ANY], ANY, |of| as_time(&of[0], DATE_BYTES + 1));

/// Gives equal intervals one form, and leaves other values unchanged.
pub(crate) static INTERVAL_KEY: Function =
    Function::new("INTERVAL KEY", &[ANY], ANY, |of| Ok(equal_form(of[0].clone())));

fn as_time<'a>(value: &Value<'a>, min_bytes: usize) -> Outcome<'a> {
    let time = match value {
        Value::Text(text) if text.len() >= min_bytes => iso_timestamp(text),
        _ => None,
    };
    Ok(time.unwrap_or_else(|| value.clone()))
}

/// Parses a date such as `2024-01-15`, with an optional time that has at least hours and minutes.
pub(crate) fn iso_timestamp(text: &str) -> Option<Value<'static>> {
    match text.as_bytes().split_at_checked(DATE_BYTES)? {
        ([_, _, _, _, b'-', _, _, b'-', _, _], [] | [b'T' | b' ', _, _, b':', ..]) => {
            Type::Timestamp.read(text).ok()
        }
        _ => None,
    }
}
