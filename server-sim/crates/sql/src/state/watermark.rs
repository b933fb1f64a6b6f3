//! Tracks the event-time watermark per shard. Decision 0051 gives the reasons for its rules.
//!
//! All times are in milliseconds since the Unix epoch. `now` is the append-time watermark of the runtime.

use crate::state::jump::{CONFIRMING_ROWS, Jump};
use crate::state::lag_clock::LagClock;
use crate::state::state_codec::{signed, write_signed};
use hstream_query::engine::{Holdup, ShardProgress};
use std::collections::BTreeMap;

/// Default idle timeout.
pub(crate) const IDLE_TIMEOUT_MS: i64 = 60_000;
/// Default grace period for late rows, in milliseconds.
pub(crate) const GRACE_MS: i64 = 60_000;
/// A row is live if its event time is at most this far behind its append time, or at most the grace period.
const MAX_LIVE_LAG_MS: i64 = 5 * 60_000;
/// A row that is further ahead of its append time has no effect on its shard.
const MAX_AHEAD_MS: i64 = 24 * 3_600_000;
/// Minimum time without rows after which a live shard follows the wall clock.
const MIN_LIVE_TIMEOUT_MS: i64 = 1000;
/// A pause of all shards counts as at most this fraction of the idle timeout.
const PAUSES_PER_TIMEOUT: i64 = 4;
/// Upper bound for the search in [`Watermark::reaches`].
const MAX_TIME_MS: i64 = 1 << 60;
/// Stands for the shards without rows, until the runtime lists all shards.
const UNKNOWN_SHARD: u64 = u64::MAX;
/// In the stored state, this value of [`Shard::is_settled`] marks an entry that holds a [`Jump`]. The entry of its
/// shard follows, and overwrites it in release 0.6 Joins.
const JUMP_MARK: i64 = 2;
/// A shard counts as a holdup once the newest row of another shard is this much later than its own.
const MIN_REPORTED_SILENCE_MS: i64 = 2000;
/// The time of something that has not happened.
const NEVER: i64 = i64::MIN;

/// The arrival of a row.
#[derive(Debug, Clone, Copy)]
struct Arrival {
    /// The event time, limited to the append time.
    time: i64,
    appended: i64,
    /// [`Watermark::activity`] at that moment.
    activity: i64,
}

#[derive(Debug)]
struct Shard {
    /// The newest event time that two consecutive rows have reached.
    confirmed: i64,
    last: Arrival,
    /// The lag of event time behind append time, if the shard is live.
    live_lag: Option<i64>,
    /// Whether two consecutive rows have agreed on whether the shard is live.
    is_settled: bool,
    /// The last row, if `WHERE` dropped it.
    filtered: Option<Arrival>,
    has_backlog: bool,
    jump: Option<Jump>,
}

impl Shard {
    fn new(activity: i64) -> Shard {
        let last = Arrival { time: NEVER, appended: NEVER, activity };
        Shard {
            confirmed: NEVER,
            last,
            live_lag: None,
            is_settled: false,
            filtered: None,
            has_backlog: false,
            jump: None,
        }
    }

    /// Returns the jump that keeps the shard at its earlier time, until the idle timeout ends that.
    fn open_jump(&self, now: i64, timeout: i64) -> Option<Jump> {
        self.jump.filter(|jump| jump.is_ahead() && now.saturating_sub(jump.since) < timeout)
    }

    /// Follows the jumps of old rows. If a row shows that the previous ones were outliers, their effect is undone.
    fn note_jump(&mut self, (time, appended): (i64, i64), is_future: bool, timeout: i64) {
        match self.open_jump(appended, timeout) {
            Some(jump) if !jump.is_undone_by(time) => {
                self.jump = jump.followed(time);
                return;
            }
            Some(jump) if self.confirmed > jump.from => {
                (self.confirmed, self.last.time, self.live_lag) = (jump.from, jump.from, None);
            }
            // A single outlier has had no effect.
            Some(jump) => {
                self.jump = Jump::open(self.jump, jump.from, (time, appended), is_future);
                return;
            }
            None => self.jump = self.jump.filter(|jump| !jump.is_ahead()),
        }
        let from = self.confirmed.max(self.last.time);
        let is_old = self.has_rows() && self.live_lag.is_none();
        self.jump = Jump::open(self.jump, from, (time, appended), is_future).filter(|_| is_old);
    }

    fn has_rows(&self) -> bool {
        self.last.appended != NEVER
    }
}

