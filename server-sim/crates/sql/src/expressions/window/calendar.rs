//! Windows whose bounds are local times in a time zone.

use super::span::Span;
use crate::values::time::Zone;
use chrono::{DateTime, Datelike as _, NaiveDate, NaiveTime, Utc};

/// Maximum distance of an event time from 1970, about 190,000 years. The bounds of its windows are then valid times.
pub(crate) const MAX_TIME_MS: i64 = 6_000_000_000_000_000;
/// Maximum distance from 1970 of the start of a window with rows, and of any bound.
const MAX_START_MS: i64 = 6_100_000_000_000_000;
const MAX_BOUND_MS: i64 = 7_000_000_000_000_000;

/// The unit of a window's size and step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Unit {
    Milliseconds,
    Months,
}

/// Numbered windows. Window `index` starts `origin + index * step` units after 1970 in local time.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Calendar {
    pub(super) unit: Unit,
    pub(super) size: i64,
    pub(super) step: i64,
    pub(super) origin: i64,
    /// Milliseconds that are added to the start of a month.
    pub(super) shift: i64,
    pub(super) zone: Zone,
}

impl Calendar {
    /// Returns the index of the last window that starts at or before `time`.
    pub(crate) fn index(&self, time: i64) -> i64 {
        let time = time.clamp(-MAX_START_MS, MAX_START_MS);
        let mut index = self.local_index(time);
        // Local time repeats after clocks go back, but a window starts only once. Search forward by doubling, then
        // halving.
        let mut stride = 1;
        while self.start(index + stride) <= time {
            stride *= 2;
        }
        while stride > 1 {
            stride /= 2;
            if self.start(index + stride) <= time {
                index += stride;
            }
        }
        index
    }

    fn local_index(&self, time: i64) -> i64 {
        let local = self.zone.to_local(instant(time)).and_utc().timestamp_millis();
        let units = match self.unit {
            Unit::Milliseconds => local,
            Unit::Months => {
                let local = instant(local - self.shift);
                i64::from(local.year() - 1970) * 12 + i64::from(local.month0())
            }
        };
        (units - self.origin).div_euclid(self.step)
    }

    pub(crate) fn start(&self, index: i64) -> i64 {
        self.bound(self.origin + index * self.step)
    }

    /// Returns the bounds of a window, or `None` if a clock change skips its start and that of the next window.
    pub(crate) fn window(&self, index: i64) -> Option<Span> {
        let first = self.start(index);
        let last = self.bound(self.origin + index * self.step + self.size);
        (first < self.start(index + 1)).then_some(Span { first, last })
    }

    /// Converts a local time, in units after 1970, to milliseconds since the Unix epoch.
    fn bound(&self, units: i64) -> i64 {
        let local = match self.unit {
            Unit::Milliseconds => units,
            Unit::Months => {
                let year = (1970 + units.div_euclid(12)).clamp(-220_000, 220_000) as i32;
                let date = NaiveDate::from_ymd_opt(year, units.rem_euclid(12) as u32 + 1, 1);
                date.unwrap_or_default().and_time(NaiveTime::MIN).and_utc().timestamp_millis() + self.shift
            }
        };
        self.zone.to_utc(instant(local).naive_utc()).timestamp_millis()
    }
}

fn instant(ms: i64) -> DateTime<Utc> {
    DateTime::from_timestamp_millis(ms.clamp(-MAX_BOUND_MS, MAX_BOUND_MS)).unwrap_or_default()
}
