//! Selects the dead letters of one subscription, and copies them to a hidden stream.

use super::HIDDEN_PREFIX;
use crate::error::{Class, Result, ServerError};
use crate::stream::{NewStream, Stream, Streams};
use crate::subscription::dead_letter::SUBSCRIPTION;
use crate::subscription::definition::Definition;
use hstream_records::dead_letter::RECORD_ID;
use hstream_records::decoder::Unpacked;
use hstream_records::encoder::{Batch, added_len};
use hstream_store::{GapKind, NewBatch, ReadChunk, ShardId, StoredBatch};
use hstreamdb_proto::api::{CompressionType, HStreamRecord, RecordId};
use prost::Message as _;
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
    pub(super) fn new(streams: &'a Streams, definition: &Definition) -> Result<Self> {
        let missing = || ServerError::new(Class::StreamNotFound, definition.stream_name.as_str());
        let source = streams.by_id(definition.stream).ok_or_else(missing)?;
        let selector = Selector { subscription: definition.id.clone(), source };
        Ok(Copier { streams, selector, hidden: None, records: 0 })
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
        let new = NewStream {
            name: format!("{HIDDEN_PREFIX}{:032x}", rand::random::<u128>()),
            replication_factor: Some(self.selector.source.replication_factor),
            backlog_secs: 0,
            shard_count: 1,
        };
        let stream = self.streams.create(new).await?;
        let missing = || ServerError::plain(Code::Internal, "the stream for the dead letters has no shard");
        Ok(*self.hidden.insert(stream.shards.first().ok_or_else(missing)?.id))
    }
}

/// Recognises the dead letters of a subscription.
#[derive(Clone)]
pub(super) struct Selector {
    pub(super) subscription: String,
    /// The subscription's stream.
    pub(super) source: Arc<Stream>,
}

impl Selector {
    /// Returns the number of the subscription's dead letters in some batches.
    pub(super) fn count(&self, batches: &[StoredBatch]) -> u64 {
        let count = |batch: Unpacked| {
            let records =
                batch.records().iter().filter_map(|bytes| HStreamRecord::decode(bytes.clone()).ok());
            records.filter_map(|record| self.copy_of(record)).count() as u64
        };
        batches.iter().filter_map(|stored| Unpacked::open(stored).ok()).map(count).sum()
    }

    /// Builds the batches of copies, in the order and with the compression of the dead letters.
    fn copies(&self, shard: ShardId, batches: &[StoredBatch]) -> Result<Vec<NewBatch>, String> {
        let mut full = Vec::new();
        let (mut filling, mut kind) = (Batch::default(), CompressionType::None);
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
            // A record that cannot be decoded has no attributes, so it belongs to no subscription.
            let records =
                unpacked.records().iter().filter_map(|bytes| HStreamRecord::decode(bytes.clone()).ok());
            for copy in records.filter_map(|record| self.copy_of(record)) {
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
    fn copy_of(&self, mut record: HStreamRecord) -> Option<HStreamRecord> {
        let attributes = &mut record.header.as_mut()?.attributes;
        if *attributes.get(SUBSCRIPTION)? != self.subscription {
            return None;
        }
        // If a copy has failed again, the first attribute names a hidden shard.
        let mut ids =
            [RECORD_ID, ORIGINAL_ID].into_iter().filter_map(|name| attributes.get(name)?.parse().ok());
        let original = ids.find(|id: &RecordId| self.source.shard(id.shard_id).is_some())?;
        attributes.retain(|name, _| !name.starts_with(DEAD_LETTER_ATTRIBUTES));
        attributes.insert(ORIGINAL_ID.to_owned(), original.to_string());
        Some(record)
    }
}
