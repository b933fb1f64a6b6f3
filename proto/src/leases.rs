//! Directives of the `session-leases` extension. They are encoded like the [`directives`](crate::directives), and may
//! be mixed with them.

use crate::api::RecordId;
use crate::directives;
use std::ops::RangeInclusive;

/// The range of a lease's duration, in milliseconds.
pub const LEASE_MS: RangeInclusive<u64> = 1000..=600_000;

/// A statement about the ids that follow, or about the session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum LeaseDirective {
    /// From the consumer: the records return after this many milliseconds, and their attempt does not count.
    Postpone(u64),
    /// From the consumer: the total [`cost`] of the batches that the server may send in this call. The first one also
    /// says that the consumer has reported everything that remains of its earlier calls.
    ByteCredit(u64),
    /// From the consumer: the total number of records that the server may send in this call.
    RecordCredit(u64),
    /// From the server: the subscription's ack timeout in milliseconds.
    AckTimeout(u64),
    /// From the server: whether the subscription has a dead-letter stream.
    HasDeadLetterStream(bool),
    /// From the consumer: the largest payload of a message, in bytes. It allows the two directives that follow.
    MessageSize(u64),
    /// From the server: the payload holds several [`merged`](crate::merged) batches.
    Merged,
    /// From the server: the payload is a piece of the next batch's payload, of which this many bytes follow.
    Piece(u64),
}

impl LeaseDirective {
    /// Encodes the directive as an entry of the id list.
    pub fn entry(self) -> RecordId {
        let (batch_index, argument) = match self {
            LeaseDirective::Postpone(delay_ms) => (13, delay_ms),
            LeaseDirective::ByteCredit(bytes) => (14, bytes),
            LeaseDirective::RecordCredit(records) => (15, records),
            LeaseDirective::AckTimeout(ms) => (16, ms),
            LeaseDirective::HasDeadLetterStream(has) => (17, u64::from(has)),
            LeaseDirective::MessageSize(bytes) => (18, bytes),
            LeaseDirective::Merged => (19, 0),
            LeaseDirective::Piece(rest) => (20, rest),
        };
        RecordId { shard_id: 0, batch_id: argument.saturating_add(1), batch_index }
    }

    fn of(entry: &RecordId) -> Option<Self> {
        let argument = entry.batch_id.checked_sub(1)?;
        Some(match entry.batch_index {
            13 => LeaseDirective::Postpone(argument),
            14 => LeaseDirective::ByteCredit(argument),
            15 => LeaseDirective::RecordCredit(argument),
            16 => LeaseDirective::AckTimeout(argument),
            17 => LeaseDirective::HasDeadLetterStream(argument > 0),
            18 => LeaseDirective::MessageSize(argument),
            19 => LeaseDirective::Merged,
            20 => LeaseDirective::Piece(argument),
            _ => return None,
        })
    }
}

/// Returns the lease directives of a message, each with its ids. Skips all other kinds.
pub fn parse(ids: &[RecordId]) -> impl Iterator<Item = (LeaseDirective, &[RecordId])> {
    directives::groups(ids).filter_map(|(entry, ids)| Some((LeaseDirective::of(entry)?, ids)))
}

/// Returns the bytes of credit that a batch uses, which approximate its size in the consumer's memory.
pub fn cost(payload_bytes: usize, records: usize) -> u64 {
    payload_bytes as u64 + 24 * records as u64 + 128
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::directives::Directive;

    #[test]
    fn each_parser_reads_its_own_kinds_of_a_mixed_message() {
        use LeaseDirective::*;
        let id = RecordId { shard_id: 7, batch_id: 1, batch_index: 0 };
        let of_consumers = [Postpone(0), ByteCredit(1 << 40), RecordCredit(3), MessageSize(4096)];
        let of_servers = [AckTimeout(100), HasDeadLetterStream(false), Merged, Piece(1)];
        for directive in of_consumers.into_iter().chain(of_servers) {
            let ids = [Directive::Started.entry(), id, directive.entry(), id, id];
            assert_eq!(parse(&ids).collect::<Vec<_>>(), [(directive, &[id, id][..])]);
            assert_eq!(directives::parse(&ids).collect::<Vec<_>>(), [(Directive::Started, &[id][..])]);
        }
    }
}
