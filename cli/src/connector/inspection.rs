//! `hstream connector test` and `hstream connector streams`.

use super::config::{Configuration, Settings};
use super::program::{check_fields, refusal, wrapped};
use super::progress;
use crate::show::Show;
use crate::table::table;
use crate::text::plain;
use anyhow::{Result, bail};
use clap::{ArgGroup, Args};
use hstreamdb::admin::{ConnectorKind, SourceStream};
use hstreamdb::{Client, bindings::Value};
use std::process::ExitCode;

/// Column names that the table of streams shows for each stream.
const MAX_LISTED_COLUMNS: usize = 6;

/// An existing connector, or a program with a configuration.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("subject").required(true).args(["name", "source", "sink"]))]
pub(crate) struct Subject {
    /// Name of an existing connector
    name: Option<String>,
    /// Use this source with the given configuration
    #[arg(long, value_name = "SYSTEM")]
    source: Option<String>,
    /// Use this sink with the given configuration
    #[arg(long, value_name = "SYSTEM")]
    sink: Option<String>,
    #[command(flatten)]
    configuration: Configuration,
    #[command(flatten)]
    settings: Settings,
}

enum Resolved<'a> {
    Connector(&'a str),
    Config(ConnectorKind, &'a str, String),
}

impl Subject {
    async fn resolve(&self, client: &Client) -> Result<Resolved<'_>> {
        let config = self.configuration.read()?;
        let (kind, target) = match (&self.name, &self.source) {
            (Some(_), _) if config.is_some() || !self.settings.are_none() => {
                bail!(
                    "a connector has its stored configuration; to try another one, give --source or --sink and no name"
                )
            }
            (Some(name), _) => return Ok(Resolved::Connector(name)),
            (None, Some(source)) => (ConnectorKind::Source, source.as_str()),
            (None, None) => (ConnectorKind::Sink, self.sink.as_deref().unwrap_or_default()),
        };
        check_fields(client, &kind, target, &self.settings, config.as_deref()).await?;
        let config = wrapped(client, &kind, target, &self.settings, config).await?;
        Ok(Resolved::Config(kind, target, config))
    }

    pub(crate) async fn test(&self, client: &Client, show: Show) -> Result<ExitCode> {
        let subject = self.resolve(client).await?;
        progress::print_line("the program checks its configuration");
        let outcome = match subject {
            Resolved::Connector(name) => client.test_connector(name).await,
            Resolved::Config(kind, target, config) => {
                client.test_connector_config(kind, target, &config).await
            }
        };
        progress::clear();
        let outcome = outcome.map_err(refusal)?;
        show.either(Value::from(outcome.clone()), || {
            let warnings = outcome.warnings.iter().map(|warning| format!("\nWarning: {}", plain(warning)));
            warnings.fold("The configuration works.".to_owned(), |text, warning| text + &warning)
        })
    }

    pub(crate) async fn streams(&self, client: &Client, show: Show, columns: bool) -> Result<ExitCode> {
        if self.sink.is_some() {
            bail!("only a source has streams to list; give --source or the name of a source connector");
        }
        let subject = self.resolve(client).await?;
        progress::print_line("the source lists its streams");
        let streams = match subject {
            Resolved::Connector(name) => client.list_connector_streams(name).await,
            Resolved::Config(_, target, config) => client.discover_source_streams(target, &config).await,
        };
        progress::clear();
        let streams = streams.map_err(refusal)?;
        show.either(Value::from(streams.clone()), || {
            if columns { column_table(&streams) } else { stream_table(&streams) }
        })
    }
}

fn stream_table(streams: &[SourceStream]) -> String {
    let rows = streams.iter().map(|stream| {
        let names = stream.columns.iter().take(MAX_LISTED_COLUMNS).map(|column| column.name.as_str());
        let names = names.collect::<Vec<_>>().join(", ");
        let columns = match stream.columns.len().saturating_sub(MAX_LISTED_COLUMNS) {
            0 => names,
            more => format!("{names} and {more} more"),
        };
        [
            &stream.name,
            &stream.sync_modes.join(", "),
            stream.sync_mode.as_deref().unwrap_or("not selected"),
            stream.cursor.as_deref().unwrap_or_default(),
            &stream.primary_key.join(", "),
            stream.target_stream.as_deref().unwrap_or_default(),
            &columns,
        ]
        .map(plain)
    });
    table(["Stream", "Sync modes", "Read as", "Cursor", "Key", "Target", "Columns"], rows)
}

/// Lists the columns of the selected streams.
fn column_table(streams: &[SourceStream]) -> String {
    let rows = streams.iter().filter(|stream| stream.sync_mode.is_some()).flat_map(|stream| {
        stream.columns.iter().map(|column| [stream.name.as_str(), &column.name, &column.data_type].map(plain))
    });
    table(["Stream", "Column", "Type"], rows)
}
