//! `hstream subscription`: manages subscriptions.

use crate::read;
use crate::retries::{Retries, milliseconds};
use crate::show::{Show, options};
use crate::table::table;
use crate::text::plain;
use anyhow::Result;
use chrono::{DateTime, SecondsFormat};
use clap::{Args, Subcommand};
use hstreamdb::admin::{SubscriptionLag, SubscriptionStatus};
use hstreamdb::{Client, Offset, RecordId, bindings::Value};
use hstreamdb_proto::parse::duration;
use serde_json::{Value as Json, json};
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
    /// Create a subscription unless it exists
    #[command(
        after_help = "For an existing subscription, another stream, order or sharing is an error, and other \
                            differences give a warning."
    )]
    Create(Create),
    /// Change the settings; all but the sharing and the order can change while consumers run
    #[command(after_help = "--backoff-max 0s selects 10m.")]
    Alter(Alter),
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
    /// Show how many records are not acknowledged yet, and the oldest of them
    Lag(Id),
    /// Say why a subscription is stuck
    Status(Id),
    /// Return the dead letters of a subscription to it
    Redrive(Id),
    /// Move a subscription to another position, discarding its acknowledgements
    Seek {
        #[command(flatten)]
        subscription: Id,
        /// New position: earliest, latest, -2h, a time such as 2026-01-31T13:00, or a record id (affects only its
        /// shard)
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
    /// Time until an unacknowledged record is redelivered, such as 10m or a number of seconds [default: 10m]
    #[arg(long, value_name = "TIME", value_parser = duration::seconds)]
    ack_timeout: Option<u32>,
    /// Maximum number of unacknowledged records [default: 10000]
    #[arg(long, value_name = "NUMBER")]
    max_unacked_records: Option<u32>,
    /// Start position [default: earliest]
    #[arg(long, value_parser = ["earliest", "latest"])]
    offset: Option<String>,
    /// Redeliver a disconnected consumer's records immediately instead of after the ack timeout
    #[arg(long)]
    redeliver_on_disconnect: bool,
    /// Existing stream for records that are rejected or reach --max-deliveries
    #[arg(long, value_name = "STREAM")]
    dead_letter_stream: Option<String>,
    /// Number of deliveries before a record moves to the dead-letter stream
    #[arg(long, value_name = "NUMBER", requires = "dead_letter_stream")]
    max_deliveries: Option<u32>,
    /// Delay before a failed record is redelivered, such as 500ms or 10s; it doubles with each failure
    #[arg(long, value_name = "TIME", value_parser = milliseconds)]
    backoff_base: Option<u32>,
    /// Maximum delay before a redelivery [default: 10m]
    #[arg(long, value_name = "TIME", value_parser = milliseconds, requires = "backoff_base")]
    backoff_max: Option<u32>,
    /// Whether a record waits for the earlier records of its key [default: key, or none with --shared]
    #[arg(long, value_parser = ["key", "none"])]
    order: Option<String>,
    /// Deliver one record of a key at a time, also to upstream's consumers
    #[arg(long)]
    strict_order: bool,
    /// Let all consumers share every shard, instead of assigning each shard to one consumer
    #[arg(long)]
    shared: bool,
    /// Keep the stream's records until they are acknowledged, beyond its retention time and size limit
    #[arg(long)]
    hold_records: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Alter {
    #[command(flatten)]
    subscription: Id,
    #[command(flatten)]
    settings: Settings,
}

#[derive(Debug, Args)]
// With a flattened field, clap does not fill the group.
#[group(required = true, multiple = true, args = [
    "ack_timeout", "max_unacked_records", "redeliver_on_disconnect", "dead_letter_stream", "max_deliveries",
    "backoff_base", "backoff_max", "hold_records", "backoff_on_lost_worker", "shared", "order", "strict_order",
])]
struct Settings {
    /// Time until an unacknowledged record is redelivered, such as 10m or a number of seconds
    #[arg(long, value_name = "TIME", value_parser = duration::seconds)]
    ack_timeout: Option<u32>,
    /// Maximum number of unacknowledged records; 0 suspends delivery
    #[arg(long, value_name = "NUMBER")]
    max_unacked_records: Option<u32>,
    /// Whether a disconnected consumer's records are redelivered immediately instead of after the ack timeout
    #[arg(long, value_name = "BOOL")]
    redeliver_on_disconnect: Option<bool>,
    /// Existing stream for records that are rejected or reach --max-deliveries
    #[arg(long, value_name = "STREAM")]
    dead_letter_stream: Option<String>,
    #[command(flatten)]
    retries: Retries,
    /// Whether the stream keeps its records until they are acknowledged, beyond its retention time and size limit
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    hold_records: Option<bool>,
    /// Whether all consumers share every shard; add --order key or --order none
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    shared: Option<bool>,
    /// Whether a record waits for the earlier records of its key
    #[arg(long, value_parser = ["key", "none"])]
    order: Option<String>,
    /// Deliver one record of a key at a time, also to upstream's consumers
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    strict_order: Option<bool>,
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
                    ("offset", create.offset.clone().into()),
                    // Send these options only if they are set, because servers that do not support them reject them.
                    ("redeliver_on_disconnect", create.redeliver_on_disconnect.then_some(true).into()),
                    ("dead_letter_stream", create.dead_letter_stream.clone().into()),
                    ("max_deliveries", create.max_deliveries.into()),
                    ("backoff_base_ms", create.backoff_base.into()),
                    ("backoff_max_ms", create.backoff_max.into()),
                    ("order", create.order.clone().into()),
                    ("strict_order", create.strict_order.then_some(true).into()),
                    ("shared", create.shared.then_some(true).into()),
                    ("hold_records", create.hold_records.then_some(true).into()),
                ]);
                let stream = ("stream", create.stream.as_str().into());
                show.call(
                    client,
                    "create_subscription",
                    [one(&create.subscription), stream, ("options", options)],
                )
                .await
            }
            Subscription::Alter(Alter { subscription, settings }) => {
                let arguments = [
                    one(subscription),
                    ("ack_timeout_secs", settings.ack_timeout.into()),
                    ("max_unacked_records", settings.max_unacked_records.into()),
                    ("redeliver_on_disconnect", settings.redeliver_on_disconnect.into()),
                    ("dead_letter_stream", settings.dead_letter_stream.clone().into()),
                    ("hold_records", settings.hold_records.into()),
                    ("shared", settings.shared.into()),
                    ("order", settings.order.clone().into()),
                    ("strict_order", settings.strict_order.into()),
                ];
                show.call(
                    client,
                    "alter_subscription",
                    arguments.into_iter().chain(settings.retries.arguments()),
                )
                .await
            }
            Subscription::Status(Id { id }) => {
                let status = client.subscription_status(id).await?;
                show.either(Value::from(status.clone()), || status_text(&status))
            }
            Subscription::Delete { subscription, force } => {
                let arguments = [one(subscription), ("force", (*force).into())];
                show.call(client, "delete_subscription", arguments).await
            }
            Subscription::Seek { subscription, to, force } => {
                show_positions(&client.seek_subscription(&subscription.id, *to, *force).await?, show)
            }
            Subscription::Lag(Id { id }) => {
                let lag = client.subscription_lag(id).await?;
                show.either(Value::from(lag.clone()), || lag_table(&lag))
            }
            Subscription::Redrive(Id { id }) => {
                let records = client.redrive_subscription(id).await?;
                let noun = if records == 1 { "record" } else { "records" };
                show.either(json!({ "records": records }), || format!("{records} {noun} returned to {id}"))
            }
            Subscription::Consumers(id) => show.call(client, "list_consumers", [one(id)]).await,
        }
    }
}

