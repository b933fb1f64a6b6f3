//! Reads that do not depend on one replica.

use super::archive::Stored;
use super::error::BackupError;
use super::part::Stream;
use super::stream_copy::{STALL_TIMEOUT, encode_headers};
use crate::agreement::{Placement, ReplicaMessage, Replicas, Selection, Start, Step, Walk};
use crate::log::api::JetStreamApi;
use crate::log::responses::unreachable;
use std::ops::RangeInclusive;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// How long a read waits for a replica that it can do without.
const SPARE_REPLICA_TIMEOUT: Duration = Duration::from_secs(3);
/// The number of messages that a replica may send ahead.
const WINDOW: u64 = 256;

fn replicas(jetstream: &JetStreamApi, stream: &Stream) -> Replicas {
    Replicas::new(jetstream.client().clone(), stream.name.clone(), STALL_TIMEOUT)
}

fn stored(message: ReplicaMessage, prefix: &str) -> Stored {
    Stored {
        seq: message.seq,
        time_ns: i64::try_from(message.time_ns).unwrap_or_default(),
        subject: message.subject.strip_prefix(prefix).unwrap_or_default().to_owned(),
        headers: message.headers.as_ref().map(encode_headers).unwrap_or_default(),
        payload: message.payload,
    }
}

/// Lists the last message of each subject without its payload, from a majority of replicas that have reached `through`.
pub(super) async fn last_of_each_subject(
    jetstream: &JetStreamApi,
    stream: &Stream,
    through: u64,
) -> Result<Vec<Stored>, BackupError> {
    let selection = Selection::headers(&format!("{}>", stream.prefix), Start::LastOfEachSubject);
    let listing = replicas(jetstream, stream).last_of_each(&selection, through).await?;
    Ok(listing.into_agreed().into_iter().map(|message| stored(message, &stream.prefix)).collect())
}

/// The messages that any replica has in a range of sequences, in order. At least a majority of the replicas is read.
pub(super) struct MergedReplicas {
    stream: Stream,
    end: u64,
    majority: usize,
    /// Each replica with its next message, if that has been read.
    walks: Vec<(Walk, Option<ReplicaMessage>)>,
}

impl MergedReplicas {
    pub async fn open(
        jetstream: &JetStreamApi,
        stream: &Stream,
        range: &RangeInclusive<u64>,
    ) -> Result<MergedReplicas, BackupError> {
        let replicas = replicas(jetstream, stream);
        let status = replicas.status().await?;
        let all = Selection::with_payloads(&format!("{}>", stream.prefix), Start::At(*range.start()));
        let selection = Selection { window: Some(WINDOW), ..all };
        let mut placement = Placement::new(&replicas, &selection);
        let majority = status.copies / 2 + 1;
        let mut merged =
            MergedReplicas { stream: stream.clone(), end: *range.end(), majority, walks: Vec::new() };
        while merged.walks.len() < status.servers.len().max(majority) {
            let Ok(walk) = timeout(merged.patience(merged.walks.len()), placement.next()).await else {
                break;
            };
            merged.walks.push((walk, None));
        }
        merged.check_majority(placement.failure.as_deref().unwrap_or("no answer in time"))?;
        Ok(merged)
    }

    pub async fn next(&mut self) -> Result<Option<Stored>, BackupError> {
        for index in (0..self.walks.len()).rev() {
            let patience = self.patience(self.walks.len() - 1);
            let Some((walk, next @ None)) = self.walks.get_mut(index) else { continue };
            match next_up_to(walk, self.end, patience).await {
                Ok(message) => *next = message,
                Err(reason) => {
                    self.walks.swap_remove(index);
                    self.check_majority(&reason)?;
                }
            }
        }
        let seq = self.walks.iter().filter_map(|(_, next)| Some(next.as_ref()?.seq)).min();
        let mut found = None;
        for (_, next) in &mut self.walks {
            found = next.take_if(|message| Some(message.seq) == seq).or(found);
        }
        Ok(found.map(|message| stored(message, &self.stream.prefix)))
    }

    /// Returns how long to wait for a replica while this many others answer.
    fn patience(&self, others: usize) -> Duration {
        if others >= self.majority { SPARE_REPLICA_TIMEOUT } else { STALL_TIMEOUT }
    }

    fn check_majority(&self, reason: &str) -> Result<(), BackupError> {
        if self.walks.len() < self.majority {
            let what = format!("reading a majority of the replicas of {}", self.stream.name);
            return Err(unreachable(&what, reason).into());
        }
        Ok(())
    }
}

/// Returns the replica's next message, or `None` once it has passed `end`.
async fn next_up_to(walk: &mut Walk, end: u64, patience: Duration) -> Result<Option<ReplicaMessage>, String> {
    let deadline = Instant::now() + patience;
    while walk.position < end {
        match walk.step().await? {
            Step::Message(message) if message.seq <= end => return Ok(Some(message)),
            Step::Pause if Instant::now() >= deadline => {
                return Err(format!("the replica on {} lags", walk.peer));
            }
            Step::Message(_) | Step::Pause => {}
        }
    }
    Ok(None)
}
