//! `hstream`: the command line of HStreamDB.
//!
//! Exit codes: 0 done; 1 it failed, with the reason on stderr; 2 the command line is wrong; 130 it was interrupted before it was done.

mod access;
mod admin;
mod append;
mod bench;
mod call;
mod connection;
mod connector;
mod contexts;
mod copy;
mod doctor;
mod error;
mod formula;
mod init;
mod interrupt;
mod lookup;
mod node;
mod pipe;
mod progress;
mod read;
mod show;
mod sql;
mod stats;
mod stdout;
mod stream;
mod subscribe;
mod subscription;
mod table;
mod text;
mod waiting;

use anyhow::{Context as _, Result};
use clap::{ArgAction, CommandFactory as _, Parser, Subcommand};
use clap_complete::Shell;
use connection::Connection;
use hstreamdb::bindings::{Spelling, spell_options};
use show::Show;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;
use stdout::{ReaderGone, print_line};
use text::plain;

/// How long the connections may take to close.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Place in `--help` of an option that all commands have: behind their own.
const GLOBAL_OPTION_ORDER: usize = 500;

/// The command line of HStreamDB.
#[derive(Debug, Parser)]
#[command(name = "hstream", version, disable_version_flag = true)]
struct Arguments {
    #[command(flatten)]
    connection: Connection,
    /// Print answers, and errors on stderr, as JSON
    #[arg(long, global = true, display_order = GLOBAL_OPTION_ORDER)]
    json: bool,
    /// Print the version
    #[arg(long, short = 'v', short_alias = 'V', action = ArgAction::Version)]
    version: Option<bool>,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Append lines, JSON objects or the rows of a table to a stream, from files or stdin
    Append(append::Append),
    /// Read records of a stream, from its beginning to its end unless told otherwise
    Read(read::Read),
    /// The newest records of a stream; -f goes on with what is appended from now on
    Tail(read::Tail),
    /// Take what a subscription delivers; records are acknowledged once they are read from stdout
    Subscribe(subscribe::Subscribe),
    /// SQL: a shell, or the statements of -e, of files or of stdin
    Sql(sql::Sql),
    /// Copy a stream, also into another cluster; keys, attributes and the order of each key stay
    Copy(copy::Copy),
    /// Streams and their shards
    #[command(subcommand)]
    Stream(stream::Stream),
    /// Subscriptions and their consumers
    #[command(subcommand, visible_alias = "sub")]
    Subscription(subscription::Subscription),
    /// What nodes have counted about streams, subscriptions and connectors
    Stats(stats::Stats),
    /// The node that serves something
    Lookup(lookup::Lookup),
    /// Measure what a cluster does
    #[command(subcommand)]
    Bench(bench::Bench),
    /// Found the cluster: once, when its seed nodes are up; again does no harm
    Init(init::Init),
    /// The nodes of the cluster
    #[command(subcommand)]
    Node(node::Node),
    /// Connectors: from other systems into streams, and out of streams into other systems
    #[command(subcommand)]
    Connector(connector::Connector),
    /// Any call that manages, by its name; schemas have no other command
    Call(call::Call),
    /// What operators ask servers: `hstream admin --help`, and `hstream admin help` for the commands
    Admin(admin::Admin),
    /// Why a connection fails, and what to do
    Doctor,
    /// Clusters by name, so that their addresses need not be typed
    #[command(subcommand)]
    Context(contexts::Contexts),
    /// A script that completes commands, as in `source <(hstream completions bash)`
    Completions {
        /// The shell
        shell: Shell,
    },
    /// Write the manual pages into a folder
    Man {
        /// The folder, such as /usr/local/share/man/man1
        folder: PathBuf,
    },
}

// The command itself may wait for the terminal or a pipe; the client's connections live on in the other threads.
#[tokio::main(worker_threads = 2)]
async fn main() -> ExitCode {
    spell_options(Spelling::Own(access::flag_of));
    // Usage goes to stderr with exit code 2, help and version to stdout with 0.
    let arguments = Arguments::parse();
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

async fn run(arguments: &Arguments) -> Result<ExitCode> {
    let show = Show { json: arguments.json };
    let connection = &arguments.connection;
    match &arguments.command {
        Command::Doctor => return doctor::run(&connection.access()?, show).await,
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
        Command::Stats(command) => command.run(&client, show).await,
        Command::Lookup(command) => command.run(&client, show).await,
        Command::Bench(command) => command.run(&client, show).await,
        Command::Init(command) => command.run(&client, show).await,
        Command::Node(command) => command.run(&client, show).await,
        Command::Connector(command) => command.run(&client, show).await,
        Command::Call(command) => command.run(&client, show).await,
        Command::Admin(command) => command.run(&client, show).await,
        // They have run above.
        Command::Doctor | Command::Context(_) | Command::Completions { .. } | Command::Man { .. } => {
            Ok(ExitCode::SUCCESS)
        }
    };
    // What was asked for is known by now; nothing is lost if this takes too long.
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
