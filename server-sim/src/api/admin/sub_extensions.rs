//! The `sub` admin commands that upstream servers do not have. Each converts to and from a management call.

use super::output::CommandOutput;
use crate::auth::Right;
use crate::error::Result;
use crate::node_state::access::Access;
use crate::operations::subscriptions;
use crate::routing::call::Call;
use clap::Subcommand;
use hstreamdb_proto::api::{RecordId, SpecialOffset};
use hstreamdb_proto::management::{self as wire, seek_subscription_request::To};
use hstreamdb_proto::parse::time::{self, Zone};

const ID: &str = "Subscription ID";
const REDELIVERY: [&str; 3] = ["Redeliver On Disconnect", "Max Deliveries", "Dead Letter Stream"];
const QUEUE: [&str; 4] = ["Backoff Base Ms", "Backoff Max Ms", "Strict Order", "Shared"];

#[derive(Debug, Subcommand)]
pub(super) enum SubExtension {
    /// List the redelivery settings of subscriptions
    Policies {
        /// Only subscriptions whose id starts with this prefix
        prefix: Option<String>,
        /// Only the subscription whose id is the prefix
        #[arg(long, requires = "prefix")]
        exact: bool,
    },
    /// Show the lag of a subscription in each shard
    Lag {
        /// Subscription id
        id: String,
        /// Add the append time of the oldest unacknowledged record, in milliseconds since 1970
        #[arg(long)]
        oldest: bool,
    },
    /// Return the dead letters of a subscription to it; repeat the command until it is complete
    Redrive {
        /// Subscription id
        id: String,
    },
    /// Move a subscription to another position, discarding its acknowledgements
    Seek {
        /// Subscription id
        id: String,
        /// earliest, latest, a time such as 2026-01-31T13:00:00Z (UTC by default), milliseconds since 1970, a
        /// relative time such as -2h, or a record id (moves only that record's shard)
        #[arg(long, value_parser = position, allow_hyphen_values = true)]
        to: To,
        /// Seek even if consumers are attached: they are disconnected and reconnect at the new position
        #[arg(short, long)]
        force: bool,
    },
    /// Show the redelivery policy of a subscription, or change the given settings
    Policy {
        /// Subscription id
        id: String,
        /// Whether the unacknowledged records of a disconnected consumer are redelivered immediately
        #[arg(long)]
        redeliver_on_disconnect: Option<bool>,
        /// Maximum deliveries of a record before it goes to the dead-letter stream; 0 removes the limit
        #[arg(long)]
        max_deliveries: Option<u32>,
        /// The dead-letter stream
        #[arg(long)]
        dead_letter_stream: Option<String>,
    },
    /// Show the back-off and ordering settings of a subscription, or change its back-off
    Queue {
        /// Subscription id
        id: String,
        /// Milliseconds to wait after a record's first failed attempt; 0 removes the back-off
        #[arg(long)]
        backoff_base_ms: Option<u64>,
        /// The longest wait between two attempts; 0 is ten minutes
        #[arg(long)]
        backoff_max_ms: Option<u64>,
    },
}

fn position(text: &str) -> std::result::Result<To, String> {
    let text = text.trim();
    if text.eq_ignore_ascii_case("earliest") {
        return Ok(To::SpecialOffset(SpecialOffset::Earliest.into()));
    }
    if text.eq_ignore_ascii_case("latest") {
        return Ok(To::SpecialOffset(SpecialOffset::Latest.into()));
    }
    // Try times first, because a date also parses as a record id.
    if let Some(time) = time::parse(text, Zone::Utc) {
        return match time? {
            ..0 => Err("no record is from before 1970".to_owned()),
            ms => Ok(To::TimeMs(ms)),
        };
    }
    let record = text.parse::<RecordId>().map(To::RecordId);
    record.map_err(|_| format!("it must be earliest, latest, {} or a record id", time::SPELLINGS))
}

impl SubExtension {
    /// Returns the subscription whose owner must run the command.
    pub(super) fn owned(&self) -> Option<&str> {
        match self {
            SubExtension::Policies { .. } | SubExtension::Lag { .. } => None,
            SubExtension::Redrive { id }
            | SubExtension::Seek { id, .. }
            | SubExtension::Policy { id, .. }
            | SubExtension::Queue { id, .. } => Some(id),
        }
    }

