//! Reads that do not depend on one replica.

use super::archive::Stored;
use super::error::BackupError;
use super::part::Stream;
use super::stream_copy::{STALL_TIMEOUT, encode_headers};
use crate::agreement::{Merge, ReplicaMessage, Replicas, Selection, Start};
use crate::log::api::JetStreamApi;
use crate::log::responses::unreachable;
use std::ops::RangeInclusive;

/// The number of messages that a replica may send ahead.
const WINDOW: u64 = 256;

fn replicas(jetstream: &JetStreamApi, stream: &Stream) -> Replicas {
    Replicas::new(jetstream.consumers.clone(), stream.name.clone(), STALL_TIMEOUT)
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

/// Calls `each` for the messages that any replica has in a range of sequences, in order. It reads at least a majority.
pub(super) async fn for_each_in(
    jetstream: &JetStreamApi,
    stream: &Stream,
    range: &RangeInclusive<u64>,
    mut each: impl FnMut(Stored) -> Result<(), BackupError>,
) -> Result<(), BackupError> {
    let replicas = replicas(jetstream, stream);
    let status = replicas.status().await?;
    let peers = replicas.peers_at(&status, *range.end()).await?;
    let all = Selection::with_payloads(&format!("{}>", stream.prefix), Start::At(*range.start()));
    let selection = Selection { window: Some(WINDOW), ..all };
    let mut merge = Merge::new(&replicas, &peers, &selection, *range.end());
    let mut last_seq = 0;
    while let Some((message, _)) = merge.next().await {
        // Diverged replicas can have different messages with one sequence. A restore can store only one.
        if message.seq > last_seq {
            last_seq = message.seq;
            each(stored(message, &stream.prefix))?;
        }
    }
    if merge.answering().count_ones() as usize <= status.copies / 2 {
        let what = format!("reading a majority of the replicas of {}", stream.name);
        let reason = merge.failure().unwrap_or_else(|| "the others are still being copied".to_owned());
        return Err(unreachable(&what, &reason).into());
    }
    Ok(())
}
