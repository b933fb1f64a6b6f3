//! The peers and nodes of the checker, and the steps of a round.

use super::ledger::{Ledger, answered, churn};
use crate::agreement::{Replicas, Selection, Start, Step};
use crate::backup::{Backup, Restore};
use crate::inventory::{metadata_stream, producers_stream};
use crate::log::LogSettings;
use crate::log::api::JetStreamApi;
use crate::log::replica_status::ReplicaStatus;
use crate::tests::options;
use crate::{JetStreamOptions, JetStreamStore};
use hstream_store::GapKind;
use hstream_store::contract::{batch, read_all, texts};
use hstream_store::scrub::{DamageKind, ScrubReport};
use hstream_testkit::nats::{BlockDamage, Nats, NatsOptions};
use hstream_testkit::{HANG_TIMEOUT, eventually};
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, IteratorRandom as _};
use rand::{Rng as _, SeedableRng as _};
use serde_json::json;
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Instant;
use tempfile::TempDir;

const NAME: &str = "checked";
const NODES: usize = 3;
/// Batches of this size fill three block files of NATS at the start.
const LARGE_BATCH_BYTES: usize = 1_000_000;
const LARGE_BATCHES: usize = 18;

/// What happens to a minority of the peers in one round.
#[derive(Debug, Clone, Copy)]
pub struct Fault {
    pub harm: Harm,
    /// Whether a damaged peer is made the leader before each check.
    pub leads: bool,
    /// Whether the peers are killed. After an orderly stop, NATS trusts its index of the files.
    pub is_killed: bool,
    /// Whether writes meet the damage before any read has found it.
    pub writes_first: bool,
}

#[derive(Debug, Clone, Copy)]
pub enum Harm {
    Block(Target, BlockDamage),
    OldVolume,
    EmptyDisk,
    RaftSnapshots,
}

/// The message that is damaged.
#[derive(Debug, Clone, Copy)]
pub enum Target {
    OldestBatch,
    MiddleBatch,
    NewestBatch,
    /// A value in the metadata.
    Key,
    /// The entry that lists a shard.
    Directory,
    /// The snapshot of a shard's stamps, whose batches were trimmed.
    Stamps,
}

/// A message that must not be lost.
#[derive(Debug)]
struct Victim {
    stream: String,
    seq: u64,
    /// Identifies it in the files.
    text: String,
}

pub struct Cluster {
    nats: Nats,
    /// An operator's connection.
    operator: JetStreamApi,
    nodes: Vec<JetStreamStore>,
    ledger: Ledger,
    random: StdRng,
    rounds: u64,
}

impl Cluster {
    pub async fn start(peers: usize, seed: u64) -> Cluster {
        let nats = Nats::start(NatsOptions {
            peers,
            sync_interval: Some("always".to_owned()),
            ..NatsOptions::for_nodes()
        })
        .unwrap();
        let connection = crate::connection::Connection::open(&options(&nats, NAME)).await.unwrap();
        let settings = LogSettings { timeout: HANG_TIMEOUT, ..LogSettings::new("operator") };
        let operator = JetStreamApi::new(connection.log(), &settings);
        let random = StdRng::seed_from_u64(seed);
        let mut cluster =
            Cluster { nats, operator, nodes: Vec::new(), ledger: Ledger::default(), random, rounds: 0 };
        for _ in 0..NODES {
            cluster.nodes.push(cluster.open(NAME).await);
        }
        let node = cluster.node();
        let large = cluster.ledger.create_shard(&node).await;
        for _ in 0..LARGE_BATCHES {
            cluster.ledger.append(&node, large, LARGE_BATCH_BYTES).await;
        }
        cluster
    }

    fn options(&self, name: &str) -> JetStreamOptions {
        let replicas = Some(self.nats.peers());
        JetStreamOptions { replicas, open_within: HANG_TIMEOUT, ..options(&self.nats, name) }
    }

    async fn open(&self, name: &str) -> JetStreamStore {
        JetStreamStore::open(self.options(name)).await.expect("a node starts")
    }

    fn node(&mut self) -> JetStreamStore {
        self.nodes.choose(&mut self.random).unwrap().clone()
    }

