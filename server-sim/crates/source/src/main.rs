//! `hstream-source`: an Airbyte source that captures the changes of PostgreSQL, MySQL and MariaDB, or generates
//! records.
//!
//! It works under any runtime of the Airbyte protocol. Exit codes:
//!
//! - 0: success, including a `check` that reports a problem;
//! - 1: failure, with the reason in a TRACE message;
//! - 2: invalid command line.
#![forbid(unsafe_code)]

mod catalog;
mod condition;
mod confirmations;
mod declaration;
mod emitter;
mod generator;
mod identifier;
mod json;
mod lineage;
mod lookout;
mod mysql;
mod omissions;
mod order;
mod parts;
mod pattern;
mod policy;
mod postgres;
mod quiet;
mod selection;
mod source;
mod state;
mod warnings;

use clap::{Parser, Subcommand, ValueEnum};
use hstream_airbyte::{
    failure::Result,
    output,
    permissions::Permissions,
    settings::{Settings, read_file},
};
use source::Source;
use state::State;
use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

/// An Airbyte source for PostgreSQL, MySQL, MariaDB and generated records.
#[derive(Debug, Parser)]
#[command(name = "hstream-source", version)]
struct Arguments {
    /// The kind of source
    #[arg(long = "type", value_name = "TYPE")]
    kind: Kind,
    #[command(flatten)]
    permissions: Permissions,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Kind {
    Postgresql,
    /// MySQL or MariaDB
    Mysql,
    Generator,
}

#[derive(Debug, clap::Args)]
struct Files {
    /// The configuration, a JSON file
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// The last saved state, a JSON file
    #[arg(long, value_name = "FILE")]
    state: Option<PathBuf>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Print the schema of the configuration
    Spec,
    /// Check that the configuration works
    Check(Files),
    /// Print the streams
    Discover(Files),
    /// Print records and states
    Read {
        #[command(flatten)]
        files: Files,
        /// The configured catalog, a JSON file
        #[arg(long, value_name = "FILE")]
        catalog: PathBuf,
    },
    /// Print how much log the database retains for this source
    Status(Files),
    /// Remove what this source has created in the database
    Cleanup(Files),
}

fn main() -> ExitCode {
    let Arguments { kind, permissions, command } = Arguments::parse();
    let result = match kind {
        Kind::Postgresql => run::<postgres::Postgres>(&command, &permissions),
        Kind::Mysql => run::<mysql::Mysql>(&command, &permissions),
        Kind::Generator => run::<generator::Generator>(&command, &permissions),
    };
    output::exit("hstream-source", result)
}

fn run<S: Source>(command: &Command, permissions: &Permissions) -> Result<()> {
    let open = |config: &Path| S::new(&Settings::parse(&read_file(config)?, &S::spec())?, permissions);
    let saved = |files: &Files| match &files.state {
        Some(path) => State::parse(&read_file(path)?),
        None => Ok(State::default()),
    };
    match command {
        Command::Spec => output::send_spec(&S::spec()),
        Command::Check(files) => output::send_check(&open(&files.config).and_then(|source| source.check())),
        Command::Discover(files) => output::send_json(&catalog::message(&open(&files.config)?.discover()?)),
        Command::Read { files, catalog } => {
            let selected = catalog::selected(&read_file(catalog)?)?;
            open(&files.config)?.read(&selected, saved(files)?)
        }
        Command::Status(files) => {
            let status = open(&files.config)?.status(&saved(files)?)?;
            output::send_json(&serde_json::json!({"type": "STATUS", "status": status}))
        }
        Command::Cleanup(files) => open(&files.config)?.cleanup(&saved(files)?),
    }
}
