//! Decides when the rows of an interval join are late, and when they expire.

use super::row::Row;
use crate::logical::operator_plans::JoinPlan;
use crate::operators::flow::{END, Origin};
use crate::operators::node::Mode;
use crate::state::state_codec::{signed, write_signed};
use crate::state::watermark::{GRACE_MS, Level, Watermark};
use hstream_query::engine::ShardProgress;

/// The rows of a segment may always be this far apart.
const MIN_SEGMENT_SPAN_MS: i64 = 1000;

/// The source of a side's watermark.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Time {
    /// The watermark of the input.
    Row,
    /// The event times of the rows.
    Event,
    /// Rows come in any order until the input ends.
    Unordered,
}

/// The times of both sides.
#[derive(Debug)]
pub(super) struct Clock {
    mode: Mode,
    pub(super) times: [Time; 2],
    pub(super) grace: [i64; 2],
    /// The partners of a row are at most this much later than the row.
    reach: [i64; 2],
    /// Rows before this time are late.
    closed: [i64; 2],
    /// The watermarks of the inputs.
    inputs: [i64; 2],
    /// Set if a side has [`Time::Event`].
    watermark: Option<Watermark>,
    /// No row so far waits for an event time from this one on.
    horizon: i64,
    /// The last row that the watermark has seen in this step.
    noted: Option<(Origin, i64)>,
}

impl Clock {
    pub(super) fn new(plan: &JoinPlan, mode: Mode) -> Clock {
        let (low, high) = plan.interval_ms.unwrap_or((0, 0));
        let has_event_time = plan.sides.iter().any(|side| side.time.is_some());
        let times = plan.sides.each_ref().map(|side| match mode {
            Mode::Finite if has_event_time || plan.interval_ms.is_none() => Time::Unordered,
            _ if side.time.is_some() => Time::Event,
            _ => Time::Row,
        });
        let event_grace = plan.options.grace.unwrap_or(GRACE_MS);
        // In the other joins by row time the rows are windowed results, which have had their grace period.
        let is_append_time = mode == Mode::Continuous && !has_event_time && (low, high) != (0, 0);
        let row_grace = plan.options.grace.filter(|_| is_append_time).unwrap_or(0);
        Clock {
            mode,
            times,
            grace: times.map(|time| if time == Time::Event { event_grace } else { row_grace }),
            reach: [high, low.saturating_neg()],
            closed: [i64::MIN; 2],
            inputs: [i64::MIN; 2],
            watermark: (times.contains(&Time::Event))
                .then(|| Watermark::new(event_grace, plan.options.idle_timeout)),
            horizon: i64::MIN,
            noted: None,
        }
    }

    /// The first and the last time of the partners of a row.
    #[inline]
    pub(super) fn partners(&self, side: usize, time: i64) -> (i64, i64) {
        (time.saturating_sub(self.reach[1 - side]), time.saturating_add(self.reach[side]))
    }

    /// How long a row of this side waits for partners.
    pub(super) fn retention(&self, side: usize) -> i64 {
        self.reach[side].saturating_add(self.grace[1 - side]).max(0)
    }

    /// How far apart the rows that are removed together may be.
    pub(super) fn max_span(&self, side: usize) -> i64 {
        match self.times[side] {
            Time::Unordered => i64::MAX,
            Time::Row | Time::Event => self.retention(side).max(MIN_SEGMENT_SPAN_MS),
        }
    }

    pub(super) fn uses_event_time(&self) -> bool {
        self.watermark.is_some()
    }

    pub(super) fn watermark(&mut self) -> Option<&mut Watermark> {
        self.watermark.as_mut()
    }

    pub(super) fn observe(&mut self, shards: &[ShardProgress]) {
        self.watermark.iter_mut().for_each(|watermark| watermark.observe(shards));
    }

    /// Records the time of a new row.
    #[inline]
    pub(super) fn note(&mut self, side: usize, row: &Row<'_>) {
        let Some(watermark) = &mut self.watermark else { return };
        self.horizon = self.horizon.max(row.time.saturating_add(self.reach[side]).saturating_add(1));
        // A self-join sees a row twice, but the row must not confirm its own time.
        let row = (row.origin, row.time);
        if self.times[side] == Time::Event && self.noted.replace(row) != Some(row) {
            watermark.note(row.0.position.0, row.0.time_ms.try_into().unwrap_or(0), row.1);
        }
    }

