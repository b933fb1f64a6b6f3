//! Lets operators and functions compute in the time zone of a session. As with the [casts](super::zone_casts), nothing
//! changes in UTC or in a definition.

use super::bound::Bound;
use super::revisions::constant_text;
use super::scope::Binder;
use super::zone_casts::TimeKind::{self, Date, Instant, Millis, Other, Text, Unknown, WallClock};
use crate::expressions::functions::zoned::{self, is_number_format, offset_field};
use crate::expressions::{Arithmetic, Expression, Operation};
use crate::values::declared::{ColumnType, Scalar};
use crate::values::interval::{DAY, Interval, SECOND, Unit};
use crate::values::{Type, Types, Value};
use chrono::{TimeDelta, Utc};
use hstream_query::engine::{SqlError, ZoneUse};

/// The functions that only read the calendar or the clock of their argument.
const OF_WALL_CLOCK: [&str; 15] = [
    "YEAR",
    "QUARTER",
    "MONTH",
    "MONTHNAME",
    "WEEK",
    "DAY",
    "DAYNAME",
    "DAYOFWEEK",
    "ISODOW",
    "DAYOFYEAR",
    "HOUR",
    "MINUTE",
    "SECOND",
    "LAST_DAY",
    "TO_DATE",
];
/// The functions that compare their arguments or their elements, or put them into one array.
const OF_PEERS: [&str; 12] = [
    "IN",
    "BETWEEN",
    "BETWEEN SYMMETRIC",
    "IS DISTINCT FROM",
    "= ANY",
    "@>",
    "ARRAYS_OVERLAP",
    "ARRAY_CAT",
    "ARRAY_APPEND",
    "ARRAY_PREPEND",
    "ARRAY_POSITION",
    "ARRAY_REMOVE",
];

/// The microseconds of a constant interval or unit. `None` if it can have days or months.
pub(super) fn fixed_length(length: &Bound) -> Option<i64> {
    let length = match &length.expression {
        Expression::Constant(Value::Interval(length)) => *length,
        Expression::Constant(Value::Text(text)) => {
            Unit::named(text).map(Unit::interval).or_else(|| Interval::parse(text))?
        }
        _ => return None,
    };
    ((length.months, length.days) == (0, 0)).then_some(length.micros)
}

/// Whether a format has a field for the offset or the zone.
fn has_offset(format: &str) -> bool {
    ["TZ", "tz", "OF", "%z", "%Z", "XX"].iter().any(|field| format.contains(field))
}

fn may_be_instant(value: &Bound) -> bool {
    matches!(TimeKind::of(value), Instant | Text | Millis | Unknown)
}

