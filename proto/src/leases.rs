//! Directives of the `session-leases` extension. They are encoded like the [`directives`](crate::directives), and may
//! be mixed with them.

use crate::api::RecordId;
use crate::directives;
use std::ops::RangeInclusive;

/// The range of a lease's duration, in milliseconds.
pub const LEASE_MS: RangeInclusive<u64> = 1000..=600_000;

/// The number of lost workers from which a record that they were running counts as crashing.
#[doc(hidden)]
pub const CRASHING_LOSSES: u8 = 2;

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
    /// From the server: the subscription's delivery limit, or 0 if it has none.
    #[doc(hidden)]
    MaxDeliveries(u64),
    /// From the consumer: the delivery of the records is void, but their call has not ended, so their keys wait.
    #[doc(hidden)]
    Occupied,
    /// From the consumer: the calls of these occupied records have ended.
    #[doc(hidden)]
    Vacated,
    /// From the consumer: the milliseconds that a further record would wait for a handler.
    #[doc(hidden)]
    HandlerWait(u64),
    /// From the consumer: the milliseconds from sending a record until an idle handler starts it.
    #[doc(hidden)]
    LeadTime(u64),
    /// From the consumer: the milliseconds that its oldest unstarted record has waited.
    #[doc(hidden)]
    Waited(u64),
    /// From the server: the consumer must return all unstarted records of these shards, whose lanes are now limited.
    #[doc(hidden)]
    Reclaimed,
    /// From the server: another consumer would start the records sooner that have waited in this one.
    #[doc(hidden)]
    Recall,
    /// From the consumer: its started records go to other consumers when its lease ends, as in a job queue.
    #[doc(hidden)]
    RedeliverOnLeaseEnd,
    /// From the consumer: it wants the notices that follow.
    #[doc(hidden)]
    Listen,
    /// From the server: the first wait of the subscription's back-off in milliseconds, or 0 if it has none.
    #[doc(hidden)]
    BackoffBase(u64),
    /// From the server: the longest wait of that back-off in milliseconds.
    #[doc(hidden)]
    BackoffMax(u64),
    /// From the server: at least this many records were removed unread.
    #[doc(hidden)]
    RemovedUnread(u64),
    /// From the server: the subscription starts after this many stored records, and there is no later one.
    #[doc(hidden)]
    StartsAfter(u64),
    /// From the server: the consumer is idle because others have all shards.
    #[doc(hidden)]
    NoShard,
    /// From the server: the consumer is idle while records are held up. The status has the reasons.
    #[doc(hidden)]
    Stuck,
    /// From the server, with a batch: the number of consumers that were lost while they ran its records.
    #[doc(hidden)]
    LostWorkers(u64),
    /// From the consumer: the attempt has failed, but the records stay with it for now, so their keys wait.
    Left,
    /// From the server, with a batch: it has chosen this batch and all later ones after it applied the consumer's
    /// reports up to this receipt number.
    Applied(u64),
    /// From the server, with a batch: earlier records of its keys may have failed, or have been settled elsewhere.
    AfterIncident,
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
            LeaseDirective::MaxDeliveries(attempts) => (21, attempts),
            LeaseDirective::Occupied => (22, 0),
            LeaseDirective::Vacated => (23, 0),
            LeaseDirective::HandlerWait(ms) => (24, ms),
            LeaseDirective::LeadTime(ms) => (25, ms),
            LeaseDirective::Waited(ms) => (26, ms),
            LeaseDirective::Reclaimed => (27, 0),
            LeaseDirective::Recall => (28, 0),
            // The workload has 29 to 35, and 45.
            LeaseDirective::RedeliverOnLeaseEnd => (36, 0),
            LeaseDirective::Listen => (37, 0),
            LeaseDirective::BackoffBase(ms) => (38, ms),
            LeaseDirective::BackoffMax(ms) => (39, ms),
            LeaseDirective::RemovedUnread(records) => (40, records),
            LeaseDirective::StartsAfter(records) => (41, records),
            LeaseDirective::NoShard => (42, 0),
            LeaseDirective::Stuck => (43, 0),
            LeaseDirective::LostWorkers(workers) => (44, workers),
            LeaseDirective::Left => (46, 0),
            LeaseDirective::Applied(number) => (47, number),
            LeaseDirective::AfterIncident => (48, 0),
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
            21 => LeaseDirective::MaxDeliveries(argument),
            22 => LeaseDirective::Occupied,
            23 => LeaseDirective::Vacated,
            24 => LeaseDirective::HandlerWait(argument),
            25 => LeaseDirective::LeadTime(argument),
            26 => LeaseDirective::Waited(argument),
            27 => LeaseDirective::Reclaimed,
            28 => LeaseDirective::Recall,
            36 => LeaseDirective::RedeliverOnLeaseEnd,
            37 => LeaseDirective::Listen,
            38 => LeaseDirective::BackoffBase(argument),
            39 => LeaseDirective::BackoffMax(argument),
            40 => LeaseDirective::RemovedUnread(argument),
            41 => LeaseDirective::StartsAfter(argument),
            42 => LeaseDirective::NoShard,
            43 => LeaseDirective::Stuck,
            44 => LeaseDirective::LostWorkers(argument),
            46 => LeaseDirective::Left,
            47 => LeaseDirective::Applied(argument),
            48 => LeaseDirective::AfterIncident,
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
        let of_scheduling = [
            MaxDeliveries(21),
            Occupied,
            Vacated,
            HandlerWait(24),
            LeadTime(25),
            Waited(26),
            Reclaimed,
            Recall,
            RedeliverOnLeaseEnd,
            Listen,
            BackoffBase(38),
            BackoffMax(39),
            RemovedUnread(40),
            StartsAfter(41),
            NoShard,
            Stuck,
            LostWorkers(44),
        ];
        for directive in of_consumers.into_iter().chain(of_servers).chain(of_scheduling) {
            let ids = [Directive::Started.entry(), id, directive.entry(), id, id];
            assert_eq!(parse(&ids).collect::<Vec<_>>(), [(directive, &[id, id][..])]);
            assert_eq!(directives::parse(&ids).collect::<Vec<_>>(), [(Directive::Started, &[id][..])]);
        }
    }
}
