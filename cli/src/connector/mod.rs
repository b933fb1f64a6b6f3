//! `hstream connector`: manages connectors.

mod config;
mod health;
mod inspection;
mod logs;
mod program;
mod progress;
mod spec;
mod systems;

use crate::show::Show;
use crate::stdout::print_line;
use crate::table::table;
use crate::text::plain;
use anstream::eprintln;
use anyhow::{Context as _, Result, bail};
use clap::{Args, Subcommand, ValueEnum};
use config::{Configuration, Settings};
use hstreamdb::admin::{ConnectorInfo, ConnectorKind, ConnectorState};
use hstreamdb::{Client, ErrorKind, bindings::Value};
use inspection::Subject;
use program::{check_fields, refusal, wrapped};
use serde_json::Value as Json;
use std::process::ExitCode;

#[derive(Debug, Subcommand)]
pub(crate) enum Connector {
    /// List the systems for which the server has a source or a sink
    Types,
    /// Print the JSON Schema of a connector's configuration
    Spec {
        /// Kind of connector
        kind: Kind,
        /// Name of the external system (see `hstream connector types`)
        target: String,
        /// Print a table instead of JSON
        #[arg(long)]
        table: bool,
    },
    /// Check a configuration, or that of a connector, without creating or changing anything
    Test(Subject),
    /// List the streams of a source with their columns and sync modes
    Streams {
        #[command(flatten)]
        subject: Subject,
        /// List the columns of the selected streams with their types
        #[arg(long)]
        columns: bool,
    },
    /// Create a connector and start it
    Create(Create),
    /// List connectors
    List,
    /// Show a connector's state, failure reason, progress, configuration and tables
    Describe(ConnectorName),
    /// Print the log of a connector and its program
    Logs {
        #[command(flatten)]
        connector: ConnectorName,
        #[command(flatten)]
        lines: logs::Lines,
    },
    /// Stop a connector and keep its position
    Pause(ConnectorName),
    /// Restart a connector from its saved position
    Resume(ConnectorName),
    /// Start the next run now, without waiting for the interval or the back-off
    Run(ConnectorName),
    /// Make a source read a stream from the beginning, or a sink export its streams or its view again
    Reset {
        #[command(flatten)]
        connector: ConnectorName,
        /// For a source, the stream's name in it, such as users or public.users; for a sink, one of its streams, or
        /// none to reset all
        stream: Option<String>,
    },
    /// Change a connector's configuration and settings; given fields replace existing ones, and null removes a field
    AlterConfig {
        #[command(flatten)]
        connector: ConnectorName,
        #[command(flatten)]
        configuration: Configuration,
        #[command(flatten)]
        settings: Settings,
    },
    /// Stop and delete a connector; the records that it wrote are kept
    Delete(ConnectorName),
}

/// The direction of a connector.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Kind {
    /// From another system into streams
    Source,
    /// From a stream into another system
    Sink,
}

impl From<Kind> for ConnectorKind {
    fn from(kind: Kind) -> Self {
        match kind {
            Kind::Source => ConnectorKind::Source,
            Kind::Sink => ConnectorKind::Sink,
        }
    }
}

#[derive(Debug, Args)]
pub(crate) struct ConnectorName {
    /// Name of the connector
    name: String,
}

