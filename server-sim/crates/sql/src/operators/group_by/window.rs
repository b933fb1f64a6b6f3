//! Assigns rows to time windows and decides when groups expire.

use super::eviction::Evicted;
use super::rows::{Row, Rows};
use super::table::{NO_GROUP, Table};
use crate::expressions::window::{Calendar, Shape, Span};
use hashbrown::HashSet;

/// Groups without a window may expire late by this fraction of their TTL, which limits how often all groups are
/// scanned.
const SCANS_PER_TTL: i64 = 64;

/// The reason why a row is late.
#[derive(Debug, Clone, Copy)]
pub(super) enum Late {
    Closed,
    Evicted,
}

/// The window assignment and expiry state of a query.
#[derive(Debug)]
pub(super) struct Windows {
    shape: Option<Shape>,
    /// How long a group is kept after its span ends. `None` if groups never expire.
    linger: Option<i64>,
    /// Windows that expired at or before this time accept no more rows.
    pub(super) closed: i64,
    /// Lower bound for the next expiry.
    next: i64,
    pub(super) evicted: Evicted,
    /// Whether closed windows stay stored, as in a view.
    pub(super) retains_closed: bool,
    /// Scratch buffer for the sessions that a row merges.
    joined: Vec<u32>,
}

impl Windows {
    /// Windows accept late rows for `grace`. Groups without a window expire after `ttl` without rows.
    pub(super) fn new(shape: Option<Shape>, grace: i64, ttl: Option<i64>) -> Windows {
        let linger = match shape {
            Some(Shape::Session { gap }) => Some(gap.saturating_add(grace)),
            Some(_) => Some(grace),
            None => ttl,
        };
        let evicted = Evicted::default();
        let joined = Vec::new();
        Windows { shape, linger, closed: i64::MIN, next: i64::MAX, evicted, retains_closed: false, joined }
    }

    pub(super) fn is_windowed(&self) -> bool {
        self.shape.is_some()
    }

    /// See [`Shape::per_row`].
    pub(super) fn per_row(&self) -> i64 {
        self.shape.map_or(1, Shape::per_row)
    }

    /// Assigns each row to its newest window, or to the window `back` steps earlier. Late rows are reported to `late`.
    pub(super) fn assign(
        &mut self,
        table: &mut Table,
        rows: &Rows,
        back: i64,
        groups: &mut Vec<u32>,
        mut late: impl FnMut(usize, Late),
    ) {
        groups.clear();
        // Consecutive rows usually have the same window.
        let mut cached = (0..0, None);
        for (index, row) in rows.iter().enumerate() {
            let group = row.map_or(Ok(NO_GROUP), |row| match self.shape {
                None => {
                    self.expect(Span::at(row.time));
                    Ok(table.group(row, Span::at(row.time)))
                }
                Some(Shape::Fixed { size, step, origin }) => {
                    let first = ((row.time - origin).div_euclid(step) - back) * step + origin;
                    self.window(table, row, Span { first, last: first + size })
                }
                Some(Shape::Calendar(calendar)) => {
                    if !cached.0.contains(&row.time) {
                        cached = calendar_window(&calendar, row.time, back);
                    }
                    cached.1.map_or(Ok(NO_GROUP), |span| self.window(table, row, span))
                }
                Some(Shape::Session { gap }) => self.session(table, row, gap),
            });
            groups.push(group.unwrap_or_else(|reason| {
                late(index, reason);
                NO_GROUP
            }));
        }
        table.resolve_merged(groups);
    }

    #[inline]
    fn window(&mut self, table: &mut Table, row: Row<'_>, span: Span) -> Result<u32, Late> {
        if span.last <= row.time {
            Ok(NO_GROUP)
        } else if self.has_closed(span) {
            Err(Late::Closed)
        } else if self.evicted.has_window(table, span.first) {
            Err(Late::Evicted)
        } else {
            self.expect(span);
            Ok(table.group(row, span))
        }
    }

    /// Finds a row's session, merging sessions if needed.
    fn session(&mut self, table: &mut Table, row: Row<'_>, gap: i64) -> Result<u32, Late> {
        let span = Span::at(row.time);
        let mut joined = std::mem::take(&mut self.joined);
        table.sessions_near(row, gap, |span| !self.has_closed(span), &mut joined);
        self.joined = joined;
        let is_inside =
            |group: &u32| (table.span(*group).first..=table.span(*group).last).contains(&row.time);
        if self.evicted.covers(row.time) && !self.joined.iter().any(is_inside) {
            return Err(Late::Evicted);
        }
        // The earliest session keeps its stored key.
        let Some(group) = self.joined.last().copied() else {
            if self.has_closed(span) {
                return Err(Late::Closed);
            }
            self.expect(span);
            return Ok(table.begin(row, span));
        };
        // The start identifies a session, and a stored closed session may have this one.
        if self.retains_closed && row.time < table.span(group).first && self.has_closed(span) {
            return Err(Late::Closed);
        }
        self.joined.iter().filter(|other| **other != group).for_each(|other| table.merge(group, *other));
        table.widen(group, span);
        Ok(group)
    }

