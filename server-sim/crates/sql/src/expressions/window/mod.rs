//! Window definitions.

mod calendar;
mod span;

pub(crate) use calendar::{Calendar, MAX_TIME_MS};
pub(crate) use span::Span;

use crate::values::interval::Interval;
use crate::values::time::{self, Zone};
use calendar::Unit;
use chrono::DateTime;
use hstream_query::engine::Rules;
use hstreamdb_proto::sql_error::Fault;

/// Maximum number of windows per record: one day in steps of a minute. Each window has its own groups.
const MAX_WINDOWS: i64 = 1440;
/// Maximum length and offset of a calendar window, in years.
const MAX_CALENDAR_YEARS: i64 = 1000;

const HOUR_MS: i64 = 3_600_000;
const DAY_MS: i64 = 24 * HOUR_MS;
/// Monday, 5 January 1970.
const FIRST_MONDAY_MS: i64 = 4 * DAY_MS;
/// 1 January 2025. A zone's offset at this time aligns short windows. Stored windows depend on it.
const REFERENCE_MS: i64 = 1_735_689_600_000;

/// The window function of a query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Tumble,
    Hop,
    Session,
}

/// A window as the statement defines it.
#[derive(Debug, Clone)]
pub(crate) struct Spec {
    pub(crate) kind: Kind,
    /// The length of a window, or the gap of a session.
    pub(crate) size: Interval,
    pub(crate) step: Option<Interval>,
    pub(crate) offset: Option<Interval>,
    pub(crate) zone: Option<String>,
    /// Whether the size was written in weeks.
    pub(crate) is_weeks: bool,
}

/// How the rows of a group are divided by time.
#[derive(Debug, Clone)]
pub(crate) struct Window {
    pub(crate) shape: Shape,
    description: String,
}

/// The bounds of windows. Lengths are in milliseconds.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Shape {
    /// Windows of length `size` that start every `step`. `origin` is the first start at or after the Unix epoch.
    Fixed { size: i64, step: i64, origin: i64 },
    /// Windows whose length varies with the month or with daylight saving time.
    Calendar(Calendar),
    /// A window that ends after `gap` without rows.
    Session { gap: i64 },
}

impl Window {
    /// # Errors
    /// The definition is invalid under these rules.
    pub(crate) fn new(spec: Spec, rules: Rules) -> Result<Window, Fault> {
        let step = spec.step.filter(|_| spec.kind == Kind::Hop).unwrap_or(spec.size);
        if (!rules.month_windows || spec.kind == Kind::Session) && (spec.size.months != 0 || step.months != 0)
        {
            let what = if rules.month_windows { "the gap of a session" } else { "a window" };
            return Err(format!("{what} cannot use months or years, whose length varies").into());
        }
        let (unit, size) = length(spec.size)?;
        let (step_unit, step) = length(step)?;
        if spec.kind == Kind::Session {
            if spec.zone.is_some() || spec.offset.is_some() {
                return Err(
                    "TIME_ZONE and OFFSET are for TUMBLE and HOP: a session starts with its first row".into(),
                );
            }
            let description = format!("sessions, which end after {} without a record", duration(size));
            return Ok(Window { shape: Shape::Session { gap: size }, description });
        }
        if unit != step_unit {
            return Err(
                "the size and the step of HOP must both be in months, or both in days or shorter units"
                    .into(),
            );
        }
        let size_text = unit_text(unit, size);
        let step_text = unit_text(unit, step);
        if step > size && !rules.hop_may_skip {
            return Err(format!(
                "a step of {step_text} is longer than the window of {size_text} and would skip records: the order is HOP(stream, [time,] size, step)"
            ).into());
        }
        let per_row = (size - 1) / step + 1;
        if per_row > MAX_WINDOWS {
            return Err(format!(
                "a record would belong to {per_row} windows, but the limit is {MAX_WINDOWS}: use a longer step"
            ).into());
        }
        let zone = spec.zone.as_deref().map(time::zone).transpose()?;
        let offset = spec.offset.unwrap_or_default();
        let is_weekly = spec.is_weeks && rules.week_starts_monday && unit == Unit::Milliseconds;
        let origin = milliseconds(offset) + if is_weekly { FIRST_MONDAY_MS } else { 0 };
        let shape = shape((unit, size, step), (offset.months.into(), origin), zone)?;
        let mut description = match size == step {
            true => format!("tumbling windows of {size_text}"),
            false => format!("hopping windows of {size_text}, one every {step_text}"),
        };
        if is_weekly && step % (7 * DAY_MS) == 0 {
            description.push_str(" from Monday");
        }
        description.extend(zone.map(|zone| format!(" in {zone}")));
        let shifts = [(Unit::Months, offset.months.into()), (Unit::Milliseconds, milliseconds(offset))];
        let shifts = shifts.into_iter().filter(|(_, count)| *count != 0);
        let shifts: Vec<String> = shifts.map(|(unit, count)| unit_text(unit, count)).collect();
        if !shifts.is_empty() {
            description.push_str(&format!(", offset by {}", shifts.join(" and ")));
        }
        Ok(Window { shape, description })
    }