    /// Returns whether a peer lacked the damaged message. NATS repairs some damage from its Raft log.
    pub async fn round(&mut self, fault: Fault) -> bool {
        self.rounds += 1;
        let peers = self.nats.peers();
        let harmed: Vec<usize> = (0..peers).choose_multiple(&mut self.random, peers / 2);
        let context = format!("round {} with {fault:?} on the peers {harmed:?}", self.rounds);
        let began = Instant::now();
        let step = |name: &str| eprintln!("{:.1?} {name}: {context}", began.elapsed());
        step("harming");
        let victim = self.harm(&harmed, fault).await;
        // NATS notices this damage, and the peer's replicas stay out of service.
        let is_out_of_service = matches!(fault.harm, Harm::RaftSnapshots);
        // NATS notices this damage when a newer message replaces the damaged one, and then stops the replica.
        let stops_at_write =
            matches!(fault.harm, Harm::Block(Target::Key | Target::Stamps, BlockDamage::Flip));
        step("looking for the damage");
        let mut damaged = match &victim {
            Some(victim) => self.peers_without(victim).await,
            None => BTreeSet::new(),
        };
        eprintln!("the peers {damaged:?} lack {victim:?}");

        let sound = (0..peers).find(|peer| !harmed.contains(peer)).unwrap();
        let leader = if fault.leads && !is_out_of_service { harmed[0] } else { sound };
        step("reading");
        let stream = victim.as_ref().map_or_else(|| self.lane(), |victim| victim.stream.clone());
        let was_damaged = !damaged.is_empty();
        if fault.writes_first {
            self.write_everywhere(&stream, leader).await;
            if matches!(fault.harm, Harm::Block(Target::Key | Target::Stamps, _)) {
                // A newer message has replaced the damaged one, or soon will.
                damaged.clear();
            }
        }
        for node in 0..NODES {
            self.lead(&stream, leader).await;
            self.ledger.check_reads(&self.nodes[node], &format!("running node {node}, {context}")).await;
        }
        step("starting nodes");
        for _ in 0..NODES {
            self.lead(&stream, leader).await;
            let node = self.open(NAME).await;
            self.ledger.check_reads(&node, &format!("a new node, {context}")).await;
            self.lead(&stream, leader).await;
            self.ledger.check_repeats(&node, &format!("a new node, {context}")).await;
            node.close().await;
        }
        self.lead(&stream, leader).await;
        step("backing up");
        let backup = self.back_up().await;

        step("scrubbing");
        self.lead(&stream, leader).await;
        let mut named = if is_out_of_service {
            self.check_unchecked(&harmed).await;
            BTreeSet::new()
        } else if stops_at_write && fault.writes_first {
            named_peers(&run_scrub(&self.node(), &self.node()).await)
        } else {
            named_peers(&self.scrub().await)
        };
        assert!(named.is_superset(&damaged), "{context}: the scrub names {named:?}");
        assert!(named.iter().all(|peer| harmed.contains(peer)), "{context}: the scrub names {named:?}");

        step("writing");
        let backed_up = self.ledger.clone();
        self.write_everywhere(&stream, leader).await;
        for node in &self.nodes {
            self.ledger.check_reads(node, &format!("after writes, {context}")).await;
        }
        step("repairing");
        if is_out_of_service || stops_at_write {
            harmed.iter().for_each(|peer| self.nats.replace(*peer).unwrap());
            self.nats.ready().await.unwrap();
            named = named_peers(&self.scrub().await);
            assert_eq!(named, BTreeSet::new(), "{context}");
        }
        self.repair(named).await;
        step("restoring");
        self.check_backup(backup.path(), &backed_up, &context).await;
        // The other messages have been replaced by newer ones.
        if let Some(victim) = victim.filter(|victim| victim.stream == self.lane()) {
            assert_eq!(self.peers_without(&victim).await, BTreeSet::new(), "{context}");
        }
        // The next round begins with a node that has nothing cached.
        let node = self.open(NAME).await;
        self.ledger.check_reads(&node, &format!("after the repair, {context}")).await;
        self.nodes.remove(0).close().await;
        self.nodes.push(node);
        was_damaged
    }