#[derive(Debug, Args)]
pub(crate) struct Create {
    /// Name of the connector: letters, digits, - and _, starting with a letter
    name: String,
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    configuration: Configuration,
    #[command(flatten)]
    settings: Settings,
    /// Return immediately, instead of waiting up to a minute for the first records or for the connector to go idle
    #[arg(long)]
    no_wait: bool,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct Target {
    /// Read from this system into streams
    #[arg(long, value_name = "SYSTEM")]
    source: Option<String>,
    /// Write a stream to this system
    #[arg(long, value_name = "SYSTEM")]
    sink: Option<String>,
}

impl Target {
    fn split(&self) -> (ConnectorKind, &str) {
        match (&self.source, &self.sink) {
            (Some(source), _) => (ConnectorKind::Source, source),
            (None, sink) => (ConnectorKind::Sink, sink.as_deref().unwrap_or_default()),
        }
    }
}

impl Connector {
    pub(crate) async fn run(&self, client: &Client, show: Show) -> Result<ExitCode> {
        match self {
            Connector::Spec { kind, target, table } => {
                let text = client.connector_spec((*kind).into(), target).await?;
                let text = if *table && !show.json { spec::as_table(&text)? } else { spec::indented(&text) };
                print_line(text)?;
                return Ok(ExitCode::SUCCESS);
            }
            Connector::Types => return systems::list(client, show).await,
            Connector::Test(subject) => return subject.test(client, show).await,
            Connector::Streams { subject, columns } => return subject.streams(client, show, *columns).await,
            Connector::Run(ConnectorName { name }) => {
                let started = client.run_connector(name).await?;
                let text = if started { "Started." } else { "A run is already in progress." };
                return show.either(Value::from(started), || text.to_owned());
            }
            Connector::Reset { connector, stream } => {
                let name = &connector.name;
                if stream.is_none() && client.get_connector(name).await?.kind == ConnectorKind::Source {
                    bail!(
                        "{name} is a source: name the stream to reset; `hstream connector streams {name}` lists them"
                    );
                }
                client.reset_connector_stream(name, stream.as_deref().unwrap_or_default()).await?
            }
            Connector::Create(create) => return create.run(client, show).await,
            Connector::List => {
                let connectors = client.list_connectors().await?;
                return show.either(Value::from(connectors.clone()), || list(connectors));
            }
            Connector::Describe(ConnectorName { name }) => {
                let connector = client.get_connector(name).await?;
                let health = health::fetch(client, name).await?;
                let text = describe(&connector) + &health::tables(health.as_ref());
                return show.either(health::as_json(connector, health), || text);
            }
            Connector::Logs { connector, lines } => {
                lines.print(client, &connector.name).await?;
                return Ok(ExitCode::SUCCESS);
            }
            Connector::Pause(ConnectorName { name }) => {
                client.pause_connector(name).await?;
                // The connector is paused, so a failure of this call must not fail the command.
                if let Ok(ConnectorInfo { state, docker_status, .. }) = client.get_connector(name).await
                    && (matches!(state, ConnectorState::Completed | ConnectorState::Failed)
                        || docker_status.contains("keeps its log while"))
                {
                    eprintln!("hstream: {name}: {}", plain(&docker_status));
                }
            }
            Connector::Resume(ConnectorName { name }) => client.resume_connector(name).await?,
            Connector::AlterConfig { connector: ConnectorName { name }, configuration, settings } => {
                let config = configuration.read()?;
                let ConnectorInfo { kind, target, .. } = client.get_connector(name).await?;
                check_fields(client, &kind, &target, settings, config.as_deref()).await?;
                let config = match settings.are_none() {
                    true => {
                        config.context("give --config, --config-path, or a setting such as --interval")?
                    }
                    false => wrapped(client, &kind, &target, settings, config).await?,
                };
                client.alter_connector_config(name, &config).await.map_err(refusal)?;
                health::print_config_warnings(client, name).await;
            }
            Connector::Delete(ConnectorName { name }) => client.delete_connector(name).await?,
        }
        show.either(Value::Null, || "Done.".to_owned())
    }
}

impl Create {
    async fn run(&self, client: &Client, show: Show) -> Result<ExitCode> {
        let (kind, target) = self.target.split();
        let config = self.configuration.read()?;
        progress::print_line(&format!("{}: {target} checks its configuration", self.name));
        let created = self.create(client, kind, target, config).await;
        progress::clear();
        let connector = created?;
        health::print_config_warnings(client, &self.name).await;
        if self.no_wait {
            return show.either(Value::from(connector.clone()), || describe(&connector));
        }
        progress::until_first_records(client, connector, show).await
    }

    async fn create(
        &self,
        client: &Client,
        kind: ConnectorKind,
        target: &str,
        config: Option<String>,
    ) -> Result<ConnectorInfo> {
        let Create { name, settings, .. } = self;
        check_fields(client, &kind, target, settings, config.as_deref()).await?;
        let config = wrapped(client, &kind, target, settings, config).await?;
        client.create_connector(name, kind, target, &config).await.map_err(|error| {
            let advice = match error.kind() {
                ErrorKind::AlreadyExists => format!(
                    "`hstream connector alter-config {name}` changes it, `hstream connector delete {name}` deletes it"
                ),
                ErrorKind::OutcomeUnknown => "`hstream connector list` shows whether it was created".to_owned(),
                _ => return refusal(error),
            };
            let message = format!("{}; {advice}", error.message());
            error.with_message(message).into()
        })
    }
}

fn list(mut connectors: Vec<ConnectorInfo>) -> String {
    connectors.sort_by(|one, other| one.name.cmp(&other.name));
    let rows = connectors.iter().map(|connector| {
        [
            &connector.name,
            connector.kind.name(),
            &connector.target,
            connector.state.name(),
            &connector.docker_status,
        ]
        .map(plain)
    });
    table(["Name", "Type", "System", "State", "Progress"], rows)
}

fn describe(connector: &ConnectorInfo) -> String {
    let offsets = connector.offsets.iter().map(|row| {
        let fields = row.iter().map(|(name, value)| format!("{name}: {}", text_of(value)));
        fields.collect::<Vec<_>>().join(", ")
    });
    let offsets = offsets.collect::<Vec<_>>().join("\n");
    let rows = [
        ("Name", &*connector.name),
        ("Type", connector.kind.name()),
        ("System", &connector.target),
        ("State", connector.state.name()),
        ("Progress", &connector.docker_status),
        ("Offsets", &offsets),
        ("Node", &connector.node),
        ("Program", &connector.image),
        ("Configuration", &connector.config),
    ];
    let said = rows.iter().filter(|(_, value)| !value.is_empty());
    table(["Connector", ""], said.map(|(name, value)| [(*name).to_owned(), plain(value)]))
}

/// Formats a value for display: whole numbers without a fraction, strings without quotes.
fn text_of(value: &Json) -> String {
    match value {
        Json::String(text) => text.clone(),
        other => other.to_string(),
    }
}
