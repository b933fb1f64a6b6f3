//! Selects the dead letters of one subscription, and copies them to a hidden stream.

use super::HIDDEN_PREFIX;
use super::cursor::Cursor;
use crate::error::{Class, Result, ServerError};
use crate::stream::{NewStream, Stream, Streams};
use crate::subscription::dead_letter::{DELIVERIES, REASON, SUBSCRIPTION};
use crate::subscription::definition::Definition;
use crate::subscription::part::Part;
use bytes::Bytes;
use hstream_records::dead_letter::RECORD_ID;
use hstream_records::decoder::Unpacked;
use hstream_records::encoder::{Batch, added_len};
use hstream_store::{GapKind, NewBatch, ReadChunk, ShardId, StoredBatch};
use hstreamdb_proto::api::{CompressionType, HStreamRecord, RecordId};
use hstreamdb_proto::directives;
use prost::Message as _;
use std::collections::HashMap;
use std::sync::Arc;
use tonic::Code;

/// Attribute of a copy with the id that the record has in the subscription's stream.
const ORIGINAL_ID: &str = "redriven-record-id";
/// Prefix of the attributes that the server adds to dead letters.
const DEAD_LETTER_ATTRIBUTES: &str = "dead-letter-";
/// Maximum content size of a batch with several copies.
const MAX_BATCH_BYTES: usize = 512 << 10;

/// Writes the copies of one redrive. It creates the hidden stream when the first batch is ready.
pub(super) struct Copier<'a> {
    streams: &'a Streams,
    selector: Selector,
    hidden: Option<ShardId>,
    records: u64,
}

impl<'a> Copier<'a> {
    pub(super) fn new(streams: &'a Streams, selector: Selector) -> Self {
        Copier { streams, selector, hidden: None, records: 0 }
    }

    /// Durably copies the dead letters of a chunk.
    pub(super) async fn add(&mut self, shard: ShardId, chunk: ReadChunk) -> Result<()> {
        if let Some(gap) = chunk.gap.filter(|gap| gap.kind == GapKind::DataLoss) {
            tracing::error!(shard, from = gap.from, to = gap.to, "lost dead letters cannot be redriven");
        }
        let selector = self.selector.clone();
        // Unpacking can decompress megabytes.
        let copies = tokio::task::spawn_blocking(move || selector.copies(shard, &chunk.batches)).await;
        let copies =
            copies.map_err(|error| error.to_string()).and_then(|copies| copies).map_err(|reason| {
                ServerError::plain(Code::Internal, format!("cannot copy the dead letters: {reason}"))
            })?;
        for batch in copies {
            let hidden = self.hidden_shard().await?;
            self.records += u64::from(batch.records);
            self.streams.uncounted_log().append(hidden, batch).await?;
        }
        Ok(())
    }

    /// Returns the hidden shard, if there are copies, and their number.
    pub(super) fn finish(self) -> (Option<ShardId>, u64) {
        (self.hidden, self.records)
    }

    async fn hidden_shard(&mut self) -> Result<ShardId> {
        if let Some(shard) = self.hidden {
            return Ok(shard);
        }
        Ok(*self.hidden.insert(create_hidden_shard(self.streams, &self.selector.source).await?))
    }
}

/// Creates a hidden stream for copies of records of `source`, and returns its shard.
pub(super) async fn create_hidden_shard(streams: &Streams, source: &Stream) -> Result<ShardId> {
    let new = NewStream {
        name: format!("{HIDDEN_PREFIX}{:032x}", rand::random::<u128>()),
        replication_factor: Some(source.replication_factor),
        backlog_secs: 0,
        shard_count: 1,
    };
    let stream = streams.create(new).await?;
    let missing = || ServerError::plain(Code::Internal, "the stream for the dead letters has no shard");
    Ok(stream.shards.first().ok_or_else(missing)?.id)
}

/// Returns the id that an encoded copy has in the subscription's stream.
pub(in crate::subscription) fn original_id(copy: &Bytes) -> Option<RecordId> {
    HStreamRecord::decode(copy.clone()).ok()?.header?.attributes.get(ORIGINAL_ID)?.parse().ok()
}

