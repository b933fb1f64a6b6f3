//! Converts between instants and wall-clock times in the time zone of a session.
//!
//! In UTC and in a definition, no zone is applied. While a statement is described, the methods still note that a zone
//! would matter.

use super::bound::Bound;
use super::coercion::{array_of, is_untyped};
use super::inference::lacks_type;
use super::revisions::constant_text;
use super::scope::Binder;
use crate::expressions::Operation;
use crate::expressions::cast::Target;
use crate::expressions::functions::time_input::READ_TIME;
use crate::expressions::functions::zoned::{
    FROM_WALL_CLOCK, SHOWN, SHOWN_IN_JSON, TO_WALL_CLOCK, WITH_OFFSET,
};
use crate::expressions::functions::{Function, iso_timestamp};
use crate::values::declared::{ColumnType, Scalar};
use crate::values::time::{Zone, wall_clock};
use crate::values::{Type, Types, Value};
use hstream_query::engine::{SqlError, ZoneUse};

type Done = Result<(), SqlError>;

/// The kind of time that a value, or each element of an array, can stand for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TimeKind {
    Instant,
    /// A `TIMESTAMP`.
    WallClock,
    Date,
    Text,
    Millis,
    /// Its type is known only at run time. A timestamp is then an instant.
    Unknown,
    Other,
}

use TimeKind::{Date, Instant, Millis, Other, Text, Unknown, WallClock};

impl TimeKind {
    pub(super) fn of(value: &Bound) -> TimeKind {
        match ColumnType::of_types(value.types).map(|known| (known.scalar, known.scalar.kind())) {
            Some((Scalar::Timestamp, _)) => WallClock,
            Some((_, Type::Timestamp)) => Instant,
            Some((_, Type::Date)) => Date,
            Some((_, Type::Text)) => Text,
            None if is_untyped(value) || lacks_type(value) => Other,
            None if value.types.may_be(Type::Timestamp) => Unknown,
            _ if value.types.or(Types::NUMBER) == Types::NUMBER => Millis,
            _ => Other,
        }
    }
}

