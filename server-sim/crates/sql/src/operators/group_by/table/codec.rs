//! Encodes and decodes groups and the pages of their aggregates. `state_schema` documents the format.

use super::{Status, Table, set};
use crate::expressions::window::{Shape, Span};
use crate::operators::group_by::state_schema::{
    CHANGED_AT, CLOSED_AT, SPAN, StateSchema, states, write_state,
};
use crate::state::changes::Changes;
use crate::state::state_codec::{self, signed, write_signed};

impl Table {
    /// Encodes a group's key and state, if the group exists. `closed_at` marks the state as final.
    pub(in crate::operators::group_by) fn write(
        &self,
        group: u32,
        schema: &StateSchema,
        closed_at: Option<i64>,
        out: &mut Changes,
    ) {
        if self.key(group).is_none() {
            return;
        }
        let state = |out: &mut Vec<u8>| {
            let Span { first, last } = self.span(group);
            if self.has_sessions() {
                write_state(out, SPAN, |out| write_signed(out, last.saturating_sub(first)));
            } else if self.layout.has_spans && self.layout.shape.is_none() {
                write_state(out, SPAN, |out| write_signed(out, last));
            }
            for (column, aggregate) in self.columns.iter().zip(&schema.aggregates) {
                write_state(out, aggregate.number, |out| column.write(group as usize, out));
            }
            match (closed_at, self.stamp_of(group)) {
                (Some(time), _) => write_state(out, CLOSED_AT, |out| write_signed(out, time)),
                (None, 0) => {}
                (None, time) => write_state(out, CHANGED_AT, |out| write_signed(out, time)),
            }
        };
        out.set(|out| self.write_key(group, out), state);
    }

    /// Adds the pages that were written or deleted since the last call.
    pub(in crate::operators::group_by) fn take_pages(&mut self, schema: &StateSchema, out: &mut Changes) {
        for (column, aggregate) in self.columns.iter_mut().zip(&schema.aggregates) {
            column.take_pages(&mut |key, page| {
                let key = |out: &mut Vec<u8>| schema.write_page_key(aggregate.number, key, out);
                match page {
                    Some(page) => out.set(key, |out| out.extend_from_slice(page)),
                    None => out.remove(key),
                }
            });
        }
    }

    /// Visits the stored key and the content of every page.
    pub(in crate::operators::group_by) fn pages(
        &self,
        schema: &StateSchema,
        mut each: impl FnMut(&[u8], &[u8]),
    ) {
        let mut stored = Vec::new();
        for (column, aggregate) in self.columns.iter().zip(&schema.aggregates) {
            column.pages(&mut |key, page| {
                stored.clear();
                schema.write_page_key(aggregate.number, key, &mut stored);
                each(&stored, page);
            });
        }
    }

    pub(in crate::operators::group_by) fn restore_page(
        &mut self,
        aggregate: usize,
        key: &[u8],
        page: &[u8],
    ) -> Option<()> {
        self.columns.get_mut(aggregate)?.restore_page(key, page)
    }

    /// The groups in one state part.
    pub(in crate::operators::group_by) fn part(&self, part: u32) -> impl Iterator<Item = u32> {
        let groups = (0..).zip(&self.parts);
        groups.filter(move |(group, of)| u32::from(**of) == part && self.has(*group)).map(|(group, _)| group)
    }

    /// Splits a stored key, without its prefix, into the window start and the `GROUP BY` values.
    pub(in crate::operators::group_by) fn split_key<'k>(&self, mut key: &'k [u8]) -> Option<(i64, &'k [u8])> {
        let first = if self.layout.shape.is_some() { signed(&mut key)? } else { 0 };
        Some((first, key))
    }

    /// The span of a stored group.
    pub(in crate::operators::group_by) fn stored_span(&self, key: &[u8], state: &[u8]) -> Option<Span> {
        let (first, _) = self.split_key(key)?;
        if let Some(shape @ (Shape::Fixed { .. } | Shape::Calendar(_))) = self.layout.shape {
            let known = self.windows.get(&first).map(|window| Span { first, last: window.end });
            return known.or_else(|| shape.starting_at(first));
        }
        let length = match states(state).next() {
            Some(Some((SPAN, mut length))) => signed(&mut length)?,
            _ => 0,
        };
        let last = first.checked_add(length)?;
        Some(if self.has_sessions() { Span { first, last } } else { Span::at(last) })
    }

    /// Restores a stored group. Returns `None` if it cannot be decoded.
    pub(in crate::operators::group_by) fn restore(
        &mut self,
        key: &[u8],
        state: &[u8],
        schema: &StateSchema,
    ) -> Option<Span> {
        let span = self.stored_span(key, state)?;
        let (_, key) = self.split_key(key)?;
        let mut values = key;
        (0..schema.key_count()).try_for_each(|_| state_codec::read(&mut values).map(drop))?;
        if !values.is_empty() {
            return None;
        }
        let group = self.begin(self.row(key), span);
        // A restored group is unchanged.
        self.changed.pop();
        set(&mut self.statuses, group, Status::Unchanged);
        let mut next = 0;
        for state in states(state) {
            let (number, mut state) = state?;
            if number == CHANGED_AT {
                self.stamp(group, signed(&mut state)?);
            // The states of removed aggregates remain stored until the group changes.
            } else if let Some(aggregate) = schema.position(number, next) {
                self.columns.get_mut(aggregate)?.read(group as usize, state)?;
                next = aggregate + 1;
            }
        }
        self.has_undated |= self.layout.shape.is_none() && self.layout.has_spans && span == Span::default();
        Some(span)
    }
}
