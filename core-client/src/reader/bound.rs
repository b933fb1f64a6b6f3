//! The start and end bounds of a read.

use super::position::Start;
use crate::error::{Error, ErrorKind, Result};
use crate::record::{Offset, RecordId};
use hstreamdb_proto::api::{ErrorCode, ShardOffset, SpecialOffset, TimestampOffset, shard_offset};
use hstreamdb_proto::metadata::{START_FOLLOWS_TAIL, START_WAS_READ};

/// The resolved bounds of a read of one shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Bounds {
    pub from: Start,
    pub until: Option<Offset>,
    /// Whether the end was resolved from "latest" or a time. If so, an end before the start means an empty
    /// read.
    pub frozen: bool,
}

/// The requested bounds, before "latest" and end times are resolved.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct UnresolvedBounds {
    pub from: Offset,
    pub until: Option<Offset>,
}

impl UnresolvedBounds {
    /// Whether resolving needs the shard's tail: for "latest", and for an end time, which may be in the
    /// future.
    pub fn needs_tail(&self) -> bool {
        self.from == Offset::Latest || matches!(self.until, Some(Offset::Latest | Offset::Timestamp(_)))
    }

    /// Returns the end time, if the end is a time.
    pub fn end_time(&self) -> Option<i64> {
        match self.until {
            Some(Offset::Timestamp(ms)) => Some(ms),
            _ => None,
        }
    }

    /// Converts bounds that need no resolving.
    pub fn as_they_are(self) -> Bounds {
        Bounds { from: start_of(self.from), until: self.until, frozen: false }
    }

    /// Replaces "latest" with `tail`, and an end time with `end`.
    ///
    /// Otherwise a read that resumes before its first batch would skip records, and one that resumes within
    /// its last millisecond would appear to start after its end.
    pub fn freeze(self, tail: RecordId, end: RecordId) -> Bounds {
        let next = RecordId { batch_id: tail.batch_id.saturating_add(1), batch_index: 0, ..tail };
        let from = if self.from == Offset::Latest { Start::Next(next) } else { start_of(self.from) };
        match self.until {
            Some(Offset::Latest) => Bounds { from, until: Some(Offset::Record(tail)), frozen: true },
            Some(Offset::Timestamp(_)) => Bounds { from, until: Some(Offset::Record(end)), frozen: true },
            until => Bounds { from, until, frozen: false },
        }
    }
}

fn start_of(offset: Offset) -> Start {
    match offset {
        // `Latest` has been resolved before this point.
        Offset::Earliest | Offset::Latest => Start::Earliest,
        Offset::Record(id) => Start::At(id),
        Offset::Timestamp(ms) => Start::Time(ms),
    }
}

impl Bounds {
    /// Returns the last record, if the application specified one. A resolved end covers a whole batch
    /// instead.
    pub fn last(&self) -> Option<RecordId> {
        match self.until {
            Some(Offset::Record(id)) if !self.frozen => Some(id),
            _ => None,
        }
    }

    /// Checks that the record ids belong to this shard, and that the start is not after the end within one
    /// batch. The server compares only whole batches, and its offset-conflict error is ambiguous.
    pub fn check(&self, shard: u64) -> Result<()> {
        let from = match self.from {
            Start::At(id) | Start::Next(id) | Start::After(id) => Some(id),
            Start::Earliest | Start::Time(_) => None,
        };
        let until = match self.until {
            Some(Offset::Record(id)) => Some(id),
            _ => None,
        };
        for id in [from, until].into_iter().flatten() {
            if id.shard_id != shard {
                return Err(Error::new(ErrorKind::InvalidArgument, "open reader")
                    .with_resource(format!("shard {shard}"))
                    .with_message(format!("record id {id} belongs to another shard")));
            }
        }
        if let (Start::At(first), Some(last)) = (self.from, self.last())
            && first.batch_id == last.batch_id
            && first.batch_index > last.batch_index
        {
            return Err(Error::new(ErrorKind::InvalidArgument, "open reader")
                .with_resource(format!("shard {shard}"))
                .with_code(ErrorCode::ShardReaderConflictOffset as i32)
                .with_message(format!("the read would start at {first}, after its end {last}")));
        }
        Ok(())
    }
}

