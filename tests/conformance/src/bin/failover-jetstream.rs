//! Failover test with three NATS peers and three nodes under load.
//!
//! Each round kills or freezes a peer, a node or both. On success the last line is
//! `failover-jetstream: 1 passed, 0 failed`.
#![forbid(unsafe_code)]

use anyhow::Result;
use clap::Parser;
use hstream_conformance::{
    failover::{FailureMode, JetStreamReport, JetStreamSettings, Victim, run_on_jetstream},
    language::Language,
};
use std::{path::PathBuf, process::ExitCode, time::Duration};

/// Tests the failover of a cluster on JetStream under load.
#[derive(Debug, Parser)]
#[command(version)]
struct Arguments {
    /// Folder of this crate, which contains the adapters.
    #[arg(long, default_value = "tests/conformance")]
    folder: PathBuf,
    /// Languages that generate the load.
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = [Language::Rust])]
    languages: Vec<Language>,
    /// Number of producers and consumers per language.
    #[arg(long, default_value_t = 3)]
    times: usize,
    /// Number of faults to inject.
    #[arg(long, default_value_t = 30)]
    rounds: usize,
    /// Processes to fail. Repeat a value to make it more frequent.
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = Victim::ALL)]
    victims: Vec<Victim>,
    /// Failure modes. Repeat a value to make it more frequent.
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = FailureMode::DEFAULT_MIX)]
    ways: Vec<FailureMode>,
    /// Sync interval of the peers: `always`, or a duration such as `10s`. Default: that of NATS.
    #[arg(long)]
    sync_interval: Option<String>,
    /// Round-trip time to add between the nodes and the peers, in milliseconds.
    #[arg(long, default_value_t = 0)]
    store_round_trip_ms: u64,
    /// Server executable. Default: the one from this build.
    #[arg(long)]
    server: Option<PathBuf>,
    /// Seed for the choice and timing of faults. Default: HSTREAM_TEST_SEED, or 1.
    #[arg(long)]
    seed: Option<u64>,
}

#[tokio::main]
async fn main() -> ExitCode {
    match run(&Arguments::parse()).await {
        Ok(()) => {
            println!("failover-jetstream: 1 passed, 0 failed");
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("failover-jetstream: {error:#}");
            println!("failover-jetstream: 0 passed, 1 failed");
            ExitCode::FAILURE
        }
    }
}

async fn run(arguments: &Arguments) -> Result<()> {
    let seed = arguments.seed.unwrap_or_else(hstream_testkit::sample::seed);
    println!("seed {seed}");
    let mut languages = Vec::new();
    for language in &arguments.languages {
        for number in 1..=arguments.times {
            let mut adapter = language.adapter(arguments.folder.clone())?;
            adapter.language = format!("{}-{number}", adapter.language);
            languages.push(adapter);
        }
    }
    let settings = JetStreamSettings {
        rounds: arguments.rounds,
        seed,
        victims: arguments.victims.clone(),
        ways: arguments.ways.clone(),
        sync_interval: arguments.sync_interval.clone(),
        store_round_trip: Duration::from_millis(arguments.store_round_trip_ms),
        languages,
        server: arguments.server.clone(),
    };
    show(&run_on_jetstream(&settings).await?);
    Ok(())
}

fn show(report: &JetStreamReport) {
    let (summary, (checkpoints, tails)) = (&report.summary, report.looks);
    println!(
        "{} records acknowledged, none lost, doubled or out of order; {} delivered, {} of them again; {} shards were read \
         from their first to their newest record meanwhile; {checkpoints} looks at checkpoints and {tails} at tails, none \
         went back; the watched subscription moved {} times, its owners overlapped for {:.1?} at most.",
        summary.stored,
        summary.delivered,
        summary.redelivered,
        report.readings,
        report.moves,
        report.longest_overlap,
    );
}
