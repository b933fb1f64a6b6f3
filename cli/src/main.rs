//! `hstream`, the HStreamDB command-line client.
//!
//! Exit codes: 0 for success, 1 for a failure (with the reason on stderr), 2 for a usage error, 3 if `scrub` has found
//! damage, and 130 if interrupted.
#![forbid(unsafe_code)]

mod access;
mod admin;
mod append;
mod bench;
mod call;
mod connection;
mod connector;
mod contexts;
mod copy;
mod decoding;
mod doctor;
mod error;
mod formula;
mod init;
mod interrupt;
mod lookup;
mod node;
mod node_problems;
mod pipe;
mod progress;
mod queue;
mod read;
#[cfg(test)]
mod reference;
mod retries;
mod scrub;
mod show;
mod sql;
mod stats;
mod stdout;
mod storage;
mod stream;
mod stream_storage;
mod subscribe;
mod subscription;
mod table;
mod text;
mod waiting;

use anstream::eprintln;
use anyhow::{Context as _, Result};
use clap::{Arg, ArgAction, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use clap_complete::Shell;
use connection::Connection;
use hstreamdb::bindings::{Spelling, spell_options};
use hstreamdb_proto::edition;
use show::Show;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;
use stdout::{ReaderGone, print_line};
use text::plain;

/// Timeout for closing the connections.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Sorts global options after a command's own options in `--help`.
const GLOBAL_OPTION_ORDER: usize = 500;

/// The HStreamDB command-line client.
#[derive(Debug, Parser)]
#[command(name = "hstream", version, disable_version_flag = true)]
struct Arguments {
    #[command(flatten)]
    connection: Connection,
    /// Print results, and errors on stderr, as JSON
    #[arg(long, global = true, display_order = GLOBAL_OPTION_ORDER)]
    json: bool,
    /// Print the version
    #[arg(long, short = 'v', action = ArgAction::Version)]
    version: Option<bool>,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Append lines, JSON objects or CSV rows to a stream, from files or stdin
    Append(append::Append),
    /// Read the records of a stream, by default from start to end
    Read(read::Read),
    /// Print the newest records of a stream; -f follows new records
    Tail(read::Tail),
    /// Consume a subscription; records are acknowledged once they are read from stdout
    Subscribe(subscribe::Subscribe),
    /// Start a SQL shell, or run statements from -e, files or stdin
    Sql(sql::Sql),
    /// Copy a stream, optionally to another cluster, preserving keys, attributes and per-key order
    Copy(copy::Copy),
    /// Manage streams and their shards
    #[command(subcommand)]
    Stream(stream::Stream),
    /// Manage subscriptions and list their consumers
    #[command(subcommand, visible_alias = "sub")]
    Subscription(subscription::Subscription),
    /// Manage job queues, and list, cancel and retry their jobs; `append` adds jobs
    #[command(subcommand)]
    Queue(queue::Queue),
    /// Show statistics for streams, subscriptions and connectors
    Stats(stats::Stats),
    /// List the use of the store by stream, queue, table, view, query and connector
    Storage {
        /// List only the owners with this name
        name: Option<String>,
    },
    /// Check all stored records and replicas for damage; exits with 3 for damage, and with 1 if parts stay unchecked
    Scrub,
    /// Find the node that serves a resource
    Lookup(lookup::Lookup),
    /// Benchmark a cluster
    #[command(subcommand)]
    Bench(bench::Bench),
    /// Bootstrap a new cluster once its seed nodes are up; safe to repeat
    Init(init::Init),
    /// Inspect and manage the nodes of the cluster
    #[command(subcommand)]
    Node(node::Node),
    /// Manage connectors, which move records between streams and other systems
    #[command(subcommand)]
    Connector(connector::Connector),
    /// Invoke any management call by name, including the schema calls
    Call(call::Call),
    /// Run a server admin command; `hstream admin help` lists them
    Admin(admin::Admin),
    /// Diagnose the connection, and list what is wrong in the cluster, with remedies
    Doctor {
        /// Check only the connection, so that problems of the nodes, such as a full disk, do not affect the exit code
        #[arg(long)]
        connection_only: bool,
        /// The lowest severity of a finding that causes the exit code 1
        #[arg(long, value_name = "SEVERITY", default_value = "critical")]
        fail_on: doctor::Severity,
    },
    /// Save and select named connection settings
    #[command(subcommand)]
    Context(contexts::Contexts),
    /// Print a shell completion script, as in `source <(hstream completions bash)`
    Completions {
        /// Shell to generate the script for
        shell: Shell,
    },
    /// Write the manual pages into a folder
    Man {
        /// Output folder, such as /usr/local/share/man/man1
        folder: PathBuf,
    },
}

// The command may block on a terminal or a pipe, so the client's connections need other threads.
#[tokio::main(worker_threads = 2)]
async fn main() -> ExitCode {
    spell_options(Spelling::Own(access::flag_of));
    let arguments = parse_arguments();
    match run(&arguments).await {
        Ok(code) => code,
        Err(error) if error.is::<ReaderGone>() => ExitCode::SUCCESS,
        Err(error) => {
            if arguments.json {
                eprintln!("{}", text::plain_json(&error::as_json(&error).to_string()));
            } else {
                eprintln!("hstream: {}", plain(&error::message(&error)));
            }
            ExitCode::FAILURE
        }
    }
}

/// Usage goes to stderr with exit code 2, help and version to stdout with 0.
fn parse_arguments() -> Arguments {
    // Not a field of `Arguments`, because completion scripts also list hidden options.
    let checked = Arg::new("edition").long("edition").env("HSTREAM_EDITION").value_name("YEAR");
    let checked = checked.global(true).hide(true).value_parser(edition::check);
    let mut command = Arguments::command().arg(checked);
    let matches = command.get_matches_mut();
    Arguments::from_arg_matches(&matches).unwrap_or_else(|error| error.format(&mut command).exit())
}

async fn run(arguments: &Arguments) -> Result<ExitCode> {
    let show = Show { json: arguments.json };
    let connection = &arguments.connection;
    match &arguments.command {
        Command::Doctor { connection_only, fail_on } => {
            return doctor::run(&connection.access()?, *connection_only, *fail_on, show).await;
        }
        Command::Context(command) => return command.run(|| connection.given(), show),
        Command::Completions { shell } => return complete(*shell),
        Command::Man { folder } => return write_manual(folder),
        Command::Call(command) if command.is_list() => return command.list(show),
        _ => {}
    }
    let client = connection.open(show).await?;
    let outcome = match &arguments.command {
        Command::Append(command) => command.run(&client, show).await,
        Command::Read(command) => command.run(&client, show).await,
        Command::Tail(command) => command.run(&client, show).await,
        Command::Subscribe(command) => command.run(&client, show).await,
        Command::Sql(command) => command.run(&client, show).await,
        Command::Copy(command) => command.run(&client, show).await,
        Command::Stream(command) => command.run(&client, show).await,
        Command::Subscription(command) => command.run(&client, show).await,
        Command::Queue(command) => command.run(&client, show).await,
        Command::Stats(command) => command.run(&client, show).await,
        Command::Storage { name } => storage::run(&client, name.as_deref(), show).await,
        Command::Scrub => scrub::run(&client, show).await,
        Command::Lookup(command) => command.run(&client, show).await,
        Command::Bench(command) => command.run(&client, show).await,
        Command::Init(command) => command.run(&client, show).await,
        Command::Node(command) => command.run(&client, show).await,
        Command::Connector(command) => command.run(&client, show).await,
        Command::Call(command) => command.run(&client, show).await,
        Command::Admin(command) => command.run(&client, show).await,
        // Handled above.
        Command::Doctor { .. } | Command::Context(_) | Command::Completions { .. } | Command::Man { .. } => {
            Ok(ExitCode::SUCCESS)
        }
    };
    // The command has finished, so a timeout here loses nothing.
    let _ = client.close(CLOSE_TIMEOUT).await;
    outcome
}

fn complete(shell: Shell) -> Result<ExitCode> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Arguments::command(), "hstream", &mut script);
    print_line(String::from_utf8_lossy(&script).trim_end())?;
    Ok(ExitCode::SUCCESS)
}

fn write_manual(folder: &Path) -> Result<ExitCode> {
    let written =
        std::fs::create_dir_all(folder).and_then(|()| clap_mangen::generate_to(Arguments::command(), folder));
    written.with_context(|| format!("cannot write to {}", folder.display()))?;
    Ok(ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_grammar_is_consistent() {
        Arguments::command().debug_assert();
    }
}
