//! The `sub lag`, `sub redrive`, `sub seek` and `sub policy` admin commands, which upstream servers do not have.

use super::output::CommandOutput;
use crate::auth::Right;
use crate::error::Result;
use crate::node::access::Access;
use crate::node::resources::Resources;
use crate::subscription::{MeasuredLag, Policy, PolicyChange, Position, ShardLag};
use clap::Subcommand;
use hstreamdb_proto::api::RecordId;
use hstreamdb_proto::parse::time::{self, Zone};

#[derive(Debug, Subcommand)]
pub(super) enum SubExtension {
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
        to: Position,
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
}

fn position(text: &str) -> std::result::Result<Position, String> {
    let text = text.trim();
    if text.eq_ignore_ascii_case("earliest") {
        return Ok(Position::Earliest);
    }
    if text.eq_ignore_ascii_case("latest") {
        return Ok(Position::Latest);
    }
    // Try times first, because a date also parses as a record id.
    if let Some(time) = time::parse(text, Zone::Utc) {
        let ms = u64::try_from(time?);
        return ms.map(Position::Time).map_err(|_| "no record is from before 1970".to_owned());
    }
    let record = text.parse::<RecordId>().map(Position::Record);
    record.map_err(|_| format!("it must be earliest, latest, {} or a record id", time::SPELLINGS))
}

impl SubExtension {
    pub(super) async fn run(self, node: &Access) -> Result<CommandOutput> {
        let (right, id) = match &self {
            SubExtension::Lag { id, .. } => (Right::Describe, id),
            SubExtension::Redrive { id }
            | SubExtension::Seek { id, .. }
            | SubExtension::Policy { id, .. } => (Right::Read, id),
        };
        let Resources { subscriptions, .. } = node.subscription(right, id)?;
        match self {
            SubExtension::Lag { id, oldest } => Ok(lag_table(subscriptions.measured_lag(&id).await?, oldest)),
            SubExtension::Redrive { id } => {
                // The consumers receive the dead letters as records of their stream, so a redrive is a write.
                let authorise = |dead_letters: &str| {
                    node.subscription(Right::Write, &id)?;
                    node.stream(Right::Read, dead_letters).map(drop)
                };
                let redriven = subscriptions.redrive(&id, authorise).await?;
                let row = [redriven.records.to_string(), redriven.is_complete.to_string()];
                Ok(CommandOutput::table(["Records", "Complete"], [row]))
            }
            SubExtension::Seek { id, to, force } => {
                let first = subscriptions.seek(&id, to, force).await?;
                let rows = first
                    .into_iter()
                    .map(|first| [first.shard_id.to_string(), first.batch_id.to_string(), first.to_string()]);
                // The second column remains for programs written before the third was added.
                Ok(CommandOutput::table(["Shard ID", "First Batch", "First Record"], rows))
            }
            SubExtension::Policy { id, redeliver_on_disconnect, max_deliveries, dead_letter_stream } => {
                let change = PolicyChange { redeliver_on_disconnect, max_deliveries, dead_letter_stream };
                let policy = match change == PolicyChange::default() {
                    true => subscriptions.get(&id)?.policy.clone(),
                    false => subscriptions.set_policy_as(node.caller(), &id, change).await?,
                };
                Ok(policy_table(id, policy))
            }
        }
    }
}

fn lag_table(shards: Vec<MeasuredLag<ShardLag>>, with_oldest: bool) -> CommandOutput {
    let headers =
        ["Shard ID", "Committed", "Delivered", "Tail", "Batches Behind", "Unacked Records", "Records Behind"];
    let headers = headers.into_iter().chain(with_oldest.then_some("Oldest Ms"));
    let headers = headers.chain(["Estimate"]).map(str::to_owned).collect();
    let row = |measured: MeasuredLag<ShardLag>| {
        let ShardLag { shard, committed, delivered, tail, batches, unacked_records, lag } = measured.value;
        let numbers = [shard, committed, delivered, tail, batches, unacked_records, lag.records];
        let oldest = with_oldest.then(|| lag.oldest_ms.map(|ms| ms.to_string()).unwrap_or_default());
        numbers.iter().map(u64::to_string).chain(oldest).chain([measured.is_estimate.to_string()]).collect()
    };
    CommandOutput::Table { headers, rows: shards.into_iter().map(row).collect() }
}

fn policy_table(id: String, policy: Policy) -> CommandOutput {
    let headers = ["Subscription ID", "Redeliver On Disconnect", "Max Deliveries", "Dead Letter Stream"];
    let row = [
        id,
        policy.redeliver_on_disconnect.to_string(),
        policy.max_deliveries.to_string(),
        policy.dead_letter.map(|dead_letter| dead_letter.name).unwrap_or_default(),
    ];
    CommandOutput::table(headers, [row])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_are_parsed_in_every_supported_form() {
        for (text, expected) in [
            ("earliest", Position::Earliest),
            ("LATEST", Position::Latest),
            ("2026-01-31T13:00:00Z", Position::Time(1_769_864_400_000)),
            ("2026-01-31", Position::Time(1_769_817_600_000)),
            ("1769864400000", Position::Time(1_769_864_400_000)),
            ("7-1000000000000000003-2", {
                Position::Record(RecordId {
                    shard_id: 7,
                    batch_id: 1_000_000_000_000_000_003,
                    batch_index: 2,
                })
            }),
        ] {
            assert_eq!(position(text), Ok(expected), "{text}");
        }
        assert!(matches!(position("-2h"), Ok(Position::Time(ms)) if ms > 1_700_000_000_000));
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
