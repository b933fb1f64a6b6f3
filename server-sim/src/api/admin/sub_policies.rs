//! The `sub policies` admin command, from which clients learn the settings that the upstream messages lack.

use super::output::CommandOutput;
use crate::auth::Right;
use crate::error::Result;
use crate::node::access::Access;
use crate::subscription::{Definition, QueueSettings};
use clap::Args;

const HEADERS: [&str; 7] = [
    "Subscription ID",
    "Redeliver On Disconnect",
    "Max Deliveries",
    "Dead Letter Stream",
    "Backoff Base Ms",
    "Backoff Max Ms",
    "Strict Order",
];

#[derive(Debug, Args)]
pub(super) struct Policies {
    /// Only subscriptions whose id starts with this prefix
    prefix: Option<String>,
    /// Only the subscription whose id is the prefix
    #[arg(long, requires = "prefix")]
    exact: bool,
}

impl Policies {
    pub(super) async fn run(self, node: &Access) -> Result<CommandOutput> {
        let prefix = self.prefix.unwrap_or_default();
        if self.exact {
            let subscriptions = &node.subscription(Right::Describe, &prefix)?.subscriptions;
            let definition = subscriptions.get(&prefix)?;
            let queue = subscriptions.queue_settings(&definition).await?;
            return Ok(CommandOutput::table(HEADERS, [row(&definition, queue)]));
        }
        // List the definitions first, because a creation writes the settings before the definition.
        let visible = node.visible_subscriptions(&prefix);
        let queues = node.as_server().subscriptions.all_queue_settings().await?;
        Ok(CommandOutput::table(
            HEADERS,
            visible.iter().map(|definition| row(definition, queues.of(definition))),
        ))
    }
}

fn row(Definition { id, policy, .. }: &Definition, queue: QueueSettings) -> [String; 7] {
    [
        id.clone(),
        policy.redeliver_on_disconnect.to_string(),
        policy.max_deliveries.to_string(),
        policy.dead_letter.as_ref().map(|stream| stream.name.clone()).unwrap_or_default(),
        queue.backoff_base_ms.to_string(),
        queue.backoff_max_ms.to_string(),
        queue.strict_order.to_string(),
    ]
}
