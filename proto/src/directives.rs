//! Directives of the `delivery-reports` extension: control entries among the record ids of a `StreamingFetch`.
//!
//! A directive has shard 0, its kind as the batch index, and its argument plus one as the batch id. It applies to
//! the ids that follow it, up to the next directive. Directives are not separate protobuf fields, because relaying
//! nodes of earlier releases drop unknown fields.

use crate::api::RecordId;

/// Maximum number of entries in a message, counted from its first directive. The server ignores the rest.
pub const MAX_ENTRIES: usize = 4096;

/// The newest version of the extension. Version 2 adds [`Directive::Nack`], [`Directive::Reject`],
/// [`Directive::Extend`] and [`Directive::Deliveries`].
pub const VERSION: u32 = 2;

/// Maximum delay of a redelivery in milliseconds: one day.
pub const MAX_DELAY_MS: u64 = 86_400_000;

/// Maximum length of the reason for a rejection, in bytes.
pub const MAX_REASON_BYTES: usize = 1024;

/// A statement about the ids that follow, or about the call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Directive {
    /// From the consumer: the records were handed to the application.
    Started,
    /// From the consumer: like [`Started`](Self::Started), and the application is processing no other record.
    StartedAlone,
    /// From the consumer: the application did not see the records, and will not.
    Returned,
    /// From the consumer, after [`Revoked`](Self::Revoked): the application asks for records.
    Ready,
    /// From the consumer: a request for a receipt with this number. From the server: everything up to that request was
    /// applied.
    Receipt(u64),
    /// From the server, with a batch: an earlier consumer terminated while it was processing these records.
    Suspect,
    /// From the server, with a batch: as [`Suspect`](Self::Suspect), and this is the last attempt.
    LastAttempt,
    /// From the server: the unstarted records of these shards are reassigned to another consumer.
    Revoked,
    /// From the consumer: the attempt failed. The server redelivers the records after this many milliseconds, or
    /// after the subscription's back-off.
    Nack(Option<u64>),
    /// From the consumer: the records go to the dead-letter stream now. The `consumerName` of the message is the
    /// [`reason`].
    Reject,
    /// From the consumer: the application is still processing the records, so their ack timeout starts again.
    Extend,
    /// From the server, with a batch: the number of this attempt. It is omitted for the first, except for scheduled
    /// records.
    Deliveries(u32),
}

impl Directive {
    /// Encodes the directive as an entry of the id list.
    pub fn entry(self) -> RecordId {
        let (batch_index, argument) = match self {
            Directive::Started => (1, 0),
            Directive::StartedAlone => (2, 0),
            Directive::Returned => (3, 0),
            Directive::Ready => (4, 0),
            Directive::Receipt(number) => (5, number),
            Directive::Suspect => (6, 0),
            Directive::LastAttempt => (7, 0),
            Directive::Revoked => (8, 0),
            Directive::Nack(None) => (9, 0),
            Directive::Nack(Some(delay_ms)) => (9, delay_ms.saturating_add(1)),
            Directive::Reject => (10, 0),
            Directive::Extend => (11, 0),
            Directive::Deliveries(count) => (12, u64::from(count)),
        };
        RecordId { shard_id: 0, batch_id: argument.saturating_add(1), batch_index }
    }

    fn of(entry: &RecordId) -> Option<Self> {
        Some(match entry.batch_index {
            1 => Directive::Started,
            2 => Directive::StartedAlone,
            3 => Directive::Returned,
            4 => Directive::Ready,
            5 => Directive::Receipt(entry.batch_id.checked_sub(1)?),
            6 => Directive::Suspect,
            7 => Directive::LastAttempt,
            8 => Directive::Revoked,
            9 => Directive::Nack(entry.batch_id.checked_sub(2)),
            10 => Directive::Reject,
            11 => Directive::Extend,
            12 => Directive::Deliveries(u32::try_from(entry.batch_id.checked_sub(1)?).unwrap_or(u32::MAX)),
            _ => return None,
        })
    }
}

fn is_directive(id: &RecordId) -> bool {
    id.shard_id == 0 && id.batch_id > 0 && id.batch_index > 0
}

/// Returns the number of entries before the first directive.
pub fn start(ids: &[RecordId]) -> usize {
    ids.iter().position(is_directive).unwrap_or(ids.len())
}

/// Returns the directives of a message, each with its ids. Skips unknown kinds.
pub fn parse(ids: &[RecordId]) -> impl Iterator<Item = (Directive, &[RecordId])> {
    groups(ids).filter_map(|(entry, ids)| Some((Directive::of(entry)?, ids)))
}

/// Returns the entry of each directive of any kind, with its ids.
pub(crate) fn groups(ids: &[RecordId]) -> impl Iterator<Item = (&RecordId, &[RecordId])> {
    let groups = ids.chunk_by(|_, next| !is_directive(next));
    groups.filter_map(|group| group.split_first().filter(|(entry, _)| is_directive(entry)))
}

/// Shortens the reason for a rejection to [`MAX_REASON_BYTES`], at a character boundary.
pub fn reason(text: &str) -> &str {
    let mut ends = (0..=text.len().min(MAX_REASON_BYTES)).rev();
    ends.find_map(|end| text.get(..end)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id_runs::{self, Run};

    #[test]
    fn arguments_survive_encoding() {
        let nacks = [None, Some(0), Some(MAX_DELAY_MS)].map(Directive::Nack);
        let others = [Directive::Reject, Directive::Extend, Directive::Deliveries(u32::MAX)];
        for directive in nacks.into_iter().chain(others) {
            assert_eq!(parse(&[directive.entry()]).collect::<Vec<_>>(), [(directive, &[][..])]);
        }
    }

    #[test]
    fn a_long_reason_is_cut_between_characters() {
        assert_eq!(reason("short"), "short");
        assert_eq!(reason(&"€".repeat(400)), "€".repeat(341));
    }

    #[test]
    fn directives_follow_acknowledgements_and_credit_and_unknown_kinds_are_skipped() {
        let run = |batch_id| Run { shard_id: 7, batch_id, first: 2, last: 5 };
        let mut ids = Vec::new();
        id_runs::push(&mut ids, run(1));
        ids.push(RecordId { shard_id: 0, batch_id: 100, batch_index: 0 });
        ids.push(Directive::Started.entry());
        id_runs::push(&mut ids, run(2));
        ids.push(RecordId { shard_id: 0, batch_id: 5001, batch_index: 99 });
        id_runs::push(&mut ids, run(3));
        ids.push(Directive::Receipt(0).entry());
        assert_eq!(start(&ids), 3);
        let parsed: Vec<_> = parse(&ids).map(|(directive, ids)| (directive, id_runs::runs(ids))).collect();
        assert_eq!(parsed, [(Directive::Started, vec![run(2)]), (Directive::Receipt(0), vec![])]);
    }
}
