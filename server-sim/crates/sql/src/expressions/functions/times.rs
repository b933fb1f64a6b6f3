//! Functions that take times apart and compute with them.

use super::arguments::{
    DATE, INSTANT, INTEGER, INTERVAL, NUMBER, TEXT, TIME, TIMESTAMP, kernel, number, text,
};
use super::calendar::{self, Field, interval, unit};
use crate::expressions::Arithmetic;
use crate::expressions::function_entry::{Expansion, Function, Outcome};
use crate::values::interval::{Interval, Unit};
use crate::values::time::{self, OUT_OF_RANGE, Zone, to_plausible_timestamp as instant};
use crate::values::{Types, Value};
use chrono::Datelike as _;
use hstreamdb_proto::sql_error::Fault;

/// The types that have fields such as an hour.
const TEMPORAL: Types = INSTANT.or(TIME).or(INTERVAL);
const DURATION: Types = INTERVAL.or(TEXT);

pub(super) static FUNCTIONS: &[Function] = &[
    Function::expanding("NOW", &[], Expansion::Now)
        .alias(&["CURRENT_TIMESTAMP", "LOCALTIMESTAMP"])
        .doc("", "The server's clock when it processes the row. Rows of one batch get the same time.")
        .example("NOW() > '2024-01-01'", "true"),
    Function::expanding("STATEMENT_TIMESTAMP", &[], Expansion::Now)
        .alias(&["TRANSACTION_TIMESTAMP"])
        .since(0, 9)
        .doc("", "The same as `NOW()`.")
        .example("STATEMENT_TIMESTAMP() > '2024-01-01'", "true"),
    Function::expanding("CURRENT_DATE", &[], Expansion::CurrentDate)
        .alias(&["TODAY"])
        .doc("", "The date of `NOW()` in UTC.")
        .example("TYPEOF(CURRENT_DATE)", r#""DATE""#),
    Function::expanding("CURRENT_TIME", &[], Expansion::CurrentTime)
        .alias(&["LOCALTIME"])
        .doc("", "The time of day of `NOW()` in UTC.")
        .example("TYPEOF(CURRENT_TIME)", r#""TIME""#),
    Function::new("AGE", &[INSTANT, INSTANT], INTERVAL, |of| {
        Ok(Value::Interval(calendar::age(instant(&of[0])?, instant(&of[1])?).ok_or(OUT_OF_RANGE)?))
    })
    .doc(
        "[end,] start",
        "The difference in years, months, days and the rest. The default `end` is `CURRENT_DATE`.",
    )
    .example("AGE('2024-03-10', '2023-01-15')", r#""P1Y1M26D""#),
    Function::new("DATE_ADD", &[INSTANT, DURATION.or(NUMBER)], TIMESTAMP, |of| shift(of, Arithmetic::Add))
        .doc("time, interval", "Adds an interval, or a number of days.")
        .example("DATE_ADD('2024-01-31', INTERVAL 1 MONTH)", r#""2024-02-29T00:00:00Z""#),
    Function::new("DATE_BIN", &[DURATION, INSTANT, INSTANT], TIMESTAMP, |of| {
        calendar::bin(interval(&of[0])?, instant(&of[1])?, of.get(2).map(instant).transpose()?)
            .map(Value::Timestamp)
    })
    .optional(1)
    .alias(&["TIME_BUCKET"])
    .doc(
        "stride, time [, origin]",
        "Rounds down to a multiple of the stride from the origin. The default origin is Monday 2000-01-03, or \
             2000-01-01 for months.",
    )
    .example("DATE_BIN(INTERVAL 15 MINUTE, '2024-03-10 14:25')", r#""2024-03-10T14:15:00Z""#),
    Function::compiling("DATE_DIFF", &[INSTANT; 3], INTEGER, &[0], |of| {
        let unit = if of.len() == 2 { Unit::Day } else { unit(&of[0])? };
        kernel(move |of| {
            let start_of = |value| calendar::truncate(instant(value)?, unit, Zone::UTC);
            calendar::whole_units(unit, start_of(&of[1])?, start_of(of.get(2).unwrap_or(&of[0]))?)
                .map(Value::Integer)
        })
    })
    .optional(1)
    .alias(&["DATEDIFF"])
    .doc(
        "unit, start, end",
        "The number of unit boundaries between two times. `DATEDIFF(end, start)` counts days.",
    )
    .example("DATE_DIFF('year', '2023-12-31', '2024-01-01')", "1"),
    Function::compiling("DATE_PART", &[TEXT, TEMPORAL], NUMBER, &[0], |of| {
        let field = Field::named(&of[0])?;
        kernel(move |of| field.of(&of[1]))
    })
    .alias(&["DATEPART"])
    .doc(
        "field, time",
        "A field of a time or an interval: a unit, `DOW` (Sunday is 0), `ISODOW`, `DOY`, `ISOYEAR`, `CENTURY` or \
             `EPOCH`. Also written `EXTRACT(field FROM time)`.",
    )
    .example("DATE_PART('second', '2024-03-10 14:25:36.5')", "36.5"),
    Function::new("DATE_SUB", &[INSTANT, DURATION.or(NUMBER)], TIMESTAMP, |of| {
        shift(of, Arithmetic::Subtract)
    })
    .alias(&["DATE_SUBTRACT"])
    .doc("time, interval", "Subtracts an interval, or a number of days.")
    .example("DATE_SUB('2024-03-01', 1)", r#""2024-02-29T00:00:00Z""#),
    Function::compiling("DATE_TRUNC", &[TEXT, INSTANT, TEXT], TIMESTAMP, &[0, 2], |of| {
        let unit = unit(&of[0])?;
        let zone = of.get(2).map_or(Ok(Zone::UTC), |name| time::zone(text(name)?))?;
        kernel(move |of| calendar::truncate(instant(&of[1])?, unit, zone).map(Value::Timestamp))
    })
    .optional(1)
    .alias(&["DATETRUNC"])
    .doc("unit, time [, zone]", "The start of the unit that contains the time. Weeks start on Monday.")
    .example("DATE_TRUNC('day', '2024-03-10 14:25', 'Europe/Berlin')", r#""2024-03-09T23:00:00Z""#),
    Function::new("LAST_DAY", &[INSTANT], DATE, |of| {
        let date = instant(&of[0])?.date_naive();
        Ok(Value::Date(date.with_day(date.num_days_in_month().into()).ok_or(OUT_OF_RANGE)?))
    })
    .doc("time", "The last day of the month.")
    .example("LAST_DAY('2024-02-10')", r#""2024-02-29""#),
    Function::compiling("TIMESTAMPADD", &[TEXT, NUMBER, INSTANT], TIMESTAMP, &[0], |of| {
        let length = unit(&of[0])?.interval();
        kernel(move |of| {
            let start = instant(&of[2])?;
            let added = length.times(number(&of[1])?);
            Ok(Value::Timestamp(added.and_then(|added| time::add(start, added)).ok_or(OUT_OF_RANGE)?))
        })
    })
    .alias(&["DATEADD"])
    .doc("unit, n, time", "Adds `n` units.")
    .example("TIMESTAMPADD(HOUR, -2, '2024-03-10 01:00')", r#""2024-03-09T23:00:00Z""#),
    Function::compiling("TIMESTAMPDIFF", &[TEXT, INSTANT, INSTANT], INTEGER, &[0], |of| {
        let unit = unit(&of[0])?;
        kernel(move |of| calendar::whole_units(unit, instant(&of[1])?, instant(&of[2])?).map(Value::Integer))
    })
    .doc("unit, start, end", "The number of complete units between two times.")
    .example("TIMESTAMPDIFF(YEAR, '2023-12-31', '2024-01-01')", "0"),
    Function::new("YEAR", &[TEMPORAL], INTEGER, |of| Field::Unit(Unit::Year).of(&of[0]))
        .doc("time", "The year.")
        .example("YEAR('2024-03-10')", "2024"),
    Function::new("QUARTER", &[TEMPORAL], INTEGER, |of| Field::Unit(Unit::Quarter).of(&of[0]))
        .doc("time", "The quarter, from 1 to 4.")
        .example("QUARTER('2024-03-10')", "1"),
    Function::new("MONTH", &[TEMPORAL], INTEGER, |of| Field::Unit(Unit::Month).of(&of[0]))
        .doc("time", "The month, from 1 to 12.")
        .example("MONTH('2024-03-10')", "3"),
    Function::new("MONTHNAME", &[INSTANT], TEXT, |of| {
        Ok(Value::text(instant(&of[0])?.format("%B").to_string()))
    })
    .doc("time", "The English name of the month.")
    .example("MONTHNAME('2024-03-10')", r#""March""#),
    Function::new("WEEK", &[TEMPORAL], INTEGER, |of| Field::Unit(Unit::Week).of(&of[0]))
        .alias(&["WEEKOFYEAR"])
        .doc("time", "The ISO 8601 week, from 1 to 53.")
        .example("WEEK('2024-03-10')", "10"),
    Function::new("DAY", &[TEMPORAL], INTEGER, |of| Field::Unit(Unit::Day).of(&of[0]))
        .alias(&["DAYOFMONTH"])
        .doc("time", "The day of the month.")
        .example("DAY('2024-03-10')", "10"),
    Function::new("DAYNAME", &[INSTANT], TEXT, |of| {
        Ok(Value::text(instant(&of[0])?.format("%A").to_string()))
    })
    .doc("time", "The English name of the weekday.")
    .example("DAYNAME('2024-03-10')", r#""Sunday""#),
    Function::new("DAYOFWEEK", &[INSTANT], INTEGER, |of| Field::DayOfWeek.of(&of[0]))
        .doc("time", "The weekday, from 0 for Sunday to 6.")
        .example("DAYOFWEEK('2024-03-10')", "0"),
    Function::new("ISODOW", &[INSTANT], INTEGER, |of| Field::IsoDayOfWeek.of(&of[0]))
        .doc("time", "The weekday, from 1 for Monday to 7.")
        .example("ISODOW('2024-03-10')", "7"),
    Function::new("DAYOFYEAR", &[INSTANT], INTEGER, |of| Field::DayOfYear.of(&of[0]))
        .doc("time", "The day of the year, from 1.")
        .example("DAYOFYEAR('2024-03-10')", "70"),
    Function::new("HOUR", &[TEMPORAL], INTEGER, |of| Field::Unit(Unit::Hour).of(&of[0]))
        .doc("time", "The hour, from 0 to 23.")
        .example("HOUR(1710080736000)", "14"),
    Function::new("MINUTE", &[TEMPORAL], INTEGER, |of| Field::Unit(Unit::Minute).of(&of[0]))
        .doc("time", "The minute, from 0 to 59.")
        .example("MINUTE('14:25:36')", "25"),
    Function::new("SECOND", &[TEMPORAL], INTEGER, |of| {
        Ok(Value::Integer(number(&Field::Unit(Unit::Second).of(&of[0])?)? as i64))
    })
    .doc("time", "The second, without its fraction.")
    .example("SECOND('2024-03-10 14:25:36.5')", "36"),
];

fn shift<'a>(of: &[Value<'_>], operator: Arithmetic) -> Outcome<'a> {
    let distance = distance(&of[1])?;
    operator.apply(&Value::Timestamp(instant(&of[0])?), &Value::Interval(distance))
}

/// Reads an interval, or a number of days.
pub(super) fn distance(value: &Value<'_>) -> Result<Interval, Fault> {
    match value.to_float() {
        Some(days) => Ok(Unit::Day.interval().times(days).ok_or(OUT_OF_RANGE)?),
        None => interval(value),
    }
}
