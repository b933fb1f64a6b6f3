//! The `sub queue` admin command, which shows the back-off and ordering settings of a subscription.

use super::output::CommandOutput;
use crate::auth::Right;
use crate::error::Result;
use crate::node::access::Access;
use clap::Args;

#[derive(Debug, Args)]
pub(super) struct SubQueue {
    /// Subscription id
    id: String,
    /// Milliseconds to wait after a record's first failed attempt; 0 removes the back-off
    #[arg(long)]
    backoff_base_ms: Option<u64>,
    /// The longest wait between two attempts; 0 is ten minutes
    #[arg(long)]
    backoff_max_ms: Option<u64>,
}

impl SubQueue {
    pub(super) async fn run(self, node: &Access) -> Result<CommandOutput> {
        let SubQueue { id, backoff_base_ms, backoff_max_ms } = self;
        let settings = if backoff_base_ms.or(backoff_max_ms).is_some() {
            let subscriptions = &node.subscription(Right::Read, &id)?.subscriptions;
            // The back-off decides how soon a record becomes a dead letter.
            subscriptions.catch_up().await?;
            if let Some(dead_letters) = &subscriptions.get(&id)?.policy.dead_letter {
                node.stream(Right::Write, &dead_letters.name)?;
            }
            subscriptions.set_backoff(&id, backoff_base_ms, backoff_max_ms).await?
        } else {
            let subscriptions = &node.subscription(Right::Describe, &id)?.subscriptions;
            subscriptions.queue_settings(&*subscriptions.get(&id)?).await?
        };
        let headers = ["Subscription ID", "Backoff Base Ms", "Backoff Max Ms", "Strict Order"];
        let (base, max) = (settings.backoff_base_ms.to_string(), settings.backoff_max_ms.to_string());
        Ok(CommandOutput::table(headers, [[id, base, max, settings.strict_order.to_string()]]))
    }
}
