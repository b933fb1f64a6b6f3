//! What is stored about resources.

use super::answer::Answer;
use super::sub;
use crate::auth::Right;
use crate::cluster::ownership::Kind as Owned;
use crate::error::{Class, Result};
use crate::io::{ConnectorStatus as _, Shown};
use crate::node::access::Access;
use crate::subscription::Definition;
use clap::{Args, Subcommand, ValueEnum};
use std::sync::Arc;

#[derive(Debug, Subcommand)]
pub(super) enum Meta {
    /// Everything of a kind
    List {
        /// The kind
        #[arg(short, long, ignore_case = true)]
        resource: Listed,
    },
    /// One entry
    Get(One),
    /// Where everything is stored
    Info,
    /// The node that a resource was given to
    GetTask(One),
    /// Remove what deleted connectors left
    CleanConnectors,
}

#[derive(Debug, Args)]
pub(super) struct One {
    /// The kind
    #[arg(short, long, ignore_case = true)]
    resource: Kind,
    /// Its id
    #[arg(short, long)]
    id: String,
}

/// Kinds that can be listed.
#[derive(Debug, Clone, Copy, ValueEnum)]
pub(super) enum Listed {
    Subscription,
    QueryInfo,
    ViewInfo,
    QvRelation,
    Connectors,
    ConnectorInfos,
}

/// Kinds that can be asked for one by one.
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
    pub(super) async fn run(self, node: &Access) -> Result<Answer> {
        match self {
            Meta::List { resource } => list(node, resource).await,
            Meta::Get(One { resource: Kind::Subscription, id }) => match subscription(node, &id) {
                Ok(definition) => Ok(sub::describe(node, [definition])),
                Err(error) if error.class() == Some(Class::SubscriptionNotFound) => Ok(Answer::not_found()),
                Err(error) => Err(error),
            },
            Meta::Get(One { resource: Kind::Connector, id }) => {
                let all = node.seen_connectors().await?;
                Ok(found(names(all.iter().filter(|one| one.definition.name == id))))
            }
            Meta::Get(One { resource: Kind::ConnectorInfo, id }) => {
                let all = node.seen_connectors().await?;
                Ok(found(infos(all.iter().filter(|one| one.definition.task == id))))
            }
            // No other kind has entries here.
            Meta::Get(_) => Ok(Answer::not_found()),
            Meta::GetTask(One { resource, id }) => task(node, resource, id).await,
            Meta::Info => {
                node.everything(Right::Describe)?;
                let row = match &node.config.store {
                    Some(store) => ["nats".to_owned(), store.url.to_string()],
                    None => ["file".to_owned(), node.config.data_dir.display().to_string()],
                };
                Ok(Answer::table(["Meta Type", "Connection Info"], [row]))
            }
            Meta::CleanConnectors => {
                node.everything(Right::Manage)?.connectors.clean().await?;
                Ok(Answer::ok())
            }
        }
    }
}

fn subscription(node: &Access, id: &str) -> Result<Arc<Definition>> {
    node.subscription(Right::Describe, id)?.subscriptions.get(id)
}

/// The node that a resource belongs to, once one has begun to serve it. A node that is alone owns everything and stores
/// nothing about that.
async fn task(node: &Access, kind: Kind, id: String) -> Result<Answer> {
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
        Some(owner) => Answer::table(["Resource ID", "Node ID"], [[id, owner.to_string()]]),
        None => Answer::not_found(),
    })
}

async fn list(node: &Access, kind: Listed) -> Result<Answer> {
    Ok(match kind {
        Listed::Subscription => sub::describe(node, node.seen_subscriptions("")),
        Listed::QueryInfo | Listed::ViewInfo => Answer::Plain(String::new()),
        Listed::QvRelation => Answer::table(["Query ID", "View ID"], []),
        Listed::Connectors => names(node.seen_connectors().await?.iter()),
        Listed::ConnectorInfos => infos(node.seen_connectors().await?.iter()),
    })
}

fn names<'a>(connectors: impl Iterator<Item = &'a Shown>) -> Answer {
    let row = |one: &Shown| [one.definition.name.clone(), one.definition.task.clone()];
    Answer::table(["Connector Name", "Task ID"], connectors.map(row))
}

fn infos<'a>(connectors: impl Iterator<Item = &'a Shown>) -> Answer {
    let row = |Shown { definition, status, .. }: &Shown| {
        let (kind, status) = (definition.kind.name().to_owned(), status.word().to_owned());
        [definition.task.clone(), definition.name.clone(), kind, definition.target.clone(), status]
    };
    Answer::table(["Task ID", "Connector Name", "Type", "Target", "Status"], connectors.map(row))
}

/// A table, unless nothing is in it.
fn found(answer: Answer) -> Answer {
    match &answer {
        Answer::Table { rows, .. } if rows.is_empty() => Answer::not_found(),
        _ => answer,
    }
}
