//! `hstream-destination`: an Airbyte destination for PostgreSQL, SQLite and files of JSON lines.
//!
//! It works under any runtime of the Airbyte protocol. Exit codes:
//!
//! - 0: success, including a `check` that reports a problem;
//! - 1: failure, with the reason in a TRACE message;
//! - 2: invalid command line.
#![forbid(unsafe_code)]

mod catalog;
mod columns;
mod config;
mod failure;
mod file_id;
mod json;
mod json_lines;
mod key_value;
mod label;
mod message;
mod name;
mod permissions;
mod postgres;
mod rejected;
mod schema;
mod sqlite;
mod write;

use catalog::Catalog;
use clap::{Parser, Subcommand};
use config::{Config, Target};
use failure::{Failure, Result};
use json_lines::JsonLines;
use permissions::Permissions;
use std::{
    io::BufReader,
    path::{Path, PathBuf},
    process::ExitCode,
};
use write::Store;

/// Buffer size for stdin, large enough for a typical line.
const INPUT_BUFFER: usize = 256 << 10;

/// An Airbyte destination for PostgreSQL, SQLite and files of JSON lines.
#[derive(Debug, Parser)]
#[command(name = "hstream-destination", version)]
struct Arguments {
    #[command(flatten)]
    permissions: Permissions,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Print the schema of the configuration
    Spec,
    /// Check that the configuration works
    Check {
        /// The configuration, a JSON file
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
    },
    /// Write the records from stdin
    Write {
        /// The configuration, a JSON file
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
        /// The configured catalog, a JSON file
        #[arg(long, value_name = "FILE")]
        catalog: PathBuf,
    },
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let permissions = &arguments.permissions;
    let result = match &arguments.command {
        Command::Spec => message::send_spec(&config::spec()),
        Command::Check { config } => message::send_check(&check(config, permissions)),
        Command::Write { config, catalog } => write(config, catalog, permissions),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            // Fall back to stderr if stdout is closed.
            if message::send_failure(&failure).is_err() {
                eprintln!("hstream-destination: {failure}");
            }
            ExitCode::FAILURE
        }
    }
}

fn check(config: &Path, permissions: &Permissions) -> Result<()> {
    let Config { place, table } = Config::parse(&read(config)?, permissions)?;
    match place {
        Target::Postgres(server) => postgres::check(&server, table.as_deref()),
        Target::Sqlite(path) => sqlite::check(&path),
        Target::JsonLines(folder) => json_lines::check(&folder),
    }
}

fn write(config: &Path, catalog: &Path, permissions: &Permissions) -> Result<()> {
    let Config { place, table } = Config::parse(&read(config)?, permissions)?;
    let catalog = Catalog::parse(&read(catalog)?)?;
    if table.is_some() && catalog.streams.len() > 1 {
        let streams = catalog.streams.len();
        return Err(Failure::config(format!(
            "\"table\" names one table, but there are {streams} streams; leave it out"
        )));
    }
    let run = |store: &mut dyn Store| {
        let input = BufReader::with_capacity(INPUT_BUFFER, std::io::stdin().lock());
        write::run(&catalog, store, input, &mut message::send)
    };
    match place {
        Target::Postgres(server) => run(&mut postgres::Database::open(&server, table.as_deref(), &catalog)?),
        Target::Sqlite(path) => {
            let connection = sqlite::connect(&path)?;
            run(&mut sqlite::Database::open(&connection, &path, table.as_deref(), &catalog)?)
        }
        Target::JsonLines(folder) => run(&mut JsonLines::open(&folder, table.as_deref(), &catalog)?),
    }
}

fn read(path: &Path) -> Result<String> {
    std::fs::read_to_string(path)
        .map_err(|error| Failure::system(format!("cannot read {}: {error}", path.display())))
}
