//! The `meta` admin commands, which show the stored metadata of resources.

use super::output::CommandOutput;
use super::sub;
use crate::auth::Right;
use crate::cluster::ownership::Kind as Owned;
use crate::error::{Class, Result};
use crate::io::{ConnectorInfo, ConnectorStatus as _};
use crate::node_state::access::Access;
use crate::operations::query::{state, to_json};
use crate::query::QueryDetails;
use crate::subscription::Definition;
use clap::{Args, Subcommand, ValueEnum};
use std::sync::Arc;

#[derive(Debug, Subcommand)]
pub(super) enum Meta {
    /// List all entries of a resource type
    List {
        /// Resource type
        #[arg(short, long, ignore_case = true)]
        resource: ListKind,
    },
    /// Show one entry
    Get(ResourceArg),
    /// Show the location of the metadata store
    Info,
    /// Show the node that a resource is assigned to
    GetTask(ResourceArg),
    /// Remove data left by deleted connectors
    CleanConnectors,
}

#[derive(Debug, Args)]
pub(super) struct ResourceArg {
    /// Resource type
    #[arg(short, long, ignore_case = true)]
    resource: Kind,
    /// Resource id
    #[arg(short, long)]
    id: String,
}

/// Resource types that `meta list` accepts.
#[derive(Debug, Clone, Copy, ValueEnum)]
pub(super) enum ListKind {
    Subscription,
    QueryInfo,
    ViewInfo,
    QvRelation,
    Connectors,
    ConnectorInfos,
}

/// Resource types that `meta get` and `meta get-task` accept.
#[derive(Debug, Clone, Copy, ValueEnum)]
pub(super) enum Kind {
    Subscription,
    QueryInfo,
    QueryStatus,
    ViewInfo,
    QvRelation,
    #[value(alias = "connectors")]
    Connector,
    #[value(alias = "connector-infos")]
    ConnectorInfo,
    Stream,
    Shard,
    ShardReader,
    Query,
    View,
}

impl Meta {
    pub(super) async fn run(self, node: &Access) -> Result<CommandOutput> {
        match self {
            Meta::List { resource } => list(node, resource).await,
            Meta::Get(ResourceArg { resource: Kind::Subscription, id }) => match subscription(node, &id) {
                Ok(definition) => Ok(sub::describe(node, [definition])),
                Err(error) if error.class() == Some(Class::SubscriptionNotFound) => {
                    Ok(CommandOutput::not_found())
                }
                Err(error) => Err(error),
            },
            Meta::Get(ResourceArg { resource: Kind::Connector, id }) => {
                let all = node.visible_connectors().await?;
                Ok(found(names(all.iter().filter(|one| one.definition.name == id))))
            }
            Meta::Get(ResourceArg { resource: Kind::ConnectorInfo, id }) => {
                let all = node.visible_connectors().await?;
                Ok(found(infos(all.iter().filter(|one| one.definition.task == id))))
            }
            Meta::Get(ResourceArg { resource: Kind::QueryInfo, id }) => {
                Ok(found(entries(queries(node, |one| one.definition.id == id).await)))
            }
            Meta::Get(ResourceArg { resource: Kind::QueryStatus, id }) => {
                let row =
                    |one: QueryDetails| [one.definition.id.clone(), state(&one).as_str_name().to_owned()];
                let rows = queries(node, |one| one.definition.id == id).await.into_iter().map(row);
                Ok(found(CommandOutput::table(["Query ID", "Status"], rows)))
            }
            Meta::Get(ResourceArg { resource: Kind::ViewInfo, id }) => {
                let is_named = |one: &QueryDetails| is_view(one) && one.definition.result.name == id;
                Ok(found(entries(queries(node, is_named).await)))
            }
            Meta::Get(ResourceArg { resource: Kind::QvRelation, id }) => {
                Ok(found(relations(queries(node, |one| is_view(one) && one.definition.id == id).await)))
            }
            // No other kind has entries here.
            Meta::Get(_) => Ok(CommandOutput::not_found()),
            Meta::GetTask(ResourceArg { resource, id }) => task(node, resource, id).await,
            Meta::Info => {
                node.everything(Right::Describe)?;
                let row = match &node.config.store {
                    Some(store) => ["nats".to_owned(), store.url.to_string()],
                    None => ["file".to_owned(), node.config.data_dir.display().to_string()],
                };
                Ok(CommandOutput::table(["Meta Type", "Connection Info"], [row]))
            }
            Meta::CleanConnectors => {
                node.everything(Right::Manage)?.connectors.clean().await?;
                Ok(CommandOutput::ok())
            }
        }
    }
}