/// Prints the result of a seek.
fn show_positions(next: &[RecordId], show: Show) -> Result<ExitCode> {
    let object = |id: &RecordId| {
        let shard = id.shard_id.to_string();
        let batch = id.batch_id.to_string();
        json!({ "shard_id": shard, "first_batch": batch, "first_record": id.to_string() })
    };
    let rows = next.iter().map(|id| [id.shard_id.to_string(), id.to_string()]);
    show.either(next.iter().map(object).collect::<Json>(), || table(["Shard ID", "First Record"], rows))
}

/// Draws one row per shard, and one with the totals. A tilde marks estimates.
fn lag_table(lag: &SubscriptionLag) -> String {
    let row = |name: String, records: u64, unacked: u64, oldest_ms: Option<i64>, is_estimate: bool| {
        let mark = if is_estimate { "~" } else { "" };
        let oldest = oldest_ms.and_then(DateTime::from_timestamp_millis);
        let oldest = oldest.map(|time| format!("{mark}{}", time.to_rfc3339_opts(SecondsFormat::Secs, true)));
        [name, format!("{mark}{records}"), unacked.to_string(), oldest.unwrap_or_default()]
    };
    let shards = lag.shards.iter();
    let shards = shards.map(|shard| {
        row(
            shard.shard_id.to_string(),
            shard.records,
            shard.unacked_records,
            shard.oldest_ms,
            shard.is_estimate,
        )
    });
    let total = row("total".to_owned(), lag.records, lag.unacked_records, lag.oldest_ms, lag.is_estimate);
    table(["Shard ID", "Records", "Unacked Records", "Oldest"], shards.chain([total]))
}

