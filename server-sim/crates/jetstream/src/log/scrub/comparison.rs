//! Compares the replicas of one stream.
//!
//! Replicas are read at slightly different times, and remove messages at different times. A difference therefore counts
//! only if the store still needs the message, and if a second reading after another barrier finds it again.

use super::pass::Pass;
use super::record::{Messages, StreamResult};
use crate::agreement::{Merge, PeerSet, ReplicaMessage, Selection, Start};
use crate::log::engine::Engine;
use crate::log::frame_header::FrameHeader;
use crate::log::lane::{Lane, SubjectKind};
use crate::log::lsn;
use crate::log::replica_status::ReplicaStatus;
use crate::log::responses::Stored;
use crate::log::shard::Shard;
use async_nats::Subject;
use hstream_store::{GapKind, Lsn, ReadLimits, Result, ShardId, StoreError};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

/// Each replica expires messages by its own clock, so those that expire this soon are not compared.
const EXPIRY_MARGIN_MS: u64 = 610_000;
/// Maximum number of differences kept for each set of peers.
const MAX_DIFFERENCES: usize = 10_000;
/// Maximum numbers of shards and of keys that a result names.
const MAX_NAMED_SHARDS: usize = 100;
const MAX_NAMED_KEYS: usize = 10;
/// Maximum number of breaks in a shard's chain of frames that are examined.
const MAX_BREAKS: usize = 8;
/// A replica reads about this many bytes ahead, within these numbers of messages.
const WINDOW_BYTES: u64 = 16 << 20;
const WINDOW_MESSAGES: (u64, u64) = (8, 512);

/// The content of a stream.
#[derive(Debug, Clone)]
pub enum Content {
    Metadata,
    Snapshots,
    Lane(Arc<Lane>),
}

/// The sequences and timestamps of the messages that only some peers have, by these peers.
type Differences = BTreeMap<PeerSet, BTreeMap<(u64, u64), Subject>>;

/// The comparison of one stream.
pub struct Comparison<'a> {
    pass: &'a Pass<'a>,
    engine: &'a Engine,
    content: &'a Content,
    /// The sequence of the last message of each subject, in the metadata.
    newest_entries: BTreeMap<Subject, u64>,
    /// For each shard, the last LSN of its frames or of its snapshots so far.
    tails: HashMap<ShardId, Lsn>,
    /// For each shard, the first LSNs of frames that no replica has delivered.
    breaks: BTreeMap<ShardId, Vec<Lsn>>,
}

/// The result of reading the replicas once.
struct Reading {
    differences: Differences,
    answering: PeerSet,
    failure: Option<String>,
}

