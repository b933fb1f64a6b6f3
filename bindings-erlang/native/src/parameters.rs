//! Converts terms to the parameters of a query.

use crate::{
    elixir::{self, Content, Scalar},
    row_values::tags,
    value::value_from,
};
use hstreamdb::{
    Error, ErrorKind, Interval, Parameters, SqlValue,
    bindings::{
        Converted, FieldPath, MAX_PARAMETER_DEPTH, Value,
        chrono::{NaiveDate, NaiveDateTime, NaiveTime, Timelike as _},
        decimal_parameter, integer_parameter, named_parameters, positional_parameters,
    },
};
use rustler::{Atom, Binary, MapIterator, Term, TermType};

/// Converted values that the core has not validated yet.
pub enum Given {
    Positional(Vec<Converted>),
    Named(Vec<(String, Converted)>),
    Neither,
}

impl Given {
    /// Converts a list of positional values, or a map of named values.
    pub fn of(term: Term<'_>) -> Self {
        if let Some(fields) = MapIterator::new(term) {
            return Given::Named(fields.map(|(key, value)| field_of(key, value, 0)).collect());
        }
        term.decode().map_or(Given::Neither, |values: Vec<Term<'_>>| {
            Given::Positional(values.into_iter().map(|value| convert(value, 0)).collect())
        })
    }

    /// Validates and encodes the values. Call it on the runtime: deep nesting could overflow a scheduler's stack.
    ///
    /// # Errors
    /// `InvalidArgument`, which names a value that has no SQL type.
    pub fn encode(self) -> Result<Parameters, Error> {
        match self {
            Given::Positional(values) => positional_parameters(values),
            Given::Named(values) => named_parameters(values),
            Given::Neither => Err(Error::new(ErrorKind::InvalidArgument, "query")
                .with_message("the parameters must be a list or a map; write [Value] for one value")),
        }
    }
}

fn refuse(reason: impl Into<String>) -> Converted {
    Err((FieldPath::default(), reason.into()))
}

fn field_of(key: Term<'_>, value: Term<'_>, depth: usize) -> (String, Converted) {
    match key.decode().or_else(|_| key.atom_to_string()) {
        Ok(name) => (name, convert(value, depth)),
        Err(_) => (format!("{key:?}"), refuse("the key is neither an atom nor a UTF-8 binary")),
    }
}

fn convert(term: Term<'_>, depth: usize) -> Converted {
    match term.get_type() {
        TermType::List | TermType::Map if depth >= MAX_PARAMETER_DEPTH => {
            refuse(format!("lists and maps are nested deeper than {MAX_PARAMETER_DEPTH}"))
        }
        TermType::List => match term.decode::<Vec<Term<'_>>>() {
            Ok(items) => array_of(items.into_iter(), depth + 1),
            Err(_) => refuse("the list is improper"),
        },
        TermType::Map => match elixir::content(term) {
            Some(Ok(Content::Text(scalar, text))) => struct_of(scalar, &text),
            Some(Ok(Content::Items(members))) => array_of(members.map(|(member, _)| member), depth + 1),
            Some(Err(reason)) => refuse(reason),
            None => object_of(term, depth + 1),
        },
        _ => scalar_of(term),
    }
}

/// Converts a term that is neither a list nor a map.
pub fn scalar_of(term: Term<'_>) -> Converted {
    match term.get_type() {
        TermType::Tuple => tuple_of(term).unwrap_or_else(|| {
            refuse("the tuple is not a valid date, time, timestamp, interval, decimal or bytes value")
        }),
        // An integer beyond 128 bits is refused like any that is too large.
        TermType::Integer => integer_parameter(&term.decode().unwrap_or(i128::MAX).to_string()),
        _ => match value_from(term) {
            Ok(Value::Null) => Ok(SqlValue::Null),
            Ok(Value::Bool(truth)) => Ok(truth.into()),
            Ok(Value::Number(number)) => Ok(number.into()),
            Ok(Value::Text(text)) => Ok(text.into()),
            Ok(_) => refuse("the binary is not UTF-8; write {bytes, Binary} for a BYTEA"),
            Err(error) => refuse(error.message()),
        },
    }
}

// This function and the next use loops, because iterator adapters take more of the scheduler's small stack.
fn array_of<'a>(items: impl Iterator<Item = Term<'a>>, depth: usize) -> Converted {
    let mut values = Vec::new();
    for item in items {
        values.push(convert(item, depth).map_err(|(path, reason)| (path.in_item(values.len()), reason))?);
    }
    Ok(SqlValue::Array(values))
}

fn object_of(map: Term<'_>, depth: usize) -> Converted {
    let mut fields = Vec::new();
    for (key, value) in MapIterator::new(map).into_iter().flatten() {
        let (name, value) = field_of(key, value, depth);
        let value = value.map_err(|(path, reason)| (path.in_field(&name), reason))?;
        fields.push((name, value));
    }
    Ok(SqlValue::Object(fields))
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

/// Converts a tagged value, or a `calendar:datetime()`.
fn tuple_of(tuple: Term<'_>) -> Option<Converted> {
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