/// Returns the id that a dead letter has in `source`, if it belongs to this subscription.
pub(in crate::subscription) fn origin_of_letter(
    attributes: &HashMap<String, String>,
    subscription: &str,
    source: &Stream,
) -> Option<RecordId> {
    if attributes.get(SUBSCRIPTION)? != subscription {
        return None;
    }
    // If a copy has failed again, the first attribute names a hidden shard.
    let mut ids = [RECORD_ID, ORIGINAL_ID].into_iter().filter_map(|name| attributes.get(name)?.parse().ok());
    ids.find(|id: &RecordId| source.shard(id.shard_id).is_some())
}

/// A dead letter that has not returned yet.
pub(super) struct Letter {
    pub(super) id: RecordId,
    /// Its id in the subscription's stream.
    pub(super) original: RecordId,
    pub(super) attempts: u32,
    /// Empty if it has none.
    pub(super) reason: String,
    pub(super) copy: HStreamRecord,
}

/// Recognises the dead letters of a subscription that have not returned yet.
#[derive(Clone)]
pub(super) struct Selector {
    subscription: String,
    /// The subscription's stream.
    pub(super) source: Arc<Stream>,
    pub(super) cursor: Arc<Cursor>,
}

impl Selector {
    pub(super) fn new(streams: &Streams, definition: &Definition, cursor: Cursor) -> Result<Self> {
        let missing = || ServerError::new(Class::StreamNotFound, definition.stream_name.as_str());
        let source = streams.by_id(definition.stream).ok_or_else(missing)?;
        Ok(Selector { subscription: definition.id.clone(), source, cursor: Arc::new(cursor) })
    }

    /// Returns the dead letters of a batch, from the record `from` on.
    pub(super) fn letters(
        &self,
        shard: ShardId,
        from: Part,
        batch: &Unpacked,
    ) -> impl Iterator<Item = Letter> {
        let records = (from.first..u32::MAX).zip(batch.records().iter().skip(from.first as usize));
        records.filter_map(move |(first, encoded)| self.letter(Part { first, ..from }.id(shard), encoded))
    }

    /// Builds the batches of copies, in the order and with the compression of the dead letters.
    fn copies(&self, shard: ShardId, batches: &[StoredBatch]) -> Result<Vec<NewBatch>, String> {
        let mut full = Vec::new();
        let mut filling = Batch::default();
        let mut kind = CompressionType::None;
        for stored in batches {
            let unpacked = match Unpacked::open(stored) {
                Ok(unpacked) => unpacked,
                Err(reason) => {
                    tracing::warn!(
                        shard,
                        lsn = stored.lsn,
                        reason,
                        "cannot unpack a batch; it is not redriven"
                    );
                    continue;
                }
            };
            for Letter { copy, .. } in self.letters(shard, Part::start_of(stored.lsn), &unpacked) {
                let fits = kind == unpacked.kind() && filling.has_room(added_len(&copy), MAX_BATCH_BYTES);
                if !fits && filling.records() > 0 {
                    full.push(std::mem::take(&mut filling).compressed(kind)?);
                }
                kind = unpacked.kind();
                filling.push(&copy);
            }
        }
        if filling.records() > 0 {
            full.push(filling.compressed(kind)?);
        }
        Ok(full)
    }

    /// Restores the attributes of a dead letter. Returns `None` for any other record, and for a dead letter of an
    /// earlier subscription of this name to another stream.
    pub(super) fn letter(&self, id: RecordId, encoded: &Bytes) -> Option<Letter> {
        let mut copy = HStreamRecord::decode(encoded.clone()).ok()?;
        let attributes = &mut copy.header.as_mut()?.attributes;
        if self.cursor.has_returned(id) {
            return None;
        }
        let original = origin_of_letter(attributes, &self.subscription, &self.source)?;
        let attempts = attributes.get(DELIVERIES).and_then(|text| text.parse().ok()).unwrap_or(0);
        let reason =
            attributes.get(REASON).map(|text| directives::reason(text).to_string()).unwrap_or_default();
        attributes.retain(|name, _| !name.starts_with(DEAD_LETTER_ATTRIBUTES));
        attributes.insert(ORIGINAL_ID.to_owned(), original.to_string());
        Some(Letter { id, original, attempts, reason, copy })
    }
}
