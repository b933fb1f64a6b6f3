//! Copies one stream into its backup file.

use super::archive::{ArchiveWriter, Stored};
use super::error::BackupError;
use super::manifest::ManifestEntry;
use super::part::{Part, Stream};
use super::progress::Progress;
use crate::backoff::{REQUEST_BACKOFF, back_off};
use crate::log::api::{JetStreamApi, PublishError};
use crate::log::responses::unreachable;
use async_nats::{HeaderMap, Message};
use bytes::Bytes;
use chrono::DateTime;
use hstream_store::StoreError;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::Instant;

/// Maximum number of messages per fetch.
const FETCH_BATCH_SIZE: usize = 1000;
/// Last subject token of an end mark. Nodes ignore these messages.
pub(super) const END_MARK: &str = "barrier";
/// Lifetime of an end mark in a lane.
pub(super) const END_MARK_TTL_SECS: &str = "3600s";
/// Timeout for a stream that returns no messages or accepts no end mark.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// Headers that the servers add to a direct read.
const SERVER_HEADERS: [&str; 6] = [
    "Nats-Stream",
    "Nats-Subject",
    "Nats-Sequence",
    "Nats-Time-Stamp",
    "Nats-Num-Pending",
    "Nats-Last-Sequence",
];

/// The incremental copy of one stream.
pub(super) struct StreamCopy {
    part: Part,
    stream: Stream,
    jetstream: JetStreamApi,
    file: ArchiveWriter,
    progress: Arc<Progress>,
    /// Everything before this sequence is in the file.
    next: u64,
    messages: u64,
}

impl StreamCopy {
    pub fn new(
        part: Part,
        stream: Stream,
        jetstream: JetStreamApi,
        folder: &Path,
        progress: Arc<Progress>,
    ) -> Result<StreamCopy, BackupError> {
        let file = ArchiveWriter::create(&folder.join(part.file()))?;
        Ok(StreamCopy { part, stream, jetstream, file, progress, next: 1, messages: 0 })
    }

    pub fn part(&self) -> Part {
        self.part
    }

    /// Stores an end mark and returns its sequence, which is above that of every earlier message.
    pub async fn mark_end(&self) -> Result<u64, BackupError> {
        let mut headers = HeaderMap::new();
        if matches!(self.part, Part::Lane(_)) {
            headers.insert("Nats-TTL", END_MARK_TTL_SECS);
        }
        let subject = format!("{}{END_MARK}", self.stream.prefix);
        let deadline = Instant::now() + STALL_TIMEOUT;
        let mut backoff = REQUEST_BACKOFF;
        loop {
            let marked =
                self.jetstream.publish_until(&subject, headers.clone(), Bytes::new(), deadline).await;
            let reason = match marked.map_err(PublishError::passing) {
                Ok(seq) => return Ok(seq),
                Err(reason) => reason?,
            };
            let late = |()| unreachable(&format!("the stream {}", self.stream.name), &reason);
            back_off(&mut backoff, deadline).await.map_err(late)?;
        }
    }

    /// Copies the messages up to and including `last`. Reading continues up to the mark `end`, and `passed` receives
    /// the subject and sequence of every message read.
    pub async fn copy(
        &mut self,
        last: u64,
        mut end: u64,
        mut passed: impl FnMut(&str, u64),
    ) -> Result<(), BackupError> {
        let mut at = self.next;
        let mut deadline = Instant::now() + STALL_TIMEOUT;
        let mut backoff = REQUEST_BACKOFF;
        while at <= end {
            let found = self.jetstream.reads.whole(&self.stream.name, at, FETCH_BATCH_SIZE).await?;
            if found.is_empty() {
                // A lagging replica responded, or the mark has expired. A new mark gives a safe end in both cases.
                let late =
                    |()| unreachable(&format!("the stream {}", self.stream.name), "it returns no messages");
                back_off(&mut backoff, deadline).await.map_err(late)?;
                end = self.mark_end().await?;
                continue;
            }
            (deadline, backoff) = (Instant::now() + STALL_TIMEOUT, REQUEST_BACKOFF);
            let before = at;
            for message in found.iter().filter_map(|message| stored(message, &self.stream.prefix)) {
                at = message.seq + 1;
                passed(&message.subject, message.seq);
                if message.seq > last {
                    continue;
                }
                self.next = at;
                let len = message.headers.len() + message.payload.len();
                self.progress.copied.fetch_add(len as u64, Ordering::Relaxed);
                if message.subject != END_MARK {
                    self.file.write(&message)?;
                    self.messages += 1;
                }
            }
            if at == before {
                let name = &self.stream.name;
                return Err(
                    StoreError::Corrupt(format!("the messages of the stream {name} cannot be read")).into()
                );
            }
        }
        Ok(())
    }

    /// Ends the file. `last` is the stream's last sequence at the snapshot point.
    pub fn finish(self, last: u64) -> Result<ManifestEntry, BackupError> {
        Ok(ManifestEntry::new(self.part.file(), self.file.finish()?, self.messages, last))
    }
}

/// Converts a direct-get response to the stored message. Returns `None` if it is not a message.
fn stored(message: &Message, prefix: &str) -> Option<Stored> {
    let headers = message.headers.as_ref()?;
    let header = |name: &str| headers.get(name).map(|value| value.as_str());
    let time = DateTime::parse_from_rfc3339(header("Nats-Time-Stamp")?).ok()?;
    Some(Stored {
        seq: header("Nats-Sequence")?.parse().ok()?,
        time_ns: time.timestamp_nanos_opt()?,
        subject: header("Nats-Subject")?.strip_prefix(prefix)?.to_owned(),
        headers: encode_headers(headers),
        payload: message.payload.clone(),
    })
}

/// Encodes headers as they are stored, omitting those that servers add. Returns empty bytes if none remain.
pub(super) fn encode_headers(headers: &HeaderMap) -> Bytes {
    let mut text = String::new();
    for (name, values) in headers.iter().filter(|(name, _)| !SERVER_HEADERS.contains(&name.as_ref())) {
        for value in values {
            text.extend([name.as_ref(), ": ", value.as_str(), "\r\n"]);
        }
    }
    if text.is_empty() { Bytes::new() } else { Bytes::from(format!("NATS/1.0\r\n{text}\r\n")) }
}
