//! Turns messages from a backup into a NATS stream.

use super::archive::{Stored, now_ns};
use super::check::{LiveMessages, header};
use super::error::BackupError;
use super::image::Image;
use super::listed_file::ListedFile;
use super::part::{Part, Stream};
use super::stream_copy::{END_MARK, END_MARK_TTL_SECS, encode_headers};
use super::target::Target;
use super::upload::{CHUNK_BYTES, Upload};
use crate::log::lsn;
use crate::meta;
use crate::space::Demand;
use async_nats::HeaderMap;
use bytes::Bytes;
use hstream_store::Lsn;
use serde_json::Value;
use std::collections::HashSet;

/// Bytes that NATS stores with each message besides subject, headers and payload.
const MESSAGE_OVERHEAD: u64 = 34;
/// Upper bound of the headers that a restore adds to a value of the metadata.
const MAX_METADATA_HEADERS: u64 = 256;

/// Messages in sequence order.
type Messages<'a> = Box<dyn Iterator<Item = Result<Stored, BackupError>> + Send + 'a>;

/// A source of messages and the stream that they become.
pub(super) struct Transfer<'a> {
    pub part: Part,
    pub stream: Stream,
    extent: Extent,
    /// Starts reading from the first message. Each attempt to upload calls it.
    open: Box<dyn Fn() -> Result<Messages<'a>, BackupError> + Send + Sync + 'a>,
}

/// The size of a stream.
#[derive(Debug, Clone, Copy)]
pub(super) struct Extent {
    /// Its last sequence.
    pub last: u64,
    /// Upper bound of the number of messages.
    pub messages: u64,
    /// Upper bound of the bytes of their subjects, headers and payloads.
    pub bytes: u64,
}

impl Extent {
    /// Measures messages without headers.
    fn of(messages: &[Stored]) -> Extent {
        Extent {
            last: messages.last().map_or(0, |last| last.seq),
            messages: messages.len() as u64,
            bytes: messages
                .iter()
                .map(|message| (message.subject.len() + message.payload.len()) as u64)
                .sum(),
        }
    }
}

/// The expected content of an uploaded stream.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Content {
    /// Messages that do not expire.
    lasting: u64,
    pub last_seq: u64,
}

