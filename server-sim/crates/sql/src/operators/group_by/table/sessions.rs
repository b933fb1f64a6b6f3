//! Finds and merges the sessions of a key in logarithmic time. A row for the latest session needs only a hash lookup.

use super::Table;
use crate::expressions::window::Span;
use crate::operators::group_by::rows::Row;

impl Table {
    /// Finds the open sessions of a row's key that are at most `gap` away from it.
    pub(in crate::operators::group_by) fn sessions_near(
        &self,
        row: Row<'_>,
        gap: i64,
        is_open: impl Fn(Span) -> bool,
        found: &mut Vec<u32>,
    ) {
        found.clear();
        let Some(latest) = self.find(row, 0) else { return };
        let (from, to) = (row.time.saturating_sub(gap), row.time.saturating_add(gap));
        let span = self.span(latest);
        if is_open(span) {
            found.extend((span.first <= to && from <= span.last).then_some(latest));
            if span.first <= row.time {
                return;
            }
        }
        let open = self.earlier(row, to).filter(|group| is_open(self.span(*group)));
        found.extend(open.take_while(|group| from <= self.span(*group).last));
    }

    /// The sessions of a row's key that start by `time`, newest first and without the latest one.
    pub(super) fn earlier(&self, row: Row<'_>, time: i64) -> impl Iterator<Item = u32> {
        let sessions = self.earlier_sessions.range((row.hash, i64::MIN, 0)..=(row.hash, time, u32::MAX));
        sessions.rev().map(|(_, _, group)| *group).filter(move |group| self.key(*group) == Some(row.key))
    }

    /// Adds a session to the indexes.
    pub(super) fn link_session(&mut self, group: u32) {
        let row = self.row(self.key(group).unwrap_or_default());
        let hash = row.hash;
        let Some(latest) = self.find(row, 0) else { return self.insert(hash, group) };
        let mut earlier = group;
        if self.span(group).first > self.span(latest).first
            && let Some(entry) = self.index.find_mut(hash, |other| *other == latest)
        {
            (*entry, earlier) = (group, latest);
        }
        self.earlier_sessions.insert((hash, self.span(earlier).first, earlier));
    }

    /// Removes a session from the indexes.
    pub(super) fn unlink_session(&mut self, group: u32) {
        let hash = self.hash_of(group);
        if self.earlier_sessions.remove(&(hash, self.span(group).first, group)) {
            return;
        }
        self.remove_from_index(group);
        let previous = self.earlier(self.row(self.key(group).unwrap_or_default()), i64::MAX).next();
        if let Some(previous) = previous {
            self.earlier_sessions.remove(&(hash, self.span(previous).first, previous));
            self.insert(hash, previous);
        }
    }

    /// Merges the session `other` into `group`. Its number stays reserved until [`Table::resolve_merged`].
    pub(in crate::operators::group_by) fn merge(&mut self, group: u32, other: u32) {
        self.columns.iter_mut().for_each(|column| column.absorb(group as usize, other as usize));
        let span = self.span(other);
        self.delete(other);
        self.clear(other);
        self.widen(group, span);
        self.merged.insert(other, group);
    }

    /// Replaces the numbers of merged sessions with those of the sessions that absorbed them.
    pub(in crate::operators::group_by) fn resolve_merged(&mut self, groups: &mut [u32]) {
        if self.merged.is_empty() {
            return;
        }
        for group in groups {
            let mut target = *group;
            while let Some(next) = self.merged.get(&target) {
                target = *next;
            }
            // Shorten the path for later rows.
            while let Some(next) = self.merged.get_mut(group) {
                *group = std::mem::replace(next, target);
            }
        }
        let start = self.free.len();
        self.free.extend(self.merged.drain().map(|(other, _)| other));
        // The order of a hash map is random, and group numbers decide the order of results.
        self.free[start..].sort_unstable();
    }
}