impl Binder<'_> {
    /// The zone in which the statement computes, unless that is UTC.
    pub(super) fn zone(&self) -> Option<Zone> {
        Some(self.rules.session.zone).filter(|zone| !zone.is_utc() && !self.is_definition)
    }

    /// Whether the uses of a zone must be bound or noted.
    pub(super) fn minds_zone(&self) -> bool {
        self.parameters.zone_uses.is_some() || self.zone().is_some()
    }

    pub(super) fn note_zone(&self, reason: ZoneUse) {
        self.parameters.zone_uses.iter().for_each(|uses| uses.add(reason));
    }

    /// The last argument of a call that computes in the zone.
    pub(super) fn zone_argument(&self) -> Option<Bound> {
        self.zone().map(|zone| Bound::text(zone.to_string()).with_type(Scalar::Text))
    }

    /// Applies a conversion that gives a value with a declared time the type `to`.
    fn convert(&self, at: usize, function: &'static Function, value: &mut Bound, to: Scalar) -> Done {
        let Some(zone) = self.zone_argument() else { return Ok(()) };
        let levels = array_of(value.types).map_or(0, |array| array.levels);
        let types = match TimeKind::of(value) {
            Instant | WallClock | Date => ColumnType { scalar: to, levels }.types(),
            _ if levels > 0 => value.types,
            _ => value.types.or(to.types()),
        };
        *value =
            Bound { types, ..self.plain_call(at, Operation::Function(function), vec![value.clone(), zone])? };
        Ok(())
    }

    /// Turns a date or a time without an offset into an instant.
    pub(super) fn make_instant(&self, at: usize, value: &mut Bound) -> Done {
        let function = match TimeKind::of(value) {
            Text if constant_text(value).is_some_and(|text| wall_clock(text).is_none()) => return Ok(()),
            Instant | Millis | Other => return Ok(()),
            // Most records have offsets, so this use is not noted.
            Unknown => return self.convert(at, &WITH_OFFSET, value, Scalar::TimestampTz),
            Text | Date => &WITH_OFFSET,
            WallClock => &FROM_WALL_CLOCK,
        };
        self.note_zone(ZoneUse::LocalTime);
        self.convert(at, function, value, Scalar::TimestampTz)
    }

    /// Turns an instant into its wall-clock time.
    pub(super) fn make_local(&self, at: usize, value: &mut Bound) -> Done {
        if matches!(TimeKind::of(value), WallClock | Date | Other)
            || constant_text(value).and_then(wall_clock).is_some()
        {
            return Ok(());
        }
        self.note_zone(ZoneUse::Calendar);
        self.convert(at, &TO_WALL_CLOCK, value, Scalar::Timestamp)
    }

    /// Turns an instant into its text.
    pub(super) fn show_in_zone(&self, at: usize, value: &mut Bound) -> Done {
        match TimeKind::of(value) {
            Instant => self.note_zone(ZoneUse::Offset),
            Unknown if self.is_undeclared(value) => {}
            _ => return Ok(()),
        }
        self.convert(at, &SHOWN, value, Scalar::Text)
    }

    /// Turns an instant into the string that a document has for it.
    pub(super) fn show_in_json(&self, at: usize, value: &mut Bound) -> Done {
        if TimeKind::of(value) != Instant {
            return Ok(());
        }
        self.note_zone(ZoneUse::Offset);
        self.convert(at, &SHOWN_IN_JSON, value, Scalar::Text)
    }

    /// Does the part of a cast or an assignment that depends on the zone. `to` is `None` for a place without a type.
    pub(super) fn zoned_for(
        &self,
        at: usize,
        mut value: Bound,
        to: Option<ColumnType>,
    ) -> Result<Bound, SqlError> {
        if !self.minds_zone() {
            return Ok(value);
        }
        match (TimeKind::of(&value), to.map(|to| (to.scalar, to.levels))) {
            (Text, Some((Scalar::TimestampTz, levels @ 1..))) if self.zone().is_some() => {
                let strings = Operation::Cast(Target { levels, ..Target::to(Type::Text) });
                value = self
                    .plain_call(at, strings, vec![value])?
                    .with_type(ColumnType { scalar: Scalar::Text, levels });
                self.make_instant(at, &mut value)?;
            }
            (_, Some((Scalar::TimestampTz, _))) | (WallClock, None) => self.make_instant(at, &mut value)?,
            (Instant | Unknown | Millis, Some((Scalar::Timestamp | Scalar::Date | Scalar::Time, _))) => {
                self.make_local(at, &mut value)?;
            }
            (Instant, Some((scalar, _))) if scalar.kind() == Type::Text => {
                self.show_in_zone(at, &mut value)?
            }
            _ => {}
        }
        Ok(value)
    }

    /// Like [`Binder::zoned_for`], for a cast. It also reads the text of a time as the session does.
    pub(super) fn cast_operand(&self, at: usize, value: Bound, to: ColumnType) -> Result<Bound, SqlError> {
        let kind = TimeKind::of(&value);
        match (kind, to.scalar) {
            (Text | Unknown, Scalar::TimestampTz) => {
                self.zoned_for(at, self.read_times(at, value, to)?, Some(to))
            }
            (Text | Unknown, Scalar::Timestamp | Scalar::Date | Scalar::Time) => {
                // Only in UTC does an offset in the text count.
                if kind == Text && constant_text(&value).is_none() {
                    self.note_zone(ZoneUse::Offset);
                }
                self.read_times(at, self.zoned_for(at, value, Some(to))?, to)
            }
            _ => self.zoned_for(at, value, Some(to)),
        }
    }

    /// Whether casts of text follow the `DateStyle` of a session.
    pub(super) fn has_date_style(&self) -> bool {
        self.rules.session.literals && !self.is_definition
    }

    /// The result keeps the static type, which the cast still has to check.
    fn read_times(&self, at: usize, value: Bound, to: ColumnType) -> Result<Bound, SqlError> {
        if !self.has_date_style() {
            return Ok(value);
        }
        let order = Bound::constant(Value::Integer(self.rules.session.date_order as i64));
        let zone = self.zone_argument().unwrap_or_else(|| Bound::text("UTC"));
        let types = value.types;
        let arguments = vec![value, Bound::text(to.to_string()), order, zone];
        Ok(Bound { types, ..self.plain_call(at, Operation::Function(&READ_TIME), arguments)? })
    }

    /// Like [`Binder::zoned_for`], for a value and its declared type.
    pub(super) fn zoned_value(
        &self,
        at: usize,
        (value, from): (Value<'static>, Option<ColumnType>),
        to: Option<ColumnType>,
    ) -> Result<Value<'static>, SqlError> {
        if from == to
            || !self.minds_zone()
            || !matches!(value, Value::Date(_) | Value::Timestamp(_) | Value::Json(_))
        {
            return Ok(value);
        }
        let value = Bound::constant(value);
        let value =
            self.zoned_for(at, Bound { types: from.map_or(value.types, ColumnType::types), ..value }, to)?;
        value.expression.evaluate(&[]).map(Value::into_owned).map_err(|why| self.bind_error(at, why))
    }

    /// Turns operands that are compared or subtracted into instants, if one of them can be an instant.
    pub(super) fn align_times(&self, at: usize, operands: &mut [Bound]) -> Done {
        let has = |kind| operands.iter().any(|operand| TimeKind::of(operand) == kind);
        let literals = || operands.iter().filter(|one| TimeKind::of(one) == Text).filter_map(constant_text);
        let has_time = || {
            has(WallClock)
                || has(Date)
                || (self.has_undeclared_sources
                    && literals().next().is_some()
                    && literals().all(|text| iso_timestamp(text).is_some()))
        };
        if !(self.minds_zone() && (has(Instant) || (has(Unknown) && has_time()))) {
            return Ok(());
        }
        for operand in operands {
            match constant_text(operand) {
                None => self.make_instant(at, operand)?,
                // It stays a string, so that it still compares with a string that is no time.
                Some(text) => {
                    if let Some(instant) = self.with_offset(text) {
                        operand.expression = Bound::text(instant).expression;
                    }
                }
            }
        }
        Ok(())
    }

    /// Adds the offset to the text of a time. Returns `None` if the text can stay.
    pub(super) fn with_offset(&self, text: &str) -> Option<String> {
        let local = self.minds_zone().then(|| wall_clock(text)).flatten()?;
        self.note_zone(ZoneUse::LocalTime);
        Some(Value::Timestamp(self.zone()?.to_later_utc(local)).to_text().into_owned())
    }
}