    /// Damages one peer and stops another. A new node must still start and show the ledger, and the damage must be
    /// reported without a request.
    pub async fn start_beside_one_sound_peer(&mut self, fault: Fault) {
        let victim = self.harm(&[0], fault).await.unwrap();
        assert_eq!(self.peers_without(&victim).await, BTreeSet::from([0]));
        self.nats.stop(1).unwrap();
        self.nats.ready().await.unwrap();
        for _ in 0..NODES {
            self.lead(&victim.stream, 0).await;
            let node = self.open(NAME).await;
            self.ledger.check_reads(&node, "a new node").await;
            node.close().await;
        }
        self.write_everywhere(&victim.stream, 0).await;
        let log = self.node().log();
        let ended = async || log.scrub_report().await.ok().filter(|report| report.last.is_some());
        let report = eventually("a pass ends", HANG_TIMEOUT, ended).await;
        assert_eq!(named_peers(&report), BTreeSet::from([0]));
        assert!(report.last.unwrap().unchecked.iter().any(|part| part.contains("peer-1")));
    }

    /// Lets a damaged peer lead while another is away and falls far behind. The sound peers must keep the message.
    pub async fn restart_beside_damaged_leader(&mut self, fault: Fault) {
        let victim = self.harm(&[0], fault).await.unwrap();
        assert_eq!(self.peers_without(&victim).await, BTreeSet::from([0]));
        self.nats.stop(1).unwrap();
        self.nats.ready().await.unwrap();
        self.lead(&victim.stream, 0).await;
        let node = self.node();
        let shard = *self.ledger.shards.keys().next_back().unwrap();
        // NATS compacts its Raft log after 8 MiB, so the peer will need a snapshot.
        for _ in 0..12 {
            self.ledger.append(&node, shard, LARGE_BATCH_BYTES).await;
        }
        let is_sound = async || self.leader(&victim.stream).await.filter(|leader| leader == "peer-2");
        eventually("the sound peer leads", HANG_TIMEOUT, is_sound).await;
        self.nats.restart(1).unwrap();
        self.nats.ready().await.unwrap();
        assert_eq!(named_peers(&self.scrub().await), BTreeSet::from([0]));
    }

    /// Makes a peer's writes fail, so that NATS stops its replica. Nodes must notice appends without a request,
    /// whichever replica they follow.
    pub async fn follow_beside_stopped_replica(&mut self) {
        let mut followers = Vec::new();
        for _ in 0..2 * NODES {
            let node = self.open(NAME).await;
            self.ledger.check_reads(&node, "a new node").await;
            followers.push(node);
        }
        self.lead(&self.lane(), 1).await;
        self.nats.fail_next_block(0, &self.lane()).unwrap();
        let node = self.node();
        let shard = *self.ledger.shards.keys().next_back().unwrap();
        for _ in 0..LARGE_BATCHES / 2 {
            self.ledger.append(&node, shard, LARGE_BATCH_BYTES).await;
        }
        let replicas = Replicas::new(self.operator.consumers.clone(), self.lane(), HANG_TIMEOUT);
        let is_stopped = async || replicas.status().await.ok().filter(|status| status.missing == ["peer-0"]);
        eventually("NATS stops the replica", HANG_TIMEOUT, is_stopped).await;
        self.ledger.append(&node, shard, 0).await;
        let (appended, _) = self.ledger.shards[&shard].batches.last().unwrap();
        for follower in followers {
            let log = follower.log();
            let has_noticed = async || log.tail(shard).ok().filter(|tail| tail >= appended);
            eventually("the node notices the append", HANG_TIMEOUT, has_noticed).await;
        }
    }

    /// Damages the newest batch of the only replica. The earlier ones must stay, and readers, the scrub and backups
    /// must report the loss until the shard is trimmed.
    pub async fn lose_the_end_of_a_single_replica(&mut self, is_node_running: bool) {
        let node = self.node();
        let shard = self.ledger.create_shard(&node).await;
        let lost = format!("the lost batch of shard {shard}");
        for text in ["kept", &lost] {
            node.log().append(shard, batch(text)).await.unwrap();
        }
        // A node keeps the batches that it has appended in its cache.
        self.restart_nodes().await;
        assert_eq!(self.lost_shards().await, [0; 0]);
        self.nats.stop(0).unwrap();
        self.nats.damage(0, &self.lane(), &lost, BlockDamage::Flip).unwrap();
        self.nats.restart(0).unwrap();
        self.nats.ready().await.unwrap();
        if is_node_running {
            assert_eq!(self.lost_shards().await, [shard]);
        }

        self.restart_nodes().await;
        let log = self.node().log();
        log.append(shard, batch("later")).await.unwrap();
        let (gaps, batches) = read_all(&*log, shard).await;
        assert_eq!(texts(&batches), ["kept", "later"]);
        assert!(gaps.iter().any(|gap| gap.kind == GapKind::DataLoss), "{gaps:?}");
        assert_eq!(self.lost_shards().await, [shard]);
        log.trim(shard, batches[1].lsn - 1).await.unwrap();
        assert_eq!(self.scrub().await.damage, []);
    }