    pub(super) async fn run(self, node: &Access) -> Result<CommandOutput> {
        match self {
            SubExtension::Policies { prefix, exact: true } => {
                let request =
                    wire::GetSubscriptionPolicyRequest { subscription_id: prefix.unwrap_or_default() };
                Ok(policies_table(vec![subscriptions::policy(node, request).await?]))
            }
            SubExtension::Policies { prefix, exact: false } => {
                let request = wire::ListSubscriptionPoliciesRequest { prefix: prefix.unwrap_or_default() };
                Ok(policies_table(subscriptions::policies(node, request).await?.policies))
            }
            SubExtension::Lag { id, oldest } => {
                let request = wire::GetSubscriptionLagRequest { subscription_id: id };
                Ok(lag_table(subscriptions::lag(node, &Call::default(), request).await?.shards, oldest))
            }
            SubExtension::Redrive { id } => {
                let request = wire::RedriveSubscriptionRequest { subscription_id: id };
                let redriven = subscriptions::redrive(node, request).await?;
                let row = [redriven.records.to_string(), redriven.is_complete.to_string()];
                Ok(CommandOutput::table(["Records", "Complete"], [row]))
            }
            SubExtension::Seek { id, to, force } => {
                let request = wire::SeekSubscriptionRequest { subscription_id: id, to: Some(to), force };
                let next = subscriptions::seek(node, request).await?.next.into_iter();
                let rows = next
                    .map(|first| [first.shard_id.to_string(), first.batch_id.to_string(), first.to_string()]);
                // The second column remains for programs written before the third was added.
                Ok(CommandOutput::table(["Shard ID", "First Batch", "First Record"], rows))
            }
            SubExtension::Policy { id, redeliver_on_disconnect, max_deliveries, dead_letter_stream } => {
                let request = wire::AlterSubscriptionRequest {
                    subscription_id: id.clone(),
                    redeliver_on_disconnect,
                    max_deliveries,
                    dead_letter_stream,
                    ..Default::default()
                };
                let policy = subscriptions::alter_or_show(node, request, Right::Read).await?;
                Ok(settings_table(
                    REDELIVERY,
                    [(id, redelivery_cells(policy.redelivery.unwrap_or_default()))],
                ))
            }
            SubExtension::Queue { id, backoff_base_ms, backoff_max_ms } => {
                let subscription_id = id.clone();
                let request = wire::AlterSubscriptionRequest {
                    subscription_id,
                    backoff_base_ms,
                    backoff_max_ms,
                    ..Default::default()
                };
                let policy = subscriptions::alter_or_show(node, request, Right::Describe).await?;
                Ok(settings_table(QUEUE, [(id, queue_cells(policy.queue.unwrap_or_default()))]))
            }
        }
    }
}

fn lag_table(shards: Vec<wire::ShardLag>, with_oldest: bool) -> CommandOutput {
    let headers =
        ["Shard ID", "Committed", "Delivered", "Tail", "Batches Behind", "Unacked Records", "Records Behind"];
    let headers = headers.into_iter().chain(with_oldest.then_some("Oldest Ms"));
    let headers = headers.chain(["Estimate"]).map(str::to_owned).collect();
    let row = |lag: wire::ShardLag| {
        let numbers = [
            lag.shard_id,
            lag.committed_batch_id,
            lag.delivered_batch_id,
            lag.tail_batch_id,
            lag.batches,
            lag.unacked_records,
            lag.records,
        ];
        let oldest = with_oldest.then(|| lag.oldest_ms.map(|ms| ms.to_string()).unwrap_or_default());
        numbers.iter().map(u64::to_string).chain(oldest).chain([lag.is_estimate.to_string()]).collect()
    };
    CommandOutput::Table { headers, rows: shards.into_iter().map(row).collect() }
}

/// Builds a table whose first column is the subscription's id.
fn settings_table(
    headers: impl IntoIterator<Item = &'static str>,
    rows: impl IntoIterator<Item = (String, impl IntoIterator<Item = String>)>,
) -> CommandOutput {
    CommandOutput::Table {
        headers: [ID].into_iter().chain(headers).map(str::to_owned).collect(),
        rows: rows.into_iter().map(|(id, cells)| [id].into_iter().chain(cells).collect()).collect(),
    }
}

fn policies_table(policies: Vec<wire::SubscriptionPolicy>) -> CommandOutput {
    let row = |wire::SubscriptionPolicy { subscription_id, redelivery, queue, hold_records }| {
        let redelivery = redelivery_cells(redelivery.unwrap_or_default());
        let queue = queue_cells(queue.unwrap_or_default());
        (subscription_id, redelivery.into_iter().chain(queue).chain([hold_records.to_string()]))
    };
    settings_table(REDELIVERY.into_iter().chain(QUEUE).chain(["Hold Records"]), policies.into_iter().map(row))
}

fn redelivery_cells(policy: wire::RedeliveryPolicy) -> [String; 3] {
    [
        policy.redeliver_on_disconnect.to_string(),
        policy.max_deliveries.to_string(),
        policy.dead_letter_stream.unwrap_or_default(),
    ]
}

fn queue_cells(settings: wire::QueueSettings) -> [String; 4] {
    [
        settings.backoff_base_ms.to_string(),
        settings.backoff_max_ms.to_string(),
        settings.strict_order.to_string(),
        settings.shared.to_string(),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_are_parsed_in_every_supported_form() {
        for (text, expected) in [
            ("earliest", To::SpecialOffset(SpecialOffset::Earliest.into())),
            ("LATEST", To::SpecialOffset(SpecialOffset::Latest.into())),
            ("2026-01-31T13:00:00Z", To::TimeMs(1_769_864_400_000)),
            ("2026-01-31", To::TimeMs(1_769_817_600_000)),
            ("1769864400000", To::TimeMs(1_769_864_400_000)),
            ("7-1000000000000000003-2", {
                To::RecordId(RecordId { shard_id: 7, batch_id: 1_000_000_000_000_000_003, batch_index: 2 })
            }),
        ] {
            assert_eq!(position(text), Ok(expected), "{text}");
        }
        assert!(matches!(position("-2h"), Ok(To::TimeMs(ms)) if ms > 1_700_000_000_000));
        for (text, says) in [
            ("1769864400", "looks like seconds"),
            ("yesterday", "earliest, latest, a time such as"),
            ("-5", "before 1970"),
            ("2026-02-31", "not a time"),
            ("", "a record id"),
        ] {
            let refused = position(text).unwrap_err();
            assert!(refused.contains(says), "{text}: {refused}");
        }
    }
}