/// The value of the watermark.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Level {
    pub(crate) time: i64,
    /// Whether all shards have exceeded an explicit idle timeout. Then only the windows that have rows close, so that a
    /// later import can continue after them.
    pub(crate) is_flush: bool,
}

/// The minimum of the event times of all shards that are not idle.
#[derive(Debug)]
pub(crate) struct Watermark {
    timeout: i64,
    /// Whether the statement sets the timeout. The wall clock then also closes the windows of old rows.
    is_explicit: bool,
    /// Time without rows after which a live shard follows the wall clock.
    live_timeout: i64,
    max_live_lag: i64,
    shards: BTreeMap<u64, Shard>,
    /// A clock that runs only while event time advances in some shard.
    activity: i64,
    /// Append time of the last row that advanced a shard.
    advanced: i64,
    /// Append time of the newest row.
    newest: i64,
    /// Append time of the first row, or of the first old row after a pause. Idle timeouts start no earlier.
    resumed: i64,
    /// While no shard has rows: the time from which the watermark follows the wall clock, and its lag.
    fallback: Option<(i64, i64)>,
    grace: i64,
    /// See [`Watermark::hold`].
    ceiling: i64,
    /// See [`Watermark::set_awaited`].
    awaited: i64,
    /// If set, it alone gives the time. The shards are still tracked, for a node that continues the query without it.
    lag_clock: Option<LagClock>,
    /// The append-time watermark of the last step.
    now: i64,
    /// Whether each result of the operator waits for this watermark.
    delays_results: bool,
}

impl Watermark {
    pub(crate) fn new(grace: i64, idle_timeout: Option<i64>) -> Watermark {
        Watermark {
            timeout: idle_timeout.unwrap_or(IDLE_TIMEOUT_MS),
            is_explicit: idle_timeout.is_some(),
            live_timeout: idle_timeout.unwrap_or(grace.clamp(MIN_LIVE_TIMEOUT_MS, IDLE_TIMEOUT_MS)),
            max_live_lag: grace.max(MAX_LIVE_LAG_MS),
            shards: BTreeMap::from([(UNKNOWN_SHARD, Shard::new(0))]),
            activity: 0,
            advanced: NEVER,
            newest: NEVER,
            resumed: NEVER,
            fallback: None,
            grace,
            ceiling: i64::MAX,
            awaited: NEVER,
            lag_clock: None,
            now: NEVER,
            delays_results: false,
        }
    }

    /// Sets whether each result of the operator waits for this watermark.
    pub(crate) fn delaying_results(self, delays_results: bool) -> Watermark {
        Watermark { delays_results, ..self }
    }

    /// Creates a watermark that follows a [`LagClock`].
    pub(crate) fn with_lag_clock(grace: i64) -> Watermark {
        Watermark { lag_clock: Some(LagClock::default()), ..Watermark::new(grace, None) }
    }

    /// Keeps rows from this event time on from being late, until the next call. An earlier operator has yet to emit
    /// them.
    pub(crate) fn hold(&mut self, time: i64) {
        self.ceiling = time.saturating_add(self.grace).saturating_sub(1);
    }

    /// Notes that a join waits until the watermark reaches this time. A flush then also closes the empty windows up to
    /// it.
    pub(crate) fn set_awaited(&mut self, time: i64) {
        self.awaited = time;
    }

    pub(crate) fn awaited(&self) -> i64 {
        self.awaited
    }

    /// Sets the source shards.
    pub(crate) fn observe(&mut self, shards: &[ShardProgress]) {
        for ShardProgress { shard, has_backlog } in shards {
            self.shard(*shard).has_backlog = *has_backlog;
        }
        if self.shards.len() > shards.len() {
            self.shards.retain(|id, _| shards.iter().any(|progress| progress.shard == *id));
        }
    }

    fn shard(&mut self, id: u64) -> &mut Shard {
        self.shards.entry(id).or_insert_with(|| Shard::new(self.activity))
    }