    async fn restart_nodes(&mut self) {
        for node in std::mem::take(&mut self.nodes) {
            node.close().await;
        }
        self.nodes.push(self.open(NAME).await);
    }

    /// Returns the shards that the scrub reports as lost. A backup must name the same.
    async fn lost_shards(&mut self) -> Vec<u64> {
        let mut shards = Vec::new();
        for damage in self.scrub().await.damage {
            assert_eq!((damage.kind, damage.peer), (DamageKind::Segment, None));
            shards.extend(damage.shards);
        }
        let backup = Restore::check(self.back_up().await.path()).unwrap();
        assert_eq!(Vec::from_iter(backup.incomplete_shards()), shards);
        shards
    }

    /// The stream of all shards.
    fn lane(&self) -> String {
        format!("{NAME}_log_r{}_0", self.nats.peers())
    }

    /// Adds shards and keys, and changes and removes some of the earlier ones.
    async fn write(&mut self) {
        let node = self.node();
        for _ in 0..2 {
            self.ledger.create_shard(&node).await;
        }
        for node in &self.nodes {
            let meta = node.meta();
            answered(|| meta.settle()).await.unwrap();
            let shards = || node.log().shards().into_iter().map(|spec| spec.shard).collect::<BTreeSet<_>>();
            let is_known = || self.ledger.shards.keys().all(|shard| shards().contains(shard));
            eventually("the node has the shards", HANG_TIMEOUT, || async { is_known().then_some(()) }).await;
        }
        for _ in 0..40 {
            let node = self.node();
            // The first shard keeps its large batches.
            let shard = *self.ledger.shards.keys().skip(1).choose(&mut self.random).unwrap();
            let key = self.random.random_range(0..8).to_string();
            match self.random.random_range(0..20) {
                0 if self.ledger.shards.len() > 4 => self.ledger.delete_shard(&node, shard).await,
                1 => self.ledger.trim(&node, shard, self.random.random_range(1..6)).await,
                2 => self.ledger.delete(&node, &key).await,
                3..8 => self.ledger.put(&node, &key).await,
                _ => self.ledger.append(&node, shard, 0).await,
            }
        }
    }

    /// Appends to every shard and writes every key, with this peer as the leader at first.
    async fn write_everywhere(&mut self, stream: &str, leader: usize) {
        self.lead(stream, leader).await;
        let node = self.node();
        for shard in Vec::from_iter(self.ledger.shards.keys().copied()) {
            self.ledger.append(&node, shard, 0).await;
        }
        for key in 0..8 {
            self.ledger.put(&node, &key.to_string()).await;
        }
    }

    /// Writes, and then harms the peers. Returns the damaged message, if one was chosen.
    async fn harm(&mut self, peers: &[usize], fault: Fault) -> Option<Victim> {
        let mut volumes = Vec::new();
        if matches!(fault.harm, Harm::OldVolume) {
            volumes.extend(peers.iter().map(|peer| self.nats.back_up(*peer).unwrap()));
            self.nats.ready().await.unwrap();
        }
        self.write().await;
        let victim = match fault.harm {
            Harm::Block(target, _) => Some(self.choose(target).await),
            _ => None,
        };
        if let Some(victim) = &victim {
            let is_copied = async || self.peers_without(victim).await.is_empty().then_some(());
            eventually("every peer has the message", HANG_TIMEOUT, is_copied).await;
        }
        for (index, &peer) in peers.iter().enumerate() {
            match fault.harm {
                Harm::OldVolume => self.nats.put_back(peer, &volumes[index]).unwrap(),
                Harm::EmptyDisk => self.nats.replace(peer).unwrap(),
                Harm::RaftSnapshots => {
                    self.nats.stop(peer).unwrap();
                    assert!(self.nats.damage_snapshots(peer).unwrap() > 0);
                    self.nats.restart(peer).unwrap();
                }
                Harm::Block(_, damage) => {
                    let Victim { stream, text, .. } = victim.as_ref().unwrap();
                    let stopped = if fault.is_killed { self.nats.kill(peer) } else { self.nats.stop(peer) };
                    stopped.unwrap();
                    self.nats.damage(peer, stream, text, damage).unwrap();
                    self.nats.restart(peer).unwrap();
                }
            }
            if !matches!(fault.harm, Harm::RaftSnapshots) {
                self.nats.ready().await.unwrap();
            }
        }
        victim
    }

