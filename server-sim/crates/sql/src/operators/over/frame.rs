//! Consecutive rows of a partition, and the frames within them.

use super::row::Row;
use super::slab::Slab;
use crate::expressions::aggregates::exact_codec;
use crate::logical::operator_plans::Frame;
use crate::state::state_codec::sized;
use crate::values::Value;
use smallvec::SmallVec;
use std::collections::VecDeque;
use std::ops::Range;

/// The rows of a partition that an evaluation can reach. Rows are numbered from 0.
#[derive(Debug, Clone, Copy)]
pub(super) struct Rows<'a> {
    pub(super) slab: &'a Slab<Row>,
    pub(super) slots: &'a VecDeque<u32>,
    /// The number of the first row in `slots`.
    pub(super) first: u64,
    /// The slot of the partition.
    pub(super) partition: u32,
}

impl<'a> Rows<'a> {
    fn end(&self) -> u64 {
        self.first + self.slots.len() as u64
    }

    pub(super) fn get(&self, number: u64) -> Option<&'a Row> {
        let index = usize::try_from(number.checked_sub(self.first)?).ok()?;
        self.slots.get(index).map(|slot| &self.slab[*slot])
    }

    /// The input values of a row for the function with this index among those that have inputs.
    pub(super) fn inputs(&self, number: u64, function: usize) -> Option<SmallVec<[Value<'a>; 2]>> {
        let mut all = self.get(number)?.inputs();
        let mut own = std::iter::from_fn(|| sized(&mut all)).nth(function)?;
        Some(std::iter::from_fn(|| exact_codec::read(&mut own)).collect())
    }

    pub(super) fn is_peer_of_previous(&self, number: u64) -> bool {
        let key = |number: u64| self.get(number).map(Row::peer_key);
        number > self.first && key(number - 1) == key(number)
    }

    /// The number of the first row for which `is_before` does not hold.
    fn search(&self, is_before: impl Fn(&Row) -> bool) -> u64 {
        self.first + self.slots.partition_point(|slot| is_before(&self.slab[*slot])) as u64
    }

    /// The rows in the frame of a row. With `has_peers`, a `RANGE` frame includes the later peers of the row.
    pub(super) fn frame(&self, frame: Frame, number: u64, has_peers: bool) -> Range<u64> {
        let Some(row) = self.get(number) else { return 0..0 };
        let at = |offset: i64| number.saturating_add_signed(offset).min(self.end());
        match frame {
            Frame::Rows(first, last) => {
                first.map_or(0, at)..last.map_or(self.end(), |last| at(last.saturating_add(1)))
            }
            Frame::Range(length_ms) => {
                let earliest = length_ms.map(|ms| row.time().saturating_sub(ms.saturating_mul(1000)));
                let start = earliest.map_or(0, |earliest| self.search(|other| other.time() < earliest));
                match has_peers && self.is_peer_of_previous(number + 1) {
                    true => start..self.search(|other| other.peer_key() <= row.peer_key()),
                    false => start..number + 1,
                }
            }
        }
    }

    /// The end of the frame of the row before `number`, for a frame that starts with the partition and now ends at
    /// `end`.
    pub(super) fn previous_end(&self, frame: Frame, number: u64, has_peers: bool, end: u64) -> u64 {
        match frame {
            _ if number == 0 => 0,
            Frame::Rows(_, Some(last)) => number.saturating_add_signed(last).min(end),
            Frame::Rows(_, None) => end,
            Frame::Range(_) if has_peers && self.is_peer_of_previous(number) => end,
            Frame::Range(_) => number,
        }
    }
}