fn subscription(node: &Access, id: &str) -> Result<Arc<Definition>> {
    node.subscription(Right::Describe, id)?.subscriptions.get(id)
}

/// Returns the stored owner of a resource, which is set when a node first serves it. A standalone node owns
/// everything and stores no owners.
async fn task(node: &Access, kind: Kind, id: String) -> Result<CommandOutput> {
    let kind = match kind {
        Kind::Subscription => Owned::Subscription,
        Kind::ShardReader => Owned::ShardReader,
        Kind::Stream => Owned::Stream,
        Kind::Shard => Owned::Shard,
        Kind::Query | Kind::QueryInfo | Kind::QueryStatus => Owned::Query,
        Kind::View | Kind::ViewInfo | Kind::QvRelation => Owned::View,
        Kind::Connector | Kind::ConnectorInfo => Owned::Connector,
    };
    let owner = node.ownership.stored_owner_of(kind, &id).await?;
    Ok(match owner {
        Some(owner) => CommandOutput::table(["Resource ID", "Node ID"], [[id, owner.to_string()]]),
        None => CommandOutput::not_found(),
    })
}

async fn list(node: &Access, kind: ListKind) -> Result<CommandOutput> {
    Ok(match kind {
        ListKind::Subscription => sub::describe(node, node.visible_subscriptions("")),
        ListKind::QueryInfo => entries(node.visible_queries().await),
        ListKind::ViewInfo => entries(queries(node, is_view).await),
        ListKind::QvRelation => relations(queries(node, is_view).await),
        ListKind::Connectors => names(node.visible_connectors().await?.iter()),
        ListKind::ConnectorInfos => infos(node.visible_connectors().await?.iter()),
    })
}

async fn queries(node: &Access, is_wanted: impl Fn(&QueryDetails) -> bool) -> Vec<QueryDetails> {
    node.visible_queries().await.into_iter().filter(is_wanted).collect()
}

fn is_view(query: &QueryDetails) -> bool {
    query.definition.is_view
}

/// Shows each query as one line of JSON. Upstream servers also answer with plain text.
fn entries(queries: Vec<QueryDetails>) -> CommandOutput {
    CommandOutput::Plain(Vec::from_iter(queries.iter().map(|query| to_json(query).to_string())).join("\n"))
}

fn relations(views: Vec<QueryDetails>) -> CommandOutput {
    let row = |view: &QueryDetails| [view.definition.id.clone(), view.definition.result.name.clone()];
    CommandOutput::table(["Query ID", "View ID"], views.iter().map(row))
}

fn names<'a>(connectors: impl Iterator<Item = &'a ConnectorInfo>) -> CommandOutput {
    let row = |one: &ConnectorInfo| [one.definition.name.clone(), one.definition.task.clone()];
    CommandOutput::table(["Connector Name", "Task ID"], connectors.map(row))
}

fn infos<'a>(connectors: impl Iterator<Item = &'a ConnectorInfo>) -> CommandOutput {
    let row = |ConnectorInfo { definition, status, .. }: &ConnectorInfo| {
        let kind = definition.kind.name().to_owned();
        let status = status.word().to_owned();
        [definition.task.clone(), definition.name.clone(), kind, definition.type_name().to_owned(), status]
    };
    CommandOutput::table(["Task ID", "Connector Name", "Type", "Target", "Status"], connectors.map(row))
}

/// Replaces an empty table or text with "Not Found".
fn found(answer: CommandOutput) -> CommandOutput {
    match &answer {
        CommandOutput::Table { rows, .. } if rows.is_empty() => CommandOutput::not_found(),
        CommandOutput::Plain(text) if text.is_empty() => CommandOutput::not_found(),
        _ => answer,
    }
}