impl<'a> Comparison<'a> {
    pub fn new(pass: &'a Pass<'a>, content: &'a Content) -> Comparison<'a> {
        Comparison {
            pass,
            engine: pass.engine,
            content,
            newest_entries: BTreeMap::new(),
            tails: HashMap::new(),
            breaks: BTreeMap::new(),
        }
    }

    pub async fn run(mut self, stream: &str) -> Result<StreamResult> {
        let replicas = self.engine.replica_set(stream);
        let status = replicas.status().await?;
        let through = self.pass.barrier(self.content).await?;
        let peers = replicas.peers_at(&status, through).await?;
        let average_bytes = status.bytes / status.messages.max(1);
        let window = (WINDOW_BYTES / average_bytes.max(1)).clamp(WINDOW_MESSAGES.0, WINDOW_MESSAGES.1);
        let from = |seq: u64| Selection { window: Some(window), ..Selection::headers(">", Start::At(seq)) };
        let mut reading = self.read(Merge::new(&replicas, &peers, &from(1), through), true).await;

        let sequences = reading.differences.values().flat_map(BTreeMap::keys).map(|(seq, _)| *seq);
        if let (Some(first), Some(last)) = (sequences.clone().min(), sequences.max()) {
            let barrier = self.pass.barrier(self.content).await?;
            let current = replicas.peers_at(&status, barrier).await?;
            if let Some(peer) = peers.iter().find(|peer| !current.contains(peer)) {
                return Err(StoreError::Unreachable(format!("{peer} has fallen behind")));
            }
            let again = self.read(Merge::new(&replicas, &peers, &from(first), last), false).await;
            reading = reading.confirmed_by(again)?;
        }

        let mut result = self.judge(&status, &peers, &reading);
        let is_complete = result.unchecked.is_none();
        if let Content::Lane(lane) = self.content
            && is_complete
        {
            result.lost_shards = self.lost_shards(lane, through).await?;
        }
        Ok(result)
    }

    async fn read(&mut self, mut merge: Merge<'_>, is_first: bool) -> Reading {
        let mut differences = Differences::new();
        while let Some((message, holders)) = merge.next().await {
            self.pass.count(&message, is_first).await;
            if is_first {
                self.note(&message);
            }
            if holders != merge.answering() && self.is_needed(&message) {
                let same_holders = differences.entry(holders).or_default();
                if same_holders.len() < MAX_DIFFERENCES {
                    same_holders.insert((message.seq, message.time_ns), message.subject);
                }
            }
        }
        Reading { differences, answering: merge.answering(), failure: merge.failure() }
    }

    /// Records which messages are the newest, and where a shard's frames do not follow each other.
    fn note(&mut self, message: &ReplicaMessage) {
        match self.content {
            Content::Metadata => {
                self.newest_entries.insert(message.subject.clone(), message.seq);
            }
            Content::Snapshots => {
                if let Some((id, covers)) = self.engine.snapshots.about(&message.subject) {
                    let newest = self.tails.entry(id).or_default();
                    *newest = covers.max(*newest);
                }
            }
            Content::Lane(_) => {
                let Some((shard, Some(FrameHeader::Frame(frame)))) = self.decode(message) else { return };
                let Ok(known) = shard.known() else { return };
                let id = shard.spec.shard;
                let before = self.tails.insert(id, frame.last(message.seq)).unwrap_or(lsn::EMPTY_TAIL);
                if !self.engine.skips_nothing(&shard, &known, &frame, lsn::seq(before) + 1) {
                    let breaks = self.breaks.entry(id).or_default();
                    if breaks.len() < MAX_BREAKS {
                        breaks.push(before + 1);
                    }
                }
            }
        }
    }

    /// Returns the existing shard of a lane's message, and the message's header if it is readable.
    fn decode(&self, message: &ReplicaMessage) -> Option<(Arc<Shard>, Option<FrameHeader>)> {
        let shard = self.engine.directory.find(self.shard_of(&message.subject)?)?;
        let frame_header = Stored::of(message.clone()).frame_header(shard.spec.shard);
        Some((shard, frame_header))
    }

    fn shard_of(&self, subject: &str) -> Option<ShardId> {
        match self.content {
            Content::Metadata => None,
            Content::Snapshots => self.engine.snapshots.about(subject).map(|(id, _)| id),
            Content::Lane(lane) => match lane.about(subject)? {
                SubjectKind::Shard(id) | SubjectKind::Fence(id) => Some(id),
                SubjectKind::Barrier | SubjectKind::Origin => None,
            },
        }
    }

    /// Whether the store may still need a message. A replica may keep or lack any other.
    fn is_needed(&self, message: &ReplicaMessage) -> bool {
        let now_ms = (self.engine.settings.clock)();
        if message.expiry_ms().is_some_and(|expiry_ms| expiry_ms <= now_ms + EXPIRY_MARGIN_MS) {
            return false;
        }
        if matches!(self.content, Content::Metadata) {
            return true;
        }
        let Some((shard, frame_header)) = self.decode(message) else { return false };
        let Ok(known) = shard.known() else { return false };
        let seq = message.seq;
        match frame_header {
            Some(FrameHeader::Frame(frame)) => {
                frame.last(seq) > known.trimmed && !self.engine.is_expired(&shard, frame.time_ms)
            }
            Some(FrameHeader::Mark(_)) => seq >= known.last,
            Some(FrameHeader::Trim(_)) => seq >= known.trim_seq,
            Some(FrameHeader::Fence { producer, .. }) => {
                shard.lane.fences.find(shard.spec.shard, producer).is_none_or(|fence| seq >= fence.seq)
            }
            None => true,
        }
    }

    /// Assigns the confirmed differences to the peers.
    fn judge(&self, status: &ReplicaStatus, peers: &[String], reading: &Reading) -> StreamResult {
        let names = |set: PeerSet| {
            let members = peers.iter().enumerate().filter(move |(index, _)| set >> index & 1 == 1);
            members.map(|(_, peer)| peer.clone())
        };
        let is_majority = |set: PeerSet| set.count_ones() as usize > status.copies / 2;
        let mut result = StreamResult::default();
        for (&holders, differences) in &reading.differences {
            let holders = holders & reading.answering;
            let others = reading.answering & !holders;
            if holders == 0 || others == 0 {
                continue;
            }
            for (&(seq, _), subject) in differences {
                let (messages, of) = match self.content {
                    Content::Snapshots if self.is_replaced_snapshot(subject) => continue,
                    // A key has one entry, so these peers lack the one that has replaced it.
                    Content::Metadata if self.newest_entries.get(subject) > Some(&seq) => {
                        (&mut result.lacking, holders)
                    }
                    Content::Metadata if is_majority(others) => (&mut result.surplus, holders),
                    Content::Metadata if !is_majority(holders) => {
                        self.add(result.undecided.get_or_insert_default(), subject);
                        continue;
                    }
                    _ => (&mut result.lacking, others),
                };
                names(of).for_each(|peer| self.add(messages.entry(peer).or_default(), subject));
            }
        }
        if result.undecided.is_none() {
            let is_sound =
                |peer: &String| !result.lacking.contains_key(peer) && !result.surplus.contains_key(peer);
            result.sound = names(reading.answering).filter(is_sound).collect();
        }
        let compared: BTreeSet<String> = names(reading.answering).collect();
        let all: BTreeSet<String> =
            status.servers.iter().chain(&status.missing).chain(peers).cloned().collect();
        // A standalone server may name itself only in the status.
        if compared.len() < status.copies.max(1) {
            let omitted = Vec::from_iter(all.difference(&compared).map(String::as_str)).join(" and ");
            let reason = reading
                .failure
                .as_deref()
                .unwrap_or("the peer is down, fails its health check, or still copies the stream");
            result.unchecked = Some(format!("the replica on {omitted} was not compared: {reason}"));
        }
        result.peers = all.into_iter().collect();
        result
    }

    fn is_replaced_snapshot(&self, subject: &str) -> bool {
        let about = self.engine.snapshots.about(subject);
        about.is_some_and(|(id, covers)| self.tails.get(&id) > Some(&covers))
    }

    fn add(&self, messages: &mut Messages, subject: &str) {
        messages.count += 1;
        if messages.shards.len() < MAX_NAMED_SHARDS {
            messages.shards.extend(self.shard_of(subject));
        }
        if matches!(self.content, Content::Metadata) && messages.keys.len() < MAX_NAMED_KEYS {
            messages.keys.extend(crate::meta::key_of(&self.engine.settings.namespace, subject));
        }
    }

    /// Returns the shards of which a reader would find records lost, among those whose frames have a break.
    async fn lost_shards(&self, lane: &Lane, through: u64) -> Result<BTreeSet<ShardId>> {
        let mut lost = BTreeSet::new();
        for shard in self.engine.directory.all().iter().filter(|shard| shard.lane.id == lane.id) {
            let id = shard.spec.shard;
            let Ok(known) = shard.known() else { continue };
            let found = self.tails.get(&id).copied().unwrap_or(lsn::EMPTY_TAIL);
            let ends_early = known.last <= through && known.tail > found.max(known.trimmed);
            if ends_early && self.is_lost(shard, found + 1).await? {
                self.engine.record_lost_end(shard, known.last).await?;
                lost.insert(id);
            }
            for &from in self.breaks.get(&id).into_iter().flatten() {
                if lost.len() < MAX_NAMED_SHARDS && !lost.contains(&id) && self.is_lost(shard, from).await? {
                    lost.insert(id);
                }
            }
        }
        Ok(lost)
    }

    async fn is_lost(&self, shard: &Shard, from: Lsn) -> Result<bool> {
        let read = async {
            let from = from.max(shard.known()?.trimmed + 1);
            self.engine.read(shard, from, ReadLimits { max_batches: 1, max_bytes: 1 }).await
        };
        match read.await {
            Ok(chunk) => Ok(chunk.gap.is_some_and(|gap| gap.kind == GapKind::DataLoss)),
            Err(StoreError::ShardNotFound(_)) => Ok(false),
            Err(error) => Err(error),
        }
    }
}

impl Reading {
    /// Keeps the differences that a later reading has found too.
    fn confirmed_by(mut self, again: Reading) -> Result<Reading> {
        if again.answering != self.answering {
            let reason = again.failure.or(self.failure).unwrap_or_default();
            return Err(StoreError::Unreachable(format!("a peer has stopped answering: {reason}")));
        }
        for (holders, differences) in &mut self.differences {
            let was_full = differences.len() >= MAX_DIFFERENCES;
            let repeated = again.differences.get(holders);
            differences.retain(|message, _| repeated.is_some_and(|repeated| repeated.contains_key(message)));
            // Passing differences may have crowded out lasting ones.
            if was_full && differences.is_empty() {
                return Err(StoreError::Unreachable("too many messages were removed meanwhile".to_owned()));
            }
        }
        Ok(self)
    }
}
