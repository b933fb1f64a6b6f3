//! The `query` admin commands.

use super::name::Name;
use super::output::CommandOutput;
use crate::error::{Class, Result};
use crate::node_state::access::Access;
use crate::operations::query::{self, state};
use crate::query::QueryDetails;
use clap::Subcommand;
use hstreamdb_proto::api::{ResumeQueryRequest, TaskStatusPb};

#[derive(Debug, Subcommand)]
pub(super) enum Query {
    /// List all queries
    List,
    /// Show whether a query is running
    Status(Name),
    /// Show one query
    Describe(Name),
    /// Resume a query
    Resume(Name),
}

impl Query {
    /// Returns the query whose owner must run the command.
    pub(super) fn owned(&self) -> Option<&str> {
        match self {
            Query::Resume(name) => Some(name.as_str()),
            _ => None,
        }
    }

    pub(super) async fn run(self, node: &Access) -> Result<CommandOutput> {
        match self {
            Query::List => {
                let queries = node.visible_queries().await;
                let rows = queries
                    .iter()
                    .map(|shown| [id(shown), kind(shown), state_name(shown), created(shown), sql(shown)]);
                Ok(CommandOutput::table(["Query ID", "Type", "Status", "CreatedTime", "SQL"], rows))
            }
            Query::Status(name) => match find(node, &name).await {
                Ok(shown) => {
                    let runs = state(&shown) == TaskStatusPb::TaskRunning;
                    let consumer = if runs { "Running" } else { "Closed" }.to_owned();
                    let row = [id(&shown), state_name(&shown), consumer];
                    Ok(CommandOutput::table(["Query ID", "Thread Status", "Consumer Status"], [row]))
                }
                Err(error) if error.class() == Some(Class::QueryNotFound) => {
                    Ok(CommandOutput::Error(format!("query {} is not found", name.as_str())))
                }
                Err(error) => Err(error),
            },
            Query::Describe(name) => {
                let shown = find(node, &name).await?;
                let definition = &shown.definition;
                let sources: Vec<&str> =
                    definition.sources.iter().map(|source| source.name.as_str()).collect();
                let sources = sources.join(", ");
                let result = definition.result.name.clone();
                let headers =
                    ["Query ID", "Type", "Status", "Source ID", "Result ID", "CreatedTime", "Node", "SQL"];
                let row = [
                    id(&shown),
                    kind(&shown),
                    state_name(&shown),
                    sources,
                    result,
                    created(&shown),
                    at(&shown),
                    sql(&shown),
                ];
                Ok(CommandOutput::table(headers, [row]))
            }
            Query::Resume(name) => {
                find(node, &name).await?;
                query::resume(node, ResumeQueryRequest { id: name.as_str().to_owned() }).await?;
                let shown = find(node, &name).await?;
                Ok(CommandOutput::table(
                    ["Query ID", "Status", "Node"],
                    [[id(&shown), state_name(&shown), at(&shown)]],
                ))
            }
        }
    }
}

async fn find(node: &Access, name: &Name) -> Result<QueryDetails> {
    node.visible_query(name.as_str()).await
}

fn id(shown: &QueryDetails) -> String {
    shown.definition.id.clone()
}

fn kind(shown: &QueryDetails) -> String {
    query::kind(&shown.definition).as_str_name().to_owned()
}

fn state_name(shown: &QueryDetails) -> String {
    state(shown).as_str_name().to_owned()
}

fn created(shown: &QueryDetails) -> String {
    (shown.definition.created_ms / 1000).to_string()
}

fn at(shown: &QueryDetails) -> String {
    shown.node.map(|node| node.to_string()).unwrap_or_default()
}

fn sql(shown: &QueryDetails) -> String {
    shown.definition.sql.clone()
}
