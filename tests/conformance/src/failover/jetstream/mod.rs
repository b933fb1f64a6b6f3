//! The failover test on JetStream: three server processes over three NATS peers.
//!
//! Each round kills or freezes a peer, a node, or one of each.

mod machines;
mod rounds;
mod tails;

pub use rounds::{FailureMode, RecoveryTimes, Round, Victim};

use super::{
    load::{self, Appending, Clock, Consuming, Load, Phase},
    stream::{SETTLE_TIMEOUT, SHARDS, STREAM, read_all, subscription},
    witness::{self, Witness},
};
use crate::adapter::AdapterCommand;
use anyhow::{Result, ensure};
use futures::future::try_join_all;
use hstream_testkit::history::{Event, History, Id, Summary, record_of};
use hstreamdb::{Client, Offset, StreamOptions, SubscriptionOptions};
use machines::{Machines, REPLICAS};
use rounds::Plan;
use std::{
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};
use tails::Tails;
use tokio::{sync::watch, time::sleep};
use tokio_util::sync::CancellationToken;

/// Interval between two full reads of a shard.
const READ_AGAIN: Duration = Duration::from_secs(1);

/// Settings of a failover run on JetStream.
#[derive(Debug, Clone)]
pub struct JetStreamSettings {
    /// Number of rounds.
    pub rounds: usize,
    /// Seed for the choice and timing of faults.
    pub seed: u64,
    /// The processes to fail.
    pub victims: Vec<Victim>,
    /// The failure modes to use.
    pub ways: Vec<FailureMode>,
    /// `sync_interval` of the peers.
    pub sync_interval: Option<String>,
    /// The round-trip time that is added between the nodes and the peers.
    pub store_round_trip: Duration,
    /// The adapters that generate the load. Each appends, and consumes from its own subscription.
    pub languages: Vec<AdapterCommand>,
    /// The server executable. `None` selects the one from this build.
    pub server: Option<PathBuf>,
}

/// Results of a failover run on JetStream.
#[derive(Debug)]
pub struct JetStreamReport {
    /// Counts from the history.
    pub summary: Summary,
    /// Recovery times.
    pub figures: RecoveryTimes,
    /// Longest time in which two nodes delivered the records of one subscription.
    pub longest_overlap: Duration,
    /// Number of times that the witness subscription changed owner.
    pub moves: usize,
    /// Number of checkpoint samples and of tail samples.
    pub looks: (usize, usize),
    /// Number of full shard reads during the run.
    pub readings: usize,
}

/// Runs the failover test on JetStream.
///
/// # Errors
/// If the history has violations, a checkpoint or shard tail moved backwards, two owners overlapped for longer than a
/// lease, a call failed, or progress stopped.
pub async fn run_on_jetstream(settings: &JetStreamSettings) -> Result<JetStreamReport> {
    let machines =
        Machines::start(settings.sync_interval.clone(), settings.server.clone(), settings.store_round_trip)
            .await?;
    let history = Arc::new(History::default());
    let url = machines.url();
    let direct = Client::connect(&url).await?;
    let stream = StreamOptions::new().shard_count(SHARDS).replication_factor(REPLICAS);
    direct.create_stream(STREAM, stream).await?;
    let names: Vec<String> = settings.languages.iter().map(|language| language.language.clone()).collect();
    for name in names.iter().map(String::as_str).chain([witness::NAME]) {
        let options = SubscriptionOptions::new().ack_timeout_secs(20);
        direct.create_subscription(&subscription(name), STREAM, options).await?;
    }
    let keys = Arc::new(load::keys(&direct, STREAM).await?);
    let (phase, phases) = watch::channel(Phase::Load);
    let load =
        Load { url: url.clone(), history: history.clone(), clock: Arc::new(Clock::default()), keys, phases };
    let appending: Vec<Arc<Appending>> = names.iter().map(|name| Appending::new(name)).collect();
    let consuming: Vec<Arc<Consuming>> =
        names.iter().enumerate().map(|(number, name)| Consuming::new(name, number as u32)).collect();
    let witness = Witness::start(&url, &subscription(witness::NAME), witness::LEASE_OVER_STORE).await?;
    let checkpoints =
        witness::Checkpoints::watch(direct.clone(), names.iter().map(|name| subscription(name)).collect());
    let tails =
        Tails::watch(machines.addresses(), direct.list_shards(STREAM).await?.iter().map(|s| s.id).collect());
    let reading_ends = CancellationToken::new();
    let reading = tokio::spawn(read_again(url.clone(), history.clone(), reading_ends.clone()));

    let pairs = || settings.languages.iter().cloned();
    let appends =
        try_join_all(pairs().zip(&appending).map(|(language, of)| of.clone().run(language, load.clone())));
    let deliveries =
        try_join_all(pairs().zip(&consuming).map(|(language, of)| of.clone().run(language, load.clone())));
    let main = async {
        load::begun(&appending, &consuming).await?;
        let watched: Vec<String> = names.iter().cloned().chain([witness::NAME.to_owned()]).collect();
        let rounds = disturb(&machines, settings, &watched, &history).await?;
        phase.send_replace(Phase::Drain);
        load::ended(&appending).await?;
        reading_ends.cancel();
        let stored = read_all(&url).await?;
        load::drained(&consuming, &stored).await?;
        for number in 0..consuming.len() {
            history.note(Event::Drained { subscription: number as u32 });
        }
        history.keep(&stored);
        phase.send_replace(Phase::Leave);
        Ok::<_, anyhow::Error>(rounds)
    };
    let (rounds, _, _) = tokio::try_join!(main, appends, deliveries)?;

    let readings = reading.await??;
    let looks = (checkpoints.end().await?, tails.end().await?);
    let (moves, longest_overlap) = witness.end().await?;
    ensure!(
        moves > 0 || !rounds.iter().any(|round| round.moves(witness::NAME)),
        "a node that served the watched subscription was down for a long time, but no other node took over"
    );
    let figures = RecoveryTimes::of(&rounds, &appending, &consuming);
    match &figures {
        Ok(figures) => println!("\n{figures}\n"),
        Err(error) => println!("\n{error:#}\n"),
    }
    // Report data loss before slow recovery.
    let summary = history.check().map_err(|violations| anyhow::anyhow!("{violations}"))?;
    let figures = figures?;
    direct.close(SETTLE_TIMEOUT).await?;
    Ok(JetStreamReport { summary, figures, longest_overlap, moves, looks, readings })
}