    /// Prepares a message of this kind.
    async fn choose(&mut self, target: Target) -> Victim {
        let node = self.node();
        let (&large, entry) = self.ledger.shards.first_key_value().unwrap();
        let oldest = entry.batches[0].clone();
        let middle = entry.batches[LARGE_BATCHES * 2 / 3].clone();
        let shard = *self.ledger.shards.keys().next_back().unwrap();
        self.ledger.append(&node, shard, 0).await;
        let in_lane = |(lsn, text)| Victim { stream: self.lane(), seq: crate::log::lsn::seq(lsn), text };
        match target {
            Target::OldestBatch => in_lane(oldest),
            Target::MiddleBatch => in_lane(middle),
            Target::NewestBatch => in_lane(self.ledger.shards[&shard].batches.last().unwrap().clone()),
            Target::Key => {
                self.ledger.put(&node, "0").await;
                let (key, text) = self.ledger.keys.first_key_value().unwrap();
                self.in_metadata(key, text.clone()).await
            }
            Target::Directory => {
                let key = format!("log/shards/{large:020}");
                self.in_metadata(&key, format!("{{\"first\":{large},")).await
            }
            Target::Stamps => {
                self.ledger.trim(&node, shard, usize::MAX).await;
                let stream = producers_stream(NAME);
                let request = json!({ "last_by_subj": format!("{NAME}.producers.{shard}.>") });
                let found = self.operator.api(&format!("STREAM.MSG.GET.{stream}"), &request).await.unwrap();
                let seq = found["message"]["seq"].as_u64().unwrap();
                Victim { stream, seq, text: found["message"]["subject"].as_str().unwrap().to_owned() }
            }
        }
    }

    async fn in_metadata(&self, key: &str, text: String) -> Victim {
        let meta = self.nodes[0].meta();
        let seq = answered(|| meta.get(key)).await.unwrap().unwrap().version;
        Victim { stream: metadata_stream(NAME), seq, text }
    }

    /// Hands the leadership of a stream to a peer. The nodes may take it away again at once.
    async fn lead(&self, stream: &str, peer: usize) {
        let name = format!("peer-{peer}");
        if eventually("a leader", HANG_TIMEOUT, || self.leader(stream)).await == name {
            return;
        }
        let request = json!({ "placement": { "preferred": name } });
        let _ = self.operator.api_once(&format!("STREAM.LEADER.STEPDOWN.{stream}"), &request).await;
        eventually("a new leader", HANG_TIMEOUT, || self.leader(stream)).await;
    }

    async fn leader(&self, stream: &str) -> Option<String> {
        let info = self.operator.api_once(&format!("STREAM.INFO.{stream}"), &json!({})).await.ok()?;
        ReplicaStatus::of(&info).leader
    }

    /// Returns the peers that do not deliver the message.
    async fn peers_without(&self, victim: &Victim) -> BTreeSet<usize> {
        let replicas = Replicas::new(self.operator.consumers.clone(), victim.stream.clone(), HANG_TIMEOUT);
        let selection = Selection { window: Some(1), ..Selection::headers(">", Start::At(victim.seq)) };
        let mut without = BTreeSet::new();
        for peer in 0..self.nats.peers() {
            let name = format!("peer-{peer}");
            let first_step = async || replicas.walk_on(&name, &selection).await?.step().await;
            let step = eventually("the peer answers", HANG_TIMEOUT, first_step).await;
            if !matches!(step, Step::Message(message) if message.seq == victim.seq) {
                without.insert(peer);
            }
        }
        without
    }

