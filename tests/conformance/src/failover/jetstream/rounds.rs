//! Injects faults into peers and nodes, and measures recovery times.

use super::{
    super::{
        load::{Appending, Consuming},
        pauses::Row,
    },
    machines::Machines,
};
use anyhow::{Context as _, Result, ensure};
use clap::ValueEnum;
use rand::{Rng as _, SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};
use std::{
    collections::BTreeMap,
    fmt,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::time::sleep;

/// Duration of a normal outage in milliseconds. The process usually returns before a takeover.
const AWAY: std::ops::Range<u64> = 500..12_000;
/// Duration of the outage in one round of three. The process returns some seconds after the takeover.
const LONG_AWAY: std::ops::Range<u64> = 20_000..25_000;
const LONG: f64 = 0.34;
/// Delay between two rounds, in milliseconds.
const REST: std::ops::Range<u64> = 500..2_000;
/// The limit for every recovery time. It is generous, because the machine may be busy.
const MAX_RECOVERY_TIME: Duration = Duration::from_secs(60);

/// The processes that fail in a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Victim {
    /// A NATS peer.
    Peer,
    /// A node.
    Node,
    /// One of each.
    Both,
}

/// The way in which a process fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum FailureMode {
    /// SIGKILL, and a restart later.
    Kill,
    /// SIGSTOP, and SIGCONT later.
    Pause,
}

impl Victim {
    /// All victims.
    pub const ALL: [Victim; 3] = [Victim::Peer, Victim::Node, Victim::Both];
}

impl FailureMode {
    /// All modes, with twice as many kills as pauses.
    pub const DEFAULT_MIX: [FailureMode; 3] = [FailureMode::Kill, FailureMode::Kill, FailureMode::Pause];
}

/// One injected fault.
#[derive(Debug)]
pub struct Round {
    /// The processes that fail.
    pub victim: Victim,
    /// The failure mode.
    pub way: FailureMode,
    peer: usize,
    node: usize,
    /// Whether the peer was the meta leader.
    led: bool,
    /// Languages whose subscriptions the node owned.
    owned: Vec<String>,
    at: Instant,
    lasting: Duration,
    /// Time from the end of the fault until the cluster had recovered.
    well_after: Duration,
}

impl fmt::Display for Round {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (peer, node) = (format!("NATS peer {}", self.peer), format!("node {}", self.node + 1));
        let leading = if self.led { " (the leader)" } else { "" };
        match self.victim {
            Victim::Peer => write!(f, "{peer}{leading} was")?,
            Victim::Node => write!(f, "{node} was")?,
            Victim::Both => write!(f, "{peer}{leading} and {node} were")?,
        }
        let way = match self.way {
            FailureMode::Kill => "killed",
            FailureMode::Pause => "paused",
        };
        write!(f, " {way} for {:.1?}; all was well {:.1?} after that", self.lasting, self.well_after)
    }
}

impl Round {
    /// Whether this subscription must move to another node in this round.
    pub(super) fn moves(&self, name: &str) -> bool {
        self.lasting.as_millis() >= u128::from(LONG_AWAY.start)
            && self.owned.iter().any(|owned| owned == name)
    }

    /// Injects the fault and waits until the cluster has recovered.
    pub(super) async fn happen(mut self, machines: &Machines) -> Result<Round> {
        let (peer, node) = (self.victim != Victim::Node, self.victim != Victim::Peer);
        self.led = peer && machines.nats.leader().is_ok_and(|leader| leader == self.peer);
        self.at = Instant::now();
        match self.way {
            FailureMode::Kill => {
                if peer {
                    machines.nats.kill_now(self.peer)?;
                }
                if node {
                    machines.kill(self.node)?;
                }
            }
            FailureMode::Pause => {
                if peer {
                    machines.nats.pause(self.peer)?;
                }
                if node {
                    machines.pause(self.node)?;
                }
            }
        }
        sleep(self.lasting).await;
        let ended = Instant::now();
        match self.way {
            FailureMode::Kill => {
                if peer {
                    machines.nats.restart(self.peer)?;
                }
                if node {
                    machines.start_again(self.node).await?;
                }
            }
            FailureMode::Pause => {
                if peer {
                    machines.nats.resume(self.peer)?;
                }
                if node {
                    machines.resume(self.node)?;
                }
            }
        }
        machines.well().await.with_context(|| format!("after {self}"))?;
        self.well_after = ended.elapsed();
        Ok(self)
    }
}

