//! Failover test that kills, pauses and isolates cluster nodes under load from every language.
//!
//! On success the last line is `failover: 1 passed, 0 failed`.
#![forbid(unsafe_code)]

use anyhow::Result;
use clap::Parser;
use hstream_conformance::{
    failover::{self, DESIGN_APPEND, DESIGN_SUBSCRIPTION, Fault, Report, Settings},
    language::Language,
};
use std::{path::PathBuf, process::ExitCode, time::Duration};
use tracing_subscriber::EnvFilter;

/// Tests the failover of a cluster under load.
#[derive(Debug, Parser)]
#[command(version)]
struct Arguments {
    /// Folder of this crate, which contains the adapters.
    #[arg(long, default_value = "tests/conformance")]
    folder: PathBuf,
    /// Languages that generate the load.
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = [Language::Rust])]
    languages: Vec<Language>,
    /// Number of nodes.
    #[arg(long, default_value_t = 3)]
    nodes: u32,
    /// How long to inject faults, in seconds.
    #[arg(long, default_value_t = 30)]
    seconds: u64,
    /// Faults to inject. Repeat a value to make it more frequent.
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = [Fault::Kill])]
    faults: Vec<Fault>,
    /// Seed for the choice and timing of faults. Default: HSTREAM_TEST_SEED, or 1.
    #[arg(long)]
    seed: Option<u64>,
}

#[tokio::main]
async fn main() -> ExitCode {
    // `RUST_LOG=hstream=info,hstreamdb=debug` shows the logs of the nodes and of the in-process clients.
    tracing_subscriber::fmt()
        .with_env_filter(EnvFilter::from_default_env())
        .with_writer(std::io::stderr)
        .init();
    match run(&Arguments::parse()).await {
        Ok(()) => {
            println!("failover: 1 passed, 0 failed");
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("failover: {error:#}");
            println!("failover: 0 passed, 1 failed");
            ExitCode::FAILURE
        }
    }
}

async fn run(arguments: &Arguments) -> Result<()> {
    let languages = arguments.languages.iter().map(|language| language.adapter(arguments.folder.clone()));
    let seed = arguments.seed.unwrap_or_else(hstream_testkit::sample::seed);
    println!("seed {seed}");
    let settings = Settings {
        nodes: arguments.nodes,
        lasting: Duration::from_secs(arguments.seconds),
        seed,
        faults: arguments.faults.clone(),
        languages: languages.collect::<Result<_>>()?,
    };
    let report = failover::run(&settings).await?;
    show(&report);
    Ok(())
}

fn show(report: &Report) {
    let faults: Vec<_> =
        report.faults.iter().map(|(fault, times)| format!("{times} times {}", fault.name())).collect();
    println!("\nA node was {}.", faults.join(", "));
    let summary = &report.summary;
    println!(
        "{} records acknowledged, none lost, doubled or out of order; {} delivered, {} of them again; {} looks at \
         checkpoints, none went back; the watched subscription moved {} times, its owners overlapped for {:.1?} at most.",
        summary.stored,
        summary.delivered,
        summary.redelivered,
        report.looks,
        report.moves,
        report.longest_overlap,
    );
    let rows = [
        ("first append after a kill", report.pauses.appends_after_kills(), DESIGN_APPEND),
        (
            "subscription moves again after a kill",
            report.pauses.subscriptions_after_kills(),
            DESIGN_SUBSCRIPTION,
        ),
    ];
    for (what, row, design) in rows {
        let Some(row) = row else { continue };
        let p99 = row.quantile(0.99);
        let outcome = if p99 <= design { "held" } else { "NOT HELD" };
        println!("{what}: p99 {:.2} s, design {design:?}: {outcome}", p99.as_secs_f64());
    }
}
