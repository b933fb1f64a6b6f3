//! Copies one stream into its backup file.

use super::archive::{ArchiveWriter, Stored, now_ns};
use super::audit::{self, Audit, Copied, Evidence};
use super::error::BackupError;
use super::listed_file::ListedFile;
use super::manifest::ManifestEntry;
use super::part::{Part, Stream};
use super::progress::Progress;
use super::replica_reads::{for_each_in, last_of_each_subject};
use crate::backoff::{REQUEST_BACKOFF, back_off};
use crate::log::api::{JetStreamApi, PublishError};
use crate::log::expiry::Retention;
use crate::log::responses::unreachable;
use async_nats::{HeaderMap, Message};
use bytes::Bytes;
use chrono::DateTime;
use hstream_store::{ShardId, StoreError, now_ms};
use std::collections::HashMap;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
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
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(30);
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
    folder: PathBuf,
    file: ArchiveWriter,
    progress: Arc<Progress>,
    /// Everything before this sequence is in the file.
    next: u64,
    copied: Copied,
    /// The sequences that every replica has been asked for.
    asked: Vec<RangeInclusive<u64>>,
    /// The result of the last comparison with the servers.
    pub audit: Audit,
    /// Whether a replica had omitted messages that another one had.
    pub was_repaired: bool,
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
        Ok(StreamCopy {
            part,
            stream,
            jetstream,
            folder: folder.to_owned(),
            file,
            progress,
            next: 1,
            copied: Copied::default(),
            asked: Vec::new(),
            audit: Audit::default(),
            was_repaired: false,
        })
    }

    pub fn part(&self) -> Part {
        self.part
    }

    pub fn stream_name(&self) -> &str {
        &self.stream.name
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
    /// every message read.
    pub async fn copy(
        &mut self,
        last: u64,
        mut end: u64,
        mut passed: impl FnMut(&Stored),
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
            for message in &found {
                let Some(message) = stored(message, &self.stream.prefix) else { continue };
                at = message.seq + 1;
                passed(&message);
                if message.seq > last {
                    continue;
                }
                let len = message.headers.len() + message.payload.len();
                self.progress.copied.fetch_add(len as u64, Ordering::Relaxed);
                self.write(&message)?;
            }
            if at == before {
                let name = &self.stream.name;
                return Err(
                    StoreError::Corrupt(format!("the messages of the stream {name} cannot be read")).into()
                );
            }
            self.next = self.next.max(at.min(last + 1));
        }
        Ok(())
    }

    fn write(&mut self, message: &Stored) -> Result<(), BackupError> {
        if message.subject != END_MARK {
            self.file.write(message)?;
            self.copied.add(self.part, message);
        }
        Ok(())
    }

    /// Compares the copy, which ends at `last`, with the servers.
    pub async fn compare(
        &mut self,
        last: u64,
        shards: &HashMap<ShardId, Retention>,
    ) -> Result<(), BackupError> {
        let part = self.part;
        let listed = last_of_each_subject(&self.jetstream, &self.stream, last).await?;
        let mut later = self.copied.chains.clone();
        if let Part::Lane(_) = part {
            let end = self.mark_end().await?;
            self.copy(last, end, |message| later.add(message)).await?;
        }
        self.audit =
            Audit::of(&self.copied, Evidence { part, last, shards, listed, later, now_ms: now_ms() });
        Ok(())
    }

    /// Asks every replica for the messages that the comparison has missed, and rewrites the file with them. Returns
    /// false if there was nothing new to ask for.
    pub async fn repair(&mut self) -> Result<bool, BackupError> {
        let is_new = |wanted: &&RangeInclusive<u64>| {
            !self.asked.iter().any(|asked| asked.contains(wanted.start()) && asked.contains(wanted.end()))
        };
        let wanted = self.audit.wanted.iter().filter(is_new).cloned();
        let Some(range) =
            wanted.reduce(|all, next| *all.start().min(next.start())..=*all.end().max(next.end()))
        else {
            return Ok(false);
        };
        let earlier = self.start_again()?;
        let mut own = earlier.open()?;
        let mut next_own = own.next().transpose()?;
        // The replicas would not wait for this.
        while let Some(copied) = next_own.take_if(|copied| copied.seq < *range.start()) {
            self.write(&copied)?;
            next_own = own.next().transpose()?;
        }
        let jetstream = self.jetstream.clone();
        let stream = self.stream.clone();
        let merge = |message: Stored| {
            let mut is_copied = false;
            while let Some(copied) = next_own.take_if(|copied| copied.seq <= message.seq) {
                is_copied = copied.seq == message.seq;
                self.write(&copied)?;
                next_own = own.next().transpose()?;
            }
            if !is_copied && message.subject != END_MARK {
                self.write(&message)?;
                self.was_repaired = true;
            }
            Ok(())
        };
        for_each_in(&jetstream, &stream, &range, merge).await?;
        for copied in next_own.map(Ok).into_iter().chain(own) {
            self.write(&copied?)?;
        }
        std::fs::remove_file(&earlier.path).map_err(BackupError::file(&earlier.path))?;
        self.asked.push(range);
        Ok(true)
    }

    /// Begins a new file, and returns the earlier one under another name.
    fn start_again(&mut self) -> Result<ListedFile, BackupError> {
        let path = self.folder.join(self.part.file());
        let name = format!("{}.partial", self.part.file());
        std::fs::rename(&path, self.folder.join(&name)).map_err(BackupError::file(&path))?;
        let digest = std::mem::replace(&mut self.file, ArchiveWriter::create(&path)?).finish()?;
        let messages = std::mem::take(&mut self.copied).messages;
        Ok(ListedFile::new(&self.folder, &ManifestEntry::new(name, digest, messages, self.next)))
    }

    /// Ends the file. `last` is the stream's last sequence at the snapshot point. The removals follow it.
    pub fn finish(mut self, mut last: u64) -> Result<ManifestEntry, BackupError> {
        for (shard, header) in std::mem::take(&mut self.audit.removals) {
            last += 1;
            self.write(&audit::message(shard, &header, last, now_ns()))?;
        }
        Ok(ManifestEntry::new(self.part.file(), self.file.finish()?, self.copied.messages, last))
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
