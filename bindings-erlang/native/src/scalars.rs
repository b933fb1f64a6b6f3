//! Converts the terms of values that JSON lacks: tagged tuples, large integers, and Elixir's times and decimals.

use crate::{digits::integer_digits, elixir::Scalar, map_decoder::fraction_digits, tags};
use hstreamdb::{
    Interval, SqlValue,
    bindings::{
        Converted, FieldPath,
        chrono::{NaiveDate, NaiveDateTime, NaiveTime, Timelike as _},
        decimal_parameter,
    },
};
use rustler::{Atom, Binary, Term};
use serde_json::Value as Json;

pub fn refuse(reason: impl Into<String>) -> Converted {
    Err((FieldPath::default(), reason.into()))
}

/// Converts an integer. One beyond 64 bits becomes a decimal.
pub fn integer_of(term: Term<'_>) -> Converted {
    let value = term.decode().ok().map(SqlValue::Integer);
    value
        .or_else(|| integer_digits(term).map(SqlValue::Decimal))
        .map_or_else(|| refuse("the integer has too many digits; write it as text"), Ok)
}

/// Converts the text of an Elixir date, time or decimal.
pub fn struct_of(scalar: Scalar, text: &str) -> Converted {
    let parsed = match scalar {
        Scalar::Decimal => return decimal_parameter(text),
        Scalar::Date => text.parse().map(SqlValue::Date),
        Scalar::Time => text.parse().map(SqlValue::Time),
        Scalar::NaiveDateTime => text.parse::<NaiveDateTime>().map(|time| time.and_utc().into()),
        Scalar::DateTime => text.parse().map(SqlValue::Timestamp),
    };
    parsed.or_else(|_| refuse(format!("{text} is not a valid date or time")))
}

/// Like [`struct_of`], as a type label.
pub fn label_of(scalar: Scalar, text: &str) -> Result<Json, (FieldPath, String)> {
    let value = struct_of(scalar, text)?;
    Ok(match scalar {
        Scalar::Time | Scalar::DateTime => with_precision(&value, fraction_digits(text)),
        _ => value.to_labelled(),
    })
}

/// The label of a time or a timestamp, with this many digits in its fraction. Elixir compares the precision too.
fn with_precision(value: &SqlValue, digits: usize) -> Json {
    let mut label = value.to_labelled();
    if let Some(Json::String(text)) = label.as_object_mut().and_then(|fields| fields.values_mut().next()) {
        let (time, zone) = text.strip_suffix('Z').map_or((text.as_str(), ""), |time| (time, "Z"));
        let (whole, fraction) = time.split_once('.').unwrap_or((time, ""));
        if digits > 0 {
            *text = format!("{whole}.{fraction:0<digits$.digits$}{zone}");
        }
    }
    label
}

/// Converts a tagged value, or a `calendar:datetime()`.
pub fn tuple_of(tuple: Term<'_>) -> Converted {
    tagged(tuple).unwrap_or_else(|| {
        refuse("the tuple is not a valid date, time, timestamp, interval, decimal or bytes value")
    })
}

fn tagged(tuple: Term<'_>) -> Option<Converted> {
    let Ok((tag, content)) = tuple.decode::<(Atom, Term<'_>)>() else { return timestamp_of(tuple).map(Ok) };
    Some(Ok(if tag == tags::date() {
        date_of(content)?.into()
    } else if tag == tags::time() {
        time_of(content)?.into()
    } else if tag == tags::timestamp() {
        timestamp_of(content)?
    } else if tag == tags::interval() {
        let (months, days, micros) = content.decode().ok()?;
        Interval { months, days, micros }.into()
    } else if tag == tags::bytes() {
        content.decode::<Binary<'_>>().ok()?.to_vec().into()
    } else if tag == tags::decimal() {
        return content.decode().ok().map(decimal_parameter);
    } else {
        return None;
    }))
}

fn timestamp_of(term: Term<'_>) -> Option<SqlValue> {
    let (date, time) = term.decode().ok()?;
    Some(date_of(date)?.and_time(time_of(time)?).and_utc().into())
}

fn date_of(term: Term<'_>) -> Option<NaiveDate> {
    let (year, month, day) = term.decode().ok()?;
    NaiveDate::from_ymd_opt(year, month, day)
}

fn time_of(term: Term<'_>) -> Option<NaiveTime> {
    let (hour, minute, seconds): (u32, u32, Term<'_>) = term.decode().ok()?;
    let seconds = seconds.decode::<u32>().map(f64::from).or_else(|_| seconds.decode()).ok()?;
    let nanos = Some(seconds).filter(|seconds| (0.0..60.0).contains(seconds))?.fract() * 1e9;
    NaiveTime::from_hms_opt(hour, minute, seconds as u32)?
        .with_nanosecond((nanos.round() as u32).min(999_999_999))
}
