//! The `connector` admin commands.

use super::name::Name;
use super::output::CommandOutput;
use crate::cluster::ownership::Kind;
use crate::error::Result;
use crate::io::{ConnectorInfo, ConnectorStatus as _};
use crate::node_state::access::Access;
use crate::node_state::resources::Resources;
use crate::routing::placement;
use crate::store::now_ms;
use chrono::{DateTime, SecondsFormat, Utc};
use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub(super) enum Connector {
    /// List all connectors
    List,
    /// Show one connector
    Describe(Name),
    /// Resume a connector
    Resume(Name),
    /// Delete a connector
    Delete(Name),
}

const HEADERS: [&str; 7] = ["Connector Name", "Type", "Target", "Task ID", "Status", "CreatedTime", "Node"];

impl Connector {
    /// Returns the connector whose owner must run the command.
    pub(super) fn owned(&self) -> Option<&str> {
        match self {
            Connector::Resume(name) | Connector::Delete(name) => Some(name.as_str()),
            Connector::List | Connector::Describe(_) => None,
        }
    }

    pub(super) async fn run(self, node: &Access) -> Result<CommandOutput> {
        match self {
            Connector::List => {
                Ok(CommandOutput::table(HEADERS, node.visible_connectors().await?.iter().map(row)))
            }
            Connector::Describe(name) => {
                let id = name.as_str();
                let shown = node.connector(id).await?.connectors.get(id).await?;
                let [name, kind, target, task, status, created, node] = row(&shown);
                let config = shown.definition.shown().to_string();
                let row =
                    [name, kind, target, task, status, created, node, shown.status.line(now_ms()), config];
                let [name, kind, target, task, status, created, node] = HEADERS;
                let headers = [name, kind, target, task, status, created, node, "Progress", "Config"];
                Ok(CommandOutput::table(headers, [row]))
            }
            Connector::Resume(name) => {
                let id = name.as_str();
                let Resources { connectors, .. } = node.connector(id).await?;
                connectors.get(id).await?;
                placement::here(node, Kind::Connector, id).await?;
                connectors.resume(id).await?;
                Ok(CommandOutput::ok())
            }
            Connector::Delete(name) => {
                let id = name.as_str();
                let Resources { connectors, .. } = node.connector(id).await?;
                connectors.get(id).await?;
                placement::here(node, Kind::Connector, id).await?;
                connectors.delete(id).await?;
                Ok(CommandOutput::ok())
            }
        }
    }
}

fn row(shown: &ConnectorInfo) -> [String; 7] {
    let definition = &shown.definition;
    let created = i64::try_from(definition.created_ms).ok().and_then(DateTime::<Utc>::from_timestamp_millis);
    [
        definition.name.clone(),
        definition.kind.name().to_owned(),
        definition.type_name().to_owned(),
        definition.task.clone(),
        shown.status.word().to_owned(),
        created.map(|time| time.to_rfc3339_opts(SecondsFormat::Secs, true)).unwrap_or_default(),
        shown.node.map(|node| node.to_string()).unwrap_or_default(),
    ]
}
