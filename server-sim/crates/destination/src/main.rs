//! `hstream-destination`: an Airbyte destination for databases, files, object storage and HTTP.
//!
//! It works under any runtime of the Airbyte protocol. Exit codes:
//!
//! - 0: success, including a `check` that reports a problem;
//! - 1: failure, with the reason in a TRACE message;
//! - 2: invalid command line.
#![forbid(unsafe_code)]

mod blackhole;
mod bookkeeping;
mod catalog;
mod columns;
mod config;
mod declaration;
mod destination;
mod file_id;
mod files;
mod http;
mod input;
mod json;
mod key_value;
mod message;
mod mirror;
mod name;
mod notices;
mod plan;
mod policy;
mod postgres;
mod rejected;
mod schema;
mod skipped;
mod snapshot;
mod spec;
mod sqlite;
mod standalone;
mod write;

use catalog::Catalog;
use clap::{Parser, Subcommand, ValueEnum};
use destination::Destination;
use hstream_airbyte::{
    failure::Result,
    output,
    permissions::Permissions,
    settings::{Settings, read_file},
};
use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

/// An Airbyte destination for databases, files, object storage and HTTP.
#[derive(Debug, Parser)]
#[command(name = "hstream-destination", version)]
struct Arguments {
    /// The kind of destination; without it, "type" in the configuration selects PostgreSQL, SQLite or JSON lines
    #[arg(long = "type", value_name = "TYPE")]
    kind: Option<Kind>,
    #[command(flatten)]
    permissions: Permissions,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Kind {
    Postgresql,
    Sqlite,
    Files,
    S3,
    Http,
    Blackhole,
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
        /// The configured catalog, to check the target of each stream too
        #[arg(long, value_name = "FILE")]
        catalog: Option<PathBuf>,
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
    let result = match arguments.kind {
        None => run::<config::Config>(&arguments),
        Some(Kind::Postgresql) => run::<config::Postgres>(&arguments),
        Some(Kind::Sqlite) => run::<config::Sqlite>(&arguments),
        Some(Kind::Files) => run::<files::Files>(&arguments),
        Some(Kind::S3) => run::<files::S3>(&arguments),
        Some(Kind::Http) => run::<http::Http>(&arguments),
        Some(Kind::Blackhole) => run::<blackhole::Blackhole>(&arguments),
    };
    output::exit("hstream-destination", result)
}

fn run<D: Destination>(arguments: &Arguments) -> Result<()> {
    let configured =
        |config: &Path| D::new(&Settings::parse(&read_file(config)?, &D::spec())?, &arguments.permissions);
    let parsed = |catalog: &Path| Catalog::parse(&read_file(catalog)?);
    match &arguments.command {
        Command::Spec => output::send_spec(&D::spec()),
        Command::Check { config, catalog } => {
            let check = || configured(config)?.check(catalog.as_deref().map(parsed).transpose()?.as_ref());
            output::send_check(&check())
        }
        Command::Write { config, catalog } => configured(config)?.write(&parsed(catalog)?),
    }
}