    /// Describes the windows for `EXPLAIN`.
    pub(crate) fn describe(&self) -> String {
        self.description.clone()
    }
}

/// Chooses the cheapest shape. `origin` is the start of one window in local time, as months and milliseconds
/// after 1970.
fn shape(
    (unit, size, step): (Unit, i64, i64),
    (months, origin): (i64, i64),
    zone: Option<Zone>,
) -> Result<Shape, Fault> {
    let utc = time::zone("UTC")?;
    let zone = zone.unwrap_or(utc);
    if unit == Unit::Milliseconds {
        if months != 0 {
            return Err("OFFSET can use months or years only if the window does".into());
        }
        // Clocks change by whole hours, so such windows keep their length. A repeated hour then has windows of its own.
        if zone == utc || HOUR_MS % step == 0 {
            let reference = DateTime::from_timestamp_millis(REFERENCE_MS).unwrap_or_default();
            let ahead = zone.to_local(reference).and_utc().timestamp_millis() - REFERENCE_MS;
            return Ok(Shape::Fixed { size, step, origin: (origin - ahead).rem_euclid(step) });
        }
    }
    let year = if unit == Unit::Months { 12 } else { 366 * DAY_MS };
    if size > MAX_CALENDAR_YEARS * year || origin.abs() > MAX_CALENDAR_YEARS * 366 * DAY_MS {
        return Err(
            format!("a calendar window and its offset are limited to {MAX_CALENDAR_YEARS} years").into()
        );
    }
    let (origin, shift) = if unit == Unit::Months { (months, origin) } else { (origin, 0) };
    Ok(Shape::Calendar(Calendar { unit, size, step, origin: origin.rem_euclid(step), shift, zone }))
}

impl Shape {
    /// Maximum number of windows that a row belongs to.
    pub(crate) fn per_row(self) -> i64 {
        match self {
            Shape::Fixed { size, step, .. } | Shape::Calendar(Calendar { size, step, .. }) => {
                (size - 1) / step + 1
            }
            Shape::Session { .. } => 1,
        }
    }

    /// Returns the window that starts at `start`. Sessions have no predefined windows.
    pub(crate) fn starting_at(self, start: i64) -> Option<Span> {
        match self {
            Shape::Fixed { size, .. } => Some(Span { first: start, last: start.checked_add(size)? }),
            Shape::Calendar(calendar) => {
                let span = calendar.window(calendar.index(start))?;
                // The rules of a zone can change after a window is stored.
                Some(Span { first: start, ..span })
            }
            Shape::Session { .. } => None,
        }
    }

    /// Returns the start of the window after the one that starts at `start`.
    pub(crate) fn next_start(self, start: i64) -> i64 {
        match self {
            Shape::Fixed { step, .. } => start.saturating_add(step),
            Shape::Calendar(calendar) => calendar.start(calendar.index(start) + 1),
            Shape::Session { .. } => start,
        }
    }

    /// A text that is equal for equal windows. It is stored, so it must never change.
    pub(crate) fn identity(self) -> String {
        match self {
            Shape::Fixed { size, step, origin: 0 } => format!("{size}/{step}"),
            Shape::Fixed { size, step, origin } => format!("{size}/{step}+{origin}"),
            Shape::Calendar(Calendar { unit, size, step, origin, shift, zone }) => {
                let unit = if unit == Unit::Months { "months" } else { "ms" };
                format!("{size}/{step}+{origin} {unit}+{shift} {zone}")
            }
            Shape::Session { gap } => gap.to_string(),
        }
    }
}

/// The size or the step of a window.
fn length(interval: Interval) -> Result<(Unit, i64), Fault> {
    match (interval.months, milliseconds(interval)) {
        (0, ms @ 1..) => Ok((Unit::Milliseconds, ms)),
        (months @ 1.., 0) => Ok((Unit::Months, months.into())),
        (1.., _) => Err("a window cannot mix months or years with shorter units".into()),
        _ => Err("a window needs a positive duration".into()),
    }
}

/// The length of an interval without its months.
fn milliseconds(interval: Interval) -> i64 {
    i64::from(interval.days) * DAY_MS + interval.micros / 1000
}

fn unit_text(unit: Unit, count: i64) -> String {
    match unit {
        Unit::Milliseconds => duration(count),
        Unit::Months if count % 12 == 0 => counted(count / 12, "year"),
        Unit::Months => counted(count, "month"),
    }
}

/// Formats milliseconds in the largest unit that divides them.
pub(crate) fn duration(ms: i64) -> String {
    let units = [(DAY_MS, "day"), (HOUR_MS, "hour"), (60_000, "minute"), (1000, "second")];
    match units.into_iter().find(|(each, _)| ms % each == 0) {
        _ if ms == 0 => counted(0, "second"),
        _ if ms > DAY_MS && ms % HOUR_MS != 0 => {
            format!("{} {}", duration(ms - ms % DAY_MS), duration(ms % DAY_MS))
        }
        Some((each, unit)) => counted(ms / each, unit),
        None => counted(ms, "millisecond"),
    }
}

fn counted(count: i64, unit: &str) -> String {
    format!("{count} {unit}{}", if count.abs() == 1 { "" } else { "s" })
}
