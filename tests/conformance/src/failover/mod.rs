//! The failover test: load from every language while nodes are killed, paused, isolated and restarted.
//!
//! It checks that no acknowledged record or ack was lost, duplicated or reordered, and measures recovery times.

mod faults;
mod jetstream;
mod load;
mod pauses;
mod stream;
mod timeline;
mod witness;

pub use faults::Fault;
pub use jetstream::{
    FailureMode, JetStreamReport, JetStreamSettings, RecoveryTimes, Round, Victim, run_on_jetstream,
};
pub use pauses::{DESIGN_APPEND, DESIGN_SUBSCRIPTION, Pauses, Row};

use crate::adapter::AdapterCommand;
use anyhow::{Context as _, Result, ensure};
use faults::Plan;
use futures::future::{join_all, try_join_all};
use hstream_server::local_cluster::TestCluster;
use hstream_testkit::history::{Event, History, Summary};
use hstreamdb::{Client, StreamOptions, SubscriptionOptions};
use load::{Appending, Clock, Consuming, Load, Phase};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use stream::{SETTLE_TIMEOUT, SHARDS, STREAM, read_all, subscription};
use timeline::Timeline;
use tokio::sync::watch;
use witness::Witness;

/// Maximum wait for lagging consumers before a fault, so that most faults start from a steady state.
const CATCH_UP: Duration = Duration::from_secs(5);
/// Timeout for a restarted node to become ready.
const READY_TIMEOUT: Duration = Duration::from_secs(60);

/// Settings of a failover run.
#[derive(Debug, Clone)]
pub struct Settings {
    /// Number of nodes.
    pub nodes: u32,
    /// How long to inject faults.
    pub lasting: Duration,
    /// Seed for the choice and timing of faults.
    pub seed: u64,
    /// The faults to choose from.
    pub faults: Vec<Fault>,
    /// The adapters that generate the load.
    pub languages: Vec<AdapterCommand>,
}

/// Results of a failover run.
#[derive(Debug)]
pub struct Report {
    /// Counts from the history.
    pub summary: Summary,
    /// How often each fault happened.
    pub faults: Vec<(Fault, usize)>,
    /// Recovery times, by fault.
    pub pauses: Pauses,
    /// Longest time in which two nodes delivered the records of one subscription.
    pub longest_overlap: Duration,
    /// Number of times that the witness subscription changed owner.
    pub moves: usize,
    /// Number of checkpoint samples.
    pub looks: usize,
}

