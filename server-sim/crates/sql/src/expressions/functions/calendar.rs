//! Calendar computations: the fields of a time, truncation, and differences.

use super::arguments::text;
use crate::values::interval::{DAY, Interval, SECOND, Unit};
use crate::values::time::{self, OUT_OF_RANGE, Zone, to_plausible_timestamp};
use crate::values::{Type, Value, midnight};
use chrono::{
    DateTime, Datelike as _, Days, NaiveDate, NaiveDateTime, NaiveTime, TimeDelta, Timelike as _, Utc,
};
use hstreamdb_proto::sql_error::{Fault, SqlState};

pub(super) fn unit(name: &Value<'_>) -> Result<Unit, Fault> {
    Unit::named(text(name)?).ok_or_else(|| name.type_error("a unit of time from MICROSECOND to DECADE"))
}

pub(super) fn interval(value: &Value<'_>) -> Result<Interval, Fault> {
    match value {
        Value::Interval(interval) => Ok(*interval),
        Value::Text(text) => interval(&Type::Interval.read(text)?),
        other => Err(other.input_error(SqlState::InvalidDatetime, "an INTERVAL")),
    }
}

/// A field that `DATE_PART` extracts.
#[derive(Debug, Clone, Copy)]
pub(super) enum Field {
    Unit(Unit),
    Epoch,
    DayOfWeek,
    IsoDayOfWeek,
    DayOfYear,
    IsoYear,
    Century,
}

impl Field {
    pub(super) fn named(name: &Value<'_>) -> Result<Field, Fault> {
        Ok(match text(name)?.to_ascii_lowercase().as_str() {
            "epoch" => Field::Epoch,
            "dow" | "dayofweek" | "weekday" => Field::DayOfWeek,
            "isodow" => Field::IsoDayOfWeek,
            "doy" | "dayofyear" => Field::DayOfYear,
            "isoyear" => Field::IsoYear,
            "isoweek" => Field::Unit(Unit::Week),
            "century" => Field::Century,
            other => Field::Unit(
                Unit::named(other)
                    .ok_or_else(|| name.type_error("a field such as YEAR, HOUR, DOW or EPOCH"))?,
            ),
        })
    }

    /// Extracts the field from a time, a time of day or an interval.
    pub(super) fn of(self, value: &Value<'_>) -> Result<Value<'static>, Fault> {
        let of_duration =
            |interval| self.of_interval(interval).ok_or_else(|| value.type_error("a value with this field"));
        match value {
            Value::Interval(interval) => of_duration(*interval),
            Value::Time(_)
                if matches!(
                    self,
                    Field::Unit(
                        Unit::Day | Unit::Week | Unit::Month | Unit::Quarter | Unit::Year | Unit::Decade
                    )
                ) =>
            {
                Err(value.type_error("a value with a date"))
            }
            Value::Time(time) => of_duration(since_midnight(*time)),
            _ => match (to_plausible_timestamp(value), value) {
                (Ok(time), _) => Ok(self.of_timestamp(time)),
                (Err(error), Value::Text(text)) => self.of(&Type::Time.read(text).map_err(|_| error)?),
                (Err(error), _) => Err(error),
            },
        }
    }

    fn of_timestamp(self, time: DateTime<Utc>) -> Value<'static> {
        Value::Integer(match self {
            Field::Epoch => return ratio(time.timestamp_micros().into(), SECOND),
            Field::DayOfWeek => time.weekday().num_days_from_sunday().into(),
            Field::IsoDayOfWeek => time.weekday().number_from_monday().into(),
            Field::DayOfYear => time.ordinal().into(),
            Field::IsoYear => time.iso_week().year().into(),
            Field::Century => ((time.year() - 1).div_euclid(100) + 1).into(),
            Field::Unit(Unit::Decade) => time.year().div_euclid(10).into(),
            Field::Unit(Unit::Year) => time.year().into(),
            Field::Unit(Unit::Quarter) => (time.month0() / 3 + 1).into(),
            Field::Unit(Unit::Month) => time.month().into(),
            Field::Unit(Unit::Week) => time.iso_week().week().into(),
            Field::Unit(Unit::Day) => time.day().into(),
            Field::Unit(_) => return self.of_interval(since_midnight(time.time())).unwrap_or(Value::Null),
        })
    }

    fn of_interval(self, interval: Interval) -> Option<Value<'static>> {
        let Interval { months, days, micros } = interval;
        Some(Value::Integer(match self {
            // A year has 365.25 days here, as in PostgreSQL.
            Field::Epoch => {
                return Some(ratio(
                    interval.length_micros() + i128::from(months / 12) * i128::from(DAY) * 21 / 4,
                    SECOND,
                ));
            }
            Field::Unit(Unit::Decade) => (months / 120).into(),
            Field::Unit(Unit::Year) => (months / 12).into(),
            Field::Unit(Unit::Quarter) => (months % 12 / 3 + 1).into(),
            Field::Unit(Unit::Month) => (months % 12).into(),
            Field::Unit(Unit::Week) => (days / 7).into(),
            Field::Unit(Unit::Day) => days.into(),
            Field::Unit(Unit::Hour) => micros / (3600 * SECOND),
            Field::Unit(Unit::Minute) => micros / (60 * SECOND) % 60,
            Field::Unit(unit) => return Some(ratio((micros % (60 * SECOND)).into(), unit.interval().micros)),
            _ => return None,
        }))
    }
}

