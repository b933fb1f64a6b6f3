//! Keeps the rows of one side of an interval join until they expire.

use super::index::Index;
use super::log::{Address, Log, address};
use super::row::Row;
use crate::logical::operator_plans::JoinKind;
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;

/// The next expiry in a segment without pending rows.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Timer {
    time: i64,
    segment: u64,
    /// The latest time in the segment.
    last: i64,
    /// The time and the index of the rows that may end without a match, latest first.
    unmatched: Vec<(i64, u8)>,
}

/// The effect of an expiry.
#[derive(Debug)]
pub(super) enum Expired<'a> {
    Unmatched(Row<'a>),
    /// This number of rows needs no result.
    Rows(usize),
}

/// The rows of one side. The index has only rows that are no longer pending, so each pair is found once.
#[derive(Debug)]
pub(super) struct Buffer {
    pub(super) log: Log,
    pub(super) index: Index,
    timers: BinaryHeap<Reverse<Timer>>,
    /// The total capacity of [`Timer::unmatched`].
    unmatched: usize,
    emits_unmatched: bool,
    stops_at_first_match: bool,
}

impl Buffer {
    pub(super) fn new(kind: JoinKind, side: usize, max_span: i64) -> Buffer {
        Buffer {
            log: Log::new(side, max_span),
            index: Index::default(),
            timers: BinaryHeap::new(),
            unmatched: 0,
            emits_unmatched: kind.emits_alone(side, false),
            stops_at_first_match: kind.stops_at_first_match(side),
        }
    }

    /// Moves past the first pending row.
    #[inline]
    pub(super) fn advance(&mut self) {
        if let Some(segment) = self.log.advance() {
            self.schedule(segment);
        }
    }

    fn schedule(&mut self, number: u64) {
        let Some(segment) = self.log.segment(number) else { return };
        let mut last = i64::MIN;
        let mut unmatched = Vec::new();
        for (index, _, row) in segment.rows() {
            last = last.max(row.time);
            if self.emits_unmatched && !segment.is_marked(index) {
                unmatched.push((row.time, index));
            }
        }
        unmatched.sort_unstable_by_key(|row| Reverse(*row));
        self.unmatched += unmatched.capacity();
        let time = unmatched.last().map_or(last, |(time, _)| *time);
        self.timers.push(Reverse(Timer { time, segment: number, last, unmatched }));
    }

    /// Notes that a row in the index has a match.
    #[inline]
    pub(super) fn mark(&mut self, address: Address) {
        if self.log.mark(address)
            && self.stops_at_first_match
            && let Some((hash, row)) = self.log.get(address)
        {
            self.index.remove(hash, (row.time, address));
        }
    }

    /// The time of the row that expires next.
    pub(super) fn next_expiry(&self) -> Option<i64> {
        self.timers.peek().map(|timer| timer.0.time)
    }

    /// Expires the row that [`Buffer::next_expiry`] refers to.
    pub(super) fn expire(&mut self) -> Expired<'_> {
        let Some(mut first) = self.timers.peek_mut() else { return Expired::Rows(0) };
        let timer = &mut first.0;
        if let Some((_, index)) = timer.unmatched.pop() {
            timer.time = timer.unmatched.last().map_or(timer.last, |(time, _)| *time);
            let address = address(timer.segment, index);
            let row = if self.log.mark(address) { self.log.get(address) } else { None };
            return row.map_or(Expired::Rows(0), |(_, row)| Expired::Unmatched(row));
        }
        let Reverse(timer) = PeekMut::pop(first);
        self.unmatched -= timer.unmatched.capacity();
        let mut rows = 0;
        if let Some(segment) = self.log.remove(timer.segment).filter(|_| !self.index.is_empty()) {
            for (index, hash, row) in segment.rows() {
                self.index.remove(hash, (row.time, address(timer.segment, index)));
                rows += 1;
            }
        }
        Expired::Rows(rows)
    }

    /// Builds the index and the timers of a restored log.
    pub(super) fn rebuild(&mut self) {
        let head = self.log.head();
        for number in self.log.numbers() {
            let Some(segment) = self.log.segment(number) else { continue };
            for (index, hash, row) in segment.rows() {
                if address(number, index) < head && !(self.stops_at_first_match && segment.is_marked(index)) {
                    self.index.insert(hash, (row.time, address(number, index)));
                }
            }
            if address(number + 1, 0) <= head {
                self.schedule(number);
            }
        }
    }

    pub(super) fn held_bytes(&self) -> usize {
        let timers = self.timers.len() * size_of::<Timer>() + self.unmatched * size_of::<(i64, u8)>();
        self.log.held_bytes() + self.index.held_bytes() + timers
    }
}
