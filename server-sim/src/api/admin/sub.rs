//! The `sub` admin commands.

use super::output::CommandOutput;
use crate::api::subscription as calls;
use crate::auth::Right;
use crate::cluster::ownership::Kind;
use crate::error::{Result, ServerError};
use crate::node_state::access::Access;
use crate::node_state::resources::Resources;
use crate::operations::counts;
use crate::operations::subscription_catalog;
use crate::records::decoder::timestamp;
use crate::routing::forwarding::OwnedCall;
use crate::routing::peer::api_client;
use crate::subscription::Definition;
use clap::{Subcommand, ValueEnum};
use hstream_store::concurrently;
use hstream_streams::status::status;
use hstreamdb_proto::api::{DeleteSubscriptionRequest, SpecialOffset, Subscription};
use std::sync::Arc;
use tonic::metadata::MetadataMap;
use tonic::{Code, Request, Response};

#[derive(Debug, Subcommand)]
pub(super) enum Sub {
    /// List all subscriptions
    List,
    /// Create a subscription
    Create {
        /// Subscription id
        id: String,
        /// Stream to subscribe to
        #[arg(long)]
        stream: String,
        /// Seconds before an unacknowledged record is redelivered
        #[arg(long, default_value_t = 60, allow_negative_numbers = true)]
        ack_timeout: i32,
        /// Maximum number of unacknowledged records
        #[arg(long, default_value_t = 10_000, allow_negative_numbers = true)]
        max_unacked_records: i32,
        /// Start position
        #[arg(long, value_enum, ignore_case = true, default_value_t = Offset::Latest)]
        offset: Offset,
    },
    /// Show one subscription
    Describe {
        /// Subscription id
        id: String,
    },
    /// Delete a subscription
    Delete {
        /// Subscription id
        id: String,
        /// Delete the subscription even if consumers are attached
        #[arg(short, long)]
        force: bool,
    },
    /// List the subscriptions that cannot write dead letters, with the cause and the remedy
    Check,
    /// Delete all subscriptions
    #[command(name = "deleteall")]
    DeleteAll {
        /// Also delete subscriptions that have consumers attached
        #[arg(short, long)]
        force: bool,
    },
}

#[derive(Debug, Clone, Copy, ValueEnum)]
pub(super) enum Offset {
    Earliest,
    Latest,
}

impl Sub {
    /// Returns the subscription whose owner must run the command.
    pub(super) fn owned(&self) -> Option<&str> {
        match self {
            Sub::Delete { id, .. } => Some(id),
            _ => None,
        }
    }

    pub(super) async fn run(self, node: &Access) -> Result<CommandOutput> {
        match self {
            Sub::List => {
                let rows = node.visible_subscriptions("").into_iter().map(|definition| {
                    [
                        definition.id.clone(),
                        node.as_server().subscriptions.stream_name(&definition),
                        created(&definition),
                    ]
                });
                Ok(CommandOutput::table(["Subscription ID", "Stream Name", "CreatedTime"], rows))
            }
            Sub::Create { id, stream, ack_timeout, max_unacked_records, offset } => {
                let offset = match offset {
                    Offset::Earliest => SpecialOffset::Earliest,
                    Offset::Latest => SpecialOffset::Latest,
                };
                let subscription = Subscription {
                    subscription_id: id,
                    stream_name: stream,
                    ack_timeout_seconds: ack_timeout,
                    max_unacked_records,
                    offset: offset as i32,
                    creation_time: None,
                };
                counts::check_subscription(&subscription)?;
                let Resources { subscriptions, .. } = node.consuming(&subscription.stream_name)?;
                calls::create(subscriptions, &MetadataMap::new(), subscription)
                    .await
                    .map(|_| CommandOutput::ok())
            }
            Sub::Check => {
                let checks = node.visible_subscriptions("").into_iter().map(|definition| async move {
                    let problem = node.as_server().subscriptions.dead_letter_problem(&definition).await;
                    problem.map(|problem| problem.map(|problem| [definition.id.clone(), problem]))
                });
                let rows: Vec<_> = concurrently::try_all(checks).await?.into_iter().flatten().collect();
                Ok(CommandOutput::table(["Subscription ID", "Notice"], rows))
            }
            Sub::Describe { id } => {
                let Resources { subscriptions, .. } = node.subscription(Right::Describe, &id)?;
                Ok(describe(node, [subscriptions.get(&id)?]))
            }
            Sub::Delete { id, force } => {
                let request = DeleteSubscriptionRequest { subscription_id: id, force };
                subscription_catalog::delete(node, request).await.map(|()| CommandOutput::ok())
            }
            Sub::DeleteAll { force } => {
                // If one deletion fails, still delete the others.
                let Resources { subscriptions, .. } = node.consuming_everything()?;
                let deletions = subscriptions.with_prefix("").into_iter().map(|definition| async move {
                    let request = DeleteSubscriptionRequest { subscription_id: definition.id.clone(), force };
                    let call = OwnedCall::new(Kind::Subscription, &definition.id, &Request::new(request));
                    let here = subscriptions.delete(&definition.id, force).await.map(Response::new);
                    let send = |channel, request| async move {
                        api_client(channel).delete_subscription(request).await
                    };
                    let deleted = call.forward_if_refused(node, here.map_err(status), send).await;
                    deleted.err().filter(|error| error.code() != Code::NotFound)
                });
                match concurrently::all(deletions).await.into_iter().flatten().next() {
                    Some(error) => Err(ServerError::plain(error.code(), error.message())),
                    None => Ok(CommandOutput::ok()),
                }
            }
        }
    }
}

/// Builds a table with the settings of each subscription.
pub(super) fn describe(
    node: &Access,
    definitions: impl IntoIterator<Item = Arc<Definition>>,
) -> CommandOutput {
    let headers = ["Subscription ID", "Stream Name", "Timeout", "Max Unacked", "CreatedTime", "Sub Offset"];
    let row = |definition: Arc<Definition>| {
        [
            definition.id.clone(),
            node.as_server().subscriptions.stream_name(&definition),
            definition.ack_timeout_secs.to_string(),
            definition.max_unacked.to_string(),
            created(&definition),
            match SpecialOffset::try_from(definition.offset) {
                Ok(offset) => offset.as_str_name().to_owned(),
                Err(_) => definition.offset.to_string(),
            },
        ]
    };
    CommandOutput::table(headers, definitions.into_iter().map(row))
}

/// Formats the creation time of a subscription as RFC 3339.
fn created(definition: &Definition) -> String {
    timestamp(definition.created_ms).to_string()
}