/// A seeded generator of faults.
pub(super) struct Plan {
    random: StdRng,
    victims: Vec<Victim>,
    ways: Vec<FailureMode>,
}

impl Plan {
    pub(super) fn new(seed: u64, victims: Vec<Victim>, ways: Vec<FailureMode>) -> Plan {
        let random = StdRng::seed_from_u64(seed);
        Plan { random, victims, ways }
    }

    /// Chooses the next fault. It prefers nodes that own subscriptions, so that many of them have to move.
    pub(super) fn round(&mut self, owners: Vec<(String, usize)>) -> Round {
        let victim = self.victims.choose(&mut self.random).copied().unwrap_or(Victim::Both);
        let way = self.ways.choose(&mut self.random).copied().unwrap_or(FailureMode::Kill);
        let owner = owners.choose(&mut self.random).map(|(_, node)| *node);
        let any = self.random.random_range(0..3);
        let node = if self.random.random_bool(0.7) { owner.unwrap_or(any) } else { any };
        let node_fails = victim != Victim::Peer;
        let owned = owners.into_iter().filter(|(_, owner)| node_fails && *owner == node);
        Round {
            victim,
            way,
            peer: self.random.random_range(0..3),
            node,
            led: false,
            owned: owned.map(|(name, _)| name).collect(),
            at: Instant::now(),
            lasting: self.away(),
            well_after: Duration::ZERO,
        }
    }

    fn away(&mut self) -> Duration {
        let range = if self.random.random_bool(LONG) { LONG_AWAY } else { AWAY };
        Duration::from_millis(self.random.random_range(range))
    }

    pub(super) fn rest(&mut self) -> Duration {
        Duration::from_millis(self.random.random_range(REST))
    }
}

/// Recovery times, by kind of fault.
#[derive(Debug, Default)]
pub struct RecoveryTimes {
    rows: BTreeMap<(Victim, FailureMode, &'static str), Row>,
}

impl RecoveryTimes {
    pub(super) fn of(
        rounds: &[Round],
        appending: &[Arc<Appending>],
        consuming: &[Arc<Consuming>],
    ) -> Result<RecoveryTimes> {
        let mut times = RecoveryTimes::default();
        for round in rounds {
            let mut add = |what, wait| {
                times.rows.entry((round.victim, round.way, what)).or_default().add(wait);
            };
            for of in appending {
                let wait = of.first_after(round.at);
                let wait = wait.with_context(|| format!("{} appended nothing after {round}", of.language))?;
                ensure!(
                    wait < MAX_RECOVERY_TIME,
                    "{} waited {wait:.1?} for an append after {round}",
                    of.language
                );
                add("first append", wait);
            }
            for of in consuming {
                let wait = of.first_after(round.at);
                let wait = wait.with_context(|| format!("{} received nothing after {round}", of.language))?;
                ensure!(
                    wait < MAX_RECOVERY_TIME,
                    "{} waited {wait:.1?} for a record after {round}",
                    of.language
                );
                let owned = round.owned.contains(&of.language);
                add(if owned { "first record, its owner failed" } else { "first record" }, wait);
            }
            add("well again after its end", round.well_after);
        }
        Ok(times)
    }
}

impl fmt::Display for RecoveryTimes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "| who | how | what | times | p50 | p90 | longest |")?;
        write!(f, "| --- | --- | --- | --- | --- | --- | --- |")?;
        for ((victim, way, what), row) in &self.rows {
            let [half, most, all] = [0.5, 0.9, 1.0].map(|share| row.quantile(share).as_secs_f64());
            write!(
                f,
                "\n| {victim:?} | {way:?} | {what} | {} | {half:.2} s | {most:.2} s | {all:.2} s |",
                row.count()
            )?;
        }
        Ok(())
    }
}