    async fn back_up(&self) -> TempDir {
        let folder = tempfile::tempdir().unwrap();
        let mut backup = Backup::begin(&self.options(NAME), folder.path()).await.unwrap();
        backup.copy().await.unwrap();
        let moment = backup.moment(|_| false).await.unwrap();
        assert!(backup.complete(&moment, &[]).await.unwrap());
        backup.finish(moment).await.unwrap();
        folder
    }

    async fn check_backup(&self, folder: &Path, ledger: &Ledger, context: &str) {
        let name = format!("restored{}", self.rounds);
        let restore = Restore::check(folder).unwrap();
        assert!(restore.incomplete_shards().is_empty(), "{context}");
        restore.put_into(&self.options(&name)).await.unwrap();
        let restored = self.open(&name).await;
        ledger.check_reads(&restored, &format!("the restored backup, {context}")).await;
        assert_eq!(restored.log().scrub_report().await.unwrap().damage, [], "{context}");
        restored.close().await;
        for stream in crate::tests::streams(&self.options(NAME)).await {
            if stream.contains(&name) {
                self.operator.api(&format!("STREAM.DELETE.{stream}"), &json!({})).await.unwrap();
            }
        }
    }

    /// Checks that the scrub blames no peer, and says that it could not compare these.
    async fn check_unchecked(&mut self, peers: &[usize]) {
        let report = run_scrub(&self.node(), &self.node()).await;
        assert_eq!(report.damage, []);
        let unchecked = report.last.unwrap().unchecked.join("\n");
        assert!(peers.iter().all(|peer| unchecked.contains(&format!("peer-{peer}"))), "{unchecked}");
    }

    /// Runs the scrub while other records come and go, until it has checked everything.
    async fn scrub(&mut self) -> ScrubReport {
        let starting = self.node();
        let reporting = self.node();
        let churning = self.node();
        let complete_pass = async || {
            let report = run_scrub(&starting, &reporting).await;
            let is_complete = report.last.as_ref().is_some_and(|last| last.unchecked.is_empty());
            is_complete.then_some(report)
        };
        let round = self.random.random_range(0..1_000_000);
        tokio::select! {
            report = eventually("the scrub checks everything", HANG_TIMEOUT, complete_pass) => report,
            () = churn(&churning, round) => unreachable!(),
        }
    }

    /// Follows the remedy: replaces the named peers one at a time, with a scrub after each.
    async fn repair(&mut self, mut named: BTreeSet<usize>) {
        while let Some(peer) = named.pop_first() {
            // A peer with an empty disk copies from the leader.
            for stream in [self.lane(), metadata_stream(NAME), producers_stream(NAME)] {
                let is_named = |leader: &String| named.iter().any(|peer| *leader == format!("peer-{peer}"));
                let is_sound = async || self.leader(&stream).await.filter(|leader| !is_named(leader));
                eventually("no damaged peer leads", HANG_TIMEOUT, is_sound).await;
            }
            self.nats.replace(peer).unwrap();
            self.nats.ready().await.unwrap();
            let report = self.scrub().await;
            let left = named_peers(&report);
            assert!(left.is_subset(&named), "after the replacement of peer {peer}: {report:?}");
            named = left;
        }
    }
}

/// Starts a pass on one node, and returns its result from another.
async fn run_scrub(starting: &JetStreamStore, reporting: &JetStreamStore) -> ScrubReport {
    let log = starting.log();
    answered(|| log.start_scrub()).await.unwrap();
    let log = reporting.log();
    let ended = async || log.scrub_report().await.ok().filter(|report| report.running.is_none());
    let report = eventually("the scrub ends", HANG_TIMEOUT, ended).await;
    eprintln!("{report:?}");
    report
}

/// Returns the peers that the report advises to replace. It must have no other damage.
fn named_peers(report: &ScrubReport) -> BTreeSet<usize> {
    let mut named = BTreeSet::new();
    for damage in &report.damage {
        assert_eq!(damage.kind, DamageKind::IncompleteReplica, "{damage:?}");
        named.insert(damage.peer.as_ref().unwrap().trim_start_matches("peer-").parse().unwrap());
    }
    named
}
