//! Verifies a backup of a NATS store and determines which messages to restore.

use super::archive::Stored;
use super::chains::{Chains, ShardList};
use super::error::BackupError;
use super::listed_file::ListedFile;
use super::manifest::Manifest;
use super::part::{Part, shard_of};
use crate::log::frame_header::{FrameHeader, HEADER};
use crate::log::lsn;
use hstream_store::id_jumps::{self, IdJumps};
use hstream_store::{Lsn, ShardId, StoreError};
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::path::Path;

/// A backup whose files have all been read and verified.
#[derive(Debug)]
pub(super) struct VerifiedBackup {
    pub parts: BTreeMap<Part, LiveMessages>,
    pub list: ShardList,
    /// The shards whose frames have a gap that the backup did not report when it was written.
    pub unreported: BTreeSet<ShardId>,
    /// The jumps of earlier restores.
    pub jumps: IdJumps,
}

/// Selects the messages of a part to restore. The file also holds messages that were removed during the backup.
#[derive(Debug, Default)]
pub(super) struct LiveMessages {
    /// Last sequence of the stream.
    pub last: u64,
    /// Upper bound of the number of restored messages.
    pub messages: u64,
    /// Bytes of their subjects, headers and payloads.
    pub bytes: u64,
    /// The shards that exist. Others were deleted, or their creation did not finish.
    shards: HashSet<ShardId>,
    /// By subject, the sequence below which messages were removed.
    floors: HashMap<String, u64>,
}

impl VerifiedBackup {
    /// Reads and verifies every file of a backup.
    ///
    /// # Errors
    /// [`BackupError::Unusable`] or [`BackupError::Damaged`].
    pub fn read(folder: &Path, manifest: &Manifest) -> Result<VerifiedBackup, BackupError> {
        let unusable = |reason: String| BackupError::Unusable { folder: folder.to_owned(), reason };
        let mut files = BTreeMap::new();
        for listed in &manifest.files {
            let part = Part::of_file(&listed.name);
            let part = part.ok_or_else(|| unusable(format!("it has an unknown file {:?}", listed.name)))?;
            files.insert(part, listed);
        }
        let metadata = files.remove(&Part::Metadata);
        let metadata = metadata.ok_or_else(|| unusable("its manifest names no metadata".to_owned()))?;
        let mut values = LiveMessages { last: metadata.last, ..LiveMessages::default() };
        let mut list = ShardList::default();
        // The metadata has the time at which the backup ended.
        let mut ended_ms = 0;
        let mut jumps = Vec::new();
        let damaged = |error: StoreError| BackupError::damaged(&folder.join(&metadata.name), error);
        ListedFile::new(folder, metadata).verify(|message| {
            values.count(message);
            let Stored { subject: key, payload: value, .. } = message;
            ended_ms = message.time_ms();
            list.add(key, value).map_err(damaged)?;
            if key.starts_with(id_jumps::PREFIX) {
                jumps.push((key.clone(), value.clone()));
            }
            Ok(())
        })?;
        let jumps =
            IdJumps::parse(jumps.iter().map(|(key, value)| (key.as_str(), &value[..]))).map_err(damaged)?;
        let shards: HashSet<ShardId> = list.shards.iter().map(|(spec, _)| spec.shard).collect();
        let mut chains = Chains::default();
        let mut parts = BTreeMap::new();
        for (part, listed) in files {
            let mut counting =
                LiveMessages { last: listed.last, shards: shards.clone(), ..LiveMessages::default() };
            ListedFile::new(folder, listed).verify(|message| {
                if let Part::Lane(_) = part {
                    chains.add(message);
                } else if manifest.incomplete_shards.is_none()
                    && let Some((shard, covered)) = covered_by_snapshot(&message.subject)
                {
                    // Without a comparison with the replicas, only this can reveal missing last frames.
                    chains.expect(shard, covered);
                }
                counting.floors.extend(removed(part, message));
                if counting.has(part, message) {
                    counting.count(message);
                }
                Ok(())
            })?;
            parts.insert(part, counting);
        }
        let now_ms = ended_ms.max(chains.time_ms);
        let mut unreported = BTreeSet::new();
        // A lane that was skipped has no last sequence, and the manifest names its streams.
        for (lane, _) in parts.iter().filter(|(part, live)| matches!(part, Part::Lane(_)) && live.last > 0) {
            let broken =
                list.in_part(*lane).filter(|(id, retention)| chains.of(*id).is_broken(*retention, now_ms));
            unreported.extend(broken.map(|(id, _)| id));
        }
        if let Some(reported) = &manifest.incomplete_shards {
            unreported.retain(|shard| !reported.contains(shard));
        }
        parts.insert(Part::Metadata, values);
        Ok(VerifiedBackup { parts, list, unreported, jumps })
    }
}

impl LiveMessages {
    fn count(&mut self, message: &Stored) {
        self.messages += 1;
        self.bytes += (message.subject.len() + message.headers.len() + message.payload.len()) as u64;
    }

    /// Whether the message existed at the backup's snapshot point.
    pub fn has(&self, part: Part, message: &Stored) -> bool {
        let exists = || shard_of(&message.subject).is_some_and(|shard| self.shards.contains(&shard));
        part == Part::Metadata
            || message.subject == crate::log::lane::ORIGIN
            || (exists() && self.floors.get(&message.subject).is_none_or(|floor| message.seq >= *floor))
    }
}

/// Parses the subject of a snapshot of producers into its shard and the last LSN that it covers.
fn covered_by_snapshot(subject: &str) -> Option<(ShardId, Lsn)> {
    Some((shard_of(subject)?, subject.split('.').nth(1)?.parse().ok()?))
}

/// For a trim or roll-up, returns the subject and the sequence below which it removes messages.
fn removed(part: Part, message: &Stored) -> Option<(String, u64)> {
    let shard = shard_of(&message.subject).filter(|_| matches!(part, Part::Lane(_)))?;
    if let Some(FrameHeader::Trim(up_to)) =
        header(&message.headers, HEADER).and_then(|frame_header| FrameHeader::decode(frame_header, shard))
    {
        return Some((shard.to_string(), lsn::seq(up_to)));
    }
    header(&message.headers, "Nats-Rollup").map(|_| (message.subject.clone(), message.seq))
}

/// The value of a header.
pub(super) fn header<'a>(headers: &'a [u8], name: &str) -> Option<&'a str> {
    let lines = std::str::from_utf8(headers).ok()?.split("\r\n");
    lines.filter_map(|line| line.split_once(':')).find_map(|(key, value)| (key == name).then(|| value.trim()))
}