    /// Records the append time and the event time of a row.
    pub(crate) fn note(&mut self, id: u64, appended: i64, time: i64) {
        if let Some(clock) = &mut self.lag_clock {
            clock.note(id, appended, time);
        }
        if time.saturating_sub(appended) > MAX_AHEAD_MS {
            self.fallback = Some(self.fallback.map_or((time, 0), |(from, lag)| (from.min(time), lag)));
            return;
        }
        let is_future = time.saturating_sub(appended) > self.max_live_lag;
        let time = time.min(appended);
        let lag = appended.saturating_sub(time);
        let is_live = lag <= self.max_live_lag;
        if appended > self.newest {
            if self.newest == NEVER || !is_live && appended.saturating_sub(self.newest) >= self.timeout {
                self.resumed = appended;
            }
            self.newest = appended;
        }
        let shard = self.shards.entry(id).or_insert_with(|| Shard::new(self.activity));
        shard.note_jump((time, appended), is_future, self.timeout);
        let previous_lag = shard.last.appended.saturating_sub(shard.last.time);
        if !shard.has_rows() {
            shard.live_lag = is_live.then_some(lag);
        } else if is_live == (previous_lag <= self.max_live_lag) {
            (shard.live_lag, shard.is_settled) = (is_live.then_some(lag.max(previous_lag)), true);
        } else if !shard.is_settled {
            shard.live_lag = None;
        }
        let confirmed = time.min(shard.last.time);
        if confirmed > shard.confirmed {
            shard.confirmed = confirmed;
            if appended > self.advanced {
                let elapsed = if self.advanced == NEVER { 0 } else { appended.saturating_sub(self.advanced) };
                let counted = elapsed.min((self.timeout / PAUSES_PER_TIMEOUT).max(1));
                (self.activity, self.advanced) = (self.activity.saturating_add(counted), appended);
            }
        }
        (shard.last, shard.filtered) = (Arrival { time, appended, activity: self.activity }, None);
    }

    /// Whether a shard has had a row at or after this append time.
    pub(crate) fn has_row_since(&self, id: u64, appended: i64) -> bool {
        self.shards.get(&id).is_some_and(|shard| shard.last.appended >= appended)
    }

    /// Records a row that `WHERE` dropped. It can hold the watermark back, but cannot advance it.
    pub(crate) fn note_filtered(&mut self, id: u64, appended: i64, time: i64) {
        let activity = self.activity;
        self.shard(id).filtered = Some(Arrival { time, appended, activity });
    }

    /// Starts the idle timeouts, unless a row has started them. Each step calls this after its rows.
    pub(crate) fn start(&mut self, now: i64) {
        if let Some(clock) = &mut self.lag_clock {
            clock.advance(now);
        }
        self.now = now;
        if self.resumed == NEVER {
            self.resumed = now;
        }
    }

    /// Whether other shards have advanced for longer than the idle timeout since a row.
    fn is_overtaken(&self, row: Arrival) -> bool {
        self.activity.saturating_sub(row.activity) > self.timeout
            && self.advanced.saturating_sub(row.appended) > self.timeout
    }

    /// Returns the watermark, given that all rows appended up to `now` have been read. It does not decrease as `now`
    /// grows.
    pub(crate) fn at(&self, now: i64) -> Option<Level> {
        if let Some(clock) = &self.lag_clock {
            return Some(Level { time: now.saturating_sub(clock.lag?).min(self.ceiling), is_flush: false });
        }
        let has_timed_out = |since: i64| now.saturating_sub(since) >= self.timeout;
        let knows_backlogs = !self.shards.contains_key(&UNKNOWN_SHARD);
        let live = self.shards.values().filter(|shard| shard.is_settled && shard.live_lag.is_some());
        let live = live.map(|shard| shard.last.appended).max().filter(|appended| has_timed_out(*appended));
        // `slowest` comes from shards that can advance the watermark. The other two only limit it.
        let mut slowest = None::<i64>;
        let mut limit = now.min(self.ceiling);
        let mut filtered_limit = now;
        let mut has_old_rows = false;
        for shard in self.shards.values() {
            let is_quiet = has_timed_out(shard.last.appended.max(self.resumed));
            let has_ended = shard.live_lag.is_none()
                && live.is_some_and(|live| live.saturating_sub(shard.last.appended) > self.timeout);
            let is_left_behind = (has_ended || self.is_overtaken(shard.last))
                && (is_quiet || knows_backlogs && !shard.has_backlog);
            let jump = shard.open_jump(now, self.timeout);
            has_old_rows |= jump.is_some() || shard.has_rows() && shard.live_lag.is_none() && !is_left_behind;
            let time = match shard.live_lag {
                _ if jump.is_some() => jump.map(|jump| jump.from.min(shard.confirmed)),
                _ if shard.has_backlog && shard.filtered.is_none() => Some(shard.confirmed),
                _ if is_left_behind || is_quiet && self.is_explicit => None,
                Some(lag) if now.saturating_sub(shard.last.appended) >= self.live_timeout => {
                    Some(shard.confirmed.max(now.saturating_sub(lag)))
                }
                None if is_quiet && shard.confirmed == NEVER => {
                    limit = if shard.has_rows() { limit.min(shard.last.time) } else { limit };
                    None
                }
                _ => Some(shard.confirmed),
            };
            slowest = slowest.into_iter().chain(time).min();
            if let Some(row) = shard.filtered {
                let time = row.time.max(shard.confirmed);
                if shard.has_backlog {
                    limit = limit.min(time);
                } else if !(self.is_overtaken(row) || self.is_explicit && has_timed_out(row.appended)) {
                    filtered_limit = filtered_limit.min(time);
                }
            }
        }
        let limit = if has_old_rows { limit.min(filtered_limit) } else { limit };
        // A source that has never had a row must not block the live results of another source indefinitely.
        let blocks_live_rows =
            self.newest == NEVER && self.awaited > self.resumed.saturating_sub(self.max_live_lag);
        let time = match (slowest, self.fallback) {
            (None, _) if self.is_explicit || blocks_live_rows => {
                return Some(Level { time: limit, is_flush: true });
            }
            (None, Some((from, lag))) if self.newest == NEVER && now >= from => now.saturating_sub(lag),
            (slowest, _) => slowest?,
        };
        (time != NEVER).then_some(Level { time: time.min(limit), is_flush: false })
    }

