//! `hstream subscription`: manages subscriptions.

use crate::admin::Admin;
use crate::read;
use crate::show::{Show, options};
use anyhow::Result;
use clap::{Args, Subcommand};
use hstreamdb::{Client, Offset, bindings::Value};
use hstreamdb_proto::parse::duration;
use std::process::ExitCode;

#[derive(Debug, Subcommand)]
pub(crate) enum Subscription {
    /// List subscriptions
    List {
        /// Only subscriptions whose id starts with this prefix
        #[arg(long)]
        prefix: Option<String>,
    },
    /// Show a subscription and its position in each shard
    Describe(Id),
    /// Create a subscription
    Create(Create),
    /// Delete a subscription
    Delete {
        #[command(flatten)]
        subscription: Id,
        /// Delete the subscription even if consumers are attached
        #[arg(long, short)]
        force: bool,
    },
    /// List the attached consumers
    Consumers(Id),
    /// Move a subscription to another position, discarding its acknowledgements
    Seek {
        #[command(flatten)]
        subscription: Id,
        /// New position: earliest, latest, -2h, a time such as 2026-01-31T13:00, or a record id (affects only its shard)
        #[arg(long, value_name = "PLACE", allow_hyphen_values = true, value_parser = read::offset)]
        to: Offset,
        /// Seek even if consumers are attached; they reconnect at the new position
        #[arg(long, short)]
        force: bool,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Id {
    /// Id of the subscription
    id: String,
}

#[derive(Debug, Args)]
pub(crate) struct Create {
    #[command(flatten)]
    subscription: Id,
    /// Stream to subscribe to
    #[arg(long)]
    stream: String,
    /// Time until an unacknowledged record is redelivered, such as 10m or a number of seconds
    #[arg(long, value_name = "TIME", default_value = "60", value_parser = duration::seconds)]
    ack_timeout: u32,
    /// Maximum number of unacknowledged records
    #[arg(long, value_name = "NUMBER", default_value_t = 10_000)]
    max_unacked_records: u32,
    /// Start position
    #[arg(long, value_parser = ["earliest", "latest"], default_value = "latest")]
    offset: String,
    /// Redeliver a disconnected consumer's records immediately instead of after the ack timeout
    #[arg(long)]
    redeliver_on_disconnect: bool,
    /// Existing stream for records that reach --max-deliveries
    #[arg(long, value_name = "STREAM", requires = "max_deliveries")]
    dead_letter_stream: Option<String>,
    /// Number of deliveries before a record moves to the dead-letter stream
    #[arg(long, value_name = "NUMBER", requires = "dead_letter_stream")]
    max_deliveries: Option<u32>,
}

impl Subscription {
    pub(crate) async fn run(&self, client: &Client, show: Show) -> Result<ExitCode> {
        let one = |id: &Id| ("subscription", Value::from(id.id.as_str()));
        match self {
            Subscription::List { prefix } => {
                show.call(client, "list_subscriptions", [("prefix", prefix.clone().into())]).await
            }
            Subscription::Describe(id) => show.call(client, "get_subscription", [one(id)]).await,
            Subscription::Create(create) => {
                let options = options([
                    ("ack_timeout_secs", create.ack_timeout.into()),
                    ("max_unacked_records", create.max_unacked_records.into()),
                    ("offset", create.offset.as_str().into()),
                    // Send these options only if they are set, because servers that do not support them reject them.
                    ("redeliver_on_disconnect", create.redeliver_on_disconnect.then_some(true).into()),
                    ("dead_letter_stream", create.dead_letter_stream.clone().into()),
                    ("max_deliveries", create.max_deliveries.into()),
                ]);
                let stream = ("stream", create.stream.as_str().into());
                show.call(
                    client,
                    "create_subscription",
                    [one(&create.subscription), stream, ("options", options)],
                )
                .await
            }
            Subscription::Delete { subscription, force } => {
                let arguments = [one(subscription), ("force", (*force).into())];
                show.call(client, "delete_subscription", arguments).await
            }
            Subscription::Seek { subscription, to, force } => {
                let to = match to {
                    Offset::Earliest => "earliest".to_owned(),
                    Offset::Latest => "latest".to_owned(),
                    Offset::Timestamp(ms) => ms.to_string(),
                    Offset::Record(id) => id.to_string(),
                };
                let words = ["sub", "seek", &subscription.id, "--to", &to];
                Admin::of(words.into_iter().chain(force.then_some("--force"))).run(client, show).await
            }
            Subscription::Consumers(id) => show.call(client, "list_consumers", [one(id)]).await,
        }
    }
}
