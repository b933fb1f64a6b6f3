//! Restores the batches of a session from merged messages and from pieces. `docs/protocol/README.md`
//! describes both.

use bytes::Bytes;
use hstreamdb_proto::api::ReceivedRecord;
use hstreamdb_proto::leases::{self, LeaseDirective};
use hstreamdb_proto::merged;
use tonic::Status;

/// A client that accepts only smaller messages does not ask for merged ones, which take up to 64 KiB.
const MIN_RECEIVE_BYTES: usize = 128 << 10;

/// The content of one message.
#[derive(Debug, PartialEq)]
pub(super) enum Content {
    /// One batch, or a message without a batch.
    Single(ReceivedRecord),
    Merged(Vec<ReceivedRecord>),
    /// A piece of the next batch, of which `rest` bytes follow.
    Piece {
        bytes: u64,
        rest: u64,
    },
}

#[derive(Debug)]
pub(super) struct Assembler {
    /// The start of the next batch's payload.
    pieces: Vec<u8>,
    max_receive_bytes: usize,
}

impl Assembler {
    pub fn new(max_receive_bytes: usize) -> Self {
        Assembler { pieces: Vec::new(), max_receive_bytes }
    }

    /// Whether the session may ask for merged messages and pieces.
    pub fn is_usable(&self) -> bool {
        self.max_receive_bytes >= MIN_RECEIVE_BYTES
    }

    /// Returns the content of the next message.
    ///
    /// # Errors
    /// The status that the transport has for a malformed or oversized message.
    pub fn add(&mut self, mut received: ReceivedRecord) -> Result<Content, Status> {
        let Some(record) = &received.record else { return Ok(Content::Single(received)) };
        let first_entry = received.record_ids.get(..1).unwrap_or_default();
        let directive = leases::parse(first_entry).next().map(|(directive, _)| directive);
        match directive {
            Some(LeaseDirective::Piece(rest)) => self.add_piece(&record.payload, rest),
            Some(LeaseDirective::Merged) => {
                let mut batches = merged::separate(record.payload.clone())
                    .ok_or_else(|| Status::internal("the server sent malformed merged batches"))?;
                batches.iter_mut().take(1).for_each(|first| self.complete(first));
                Ok(Content::Merged(batches))
            }
            _ => {
                self.complete(&mut received);
                Ok(Content::Single(received))
            }
        }
    }

    fn add_piece(&mut self, piece: &Bytes, rest: u64) -> Result<Content, Status> {
        let missing = usize::try_from(rest).unwrap_or(usize::MAX).saturating_add(piece.len());
        let total = self.pieces.len().saturating_add(missing);
        let limit = self.max_receive_bytes;
        if total > limit {
            return Err(Status::out_of_range(format!(
                "Error, decoded message length too large: found {total} bytes, the limit is: {limit} bytes"
            )));
        }
        self.pieces.reserve_exact(missing);
        self.pieces.extend_from_slice(piece);
        Ok(Content::Piece { bytes: piece.len() as u64, rest })
    }

    /// Puts the pieces in front of the payload of a batch.
    fn complete(&mut self, batch: &mut ReceivedRecord) {
        if let Some(record) = batch.record.as_mut().filter(|_| !self.pieces.is_empty()) {
            self.pieces.extend_from_slice(&record.payload);
            record.payload = std::mem::take(&mut self.pieces).into();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hstreamdb_proto::api::{BatchedRecord, RecordId};

    fn message(entry: RecordId, payload: &'static str) -> ReceivedRecord {
        let publish_time = Some(std::time::UNIX_EPOCH.into());
        let record =
            BatchedRecord { batch_size: 1, payload: payload.into(), publish_time, ..Default::default() };
        ReceivedRecord { record_ids: vec![entry], record: Some(record) }
    }

    fn batch(batch_id: u64, payload: &'static str) -> ReceivedRecord {
        message(RecordId { shard_id: 1, batch_id, batch_index: 0 }, payload)
    }

    #[test]
    fn pieces_belong_to_the_next_batch_even_if_that_is_merged_or_follows_a_notice() {
        let mut assembler = Assembler::new(3);
        let mut add = |message| assembler.add(message).unwrap();
        assert_eq!(add(message(LeaseDirective::Piece(2).entry(), "a")), Content::Piece { bytes: 1, rest: 2 });
        assert_eq!(add(ReceivedRecord::default()), Content::Single(ReceivedRecord::default()));
        add(message(LeaseDirective::Piece(1).entry(), "b"));
        let merged = merged::merge([batch(1, "c"), batch(2, "d")]);
        assert_eq!(add(merged), Content::Merged(vec![batch(1, "abc"), batch(2, "d")]));
        assert_eq!(add(batch(3, "e")), Content::Single(batch(3, "e")));
    }

    #[test]
    fn a_batch_in_pieces_is_subject_to_the_receive_limit() {
        let refusal = Assembler::new(3).add(message(LeaseDirective::Piece(3).entry(), "a")).unwrap_err();
        assert_eq!(refusal.code(), tonic::Code::OutOfRange);
    }
}