/// Runs the failover test.
///
/// # Errors
/// If the history has violations, a checkpoint moved backwards, two owners overlapped for longer than a lease, a call
/// failed, or progress stopped.
pub async fn run(settings: &Settings) -> Result<Report> {
    let cluster = TestCluster::builder().nodes(settings.nodes).seed(settings.seed).start().await?;
    let history = Arc::new(History::default());
    let direct = Client::connect(&cluster.url()).await?;
    direct.create_stream(STREAM, StreamOptions::new().shard_count(SHARDS)).await?;
    let names: Vec<String> = settings.languages.iter().map(|language| language.language.clone()).collect();
    for name in names.iter().map(String::as_str).chain([witness::NAME]) {
        // If a client does not close gracefully, its unacknowledged records are redelivered after the ack timeout.
        let options = SubscriptionOptions::new().ack_timeout_secs(20);
        direct.create_subscription(&subscription(name), STREAM, options).await?;
    }
    let keys = Arc::new(load::keys(&direct, STREAM).await?);
    let (phase, phases) = watch::channel(Phase::Load);
    let clock = Arc::new(Clock::default());
    let load = Load { url: cluster.url(), history: history.clone(), clock, keys, phases };
    let appending: Vec<Arc<Appending>> = names.iter().map(|name| Appending::new(name)).collect();
    let consuming: Vec<Arc<Consuming>> =
        names.iter().enumerate().map(|(number, name)| Consuming::new(name, number as u32)).collect();
    let witness = Witness::start(&cluster.url(), &subscription(witness::NAME), witness::LEASE).await?;
    let nodes = cluster.nodes().zip(cluster.addresses()).collect();
    let timeline = Timeline::watch(nodes, names.iter().map(|name| subscription(name)).collect())?;
    let checkpoints =
        witness::Checkpoints::watch(direct.clone(), names.iter().map(|name| subscription(name)).collect());

    let appends = try_join_all(
        settings
            .languages
            .iter()
            .zip(&appending)
            .map(|(language, appending)| appending.clone().run(language.clone(), load.clone())),
    );
    let deliveries = try_join_all(
        settings
            .languages
            .iter()
            .zip(&consuming)
            .map(|(language, consuming)| consuming.clone().run(language.clone(), load.clone())),
    );
    let main = async {
        load::begun(&appending, &consuming).await?;
        let rounds = disturb(&cluster, settings, &consuming, &history).await?;
        cluster.await_ready(READY_TIMEOUT).await?;
        phase.send_replace(Phase::Drain);
        load::ended(&appending).await?;
        let stored = read_all(&cluster.url()).await?;
        load::drained(&consuming, &stored).await?;
        for number in 0..consuming.len() {
            history.note(Event::Drained { subscription: number as u32 });
        }
        history.keep(&stored);
        phase.send_replace(Phase::Leave);
        Ok::<_, anyhow::Error>(rounds)
    };
    let (rounds, _, _) = tokio::try_join!(main, appends, deliveries)?;

    let looks = checkpoints.end().await?;
    let (moves, longest_overlap) = witness.end().await?;
    // Printed even if the run has failed.
    for wait in Pauses::explained(&rounds, &consuming, &timeline) {
        println!("{wait}");
    }
    let pauses = Pauses::of(&rounds, &appending, &consuming);
    match &pauses {
        Ok(pauses) => println!("\n{pauses}\n"),
        Err(error) => println!("\n{error:#}\n"),
    }
    // Report data loss before slow recovery.
    let summary = history.check().map_err(|violations| anyhow::anyhow!("{violations}"))?;
    let pauses = pauses?;
    direct.close(SETTLE_TIMEOUT).await?;
    cluster.shutdown().await;
    let count = |fault| rounds.iter().filter(|round| round.fault == fault).count();
    let faults = Fault::ALL.into_iter().map(|fault| (fault, count(fault))).filter(|(_, n)| *n > 0).collect();
    Ok(Report { summary, faults, pauses, longest_overlap, moves, looks })
}

/// Injects faults one after another until the time is up.
async fn disturb(
    cluster: &TestCluster,
    settings: &Settings,
    consuming: &[Arc<Consuming>],
    history: &History,
) -> Result<Vec<faults::Round>> {
    let mut plan = Plan::new(settings.seed, settings.faults.clone());
    let end = Instant::now() + settings.lasting;
    let mut rounds = Vec::new();
    let names: Vec<String> = consuming.iter().map(|of| of.language.clone()).collect();
    while Instant::now() < end {
        load::caught_up(consuming, CATCH_UP).await;
        let owners = owners(cluster, &names).await?;
        let round = plan.round(&cluster.nodes().collect::<Vec<_>>(), owners);
        // Records whose acks were not durable may be redelivered from here …
        history.note(Event::Restarted);
        let round = round.happen(cluster, READY_TIMEOUT).await?;
        // … until here.
        history.note(Event::Restarted);
        println!("{round}");
        rounds.push(round);
        tokio::time::sleep(plan.rest()).await;
    }
    ensure!(!rounds.is_empty(), "there was no time for a fault");
    Ok(rounds)
}

/// Returns the owner of each subscription, as pairs of language and node number.
async fn owners(cluster: &TestCluster, names: &[String]) -> Result<Vec<(String, u32)>> {
    let address = cluster.addresses().first().copied().context("no node")?;
    let owners = names.iter().map(|name| async move {
        let owner = witness::owner_of(address, &subscription(name)).await?;
        Ok::<_, anyhow::Error>((name.clone(), owner))
    });
    join_all(owners).await.into_iter().collect()
}