/// Converts a start position to its wire form.
pub(super) fn start_to_wire(start: Start) -> ShardOffset {
    to_wire(match start {
        Start::Earliest => Offset::Earliest,
        Start::Time(ms) => Offset::Timestamp(ms),
        // Servers start at the whole batch. With these indexes, ours check that the store has not gone back.
        Start::At(id) => Offset::Record(RecordId { batch_index: 0, ..id }),
        Start::Next(id) => Offset::Record(RecordId { batch_index: START_FOLLOWS_TAIL, ..id }),
        // Start at the last batch read, the only one known to exist. Its duplicate is dropped.
        Start::After(id) => Offset::Record(RecordId { batch_index: START_WAS_READ, ..id }),
    })
}

/// Converts an offset to its wire form.
pub(super) fn to_wire(offset: Offset) -> ShardOffset {
    let offset = match offset {
        Offset::Earliest => shard_offset::Offset::SpecialOffset(SpecialOffset::Earliest as i32),
        Offset::Latest => shard_offset::Offset::SpecialOffset(SpecialOffset::Latest as i32),
        Offset::Record(id) => shard_offset::Offset::RecordOffset(id.to_wire()),
        Offset::Timestamp(timestamp_in_ms) => {
            shard_offset::Offset::TimestampOffset(TimestampOffset { timestamp_in_ms, strict_accuracy: true })
        }
    };
    ShardOffset { offset: Some(offset) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TAIL: RecordId = RecordId { shard_id: 1, batch_id: 10, batch_index: 4 };
    const END: RecordId = RecordId { shard_id: 1, batch_id: 8, batch_index: 0 };

    #[test]
    fn now_and_the_end_in_time_are_fixed_when_the_reader_is_opened() {
        let wanted = UnresolvedBounds { from: Offset::Latest, until: Some(Offset::Latest) };
        assert!(wanted.needs_tail());
        let bounds = wanted.freeze(TAIL, END);
        let next = RecordId { shard_id: 1, batch_id: 11, batch_index: 0 };
        assert_eq!((bounds.from, bounds.until), (Start::Next(next), Some(Offset::Record(TAIL))));
        assert!(bounds.frozen);

        let wanted = UnresolvedBounds { from: Offset::Timestamp(3), until: Some(Offset::Timestamp(5)) };
        assert!(wanted.needs_tail());
        let bounds = wanted.freeze(TAIL, END);
        assert_eq!((bounds.from, bounds.until), (Start::Time(3), Some(Offset::Record(END))));
        assert!(bounds.frozen);

        let open = UnresolvedBounds { from: Offset::Earliest, until: None };
        assert!(!open.needs_tail());
        assert_eq!(open.as_they_are(), Bounds { from: Start::Earliest, until: None, frozen: false });
    }

    #[test]
    fn ids_of_another_shard_are_refused_here() {
        let id = RecordId { shard_id: 2, ..RecordId::default() };
        let bounds = Bounds { from: Start::After(id), until: None, frozen: false };
        assert!(bounds.check(2).is_ok());
        assert_eq!(bounds.check(1).unwrap_err().kind(), ErrorKind::InvalidArgument);
    }

    #[test]
    fn only_an_explicit_end_cuts_a_batch_and_cannot_precede_the_start() {
        let record = |batch_index| RecordId { batch_index, ..TAIL };
        let named = |first, last| {
            let until = Some(Offset::Record(record(last)));
            UnresolvedBounds { from: Offset::Record(record(first)), until }.as_they_are()
        };
        assert_eq!(named(2, 2).last(), Some(record(2)));
        assert!(named(2, 2).check(1).is_ok());
        let error = named(3, 2).check(1).unwrap_err();
        assert_eq!(error.code(), Some(ErrorCode::ShardReaderConflictOffset as i32));
        let now = UnresolvedBounds { from: Offset::Record(record(7)), until: Some(Offset::Latest) }
            .freeze(TAIL, END);
        assert_eq!(now.last(), None);
        assert!(now.check(1).is_ok());
    }
}