    /// Returns the earliest time from `now` on at which the watermark reaches `time` without further rows.
    pub(crate) fn reaches(&self, time: i64, now: i64) -> Option<i64> {
        let has_reached = |now: i64| self.at(now).is_some_and(|level| level.time >= time);
        let (mut low, mut high) = (now.min(MAX_TIME_MS), MAX_TIME_MS);
        if !has_reached(high) {
            return None;
        }
        while low < high {
            let middle = low + (high - low) / 2;
            (low, high) = if has_reached(middle) { (low, middle) } else { (middle + 1, high) };
        }
        Some(low)
    }
}

/// Explanations for the status of a query.
impl Watermark {
    /// Explains why results wait. `has_waiting_rows` says that some do, even if not all results depend on the
    /// watermark.
    pub(crate) fn holdup(&self, has_waiting_rows: bool) -> Option<Holdup> {
        if !(self.delays_results || has_waiting_rows) || self.lag_clock.is_some() || self.newest == NEVER {
            return None;
        }
        let (cause, until) =
            self.unused_shards().or_else(|| self.unconfirmed_jump()).or_else(|| self.idle_shard())?;
        Some(Holdup { cause, until_ms: until.and_then(|until| until.try_into().ok()) })
    }

    /// The shards without unread records that other shards have not overtaken.
    fn silent_shards(&self) -> impl Iterator<Item = (u64, &Shard)> {
        let shards = self.shards.iter().map(|(id, shard)| (*id, shard));
        shards.filter(|(_, shard)| !shard.has_backlog && !self.is_overtaken(shard.last))
    }

    fn unused_shards(&self) -> Option<(String, Option<i64>)> {
        let until = self.resumed.saturating_add(self.timeout);
        let unused = self.silent_shards().filter(|(_, shard)| !shard.has_rows()).count();
        let verb = if unused == 1 { "has" } else { "have" };
        let cause = || format!("{unused} of {} shards {verb} had no row and may be slow", self.shards.len());
        (unused > 0 && self.now < until).then(|| (cause(), Some(until)))
    }

    fn unconfirmed_jump(&self) -> Option<(String, Option<i64>)> {
        self.silent_shards().find_map(|(id, shard)| {
            let jump = shard.open_jump(self.now, self.timeout).filter(|jump| shard.confirmed > jump.from)?;
            let cause = format!(
                "the event time of shard {id} has jumped, and fewer than {CONFIRMING_ROWS} rows confirm that"
            );
            Some((cause, Some(jump.since.saturating_add(self.timeout))))
        })
    }