/// Writes the summary, and a table of the numbers and the blocking record. A tilde marks estimates.
pub(crate) fn status_text(status: &SubscriptionStatus) -> String {
    let number = |records: u64| Some(format!("{}{records}", if status.is_estimate { "~" } else { "" }));
    let time = |ms: Option<i64>| {
        Some(DateTime::from_timestamp_millis(ms?)?.to_rfc3339_opts(SecondsFormat::Secs, true))
    };
    let positive = |count: u32| (count > 0).then(|| count.to_string());
    let mut rows = vec![
        ("Consumers", Some(status.consumers.to_string())),
        ("  Without a Shard", positive(status.consumers_without_shard)),
        ("In Flight", number(status.in_flight_records)),
        ("Waiting", number(status.waiting_records)),
        ("Delayed", number(status.delayed_records)),
        ("Failing", number(status.failing_records).filter(|_| status.failing_records > 0)),
        ("Next Due", time(status.next_due_ms)),
        ("Scheduled", number(status.scheduled_records).filter(|_| status.scheduled_records > 0)),
        ("Next Scheduled", time(status.next_scheduled_ms)),
        ("Held Back", number(status.held_back_records)),
        ("Rejected", number(status.rejected_records)),
        ("Dead Letters", number(status.dead_letters)),
    ];
    if status.removed_unread_records > 0 {
        let bound = if status.is_removed_unread_lower_bound { "at least " } else { "" };
        rows.push(("Removed Unread", Some(format!("{bound}{}", status.removed_unread_records))));
    }
    for (title, record) in
        [("Blocking Record", &status.blocking_record), ("Crashing Record", &status.crashing_record)]
    {
        let Some(record) = record else { continue };
        rows.extend([
            (title, Some(record.id.to_string())),
            ("  Key", record.key.as_ref().map(|key| format!("{key:?}"))),
            ("  State", Some(record.state.clone())),
            ("  Attempts", Some(record.attempts.to_string())),
            ("  Last Error", record.last_error.as_ref().map(|error| format!("{error:?}"))),
            ("  Consumer", record.consumer.as_ref().map(|name| name.escape_debug().to_string())),
            ("  Due", time(record.due_ms)),
        ]);
    }
    rows.push(("  Lost Workers", positive(status.lost_workers)));
    let rows = rows.into_iter().filter_map(|(name, value)| Some([name.to_owned(), value?]));
    format!("{}\n{}", plain(&status.summary), table(["Name", "Value"], rows))
}
