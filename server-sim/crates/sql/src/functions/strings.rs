//! String, NULL-handling and date functions.

use super::function::{Function, Outcome, text, whole_number};
use crate::value::{Value, quoted};
use chrono::format::{Item, StrftimeItems};
use chrono::{DateTime, NaiveDate, NaiveDateTime, NaiveTime, Utc};
use std::borrow::Cow;
use std::fmt::Write as _;

pub(super) static FUNCTIONS: &[Function] = &[
    Function::new("TO_STR", (1, 1), |of| Ok(Value::text(of[0].to_text().into_owned()))),
    Function::new("TO_LOWER", (1, 1), |of| Ok(Value::text(text(&of[0])?.to_lowercase()))),
    Function::new("TO_UPPER", (1, 1), |of| Ok(Value::text(text(&of[0])?.to_uppercase()))),
    Function::new("TRIM", (1, 1), |of| part(&of[0], str::trim)),
    Function::new("LEFT_TRIM", (1, 1), |of| part(&of[0], str::trim_start)),
    Function::new("RIGHT_TRIM", (1, 1), |of| part(&of[0], str::trim_end)),
    Function::new("REVERSE", (1, 1), |of| Ok(Value::text(text(&of[0])?.chars().rev().collect::<String>()))),
    Function::new("STRLEN", (1, 1), |of| Ok(Value::Integer(text(&of[0])?.chars().count() as i64))),
    Function::new("TAKE", (2, 2), |of| {
        let count = count(&of[0])?;
        part(&of[1], |text| &text[..place(text, count)])
    }),
    Function::new("DROP", (2, 2), |of| {
        let count = count(&of[0])?;
        part(&of[1], |text| &text[place(text, count)..])
    }),
    Function::new("TAKEEND", (2, 2), |of| {
        let count = count(&of[0])?;
        part(&of[1], |text| &text[place_from_end(text, count)..])
    }),
    Function::new("DROPEND", (2, 2), |of| {
        let count = count(&of[0])?;
        part(&of[1], |text| &text[..place_from_end(text, count)])
    }),
    Function::new("SPLIT", (2, 2), |of| match text(&of[0])? {
        "" => Err("the separator is empty".into()),
        separator => Ok(Value::array(text(&of[1])?.split(separator).map(quoted))),
    }),
    Function::new("CHUNKSOF", (2, 2), |of| {
        let (count, mut rest) = (count(&of[0])?, text(&of[1])?);
        let chunks = std::iter::from_fn(|| {
            let (chunk, behind) = rest.split_at(place(rest, count));
            rest = behind;
            (!chunk.is_empty()).then(|| quoted(chunk))
        });
        Ok(Value::array(chunks))
    }),
    Function::new("IFNULL", (2, 2), |of| {
        Ok(of.iter().find(|value| **value != Value::Null).cloned().unwrap_or(Value::Null))
    })
    .accepting_null(),
    Function::new("NULLIF", (2, 2), |of| match of {
        [value, other] if *value != Value::Null && *other != Value::Null && value.is(other)? => {
            Ok(Value::Null)
        }
        _ => Ok(of[0].clone()),
    })
    .accepting_null(),
    Function::new("DATETOSTRING", (2, 2), |of| {
        let time = match &of[0] {
            Value::Date(date) => date.and_time(NaiveTime::MIN).and_utc(),
            Value::Timestamp(time) => *time,
            seconds => DateTime::from_timestamp(whole_number(seconds)?, 0).ok_or("there is no such time")?,
        };
        let mut text = String::new();
        // Some formats have no years above 9999.
        write!(text, "{}", time.format_with_items(format(&of[1])?.iter()))
            .map_err(|_| "there is no such date")?;
        Ok(Value::text(text))
    }),
    Function::new("STRINGTODATE", (2, 2), |of| {
        let (date, format) = (text(&of[0])?, format(&of[1])?);
        let seconds = seconds(date, &format).ok_or_else(|| of[0].type_error("a time of this format"))?;
        Ok(Value::Integer(seconds))
    }),
];

/// Takes a substring, without copying if the value is borrowed.
fn part<'a>(value: &Value<'a>, part: impl Fn(&str) -> &str) -> Outcome<'a> {
    match value {
        Value::Text(Cow::Borrowed(text)) => Ok(Value::text(part(text))),
        other => Ok(Value::text(part(text(other)?).to_owned())),
    }
}

fn count(value: &Value<'_>) -> Result<usize, String> {
    Ok(usize::try_from(whole_number(value)?).unwrap_or(0))
}

/// Byte offset after the first `count` characters.
fn place(text: &str, count: usize) -> usize {
    text.char_indices().nth(count).map_or(text.len(), |(place, _)| place)
}

/// Byte offset of the last `count` characters.
fn place_from_end(text: &str, count: usize) -> usize {
    match count.checked_sub(1) {
        Some(before) => text.char_indices().rev().nth(before).map_or(0, |(place, _)| place),
        None => text.len(),
    }
}

/// A format such as `%Y-%m-%d %H:%M:%S`.
fn format<'v>(format: &'v Value<'_>) -> Result<Vec<Item<'v>>, String> {
    StrftimeItems::new(text(format)?).parse().map_err(|_| format.type_error("a time format"))
}

/// Parses a date with an optional time into seconds since the Unix epoch. The default zone is UTC.
fn seconds(text: &str, format: &[Item<'_>]) -> Option<i64> {
    let mut parsed = chrono::format::Parsed::new();
    chrono::format::parse(&mut parsed, text, format.iter()).ok()?;
    let zoned = parsed.to_datetime().map(|time| time.to_utc());
    let time: DateTime<Utc> = zoned.ok().or_else(|| {
        let date: NaiveDate = parsed.to_naive_date().ok()?;
        let time = parsed.to_naive_time().unwrap_or(NaiveTime::MIN);
        Some(NaiveDateTime::new(date, time).and_utc())
    })?;
    Some(time.timestamp())
}