impl Binder<'_> {
    /// Converts the arguments of an operation, or replaces it with one that takes the zone.
    pub(super) fn adapt_to_zone(
        &self,
        at: usize,
        operation: &mut Operation,
        of: &mut Vec<Bound>,
    ) -> Result<(), SqlError> {
        match (&*operation, &mut of[..]) {
            _ if !self.minds_zone() && !self.rules.session.syntax => {}
            (Operation::Compare(_), both) => self.align_times(at, both)?,
            (Operation::Cast(target), [value]) => {
                if let Some(to) = ColumnType::of_types(Types::of(target.to)) {
                    *value = self.cast_operand(at, value.clone(), to)?;
                }
            }
            (&Operation::Function(function), arguments) => {
                // Only the form with a zone has these fields.
                let reads_offset = function.name == "DATE_PART"
                    && !self.is_definition
                    && arguments.first().and_then(constant_text).and_then(offset_field).is_some();
                if self.takes_zone(at, function.name, arguments)? && (reads_offset || self.zone().is_some()) {
                    of.push(self.zone_argument().unwrap_or_else(|| Bound::text("UTC")));
                    *operation = Operation::Function(
                        zoned::FUNCTIONS.iter().find(|one| *one == function).unwrap_or(function),
                    );
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Converts the arguments of a function, and returns whether it needs the zone as a further one.
    fn takes_zone(&self, at: usize, name: &str, of: &mut [Bound]) -> Result<bool, SqlError> {
        let (time, differs) = match (name, &mut *of) {
            ("DATE_TRUNC", [unit, time]) if !matches!(TimeKind::of(time), WallClock | Other) => {
                (time, !fixed_length(unit).is_some_and(|micros| self.has_offsets_in(micros)))
            }
            ("DATE_PART", [field, time]) if may_be_instant(time) => {
                let is_epoch = constant_text(field).is_some_and(|name| name.eq_ignore_ascii_case("epoch"));
                (
                    time,
                    !is_epoch
                        && !fixed_length(field)
                            .is_some_and(|micros| self.has_offsets_in(micros.saturating_mul(60))),
                )
            }
            ("TO_CHAR" | "DATE_FORMAT" | "STRFTIME", [time, format])
                if may_be_instant(time) && !constant_text(format).is_some_and(is_number_format) =>
            {
                (time, true)
            }
            ("TO_CHAR", [day, format])
                if TimeKind::of(day) == Date && constant_text(format).is_none_or(has_offset) =>
            {
                (day, true)
            }
            ("DATE_ADD" | "DATE_SUB", [time, length]) | ("TIMESTAMPADD", [length, _, time]) => {
                if fixed_length(length).is_none() {
                    self.note_zone(ZoneUse::Offset);
                }
                (time, false)
            }
            ("TO_TIMESTAMP", [_, last]) | ("MAKE_TIMESTAMPTZ", [_, _, _, _, _, last]) => {
                if !constant_text(last).is_some_and(has_offset) {
                    self.note_zone(ZoneUse::LocalTime);
                }
                return Ok(true);
            }
            _ => return self.convert_arguments(at, name, of).map(|()| false),
        };
        if differs {
            self.note_zone(ZoneUse::Calendar);
        }
        self.make_instant(at, time).map(|()| true)
    }

    fn convert_arguments(&self, at: usize, name: &str, of: &mut [Bound]) -> Result<(), SqlError> {
        let has = |kind, values: &[Bound]| values.iter().any(|value| TimeKind::of(value) == kind);
        match (name, of) {
            ("NULLIF", both) if has(Instant, both) => self.align_times(at, both),
            // An array without a declared type keeps its strings.
            (_, all) if OF_PEERS.contains(&name) && (!name.starts_with(['A', '@']) || has(Instant, all)) => {
                self.align_times(at, all)
            }
            (_, [time]) if OF_WALL_CLOCK.contains(&name) => self.make_local(at, time),
            ("DATE_DIFF" | "TIMESTAMPDIFF", [unit, times @ ..])
                if times.len() == 2 && fixed_length(unit).is_some() =>
            {
                self.align_times(at, times)
            }
            ("AGE" | "DATE_DIFF" | "TIMESTAMPDIFF", all) => {
                let start = all.len().saturating_sub(2);
                self.align_times(at, &mut all[start..])?;
                all[start..].iter_mut().try_for_each(|time| self.make_local(at, time))
            }
            ("DATE_BIN", [_, times @ ..]) if times.first().map(TimeKind::of) == Some(WallClock) => {
                self.align_times(at, times)
            }
            ("DATE_BIN", [_, times @ ..]) => {
                times.iter_mut().try_for_each(|time| self.make_instant(at, time))
            }
            ("TIMEZONE", [_, time]) if TimeKind::of(time) != WallClock => self.make_instant(at, time),
            ("EPOCH" | "EPOCH_MS" | "UNIX_TIMESTAMP", [time])
                if !matches!(TimeKind::of(time), WallClock | Date) =>
            {
                self.make_instant(at, time)
            }
            ("TO_TIMESTAMP", [time])
            | ("DATE_TRUNC", [_, time, _])
            | ("TO_CHAR" | "DATE_FORMAT" | "STRFTIME", [time, _, _]) => self.make_instant(at, time),
            ("FORMAT" | "ARRAY_TO_STRING", all) => {
                all.iter_mut().try_for_each(|one| self.show_in_zone(at, one))
            }
            ("TO_JSONB", [value]) => self.show_in_json(at, value),
            _ => Ok(()),
        }
    }

    /// Samples the offsets of the session's zone in the coming year, in microseconds.
    fn coming_offsets(&self) -> [i64; 3] {
        let offset = |days| self.rules.session.zone.offset_at(Utc::now() + TimeDelta::days(days));
        [0, 120, 240].map(|days| i64::from(offset(days).local_minus_utc()) * SECOND)
    }

    /// Whether these offsets are multiples of a length.
    fn has_offsets_in(&self, micros: i64) -> bool {
        self.coming_offsets().iter().all(|offset| offset.checked_rem(micros) == Some(0))
    }

    /// Converts the operands of `+` or `-`. Returns the call if it can add days or months to an instant.
    pub(super) fn zoned_arithmetic(
        &self,
        at: usize,
        operator: Arithmetic,
        both: &mut [Bound; 2],
    ) -> Result<Option<Bound>, SqlError> {
        let function = match operator {
            Arithmetic::Add if self.minds_zone() => &zoned::PLUS,
            Arithmetic::Subtract if self.minds_zone() => &zoned::MINUS,
            _ => return Ok(None),
        };
        match both.iter().position(|operand| operand.types.only() == Some(Type::Interval)) {
            Some(length) if may_be_instant(&both[1 - length]) => {
                self.make_instant(at, &mut both[1 - length])?;
                // In UTC, the sum of a string or a number and an interval is a `TIMESTAMP`.
                let keeps_type = matches!(TimeKind::of(&both[1 - length]), Instant | Unknown);
                match fixed_length(&both[length]) {
                    Some(_) if keeps_type => return Ok(None),
                    Some(_) => {}
                    None => self.note_zone(ZoneUse::Offset),
                }
            }
            _ => {
                let kinds = both.each_ref().map(TimeKind::of);
                // An operand of unknown type can be a number of days.
                if kinds.contains(&Instant) || !kinds.contains(&Date) {
                    self.align_times(at, both)?;
                }
                if !(kinds.contains(&Instant) && both.iter().any(|one| one.types.may_be(Type::Interval))) {
                    return Ok(None);
                }
            }
        }
        let Some(zone) = self.zone_argument() else { return Ok(None) };
        let types = self.plain_call(at, Operation::Arithmetic(operator), both.to_vec())?.types;
        let arguments = both.iter().cloned().chain([zone]).collect();
        Ok(Some(Bound { types, ..self.plain_call(at, Operation::Function(function), arguments)? }))
    }

    /// Makes a `TIMESTAMP` of the result of a function that gives a wall-clock time.
    pub(super) fn zoned_result(&self, at: usize, name: &str, mut result: Bound) -> Result<Bound, SqlError> {
        match name {
            "LOCALTIMESTAMP" => self.make_local(at, &mut result).map(|()| result),
            "CONVERT_TZ" | "MAKE_TIMESTAMP" if self.zone().is_some() => {
                Ok(result.with_type(Scalar::Timestamp))
            }
            _ => Ok(result),
        }
    }

    /// Warns if PostgreSQL would give the days of a `RANGE` over this key other lengths.
    pub(super) fn check_range(&self, key: &Bound, millis: i64) {
        let offsets = self.coming_offsets();
        if TimeKind::of(key) == Instant
            && millis >= DAY / 1000
            && offsets.iter().any(|offset| *offset != offsets[0])
        {
            self.warn("a day in RANGE has 24 hours, also when the clocks change: for local days, cast the key to TIMESTAMP".to_owned());
        }
    }

    /// Whether an operation needs PostgreSQL's types even outside of strict mode, because a zone tells them apart.
    pub(super) fn has_zoned_time(&self, kind: Option<Type>) -> bool {
        matches!(kind, Some(Type::Date | Type::Timestamp | Type::Interval)) && self.zone().is_some()
    }
}
