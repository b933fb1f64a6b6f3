//! The notion of time of a grouped query, and its stored time entry.
//!
//! The entry starts with the two numbers that release 0.6 Views reads: the time up to which windows are closed, and the
//! lag of event time. [`EXTENSION`], the grace period, [`Clock::oldest`], the evicted windows and the watermark follow.

use super::eviction::Evicted;
use super::options::{GRACE_MS, accepts_any_order};
use super::table::Table;
use super::window::Windows;
use crate::logical::select::Grouping;
use crate::state::state_codec::{signed, sized, write_signed};
use crate::state::watermark::{Level, Watermark};
use crate::values::struct_codec;

/// The version of the part of the entry that release 0.6 Views ignores.
const EXTENSION: u8 = 1;
/// The stored lag if there is none. It keeps release 0.6 Views from closing windows before the next row.
const UNKNOWN_LAG: i64 = 1 << 60;

/// The time that closes windows.
#[derive(Debug)]
pub(super) enum Closing {
    AppendTime,
    EventTime(Watermark),
    /// Only windows that an earlier statement or release has closed are closed.
    Never,
}

#[derive(Debug)]
pub(super) struct Clock {
    pub(super) closing: Closing,
    grace: i64,
    /// The wall-clock time of the first step. It is the age limit for windows that release 0.6 Views stored without a
    /// time.
    oldest: Option<i64>,
}

impl Clock {
    pub(super) fn new(grouping: &Grouping, is_view: bool) -> Clock {
        let grace = grouping.grace.unwrap_or(GRACE_MS);
        let closing = match grouping.time {
            None => Closing::AppendTime,
            Some(_) if accepts_any_order(grouping, is_view) => Closing::Never,
            Some(_) if grouping.has_lag_clock && grouping.idle_timeout.is_none() => {
                Closing::EventTime(Watermark::with_lag_clock(grace))
            }
            Some(_) => Closing::EventTime(
                Watermark::new(grace, grouping.idle_timeout).delaying_results(grouping.is_final),
            ),
        };
        Clock { closing, grace, oldest: None }
    }

    pub(super) fn is_append_time(&self) -> bool {
        matches!(self.closing, Closing::AppendTime)
    }

    pub(super) fn watermark(&mut self) -> Option<&mut Watermark> {
        match &mut self.closing {
            Closing::EventTime(watermark) => Some(watermark),
            Closing::AppendTime | Closing::Never => None,
        }
    }

    /// Notes the wall-clock time of a step. Returns whether it is the first step over event time.
    pub(super) fn start(&mut self, wall: i64) -> bool {
        let is_first = self.oldest.is_none() && !self.is_append_time();
        self.oldest = self.oldest.or(is_first.then_some(wall));
        is_first
    }

    /// No window counts as changed or closed before this wall-clock time.
    pub(super) fn oldest(&self) -> i64 {
        self.oldest.unwrap_or(0)
    }

    /// Closes windows, given that all rows appended up to `now` have been read.
    pub(super) fn advance(&mut self, windows: &mut Windows, table: &Table, now: i64) {
        match &mut self.closing {
            Closing::AppendTime => windows.advance(now),
            Closing::EventTime(watermark) => {
                watermark.start(now);
                match watermark.at(now) {
                    Some(Level { time, is_flush: true }) => {
                        windows.flush(table, time);
                        windows.advance(time.min(watermark.awaited()));
                    }
                    Some(Level { time, .. }) => windows.advance(time),
                    None => {}
                }
            }
            Closing::Never => {}
        }
    }

    /// Returns the append time at which the next group expires, or an awaited window closes, if no rows arrive.
    pub(super) fn due(&self, windows: &Windows, now: i64) -> Option<i64> {
        let awaited = match &self.closing {
            Closing::EventTime(watermark) => Some(watermark.awaited()).filter(|time| *time > windows.closed),
            Closing::AppendTime | Closing::Never => None,
        };
        let next = windows.next().into_iter().chain(awaited).min()?;
        match &self.closing {
            Closing::AppendTime => Some(next),
            _ if next <= windows.closed => Some(0),
            Closing::EventTime(watermark) => watermark.reaches(next, now),
            Closing::Never => None,
        }
    }

    pub(super) fn write(&self, windows: &Windows, out: &mut Vec<u8>) {
        let watermark =
            if let Closing::EventTime(watermark) = &self.closing { Some(watermark) } else { None };
        write_signed(out, windows.closed);
        write_signed(out, watermark.and_then(Watermark::lag).unwrap_or(UNKNOWN_LAG));
        out.push(EXTENSION);
        write_signed(out, self.grace);
        write_signed(out, self.oldest());
        struct_codec::sized(out, |out| windows.evicted.write(out));
        struct_codec::sized(out, |out| watermark.into_iter().for_each(|watermark| watermark.write(out)));
    }

    /// Returns `None` if the entry is malformed.
    pub(super) fn restore(&mut self, windows: &mut Windows, mut state: &[u8]) -> Option<()> {
        windows.closed = signed(&mut state)?;
        if state.is_empty() {
            return Some(());
        }
        let lag = signed(&mut state)?;
        if let Some(watermark) = self.watermark().filter(|_| lag != UNKNOWN_LAG) {
            watermark.restore_lag(lag);
        }
        let mut rest = match state {
            [] => return Some(()),
            [EXTENSION, rest @ ..] => rest,
            _ => return None,
        };
        // A replacement with a longer grace period must not reopen windows.
        let grace = signed(&mut rest)?;
        if windows.closed > i64::MIN {
            windows.closed = windows.closed.saturating_sub(grace).saturating_add(self.grace);
        }
        self.oldest = Some(signed(&mut rest)?);
        windows.evicted = Evicted::read(sized(&mut rest)?)?;
        match (self.watermark(), sized(&mut rest)?) {
            (Some(watermark), state @ [_, ..]) => watermark.restore(state),
            _ => Some(()),
        }
    }
}