    /// Whether partners of a new row may have expired.
    #[inline]
    pub(super) fn is_late(&self, side: usize, time: i64) -> bool {
        time < self.closed[side] && self.mode == Mode::Continuous
    }

    /// Whether all partners of a row have arrived.
    #[inline]
    pub(super) fn has_expired(&self, side: usize, time: i64) -> bool {
        self.has_ended(1 - side) || self.partners(side, time).1 < self.closed[1 - side]
    }

    #[inline]
    pub(super) fn has_ended(&self, side: usize) -> bool {
        self.closed[side] == END
    }

    /// Takes the watermarks of the inputs, after their rows.
    pub(super) fn advance(&mut self, inputs: [i64; 2]) {
        (self.inputs, self.noted) = (inputs, None);
        let now = self.now();
        let level = self.watermark.as_mut().filter(|_| (0..END).contains(&now)).and_then(|watermark| {
            watermark.start(now);
            watermark.at(now)
        });
        for (side, input) in inputs.into_iter().enumerate() {
            let closed = match (self.times[side], level) {
                _ if input == END => END,
                (Time::Row, _) => input.saturating_sub(self.grace[side]),
                (Time::Event, Some(Level { time, is_flush })) => {
                    time.saturating_sub(self.grace[side]).min(if is_flush { self.horizon } else { END })
                }
                (Time::Event | Time::Unordered, _) => i64::MIN,
            };
            self.closed[side] = self.closed[side].max(closed);
        }
    }

    /// The append time up to which the sides with event time have been read.
    fn now(&self) -> i64 {
        let sides = self.inputs.into_iter().zip(self.times).filter(|(_, time)| *time == Time::Event);
        sides.map(|(input, _)| input).min().unwrap_or(END)
    }

    /// The lower watermark of the inputs.
    pub(super) fn lowest_input(&self) -> i64 {
        self.inputs[0].min(self.inputs[1])
    }

    /// The origin of an expired row without a match. Its time is not before `output`, the watermark of the last step.
    pub(super) fn unmatched_origin(&self, side: usize, row: &Row<'_>, output: i64) -> Origin {
        let own = row.origin.time_ms.try_into().unwrap_or(END);
        let expiry = own.saturating_add(self.retention(side));
        let time = match self.times {
            [Time::Row, Time::Row] => expiry,
            [Time::Unordered, _] => return row.origin,
            // Event time can advance faster than append time.
            _ => expiry.min(self.lowest_input()),
        };
        Origin { time_ms: time.max(own).max(output).cast_unsigned(), ..row.origin }
    }

    /// By how much the inputs must advance until a row with this time expires.
    pub(super) fn wait_ms(&self, side: usize, time: i64) -> Option<u64> {
        let other = 1 - side;
        let needed = self.partners(side, time).1.saturating_add(self.grace[other]).saturating_add(1);
        let wait = match self.times[other] {
            Time::Row => needed.saturating_sub(self.inputs[other]),
            Time::Event => {
                let now = self.now().max(0);
                self.watermark.as_ref()?.reaches(needed, now)?.saturating_sub(now)
            }
            Time::Unordered => return None,
        };
        Some(wait.try_into().unwrap_or(0))
    }

    pub(super) fn write(&self, out: &mut Vec<u8>) {
        self.closed.into_iter().for_each(|time| write_signed(out, time));
        if let Some(watermark) = &self.watermark {
            write_signed(out, self.horizon);
            watermark.write(out);
        }
    }

    /// Returns `None` if the state is malformed.
    pub(super) fn restore(&mut self, mut state: &[u8]) -> Option<()> {
        self.closed = [signed(&mut state)?, signed(&mut state)?];
        let Some(watermark) = &mut self.watermark else { return state.is_empty().then_some(()) };
        self.horizon = signed(&mut state)?;
        watermark.restore(state)
    }
}
