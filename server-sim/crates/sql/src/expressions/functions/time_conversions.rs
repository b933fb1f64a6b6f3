//! Functions that convert between times, strings, numbers and zones.

use super::arguments::{
    DATE, INSTANT, INTEGER, INTERVAL, NUMBER, TEXT, TIME, TIMESTAMP, kernel, number, text, whole_number,
};
use super::calendar::Field;
use super::number_format::NumberFormat;
use super::time_format::{Format, Syntax};
use crate::expressions::Arithmetic;
use crate::expressions::function_entry::{Function, Kernel};
use crate::values::Value;
use crate::values::interval::{SECOND, Unit};
use crate::values::number::whole;
use crate::values::time::{self, OUT_OF_RANGE, Zone, to_plausible_timestamp as instant, to_timestamp};
use chrono::{DateTime, NaiveDate, NaiveTime, Utc};
use hstreamdb_proto::sql_error::Fault;

pub(super) static FUNCTIONS: &[Function] = &[
    Function::compiling("CONVERT_TZ", &[INSTANT, TEXT, TEXT], TIMESTAMP, &[1, 2], |of| {
        let (from, to) = (zone(of, 1)?, zone(of, 2)?);
        kernel(move |of| {
            Ok(Value::Timestamp(to.to_local(from.to_utc(instant(&of[0])?.naive_utc())).and_utc()))
        })
    })
    .doc("time, from, to", "Converts a wall-clock time from one zone to another.")
    .example("CONVERT_TZ('2024-07-01 12:00', 'Europe/Berlin', 'UTC')", r#""2024-07-01T10:00:00Z""#),
    Function::compiling("DATE_FORMAT", &[INSTANT.or(TIME), TEXT, TEXT], TEXT, &[1, 2], |of| {
        formatter(of, Syntax::Java)
    })
    .optional(1)
    .alias(&["FORMAT_TIMESTAMP", "FORMAT_DATE", "TIMESTAMPTOSTRING"])
    .doc("time, format [, zone]", "Formats a time, by default with a Java pattern.")
    .example("DATE_FORMAT('2024-03-10 14:25', 'dd.MM.yyyy HH:mm')", r#""10.03.2024 14:25""#),
    Function::compiling("DATETOSTRING", &[INSTANT, TEXT], TEXT, &[1], |of| {
        let format = Format::new(&of[1], Syntax::Strftime)?;
        kernel(move |of| Ok(Value::text(format.write(from_seconds(&of[0])?, Zone::UTC)?)))
    })
    .doc("time, format", "Formats a time or seconds since the Unix epoch in UTC, using a `strftime` format.")
    .example("DATETOSTRING(86400, '%Y-%m-%d %H:%M')", r#""1970-01-02 00:00""#),
    Function::new("EPOCH", &[INSTANT.or(TIME).or(INTERVAL)], NUMBER, |of| Field::Epoch.of(&of[0]))
        .doc("time", "The seconds since the Unix epoch or in an interval, with their fraction.")
        .example("EPOCH(INTERVAL 2 MINUTE)", "120"),
    Function::new("EPOCH_MS", &[INSTANT], TIMESTAMP.or(INTEGER), |of| {
        let time = to_timestamp(&of[0])?;
        Ok(if of[0].is_number() { Value::Timestamp(time) } else { Value::Integer(time.timestamp_millis()) })
    })
    .doc("value", "Converts a time to milliseconds since the Unix epoch, or such a number to a TIMESTAMP.")
    .example("EPOCH_MS('2024-03-10T14:25:36Z')", "1710080736000"),
    Function::compiling("FROM_UNIXTIME", &[NUMBER, TEXT], TIMESTAMP.or(TEXT), &[1], |of| {
        let format = of.get(1).map(|format| Format::new(format, Syntax::Java)).transpose()?;
        kernel(move |of| {
            let time = from_units(&of[0], SECOND)?;
            format
                .as_ref()
                .map_or(Ok(Value::Timestamp(time)), |format| format.write(time, Zone::UTC).map(Value::text))
        })
    })
    .optional(1)
    .doc(
        "seconds [, format]",
        "Converts seconds since the Unix epoch to a TIMESTAMP, or to a formatted string.",
    )
    .example("FROM_UNIXTIME(86400)", r#""1970-01-02T00:00:00Z""#),
    Function::new("MAKE_DATE", &[NUMBER; 3], DATE, |of| make_date(of).map(Value::Date))
        .doc("year, month, day", "Builds a DATE.")
        .example("MAKE_DATE(2024, 2, 29)", r#""2024-02-29""#),
    Function::new("MAKE_INTERVAL", &[NUMBER; 7], INTERVAL, |of| {
        let units = [Unit::Year, Unit::Month, Unit::Week, Unit::Day, Unit::Hour, Unit::Minute, Unit::Second];
        units.into_iter().zip(of).try_fold(Value::Interval(Default::default()), |sum, (unit, count)| {
            number(count)?;
            Arithmetic::Add
                .apply(&sum, &Arithmetic::Multiply.apply(&Value::Interval(unit.interval()), count)?)
        })
    })
    .optional(6)
    .doc("years [, months, weeks, days, hours, minutes, seconds]", "Builds an INTERVAL.")
    .example("MAKE_INTERVAL(0, 1, 0, 2)", r#""P1M2D""#),
    Function::new("MAKE_TIME", &[NUMBER; 3], TIME, |of| make_time(of).map(Value::Time))
        .doc("hour, minute, second", "Builds a TIME.")
        .example("MAKE_TIME(14, 25, 36.5)", r#""14:25:36.500""#),
    Function::new("MAKE_TIMESTAMP", &[NUMBER; 6], TIMESTAMP, |of| {
        Ok(Value::Timestamp(make_date(of)?.and_time(make_time(&of[3..])?).and_utc()))
    })
    .doc("year, month, day, hour, minute, second", "Builds a TIMESTAMP in UTC.")
    .example("MAKE_TIMESTAMP(2024, 3, 10, 14, 25, 36)", r#""2024-03-10T14:25:36Z""#),
    Function::compiling("MAKE_TIMESTAMPTZ", &[NUMBER, NUMBER, NUMBER, NUMBER, NUMBER, NUMBER, TEXT], TIMESTAMP, &[6], |of| {
        let zone = zone(of, 6)?;
        kernel(move |of| Ok(Value::Timestamp(zone.to_later_utc(make_date(of)?.and_time(make_time(&of[3..])?)))))
    })
    .optional(1)
    .since(0, 9)
    .doc("year, month, day, hour, minute, second [, zone]", "Builds the instant of a wall-clock time in a zone.")
    .example("MAKE_TIMESTAMPTZ(2024, 7, 1, 9, 0, 0, 'America/New_York')", r#""2024-07-01T13:00:00Z""#),
    Function::compiling("STRFTIME", &[INSTANT.or(TIME), TEXT, TEXT], TEXT, &[1, 2], |of| {
        formatter(of, Syntax::Python)
    })
    .optional(1)
    .doc("time, format [, zone]", "Formats a time with a `strftime` format.")
    .example("STRFTIME('2024-03-10 14:25', '%H:%M %Z', 'Asia/Tokyo')", r#""23:25 JST""#),
    Function::compiling("STRINGTODATE", &[TEXT, TEXT], INTEGER, &[1], |of| {
        parser(of, Syntax::Strftime, to_seconds)
    })
    .doc(
        "string, format",
        "Parses a time with a `strftime` format into seconds since the Unix epoch, assuming UTC by default.",
    )
    .example("STRINGTODATE('1970-01-02', '%Y-%m-%d')", "86400"),
    Function::compiling("TIMEZONE", &[TEXT, INSTANT], TIMESTAMP, &[0], |of| {
        let zone = zone(of, 0)?;
        kernel(move |of| Ok(Value::Timestamp(zone.to_local(instant(&of[1])?).and_utc())))
    })
    .doc("zone, time", "The wall-clock time in a zone. Also written `time AT TIME ZONE zone`.")
    .example("HOUR(TIMEZONE('Asia/Tokyo', '2024-03-10 14:25'))", "23"),
    Function::compiling("TO_CHAR", &[INSTANT.or(TIME), TEXT, TEXT], TEXT, &[1, 2], |of| {
        match NumberFormat::new(text(&of[1])?) {
            Some(format) if of.len() == 2 => kernel(move |of| format.write(&of[0]).map(Value::text)),
            _ => formatter(of, Syntax::Postgres),
        }
    })
    .optional(1)
    .doc(
        "value, format [, zone]",
        "Formats a time or an interval, by default with a PostgreSQL template, or a number with a template such as `FM9,990.00`.",
    )
    .example("TO_CHAR('2024-03-10 14:25', 'Dy DD Mon HH24:MI')", r#""Sun 10 Mar 14:25""#),
    Function::compiling("TO_DATE", &[INSTANT, TEXT], DATE, &[1], |of| match of.len() {
        1 => kernel(|of| Ok(Value::Date(instant(&of[0])?.date_naive()))),
        _ => parser(of, Syntax::Postgres, |time| Value::Date(time.date_naive())),
    })
    .optional(1)
    .alias(&["DATE", "PARSE_DATE"])
    .doc("value [, format]", "The date of a time, or of a string with a format.")
    .example("TO_DATE('10.03.2024', 'DD.MM.YYYY')", r#""2024-03-10""#),
    Function::compiling("TO_TIMESTAMP", &[INSTANT, TEXT, TEXT], TIMESTAMP, &[1, 2], |of| match of.len() {
        1 => kernel(|of| from_seconds(&of[0]).map(Value::Timestamp)),
        _ => parser(of, Syntax::Postgres, Value::Timestamp),
    })
    .optional(2)
    .alias(&["STRPTIME", "PARSE_TIMESTAMP", "STR_TO_DATE"])
    .doc(
        "value [, format [, zone]]",
        "Converts seconds since the Unix epoch, or parses a string. The zone applies if the string has no offset.",
    )
    .example("TO_TIMESTAMP('10/03/2024 14', 'DD/MM/YYYY HH24')", r#""2024-03-10T14:00:00Z""#),
    Function::new("TO_TIMESTAMP_LTZ", &[NUMBER, NUMBER], TIMESTAMP, |of| {
        match of.get(1).map_or(Ok(3), whole_number)? {
            digits @ 0..=6 => from_units(&of[0], SECOND / 10_i64.pow(digits as u32)).map(Value::Timestamp),
            _ => Err("the precision must be from 0 to 6".into()),
        }
    })
    .optional(1)
    .doc(
        "number [, precision]",
        "Converts seconds (0), milliseconds (3, the default) or microseconds (6) since the Unix epoch.",
    )
    .example("TO_TIMESTAMP_LTZ(1500, 3)", r#""1970-01-01T00:00:01.500Z""#),
    Function::compiling("UNIX_TIMESTAMP", &[INSTANT, TEXT], INTEGER, &[1], |of| match of.len() {
        1 => kernel(|of| instant(&of[0]).map(to_seconds)),
        _ => parser(of, Syntax::Java, to_seconds),
    })
    .optional(1)
    .doc("[time [, format]]", "The whole seconds since the Unix epoch, by default of `NOW()`.")
    .example("UNIX_TIMESTAMP('1970-01-02')", "86400"),
];

/// `time AT TIME ZONE zone` for a declared `TIMESTAMP`, which is a wall-clock time there. The zone comes first.
pub(crate) static AT_TIME_ZONE: Function =
    Function::compiling("AT TIME ZONE", &[TEXT, INSTANT], TIMESTAMP, &[0], |of| {
        let zone = zone(of, 0)?;
        kernel(move |of| Ok(Value::Timestamp(zone.to_later_utc(instant(&of[1])?.naive_utc()))))
    });

/// The optional zone at an index.
pub(super) fn zone(of: &[Value<'_>], index: usize) -> Result<Zone, Fault> {
    of.get(index).map_or(Ok(Zone::UTC), |name| time::zone(text(name)?))
}

fn formatter(of: &[Value<'_>], syntax: Syntax) -> Result<Kernel, Fault> {
    let format = Format::new(&of[1], syntax)?;
    let zone = zone(of, 2)?;
    kernel(move |of| format.write(formatted_time(&of[0], zone)?, zone).map(Value::text))
}

/// The instant that a format shows for a value. A time of day belongs to 1 January 1970.
pub(super) fn formatted_time(value: &Value<'_>, zone: Zone) -> Result<DateTime<Utc>, Fault> {
    match value {
        Value::Time(time) => Ok(zone.to_utc(NaiveDate::default().and_time(*time))),
        number if number.is_number() => instant(number).map_err(|why| {
            let rule = "TO_CHAR's template for a number has only FM, 9, 0, commas and a point";
            why.reworded(format!("the format is read as that of a time ({rule}), and {why}"))
        }),
        other => instant(other),
    }
}

fn parser(
    of: &[Value<'_>],
    syntax: Syntax,
    finish: fn(DateTime<Utc>) -> Value<'static>,
) -> Result<Kernel, Fault> {
    let format = Format::new(&of[1], syntax)?;
    let zone = zone(of, 2)?;
    kernel(move |of| Ok(finish(format.read(&of[0], zone)?)))
}

fn to_seconds(time: DateTime<Utc>) -> Value<'static> {
    Value::Integer(time.timestamp())
}

/// Converts a time, of which a number counts seconds.
fn from_seconds(value: &Value<'_>) -> Result<DateTime<Utc>, Fault> {
    if value.is_number() { from_units(value, SECOND) } else { to_timestamp(value) }
}

/// Converts a number of units since the Unix epoch. `unit` is in microseconds.
fn from_units(value: &Value<'_>, unit: i64) -> Result<DateTime<Utc>, Fault> {
    let micros = match value.as_integer() {
        Some(count) => count.checked_mul(unit),
        None => whole((number(value)? * unit as f64).round()),
    };
    Ok(micros.and_then(DateTime::from_timestamp_micros).ok_or(OUT_OF_RANGE)?)
}

fn make_date(of: &[Value<'_>]) -> Result<NaiveDate, Fault> {
    let year = whole_number(&of[0])?;
    let month = whole_number(&of[1])?;
    let day = whole_number(&of[2])?;
    let date =
        || NaiveDate::from_ymd_opt(year.try_into().ok()?, month.try_into().ok()?, day.try_into().ok()?);
    date().ok_or_else(|| format!("there is no date {year}-{month:02}-{day:02}").into())
}

fn make_time(of: &[Value<'_>]) -> Result<NaiveTime, Fault> {
    let hour = whole_number(&of[0])?;
    let minute = whole_number(&of[1])?;
    let second = number(&of[2])?;
    let time = || {
        let micros = u32::try_from(whole((second * 1e6).round())?).ok()?;
        NaiveTime::from_hms_micro_opt(
            hour.try_into().ok()?,
            minute.try_into().ok()?,
            micros / 1_000_000,
            micros % 1_000_000,
        )
    };
    time().ok_or_else(|| format!("there is no time {hour:02}:{minute:02}:{second:02}").into())
}
