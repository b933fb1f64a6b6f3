//! The demo: every language appends and reads real rows, and the rows and their view survive a SIGKILL of the server.
#![forbid(unsafe_code)]

mod language;
mod progress;
mod rows;
mod tally;
mod view;
mod worker;

use anyhow::{Context as _, Result, bail};
use clap::{Parser, Subcommand};
use comfy_table::{Cell, CellAlignment, Table, presets};
use futures::future::try_join_all;
use hstream_testkit::{ServerOptions, ServerProcess, free_port};
use hstreamdb::{Client, StreamOptions, SubscriptionOptions};
use language::{Done, Language};
use progress::Progress;
use std::{path::PathBuf, process::ExitCode, time::Duration};
use tally::Tally;
use view::Airports;

const STREAM: &str = "flights";
const SHARDS: u32 = 4;

/// Appends real flights from every language, reads them back in every language, then kills the server and verifies the
/// data.
#[derive(Debug, Parser)]
#[command(version)]
struct Arguments {
    /// JSON list of flights.
    #[arg(long, default_value = "examples/demo/data/flights-500.json")]
    rows: PathBuf,
    /// Number of times to append the list.
    #[arg(long, default_value_t = 10)]
    repeat: u64,
    /// Languages to run.
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = [Language::Rust])]
    languages: Vec<Language>,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Runs the Rust worker.
    #[command(subcommand, hide = true)]
    Worker(WorkerCommand),
}

#[derive(Debug, Subcommand)]
enum WorkerCommand {
    Append { url: String, stream: String, rows: PathBuf },
    Read { url: String, subscription: String, expected: u64 },
}

#[tokio::main]
async fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let result = match &arguments.command {
        Some(Command::Worker(WorkerCommand::Append { url, stream, rows })) => {
            worker::append(url, stream, rows).await
        }
        Some(Command::Worker(WorkerCommand::Read { url, subscription, expected })) => {
            worker::read(url, subscription, *expected).await
        }
        None => run(&arguments).await,
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("demo: {error:#}");
            ExitCode::FAILURE
        }
    }
}

async fn run(arguments: &Arguments) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let names: Vec<_> = arguments.languages.iter().map(|language| language.name()).collect();
    let (shares, all) = rows::deal(&arguments.rows, arguments.repeat, &names, folder.path())?;
    let languages = arguments.languages.len() as u64;
    let progress = Progress::new(all.rows * (1 + languages));

    progress.step("starting a durable one-node server");
    // A fixed port lets the workers reconnect after the SIGKILL.
    let options = ServerOptions { port: free_port(), ..ServerOptions::new(folder.path().join("data")) };
    let server = ServerProcess::start(&options)?;
    let url = server.url();
    prepare(&url, &names).await?;

    progress.step(&format!("appending from {}", names.join(", ")));
    let work = arguments.languages.iter().zip(&shares);
    let appended =
        try_join_all(work.map(|(language, share)| language.append(&url, STREAM, &share.path, &progress)))
            .await?;

    progress.step(&format!("reading back in {}", names.join(", ")));
    let subscriptions: Vec<_> = names.iter().map(|name| subscription(name)).collect();
    let work = arguments.languages.iter().zip(&subscriptions);
    let received =
        try_join_all(work.map(|(language, id)| language.read(&url, id, all.rows, &progress))).await?;

    progress.step("killing the server, starting it again");
    server.kill()?;
    let server = ServerProcess::start(&options).context("after the SIGKILL")?;
    let replayed = worker::replay(&server.url(), STREAM).await.context("reading after the SIGKILL")?;
    let airports = view::read(&server.url()).await.context("reading the view after the SIGKILL")?;
    progress.finish();

    report(&names, &appended, &received, &replayed, &all)?;
    report_view(&airports, &view::expected(&arguments.rows, arguments.repeat)?)
}

async fn prepare(url: &str, names: &[&str]) -> Result<()> {
    let client = Client::builder().url(url).await?;
    client.create_stream(STREAM, StreamOptions::default().set("shard_count", i64::from(SHARDS))?).await?;
    view::create(&client, STREAM).await?;
    for name in names {
        client.create_subscription(&subscription(name), STREAM, SubscriptionOptions::new()).await?;
    }
    client.close(Duration::from_secs(5)).await?;
    Ok(())
}

fn subscription(name: &str) -> String {
    format!("{name}-reader")
}

fn report(names: &[&str], appended: &[Done], received: &[Done], replayed: &Tally, all: &Tally) -> Result<()> {
    let expected = format!("{:016x}", all.checksum);
    let mut table = Table::new();
    table.load_preset(presets::UTF8_HORIZONTAL_ONLY).set_header([
        "language",
        "appended",
        "received",
        "order violations",
        "doubled",
        "checksum",
        "append rows/s",
        "receive rows/s",
    ]);
    let mut wrong = Vec::new();
    for ((name, appended), received) in names.iter().zip(appended).zip(received) {
        let matches = received.checksum == expected && received.rows == all.rows;
        if !matches || received.violations > 0 || received.duplicates > 0 {
            wrong.push((*name).to_owned());
        }
        table.add_row([
            (*name).to_owned(),
            appended.rows.to_string(),
            received.rows.to_string(),
            received.violations.to_string(),
            received.duplicates.to_string(),
            if matches { "match".into() } else { "DIFFERS".into() },
            rate(appended),
            rate(received),
        ]);
    }
    let matches = replayed.checksum == all.checksum && replayed.rows == all.rows;
    if !matches || replayed.violations > 0 || replayed.duplicates > 0 {
        wrong.push("the stream after the SIGKILL".into());
    }
    table.add_row([
        Cell::new("after SIGKILL"),
        Cell::new(""),
        Cell::new(replayed.rows),
        Cell::new(replayed.violations),
        Cell::new(replayed.duplicates),
        Cell::new(if matches { "match" } else { "DIFFERS" }),
    ]);
    for column in [1, 2, 3, 4, 6, 7] {
        if let Some(column) = table.column_mut(column) {
            column.set_cell_alignment(CellAlignment::Right);
        }
    }
    println!("{table}");
    let sum: u64 = appended.iter().map(|done| done.rows).sum();
    if sum != all.rows {
        bail!("{sum} rows were acknowledged, {} were to be appended", all.rows);
    }
    if !wrong.is_empty() {
        bail!("rows were lost, altered, doubled or reordered: {}", wrong.join(", "));
    }
    println!(
        "{} rows in, {} rows out in each language, nothing lost, doubled or reordered",
        all.rows, all.rows
    );
    Ok(())
}

fn report_view(airports: &Airports, expected: &Airports) -> Result<()> {
    let mut origins = airports.keys().chain(expected.keys());
    if let Some(origin) = origins.find(|origin| airports.get(*origin) != expected.get(*origin)) {
        let found = airports.get(origin);
        let right = expected.get(origin);
        bail!(
            "after the SIGKILL, the view has flights and delay {found:?} for {origin}, but the rows have {right:?}"
        );
    }
    println!("after the SIGKILL, the view has the right count and delay for all {} airports", airports.len());
    Ok(())
}

fn rate(done: &Done) -> String {
    if done.seconds > 0.0 { format!("{:.0}", done.rows as f64 / done.seconds) } else { "-".into() }
}
