//! Evicts the open windows of a view that accepts rows in any order, and remembers them as time ranges.

use super::table::Table;
use crate::expressions::window::{Shape, Span};
use crate::state::state_codec::{signed, write_signed};

/// Maximum number of remembered ranges. Beyond it, the two nearest ranges merge.
const MAX_RANGES: usize = if cfg!(test) { 4 } else { 256 };
/// An eviction may be late by this fraction of the retention, which limits how often all windows are scanned.
const SCANS_PER_RETENTION: i64 = 64;

/// The evicted windows.
#[derive(Debug, Default)]
pub(super) struct Evicted {
    /// Sorted, disjoint and half-open. They cover the starts of windows, or the times of rows that would have joined a
    /// session.
    ranges: Vec<(i64, i64)>,
    /// The start of an evicted window whose groups are not all removed yet.
    partial: Option<i64>,
}

impl Evicted {
    pub(super) fn covers(&self, time: i64) -> bool {
        let after = self.ranges.partition_point(|(_, end)| *end <= time);
        self.ranges.get(after).is_some_and(|(start, _)| *start <= time)
    }

    /// Whether a window is evicted. Merged ranges can cover windows that the table still has.
    pub(super) fn has_window(&self, table: &Table, start: i64) -> bool {
        self.covers(start) && (self.is_partial(start) || !table.has_window(start))
    }

    pub(super) fn is_partial(&self, start: i64) -> bool {
        self.partial == Some(start)
    }

    pub(super) fn has_partial(&self) -> bool {
        self.partial.is_some()
    }

    /// Removes groups of the partly removed window, within `budget`.
    pub(super) fn continue_removal(&mut self, table: &mut Table, budget: &mut usize) {
        let Some(start) = self.partial else { return };
        let groups: Vec<u32> = table.window_groups(start).take(*budget).collect();
        *budget -= groups.len();
        groups.into_iter().for_each(|group| table.remove(group));
        self.partial = table.has_window(start).then_some(start);
    }

    fn add(&mut self, start: i64, end: i64) {
        let from = self.ranges.partition_point(|(_, known)| *known < start);
        let to = self.ranges.partition_point(|(known, _)| *known <= end).max(from);
        let merged = self.ranges.drain(from..to).fold((start, end), |a, b| (a.0.min(b.0), a.1.max(b.1)));
        self.ranges.insert(from, merged);
        if self.ranges.len() > MAX_RANGES {
            let gaps = self.ranges.iter().zip(self.ranges.iter().skip(1));
            let nearest = gaps.map(|(a, b)| (b.0.abs_diff(a.1), a.1, b.0)).min();
            nearest.into_iter().for_each(|(_, start, end)| self.add(start, end));
        }
    }

    pub(super) fn write(&self, out: &mut Vec<u8>) {
        write_signed(out, self.partial.unwrap_or(i64::MIN));
        let bounds = self.ranges.iter().flat_map(|(start, end)| [*start, *end]);
        bounds.for_each(|bound| write_signed(out, bound));
    }

    pub(super) fn read(mut state: &[u8]) -> Option<Evicted> {
        let partial = Some(signed(&mut state)?).filter(|start| *start != i64::MIN);
        let mut evicted = Evicted { ranges: Vec::new(), partial };
        while !state.is_empty() {
            let (start, end) = (signed(&mut state)?, signed(&mut state)?);
            let follows = evicted.ranges.last().is_none_or(|(_, previous)| *previous < start);
            (follows && start < end).then(|| evicted.ranges.push((start, end)))?;
        }
        Some(evicted)
    }
}

/// Decides when open windows are evicted. Times are on the wall clock.
#[derive(Debug)]
pub(super) struct Retention {
    shape: Shape,
    keep: i64,
    /// How long after the end of its span a live window can still get rows.
    linger: i64,
    /// Lower bound for the next eviction.
    next: i64,
}

impl Retention {
    pub(super) fn new(shape: Shape, keep: i64, linger: i64) -> Retention {
        // The first step scans the restored windows.
        Retention { shape, keep, linger, next: 0 }
    }

    /// A window that has not ended is never evicted, because all of its later rows would be late.
    fn eviction_time(&self, span: Span, changed: i64) -> i64 {
        changed.max(span.last.saturating_add(self.linger)).saturating_add(self.keep)
    }

    /// Records that these groups changed at `time`.
    pub(super) fn note(&mut self, table: &mut Table, groups: &[u32], time: i64) {
        for group in groups {
            table.stamp(*group, time);
            self.next = self.next.min(self.eviction_time(table.span(*group), time));
        }
    }

    pub(super) fn next(&self) -> Option<i64> {
        (self.next < i64::MAX).then_some(self.next)
    }

    /// Evicts windows that are due at `time`, within a `budget` of groups. No window counts as older than `oldest`.
    pub(super) fn evict(
        &mut self,
        (table, evicted): (&mut Table, &mut Evicted),
        (time, oldest): (i64, i64),
        budget: &mut usize,
    ) {
        if time < self.next || *budget == 0 {
            return;
        }
        let mut next = i64::MAX;
        let mut is_due = |span: Span, changed: i64| {
            let due = self.eviction_time(span, changed.max(oldest));
            next = if due > time { next.min(due) } else { next };
            due <= time
        };
        if let Shape::Session { gap } = self.shape {
            let due = table.spans().filter(|(group, span)| is_due(*span, table.stamp_of(*group)));
            for (group, span) in due.take(*budget).collect::<Vec<_>>() {
                evicted.add(span.first.saturating_sub(gap), span.last.saturating_add(gap + 1));
                table.remove(group);
                *budget -= 1;
            }
        } else {
            let due = table.windows().filter(|(span, changed)| is_due(*span, *changed));
            for start in due.map(|(span, _)| span.first).take(*budget).collect::<Vec<_>>() {
                if *budget > 0 {
                    evicted.add(start, self.shape.next_start(start).max(start.saturating_add(1)));
                    evicted.partial = Some(start);
                    evicted.continue_removal(table, budget);
                }
            }
        }
        if *budget > 0 {
            self.next = next.max(time.saturating_add(self.keep / SCANS_PER_RETENTION));
        }
    }
}