    fn idle_shard(&self) -> Option<(String, Option<i64>)> {
        let level = self.at(self.now)?.time;
        let is_behind = |shard: &Shard| {
            shard.confirmed == level
                && self.newest.saturating_sub(shard.last.appended) >= MIN_REPORTED_SILENCE_MS
        };
        self.shards.values().find(|shard| shard.confirmed > level)?;
        let (id, shard) = self.silent_shards().find(|(_, shard)| is_behind(shard))?;
        let until = match shard.live_lag {
            Some(_) => Some(shard.last.appended.saturating_add(self.live_timeout)),
            None => {
                self.is_explicit.then(|| shard.last.appended.max(self.resumed).saturating_add(self.timeout))
            }
        };
        let end = match until {
            Some(_) => String::new(),
            None => format!(" until it has rows or other shards have advanced for {} s", self.timeout / 1000),
        };
        Some((format!("shard {id} is idle and holds the event time back{end}"), until))
    }
}

/// Encoding and decoding.
impl Watermark {
    /// The lag of event time behind append time, which is all that release 0.6 Views stores.
    pub(crate) fn lag(&self) -> Option<i64> {
        if let Some(clock) = &self.lag_clock {
            return clock.lag;
        }
        let current = self.shards.values().filter(|shard| shard.has_rows() && !self.is_overtaken(shard.last));
        let lag = current.map(|shard| shard.last.appended.saturating_sub(shard.last.time)).max();
        lag.or(self.fallback.map(|(_, lag)| lag))
    }

    /// Continues from a stored [`Watermark::lag`]. [`Watermark::restore`] follows, unless release 0.6 Views has stored
    /// it.
    pub(crate) fn restore_lag(&mut self, lag: i64) {
        if let Some(clock) = &mut self.lag_clock {
            clock.lag = Some(lag);
        }
        self.fallback = (lag <= self.max_live_lag).then_some((0, lag));
    }

    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        write_all(out, [self.activity, self.advanced, self.newest, self.resumed]);
        write_optional(out, self.fallback.map(<[i64; 2]>::from));
        let numbers = |row: Arrival| [row.time, row.appended, row.activity];
        for (id, shard) in &self.shards {
            if let Some(Jump { from, to, since, rows }) = shard.jump {
                // The zeros stand for the two optional values of a shard.
                write_all(out, [id.cast_signed(), from, JUMP_MARK, to, since, rows, 0, 0]);
            }
            write_all(out, [id.cast_signed(), shard.confirmed, shard.is_settled.into()]);
            write_all(out, numbers(shard.last));
            write_optional(out, shard.live_lag.map(|lag| [lag]));
            write_optional(out, shard.filtered.map(numbers));
        }
    }

    /// Returns `None` if the state is malformed.
    pub(crate) fn restore(&mut self, mut state: &[u8]) -> Option<()> {
        let rest = &mut state;
        [self.activity, self.advanced, self.newest, self.resumed] = read_all(rest)?;
        self.fallback = read_optional(rest)?.map(<(i64, i64)>::from);
        self.shards.clear();
        let arrival = |[time, appended, activity]: [i64; 3]| Arrival { time, appended, activity };
        let mut jump = None;
        while !rest.is_empty() {
            let [id, confirmed, is_settled] = read_all(rest)?;
            if is_settled == JUMP_MARK {
                let [to, since, rows, _, _] = read_all(rest)?;
                jump = Some(Jump { from: confirmed, to, since, rows: rows.clamp(0, CONFIRMING_ROWS) });
                continue;
            }
            let shard = Shard {
                confirmed,
                is_settled: is_settled != 0,
                last: arrival(read_all(rest)?),
                live_lag: read_optional(rest)?.map(|[lag]| lag),
                filtered: read_optional(rest)?.map(arrival),
                has_backlog: false,
                jump: jump.take(),
            };
            self.shards.insert(id.cast_unsigned(), shard);
        }
        Some(())
    }
}

fn write_all<const N: usize>(out: &mut Vec<u8>, numbers: [i64; N]) {
    numbers.into_iter().for_each(|number| write_signed(out, number));
}

fn read_all<const N: usize>(rest: &mut &[u8]) -> Option<[i64; N]> {
    let mut numbers = [0; N];
    for number in &mut numbers {
        *number = signed(rest)?;
    }
    Some(numbers)
}

fn write_optional<const N: usize>(out: &mut Vec<u8>, numbers: Option<[i64; N]>) {
    write_signed(out, numbers.is_some().into());
    numbers.into_iter().for_each(|numbers| write_all(out, numbers));
}

fn read_optional<const N: usize>(rest: &mut &[u8]) -> Option<Option<[i64; N]>> {
    if signed(rest)? == 0 { Some(None) } else { read_all(rest).map(Some) }
}