impl<'a> Transfer<'a> {
    pub fn new<I>(
        part: Part,
        stream: Stream,
        extent: Extent,
        open: impl Fn() -> Result<I, BackupError> + Send + Sync + 'a,
    ) -> Self
    where
        I: Iterator<Item = Result<Stored, BackupError>> + Send + 'a,
    {
        Transfer { part, stream, extent, open: Box::new(move || Ok(Box::new(open()?) as Messages<'a>)) }
    }

    /// Transfers the live messages of a file, followed by `added`. An added subject replaces that of the file.
    pub fn of_file(
        part: Part,
        stream: Stream,
        file: ListedFile,
        live: &'a LiveMessages,
        added: Vec<(String, Bytes)>,
    ) -> Self {
        let time_ns = now_ns();
        let stored =
            |(seq, (subject, payload))| Stored { seq, time_ns, subject, payload, ..Stored::default() };
        let added: Vec<Stored> = (live.last.saturating_add(1)..).zip(added).map(stored).collect();
        let more = Extent::of(&added);
        let extent = Extent {
            last: live.last.max(more.last),
            messages: live.messages + more.messages,
            bytes: live.bytes + more.bytes,
        };
        Transfer::new(part, stream, extent, move || {
            let replaced: HashSet<String> = added.iter().map(|message| message.subject.clone()).collect();
            let is_obsolete =
                move |message: &Stored| !live.has(part, message) || replaced.contains(&message.subject);
            let kept = file.open()?.filter(move |message| !message.as_ref().is_ok_and(&is_obsolete));
            Ok(kept.chain(added.clone().into_iter().map(Ok)))
        })
    }

    /// Transfers messages without headers from memory.
    pub fn of_messages(part: Part, stream: Stream, messages: Vec<Stored>) -> Self {
        Transfer::new(part, stream, Extent::of(&messages), move || Ok(messages.clone().into_iter().map(Ok)))
    }

    /// The storage that the stream takes, at most.
    pub fn demand(&self) -> Demand {
        let added = if self.part == Part::Metadata { MAX_METADATA_HEADERS } else { 0 };
        let per_message = MESSAGE_OVERHEAD + added + self.stream.prefix.len() as u64;
        let replicas = self.stream.config.get("num_replicas").and_then(Value::as_u64);
        Demand {
            replicas: replicas.and_then(|replicas| u32::try_from(replicas).ok()).unwrap_or(1),
            bytes: self.extent.bytes + self.extent.messages * per_message,
        }
    }

    /// Creates the stream. After an error it may exist, with or without messages.
    pub async fn upload(&self, target: &Target) -> Result<Content, BackupError> {
        let messages = (self.open)()?;
        let begun = Upload::begin(&target.connection, &self.stream).await;
        let begun = begun.map_err(|reason| self.not_taken(reason))?;
        let mut upload = begun.ok_or_else(|| BackupError::NotBegun { stream: self.stream.name.clone() })?;
        let lasting = match target.unless_stopped(self.send(messages, &mut upload)).await.flatten() {
            Ok(lasting) => lasting,
            Err(error) => {
                upload.abort().await;
                return Err(error);
            }
        };
        // Not cancellable: the server creates the stream after the last chunk, which could be after the clean-up.
        let state = upload.end().await.map_err(|reason| self.not_taken(reason))?;
        let last_seq = match self.part {
            Part::Lane(_) => end_seq(self.extent.last),
            _ => number(&state, "last_seq"),
        };
        let content = Content { lasting, last_seq };
        self.compare(&state, content).map(|()| content)
    }

    /// Checks the `state` that NATS reports for the stream.
    pub fn compare(&self, state: &Value, content: Content) -> Result<(), BackupError> {
        if number(state, "messages") >= content.lasting && number(state, "last_seq") == content.last_seq {
            return Ok(());
        }
        Err(self.not_taken(format!("the restored stream differs from the upload: {state}")))
    }

    /// Sends all chunks except the empty last one, and returns the number of messages that do not expire.
    async fn send(&self, messages: Messages<'a>, upload: &mut Upload) -> Result<u64, BackupError> {
        let Transfer { part, stream, extent, .. } = self;
        let mut image = Image::new(&stream.name, &stream.config);
        let mut lasting = 0;
        for message in messages {
            let message = message?;
            lasting += u64::from(header(&message.headers, "Nats-TTL").is_none());
            image.add(&in_stream(*part, stream, message));
            while let Some(piece) = image.take(CHUNK_BYTES) {
                upload.send(piece).await.map_err(|reason| self.not_taken(reason))?;
            }
        }
        if let Part::Lane(_) = part {
            image.add(&end(stream, end_seq(extent.last)));
        }
        let mut rest = image.end();
        while !rest.is_empty() {
            upload
                .send(rest.split_to(rest.len().min(CHUNK_BYTES)))
                .await
                .map_err(|reason| self.not_taken(reason))?;
        }
        Ok(lasting)
    }

    fn not_taken(&self, reason: String) -> BackupError {
        BackupError::NotTaken { stream: self.stream.name.clone(), reason }
    }
}

fn number(state: &Value, name: &str) -> u64 {
    state.get(name).and_then(Value::as_u64).unwrap_or_default()
}

/// Restores a message's full subject.
fn in_stream(part: Part, stream: &Stream, message: Stored) -> Stored {
    let Stored { subject, payload, .. } = &message;
    if part == Part::Metadata {
        let (subject, headers) = meta::as_stored(subject, payload);
        let subject = format!("{}{subject}", stream.prefix);
        let headers = encode_headers(&headers);
        return Stored { subject, headers, ..message };
    }
    Stored { subject: format!("{}{subject}", stream.prefix), ..message }
}

/// Returns the sequence of the end mark in a lane whose last sequence is `last`.
fn end_seq(last: u64) -> u64 {
    last.saturating_add(1)
}

/// Returns an LSN between the restored batches of such a lane and its new ones.
pub(super) fn end_lsn(last: u64) -> Lsn {
    lsn::lsn(end_seq(last), 0)
}

/// Returns the end mark of a restored lane, which forces later messages to higher sequences.
fn end(stream: &Stream, seq: u64) -> Stored {
    let mut headers = HeaderMap::new();
    headers.insert("Nats-TTL", END_MARK_TTL_SECS);
    let subject = format!("{}{END_MARK}", stream.prefix);
    let headers = encode_headers(&headers);
    Stored { seq, time_ns: now_ns(), subject, headers, ..Stored::default() }
}
