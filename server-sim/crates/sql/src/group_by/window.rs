//! Assigns rows to time windows and decides when groups expire.

use super::rows::{Row, Rows};
use super::table::{NO_GROUP, Table};
use crate::window::{Span, Window};

/// The window assignment and expiry state of a query.
#[derive(Debug)]
pub(super) struct Windows {
    window: Option<Window>,
    /// How long a group is kept after its span ends. `None` if groups never expire.
    lingers: Option<i64>,
    /// Groups that expired at or before this time accept no more rows.
    closed: i64,
    /// Lower bound for the next expiry.
    next: i64,
    /// Scratch buffer for the sessions that a row merges.
    joined: Vec<u32>,
}

impl Windows {
    /// Windows accept late rows for `grace`. Groups without a window expire after `ttl` without rows.
    pub(super) fn new(window: Option<Window>, grace: i64, ttl: Option<i64>) -> Windows {
        let lingers = match window {
            Some(Window::Hop { .. }) => Some(grace),
            Some(Window::Session { gap }) => Some(gap + grace),
            None => ttl,
        };
        Windows { window, lingers, closed: i64::MIN, next: i64::MAX, joined: Vec::new() }
    }

    /// See [`Window::per_row`].
    pub(super) fn per_row(&self) -> i64 {
        self.window.map_or(1, Window::per_row)
    }

    /// Assigns each row to its newest window, or to the window `back` steps earlier. Late rows are reported to `late`.
    pub(super) fn assign(
        &mut self,
        table: &mut Table,
        rows: &Rows,
        back: i64,
        groups: &mut Vec<u32>,
        mut late: impl FnMut(usize),
    ) {
        groups.clear();
        for (place, row) in rows.iter().enumerate() {
            let Some(row) = row else {
                groups.push(NO_GROUP);
                continue;
            };
            let group = match self.window {
                None => {
                    let span = Span { first: row.time, last: row.time };
                    self.next = self.next.min(self.end(span));
                    table.group(row, span)
                }
                Some(Window::Hop { size, step }) => {
                    let first = (row.time.div_euclid(step) - back) * step;
                    let span = Span { first, last: first + size };
                    if span.last <= row.time {
                        NO_GROUP
                    } else if self.end(span) > self.closed {
                        self.next = self.next.min(self.end(span));
                        table.group(row, span)
                    } else {
                        // A row that is late for several windows counts once.
                        if span.last - step <= row.time {
                            late(place);
                        }
                        NO_GROUP
                    }
                }
                Some(Window::Session { gap }) => self.session(table, row, gap, groups).unwrap_or_else(|| {
                    late(place);
                    NO_GROUP
                }),
            };
            groups.push(group);
        }
    }

    /// Finds a row's session, merging sessions if needed. `groups` holds the groups of the preceding rows. Returns `None` for a
    /// late row.
    fn session(&mut self, table: &mut Table, row: Row<'_>, gap: i64, groups: &mut [u32]) -> Option<u32> {
        let span = Span { first: row.time, last: row.time };
        let mut joined = std::mem::take(&mut self.joined);
        joined.clear();
        joined.extend(table.sessions(row).filter_map(|(group, known)| {
            let is_near = known.first <= row.time + gap && row.time - gap <= known.last;
            (is_near && self.end(known) > self.closed).then_some(group)
        }));
        self.joined = joined;
        let Some((group, others)) = self.joined.split_first() else {
            let end = self.end(span);
            self.next = self.next.min(end);
            return (end > self.closed).then(|| table.begin(row, span));
        };
        table.widen(*group, span);
        for other in others {
            table.join(*group, *other);
            groups.iter_mut().filter(|group| *group == other).for_each(|other| *other = *group);
        }
        Some(*group)
    }

    /// The expiry time of a group.
    pub(super) fn end(&self, span: Span) -> i64 {
        self.lingers.map_or(i64::MAX, |lingers| span.last.saturating_add(lingers))
    }

    /// The time up to which windows are closed, if the query has windows.
    pub(super) fn closed(&self) -> Option<i64> {
        (self.window.is_some() && self.closed > i64::MIN).then_some(self.closed)
    }

    /// Restores the time up to which windows are closed.
    pub(super) fn restore_closed(&mut self, closed: i64) {
        self.closed = closed;
    }

    /// Whether the window of a group has closed.
    pub(super) fn has_closed(&self, span: Span) -> bool {
        self.end(span) <= self.closed
    }

    /// Accounts for the expiry of a restored group.
    pub(super) fn restore(&mut self, span: Span) {
        self.next = self.next.min(self.end(span));
    }

    /// The earliest time at which a group may expire.
    pub(super) fn next(&self) -> Option<i64> {
        (self.next < i64::MAX).then_some(self.next)
    }

    /// Returns up to `most` groups that have expired at `time`. [`Windows::next`] shows whether more are due.
    pub(super) fn close(&mut self, table: &Table, time: i64, most: usize) -> Vec<u32> {
        self.closed = self.closed.max(time);
        let mut closed = Vec::new();
        if self.next <= self.closed {
            self.next = i64::MAX;
            for (group, span) in table.spans() {
                let end = self.end(span);
                if end <= self.closed && closed.len() < most {
                    closed.push(group);
                } else {
                    self.next = self.next.min(end);
                }
            }
            // Scanning all groups is expensive, and groups without a window need not expire punctually.
            if let (None, Some(lingers)) = (self.window, self.lingers) {
                self.next = self.next.max(self.closed.saturating_add(lingers / 64));
            }
        }
        closed
    }
}
