//! Writes the records that a destination rejects, or that do not fit the declared columns, to the error
//! stream, so that delivery can continue.

use super::batch_cursor::BatchCursor;
use super::offsets::ONE_BATCH;
use super::payload::{Reading, Scratch};
use super::stream_context::StreamContext;
use crate::airbyte::Rejected;
use crate::error_stream::{self, ErrorEntry, ErrorStream};
use crate::fencing::Fencing;
use crate::run::{Failure, Run};
use crate::task_log::Level;
use hstream_records::content::Content;
use hstream_records::labels;
use hstream_store::ShardId;
use hstreamdb_proto::api::RecordId;
use serde_json::json;
use std::sync::Arc;

/// Maximum number of buffered rejections. They wait for the next echoed state, because records that
/// it does not cover are sent again.
pub(super) const MAX_WAITING: usize = 1000;
/// Maximum bytes of records held in memory for error stream entries.
const MAX_BYTES: usize = 1 << 20;
/// Longer reasons are truncated.
const MAX_CHARS: usize = 1000;

/// Opens the error stream of a run.
pub(super) fn error_stream_of(run: &Run, fencing: Arc<Fencing>) -> ErrorStream {
    let stream = run.settings.error_stream.clone();
    ErrorStream::open(fencing, run.streams.clone(), stream, run.name.as_str(), run.claim.clone()).for_sink()
}

impl StreamContext {
    /// Writes rejected records to the error stream and returns once they are durable. Call it
    /// before applying a state that covers them.
    ///
    /// # Errors
    /// The error stream is not configured or cannot be written, or a record is not from this
    /// stream.
    pub async fn leave_out(&self, rejected: Vec<Rejected>) -> Result<(), Failure> {
        let Some(first) = rejected.first() else { return Ok(()) };
        let text = self.rejections().shown(&first.reason);
        let count = rejected.len() as u64;
        if !self.keeps_notes() {
            return Err(Failure::lasting(format!("the destination fails: {text}")));
        }
        self.note_rejected(rejected).await?;
        self.run.log.line(Level::WARN, &format!("the destination has rejected {count} records: {text}"));
        self.count_rejected(count);
        Ok(())
    }

    /// Like [`StreamContext::leave_out`], for records that do not fit the declared columns. The status names only the
    /// record, because the reason quotes a value.
    ///
    /// # Errors
    /// The error stream is not configured or cannot be written.
    pub async fn leave_out_misfits(&self, misfits: Vec<Rejected>) -> Result<(), Failure> {
        let Some(Rejected { record, reason }) = misfits.first() else { return Ok(()) };
        let column = reason.split_once(':').map_or("", |(subject, _)| subject);
        let text = format!(
            "the record {record} of stream {:?} does not fit its declaration ({column})",
            self.stream.name
        );
        if !self.keeps_notes() {
            return Err(Failure::lasting(format!(
                "{text}; set \"error_stream\" to skip such records, or change the column with ALTER STREAM"
            )));
        }
        let count = misfits.len() as u64;
        self.note_rejected(misfits).await?;
        self.run.log.line(Level::WARN, &text);
        self.count_misfits(count);
        Ok(())
    }

    fn rejections(&self) -> Rejections<'_> {
        Rejections { run: &self.run, errors: &self.notes, reading: self.reading() }
    }

    async fn note_rejected(&self, rejected: Vec<Rejected>) -> Result<(), Failure> {
        self.rejections()
            .write(rejected, |shard| self.stream.shard(shard).map(|_| self.stream.name.as_str()))
            .await?;
        if self.is_copy() {
            self.mark_stale(
                "changes were skipped, and the error stream has them; remove the cause and reset the sink",
            )
            .await?;
        }
        Ok(())
    }
}

/// Writes rejected records to an error stream.
pub(super) struct Rejections<'a> {
    pub run: &'a Run,
    pub errors: &'a ErrorStream,
    pub reading: Reading,
}

impl Rejections<'_> {
    /// Shortens a reason, and masks its secrets.
    pub fn shown(&self, reason: &str) -> String {
        self.run.log.mask(&reason.chars().take(MAX_CHARS).collect::<String>())
    }

    /// Returns once the entries are durable. `stream_of` names the stream of each shard that the sink reads.
    pub async fn write<'s>(
        &self,
        rejected: Vec<Rejected>,
        stream_of: impl Fn(ShardId) -> Option<&'s str>,
    ) -> Result<(), Failure> {
        let mut notes = Vec::new();
        let mut bytes = 0;
        let mut batch = None;
        for Rejected { record, reason: why } in rejected {
            let Some(stream) = stream_of(record.shard_id) else {
                return Err(Failure::passing(format!(
                    "the destination rejects the record {record}, which it was never sent"
                )));
            };
            let mut note = ErrorEntry::new();
            note.insert("stream".to_owned(), json!(stream));
            note.insert("record".to_owned(), json!(record.to_string()));
            note.insert("detail".to_owned(), json!(self.shown(&why)));
            bytes += self.repeat(&record, &mut batch, &mut note).await;
            notes.push(note);
            if bytes >= MAX_BYTES {
                self.errors
                    .put_all("rejected", std::mem::take(&mut notes))
                    .await
                    .map_err(Failure::passing)?;
                bytes = 0;
            }
        }
        self.errors.put_all("rejected", notes).await.map_err(Failure::passing)
    }

    /// Adds a record's content to its entry, if the log still has it, and returns its size. `batch`
    /// caches the previous record's batch.
    async fn repeat(
        &self,
        record: &RecordId,
        batch: &mut Option<BatchCursor>,
        note: &mut ErrorEntry,
    ) -> usize {
        let RecordId { shard_id, batch_id, batch_index } = *record;
        if batch.as_ref().is_none_or(|batch| (batch.shard, batch.lsn) != (shard_id, batch_id)) {
            let chunk = self.run.records.read(shard_id, batch_id, ONE_BATCH).await.ok();
            let stored =
                chunk.and_then(|chunk| chunk.batches.into_iter().find(|batch| batch.lsn == batch_id));
            *batch = match stored {
                Some(stored) => BatchCursor::open(shard_id, stored, 0).await.ok(),
                None => None,
            };
        }
        let Some(stored) = batch.as_ref().and_then(|batch| batch.get(batch_index)) else { return 0 };
        let reading = self.reading;
        let mut scratch = Scratch::default();
        let mut plain = String::new();
        let payload = Reading { repairs_text: false, ..reading }.read(stored, &mut scratch);
        let content = match payload.content {
            // The entry has the values that the destination got.
            Content::Object(text) if reading.keeps_text && !payload.is_literal => {
                labels::write_plain(text, &mut plain);
                plain.as_bytes()
            }
            Content::Object(text) | Content::Text(text) => text.as_bytes(),
            Content::Binary(bytes) => bytes,
        };
        error_stream::repeat(note, content);
        content.len()
    }
}