fn since_midnight(time: NaiveTime) -> Interval {
    let micros = i64::from(time.num_seconds_from_midnight()) * SECOND + i64::from(time.nanosecond() / 1000);
    Interval { micros, ..Interval::default() }
}

/// An INTEGER if the division has no remainder.
fn ratio(micros: i128, unit: i64) -> Value<'static> {
    match i64::try_from(micros / i128::from(unit)) {
        Ok(whole) if micros % i128::from(unit) == 0 => Value::Integer(whole),
        _ => Value::Float(micros as f64 / unit as f64),
    }
}

fn months_since_year_zero(date: NaiveDate) -> i64 {
    i64::from(date.year()) * 12 + i64::from(date.month0())
}

/// The start of the unit that contains the time. Weeks start on Monday.
pub(super) fn truncate(time: DateTime<Utc>, unit: Unit, zone: Zone) -> Result<DateTime<Utc>, Fault> {
    truncate_with(time, unit, zone, Zone::to_utc)
}

/// Like [`truncate`], with the rule for a midnight that is skipped or repeated.
pub(super) fn truncate_with(
    time: DateTime<Utc>,
    unit: Unit,
    zone: Zone,
    to_utc: impl Fn(Zone, NaiveDateTime) -> DateTime<Utc>,
) -> Result<DateTime<Utc>, Fault> {
    let local = zone.to_local(time);
    let Interval { months, micros, .. } = unit.interval();
    let date = match unit {
        Unit::Day => Some(local.date()),
        Unit::Week => local.date().checked_sub_days(Days::new(local.weekday().num_days_from_monday().into())),
        _ if months > 0 => {
            let first = months_since_year_zero(local.date()).div_euclid(months.into()) * i64::from(months);
            NaiveDate::from_ymd_opt(first.div_euclid(12) as i32, first.rem_euclid(12) as u32 + 1, 1)
        }
        // Subtracting keeps the two occurrences of a repeated hour apart.
        _ => {
            let excess = TimeDelta::microseconds(since_midnight(local.time()).micros % micros);
            return Ok(time.checked_sub_signed(excess).ok_or(OUT_OF_RANGE)?);
        }
    };
    Ok(to_utc(zone, date.ok_or(OUT_OF_RANGE)?.and_time(NaiveTime::MIN)))
}

/// The start of the bucket that contains the time. By default, buckets of weeks start on Monday.
pub(super) fn bin(
    stride: Interval,
    time: DateTime<Utc>,
    origin: Option<DateTime<Utc>>,
) -> Result<DateTime<Utc>, Fault> {
    if stride.length_micros() <= 0 || stride.months != 0 && (stride.days, stride.micros) != (0, 0) {
        return Err("the stride must be positive, and cannot mix months with other units".into());
    }
    let default = NaiveDate::from_ymd_opt(2000, 1, if stride.months == 0 { 3 } else { 1 }).map(midnight);
    let start = origin.or(default).and_then(|origin| {
        if stride.months == 0 {
            let excess = time::micros_between(origin, time).rem_euclid(stride.length_micros());
            return time.checked_sub_signed(TimeDelta::microseconds(excess.try_into().ok()?));
        }
        let strides = (months_since_year_zero(time.date_naive())
            - months_since_year_zero(origin.date_naive()))
        .div_euclid(stride.months.into());
        let start = |strides| time::add(origin, stride.repeated(strides)?);
        start(strides).filter(|start| *start <= time).or_else(|| start(strides - 1))
    });
    Ok(start.ok_or(OUT_OF_RANGE)?)
}

/// The difference in months, days and the rest, as PostgreSQL's `age` computes it.
pub(super) fn age(end: DateTime<Utc>, start: DateTime<Utc>) -> Option<Interval> {
    if end < start {
        return age(start, end)?.negative();
    }
    let mut months = months_since_year_zero(end.date_naive()) - months_since_year_zero(start.date_naive());
    let mut days = end.day() as i32 - start.day() as i32;
    let mut micros = since_midnight(end.time()).micros - since_midnight(start.time()).micros;
    if micros < 0 {
        (days, micros) = (days - 1, micros + DAY);
    }
    if days < 0 {
        (months, days) = (months - 1, days + i32::from(start.num_days_in_month()));
    }
    Some(Interval { months: months.try_into().ok()?, days, micros })
}

/// The number of complete units from `start` to `end`.
pub(super) fn whole_units(unit: Unit, start: DateTime<Utc>, end: DateTime<Utc>) -> Result<i64, Fault> {
    let count = match unit.interval() {
        length @ Interval { months: 0, .. } => {
            (time::micros_between(start, end) / length.length_micros()).try_into().ok()
        }
        length => age(end, start).map(|age| (age.months / length.months).into()),
    };
    Ok(count.ok_or(OUT_OF_RANGE)?)
}
