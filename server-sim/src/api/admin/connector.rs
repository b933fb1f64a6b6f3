//! The `connector` admin commands.

use super::super::{cluster, placement};
use super::output::CommandOutput;
use crate::cluster::ownership::Kind;
use crate::error::{Class, Result, ServerError};
use crate::io::{ConnectorInfo, ConnectorStatus as _};
use crate::node::access::Access;
use crate::node::resources::Resources;
use crate::store::now_ms;
use chrono::{DateTime, SecondsFormat, Utc};
use clap::{Args, Subcommand};

#[derive(Debug, Subcommand)]
pub(super) enum Connector {
    /// List all connectors
    List,
    /// Show one connector
    Describe(ConnectorArg),
    /// Resume a connector
    Resume(ConnectorArg),
    /// Delete a connector
    Delete(ConnectorArg),
}

#[derive(Debug, Args)]
pub(super) struct ConnectorArg {
    /// Connector name
    #[arg(short, long)]
    id: String,
}

const HEADERS: [&str; 7] = ["Connector Name", "Type", "Target", "Task ID", "Status", "CreatedTime", "Node"];

impl Connector {
    pub(super) async fn run(self, node: &Access) -> Result<CommandOutput> {
        match self {
            Connector::List => {
                Ok(CommandOutput::table(HEADERS, node.visible_connectors().await?.iter().map(row)))
            }
            Connector::Describe(ConnectorArg { id }) => {
                let shown = node.connector(&id).await?.connectors.get(&id).await?;
                let [name, kind, target, task, status, created, node] = row(&shown);
                let config = shown.definition.shown().to_string();
                let row =
                    [name, kind, target, task, status, created, node, shown.status.line(now_ms()), config];
                let [name, kind, target, task, status, created, node] = HEADERS;
                let headers = [name, kind, target, task, status, created, node, "Progress", "Config"];
                Ok(CommandOutput::table(headers, [row]))
            }
            Connector::Resume(ConnectorArg { id }) => {
                let Resources { connectors, .. } = node.connector(&id).await?;
                connectors.get(&id).await?;
                here(node, &id).await?;
                connectors.resume(&id).await?;
                Ok(CommandOutput::ok())
            }
            Connector::Delete(ConnectorArg { id }) => {
                let Resources { connectors, .. } = node.connector(&id).await?;
                connectors.get(&id).await?;
                here(node, &id).await?;
                connectors.delete(&id).await?;
                Ok(CommandOutput::ok())
            }
        }
    }
}

/// Rejects a connector that another node owns. The error names that node, because clients do not repeat the
/// lookup for admin commands.
async fn here(node: &Access, id: &str) -> Result<()> {
    let owner = placement::owner(node, Kind::Connector, id).await?;
    if owner == node.me() {
        return Ok(());
    }
    let there = cluster::reached(node, owner, None)?;
    let text =
        format!("connector {id} is on node {owner}: send the command to {}:{}", there.host, there.port);
    Err(ServerError::new(Class::WrongServer, text))
}

fn row(shown: &ConnectorInfo) -> [String; 7] {
    let definition = &shown.definition;
    let created = i64::try_from(definition.created_ms).ok().and_then(DateTime::<Utc>::from_timestamp_millis);
    [
        definition.name.clone(),
        definition.kind.name().to_owned(),
        definition.target.clone(),
        definition.task.clone(),
        shown.status.word().to_owned(),
        created.map(|time| time.to_rfc3339_opts(SecondsFormat::Secs, true)).unwrap_or_default(),
        shown.node.map(|node| node.to_string()).unwrap_or_default(),
    ]
}
