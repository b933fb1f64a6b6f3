//! A backup that is put back into servers without data.

use super::BackupError;
use super::archive::{ArchiveReader, Stored, now_ns};
use super::check::{Checked, Counting, header};
use super::image::Image;
use super::part::{Part, Stream, connect, streams_of};
use super::stream_copy::{END, END_STAYS, on_the_wire};
use super::upload::{PIECE, Upload};
use crate::connection::Connection;
use crate::log::wire::Wire;
use crate::{JetStreamOptions, meta};
use async_nats::HeaderMap;
use serde_json::{Map, Value, json};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Copies of the metadata in a cluster of servers, unless another number is asked for.
const USUAL_COPIES: usize = 3;
/// Sequences that a lane leaves out behind what it had. The old cluster may have given out ids after the backup, which programs remember:
/// none of them comes again for another record, unless the lane took more messages than this since. The servers look at each
/// of them once, which takes a fifth of a second.
const LEFT_OUT: u64 = 1 << 22;
/// How often the servers are asked whether all copies are made.
const LOOK: Duration = Duration::from_millis(200);
/// How long they may not answer.
const SILENT: Duration = Duration::from_secs(60);

/// A backup that was found to be whole.
#[derive(Debug)]
pub struct Restore {
    folder: PathBuf,
    checked: Checked,
}

/// What was put back.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Restored {
    /// Streams of the servers that were made.
    pub streams: usize,
}

impl Restore {
    /// Reads a backup as a whole and compares its checksums. This blocks the thread for as long as that takes.
    ///
    /// # Errors
    /// [`BackupError`].
    pub fn check(folder: &Path) -> Result<Restore, BackupError> {
        Ok(Restore { folder: folder.to_owned(), checked: Checked::read(folder)? })
    }

    /// The moment whose state it has, as RFC 3339 says it.
    pub fn taken(&self) -> &str {
        &self.checked.manifest.taken
    }

    /// The release that has written it.
    pub fn release(&self) -> &str {
        &self.checked.manifest.release
    }

    /// Bytes of all files.
    pub fn bytes(&self) -> u64 {
        self.checked.manifest.files.iter().map(|file| file.bytes).sum()
    }

    /// Puts everything into a store that has no data, and returns once all copies are made.
    ///
    /// # Errors
    /// [`BackupError`]. What was put back before is removed, if the servers answer.
    pub async fn put_into(&self, options: &JetStreamOptions) -> Result<Restored, BackupError> {
        let (connection, wire) = connect(options).await?;
        let streams = streams_of(&connection, &wire).await?;
        if !streams.is_empty() {
            let url = connection.url().to_string();
            return Err(BackupError::HasData { url, streams });
        }
        let usual = if connection.is_clustered() { USUAL_COPIES } else { 1 };
        let copies = u32::try_from(options.replicas.unwrap_or(usual)).unwrap_or(1);
        let mut made = Vec::new();
        // Metadata come last: nodes that are started too early find no cluster, and none that lacks records.
        for (part, counting) in &self.checked.parts {
            let stream = part.stream(&connection, &wire, copies);
            if let Err(reason) = self.put(&connection, *part, &stream, counting).await {
                let left = remove(&wire, &made).await;
                return Err(BackupError::NotTaken { stream: stream.name, reason, left });
            }
            made.push(stream.name);
        }
        for stream in &made {
            wait_for_copies(&wire, stream).await?;
        }
        connection.close().await;
        Ok(Restored { streams: made.len() })
    }

    async fn put(
        &self,
        connection: &Arc<Connection>,
        part: Part,
        stream: &Stream,
        counting: &Counting,
    ) -> Result<(), String> {
        let mut file =
            ArchiveReader::open(&self.folder.join(part.file())).map_err(|error| error.to_string())?;
        let mut upload = Upload::begin(connection, stream).await?;
        let mut image = Image::new(&stream.name, &stream.config);
        // Others may have gone by age.
        let mut lasting = 0;
        while let Some(message) = file.next().map_err(|error| error.to_string())? {
            if !counting.has(part, &message) {
                continue;
            }
            lasting += u64::from(header(&message.headers, "Nats-TTL").is_none());
            image.add(&in_stream(part, stream, message));
            while let Some(piece) = image.take(PIECE) {
                upload.send(piece).await?;
            }
        }
        let last = counting.last + LEFT_OUT;
        if let Part::Lane(_) = part {
            image.add(&end(stream, last));
        }
        let mut rest = image.end();
        while !rest.is_empty() {
            upload.send(rest.split_to(rest.len().min(PIECE))).await?;
        }
        let state = upload.end().await?;
        let number = |name: &str| state.get(name).and_then(Value::as_u64).unwrap_or_default();
        let is_whole =
            number("messages") >= lasting && (!matches!(part, Part::Lane(_)) || number("last_seq") == last);
        if is_whole { Ok(()) } else { Err(format!("they have read something else than was sent: {state}")) }
    }
}

/// A message with its whole subject.
fn in_stream(part: Part, stream: &Stream, message: Stored) -> Stored {
    let Stored { subject, payload, .. } = &message;
    if part == Part::Metadata {
        let (subject, headers) = meta::as_stored(subject, payload);
        let (subject, headers) = (format!("{}{subject}", stream.prefix), on_the_wire(&headers));
        return Stored { subject, headers, ..message };
    }
    Stored { subject: format!("{}{subject}", stream.prefix), ..message }
}

/// A message that means nothing, as the last one of a lane: all later ones have higher sequences.
fn end(stream: &Stream, seq: u64) -> Stored {
    let mut headers = HeaderMap::new();
    headers.insert("Nats-TTL", END_STAYS);
    let (subject, headers) = (format!("{}{END}", stream.prefix), on_the_wire(&headers));
    Stored { seq, time_ns: now_ns(), subject, headers, ..Stored::default() }
}

/// Removes streams that were made a moment ago; what became of them, as a clause.
async fn remove(wire: &Wire, streams: &[String]) -> String {
    let mut left = Vec::new();
    for stream in streams {
        if wire.api(&format!("STREAM.DELETE.{stream}"), &json!({})).await.is_err() {
            left.push(stream.as_str());
        }
    }
    match left.is_empty() {
        true => "nothing of the backup is left there".to_owned(),
        false => {
            format!("delete the streams {} with the tools of NATS before you try again", left.join(", "))
        }
    }
}

/// Waits until all copies of a stream are made, which takes as long as its data do.
async fn wait_for_copies(wire: &Wire, stream: &str) -> Result<(), BackupError> {
    let mut heard = Instant::now();
    loop {
        match wire.api(&format!("STREAM.INFO.{stream}"), &json!({})).await {
            Ok(info) if has_copies(&info) => return Ok(()),
            Ok(_) => heard = Instant::now(),
            // Its servers may choose another leader.
            Err(_) if heard.elapsed() < SILENT => {}
            Err(failure) => {
                let what =
                    format!("everything was restored, and whether {stream} has all its copies is not known");
                return Err(failure.into_error(&what).into());
            }
        }
        sleep(LOOK).await;
    }
}

fn has_copies(info: &Map<String, Value>) -> bool {
    let copies = info.get("cluster").and_then(|cluster| cluster.get("replicas")).and_then(Value::as_array);
    let is_made = |copy: &Value| copy.get("current").and_then(Value::as_bool).unwrap_or_default();
    copies.is_none_or(|copies| copies.iter().all(is_made))
}