/// Injects the faults one after another.
async fn disturb(
    machines: &Machines,
    settings: &JetStreamSettings,
    names: &[String],
    history: &History,
) -> Result<Vec<Round>> {
    let mut plan = Plan::new(settings.seed, settings.victims.clone(), settings.ways.clone());
    let mut rounds = Vec::new();
    for number in 1..=settings.rounds {
        let owners = machines.owners(names).await?;
        let round = plan.round(owners);
        // Records whose acks were not durable may be redelivered from here …
        history.note(Event::Restarted);
        let round = round.happen(machines).await?;
        // … until here.
        history.note(Event::Restarted);
        println!("{number}: {round}");
        rounds.push(round);
        sleep(plan.rest()).await;
    }
    Ok(rounds)
}

/// Reads each shard in turn from its first record to its newest. Returns the number of reads.
async fn read_again(url: String, history: Arc<History>, ended: CancellationToken) -> Result<usize> {
    let client = Client::connect(&url).await?;
    let shards: Vec<u64> = client.list_shards(STREAM).await?.iter().map(|shard| shard.id).collect();
    let mut readings = 0;
    for shard in shards.into_iter().cycle() {
        if ended.is_cancelled() {
            break;
        }
        let number = history.open(Some(shard));
        // A reader may fail during a fault. The records that it has read are still checked.
        if let Ok(reader) = client.shard_reader(STREAM, shard).until(Offset::Latest).open().await {
            let begun = Instant::now();
            loop {
                match reader.next_batch().await {
                    Ok(Some(batch)) => {
                        let records = batch.records()?;
                        let of = |record: &hstreamdb::ReceivedRecord| {
                            let id = Id {
                                shard: record.id.shard_id,
                                batch: record.id.batch_id,
                                index: record.id.batch_index,
                            };
                            record_of(&record.payload).map(|number| (id, number))
                        };
                        let records: Option<Vec<(Id, u64)>> = records.iter().map(of).collect();
                        let records = records
                            .ok_or_else(|| anyhow::anyhow!("a record of shard {shard} was altered"))?;
                        history.read(number, &records);
                    }
                    Ok(None) => {
                        history.note(Event::Finished { reader: number });
                        readings += 1;
                        break;
                    }
                    Err(error) => {
                        println!("reading shard {shard} ended after {:.1?}: {error}", begun.elapsed());
                        break;
                    }
                }
            }
        }
        sleep(READ_AGAIN).await;
    }
    client.close(SETTLE_TIMEOUT).await?;
    Ok(readings)
}
