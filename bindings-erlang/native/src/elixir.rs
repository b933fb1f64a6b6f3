//! Converts Elixir structs that represent one value: dates, times, decimals and sets.

use crate::digits::{integer_digits, is_huge};
use hstreamdb::{SqlValue, bindings::decimal_parameter};
use rustler::{Atom, Decoder, MapIterator, Term};

mod atoms {
    rustler::atoms! {
        struct_name = "__struct__",
        date = "Elixir.Date",
        time = "Elixir.Time",
        naive_date_time = "Elixir.NaiveDateTime",
        date_time = "Elixir.DateTime",
        decimal = "Elixir.Decimal",
        map_set = "Elixir.MapSet",
        iso = "Elixir.Calendar.ISO",
        calendar, year, month, day, hour, minute, second, microsecond, utc_offset, std_offset, sign, coef, exp, map,
    }
}

/// The structs whose value is text.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Scalar {
    Date,
    Time,
    NaiveDateTime,
    DateTime,
    Decimal,
}

/// The value of such a struct.
pub enum Content<'a> {
    /// ISO 8601, or the digits of a decimal.
    Text(Scalar, String),
    /// The members of a set.
    Items(Box<MapIterator<'a>>),
}

/// Returns the value of a supported struct, or `None` for any other map.
///
/// # Errors
/// The reason, if the struct is malformed or out of range.
pub fn content(map: Term<'_>) -> Option<Result<Content<'_>, &'static str>> {
    let name: Atom = field(map, atoms::struct_name())?;
    let (scalar, text) = if name == atoms::date() {
        (Scalar::Date, date(map))
    } else if name == atoms::time() {
        (Scalar::Time, time(map))
    } else if name == atoms::naive_date_time() {
        (Scalar::NaiveDateTime, date_time(map))
    } else if name == atoms::date_time() {
        (Scalar::DateTime, date_time(map).zip(zone(map)).map(|(time, zone)| time + &zone))
    } else if name == atoms::decimal() {
        return Some(
            decimal(map)
                .map(|text| Content::Text(Scalar::Decimal, text))
                .ok_or("the Decimal is not finite, or has too many digits"),
        );
    } else if name == atoms::map_set() {
        return Some(
            field(map, atoms::map()).map(Box::new).map(Content::Items).ok_or("the MapSet is malformed"),
        );
    } else {
        return None;
    };
    let text = text.filter(|_| field(map, atoms::calendar()) == Some(atoms::iso()));
    Some(
        text.map(|text| Content::Text(scalar, text))
            .ok_or("the date or time is malformed, or not of Calendar.ISO"),
    )
}

fn field<'a, T: Decoder<'a>>(map: Term<'a>, name: Atom) -> Option<T> {
    map.map_get(name).ok()?.decode().ok()
}

fn date(map: Term<'_>) -> Option<String> {
    let year: i32 = field(map, atoms::year())?;
    let month: u8 = field(map, atoms::month())?;
    let day: u8 = field(map, atoms::day())?;
    Some(format!("{}{:04}-{month:02}-{day:02}", if year < 0 { "-" } else { "" }, year.unsigned_abs()))
}

/// Formats a time. The fraction has the struct's precision, extended to include all non-zero digits.
fn time(map: Term<'_>) -> Option<String> {
    let [hour, minute, second] =
        [atoms::hour(), atoms::minute(), atoms::second()].map(|name| field::<u8>(map, name));
    let (micros, precision): (u32, usize) = field(map, atoms::microsecond())?;
    let digits = format!("{micros:06}");
    let fraction = digits.get(..precision.max(digits.trim_end_matches('0').len()))?;
    let point = if fraction.is_empty() { "" } else { "." };
    Some(format!("{:02}:{:02}:{:02}{point}{fraction}", hour?, minute?, second?))
}

fn date_time(map: Term<'_>) -> Option<String> {
    Some(format!("{}T{}", date(map)?, time(map)?))
}

fn zone(map: Term<'_>) -> Option<String> {
    let offset = field::<i32>(map, atoms::utc_offset())?.checked_add(field(map, atoms::std_offset())?)?;
    let sign = if offset < 0 { '-' } else { '+' };
    let seconds = offset.unsigned_abs();
    let minutes = format!("{sign}{:02}:{:02}", seconds / 3600, seconds / 60 % 60);
    Some(match seconds % 60 {
        _ if offset == 0 => "Z".to_owned(),
        0 => minutes,
        rest => format!("{minutes}:{rest:02}"),
    })
}

/// Formats a decimal as in `1.10`. Uses an exponent if that is positive or below -38.
fn decimal(map: Term<'_>) -> Option<String> {
    let sign = if field::<i8>(map, atoms::sign())? < 0 { "-" } else { "" };
    let coefficient = integer_digits(field(map, atoms::coef())?).filter(|digits| !digits.starts_with('-'))?;
    let exponent: i32 = field(map, atoms::exp())?;
    let text = format!("{sign}{coefficient}E{exponent:+}");
    match (-38..=0).contains(&exponent).then(|| decimal_parameter(&text)) {
        Some(Ok(SqlValue::Decimal(digits))) => Some(digits),
        _ => Some(text),
    }
}

/// Whether the map is a decimal that is too large to format on a normal scheduler.
pub fn is_huge_decimal(map: Term<'_>) -> bool {
    field(map, atoms::coef()).is_some_and(is_huge)
}