    /// The expiry time of a group.
    pub(super) fn end(&self, span: Span) -> i64 {
        self.linger.map_or(i64::MAX, |linger| span.last.saturating_add(linger))
    }

    /// Whether the window of a group has closed.
    pub(super) fn has_closed(&self, span: Span) -> bool {
        self.end(span) <= self.closed
    }

    /// Accounts for the expiry of a group.
    pub(super) fn expect(&mut self, span: Span) {
        self.next = self.next.min(self.end(span));
    }

    /// The earliest time at which a group may expire.
    pub(super) fn next(&self) -> Option<i64> {
        (self.next < i64::MAX).then_some(self.next)
    }

    /// The earliest end of a window that is not removed yet, after the removal of groups that expired at `time`.
    pub(super) fn first_open_end(&self, time: i64) -> i64 {
        time.saturating_add(1).min(self.next).saturating_sub(self.linger.unwrap_or(0))
    }

    fn scan_interval(&self) -> i64 {
        self.linger.map_or(1, |ttl| (ttl / SCANS_PER_TTL).max(1))
    }

    /// Rounds a time down to a multiple of the interval between TTL scans. Scans at these times do not depend on
    /// restarts.
    pub(super) fn last_scan(&self, time: i64) -> i64 {
        time.saturating_sub(time.rem_euclid(self.scan_interval()))
    }

    /// Like [`Windows::last_scan`], but rounds up.
    pub(super) fn next_scan(&self, time: i64) -> i64 {
        self.last_scan(time.saturating_add(self.scan_interval() - 1))
    }

    /// Leaves the `changed` groups to the next step, because a step cannot both emit and withdraw a row.
    pub(super) fn postpone(&mut self, table: &Table, expired: &mut Vec<u32>, changed: &[u32]) {
        if !expired.is_empty() {
            let changed: HashSet<u32> = changed.iter().copied().collect();
            expired
                .extract_if(.., |group| changed.contains(group))
                .for_each(|group| self.expect(table.span(group)));
        }
    }

    /// Closes the windows that expire by `time`.
    pub(super) fn advance(&mut self, time: i64) {
        self.closed = self.closed.max(time);
    }

    /// Like [`Windows::advance`], but leaves the windows after the last group open.
    pub(super) fn flush(&mut self, table: &Table, time: i64) {
        if self.next > time {
            return;
        }
        let mut next = i64::MAX;
        let mut closed = self.closed;
        for end in table.spans().map(|(_, span)| self.end(span)) {
            (next, closed) = (next.min(end), if end <= time { closed.max(end) } else { closed });
        }
        (self.next, self.closed) = (next, closed);
    }

    /// Returns up to `max` groups that have expired at `time`. [`Windows::next`] shows whether more are due.
    ///
    /// The caller removes the groups, or passes their spans to [`Windows::expect`].
    pub(super) fn expired(&mut self, table: &Table, time: i64, max: usize) -> Vec<u32> {
        let mut expired = Vec::new();
        if self.next > time {
            return expired;
        }
        self.next = i64::MAX;
        if matches!(self.shape, Some(Shape::Fixed { .. } | Shape::Calendar(_))) {
            for (span, _) in table.windows().filter(|(span, _)| !self.evicted.is_partial(span.first)) {
                let mut groups = table.window_groups(span.first);
                if self.end(span) <= time {
                    expired.extend(groups.by_ref().take(max - expired.len()));
                }
                if groups.next().is_some() {
                    self.next = self.end(span);
                    break;
                }
            }
            return expired;
        }
        for (group, span) in table.spans() {
            if self.end(span) <= time && expired.len() < max {
                expired.push(group);
            } else {
                self.expect(span);
            }
        }
        if let (None, Some(ttl), true) = (self.shape, self.linger, self.next > time) {
            self.next = self.next.max(time.saturating_add(ttl / SCANS_PER_TTL));
        }
        expired
    }
}

/// Returns the times that have the same newest window as `time`, and the window `back` steps earlier.
fn calendar_window(calendar: &Calendar, time: i64, back: i64) -> (std::ops::Range<i64>, Option<Span>) {
    let index = calendar.index(time);
    (calendar.start(index)..calendar.start(index + 1), calendar.window(index - back))
}
