//! Warns that a copy of a stream loses the due times, which readers do not receive.

use hstreamdb::Client;
use std::time::Duration;
use tokio::time::timeout;

/// The longest time for which the check delays a command.
const MAX_WAIT: Duration = Duration::from_secs(3);

/// Prints a warning if the stream's first subscription has scheduled records. A failed check prints nothing.
pub(crate) async fn warn_if_scheduled(client: &Client, stream: &str) {
    if let Ok(Some(1..)) = timeout(MAX_WAIT, scheduled_records(client, stream)).await {
        eprintln!(
            "hstream: {stream:?} has scheduled records that are not due yet; their copies have no due time and are delivered immediately"
        );
    }
}

async fn scheduled_records(client: &Client, stream: &str) -> Option<u64> {
    let subscriptions = client.list_subscriptions().await.ok()?;
    let first = subscriptions.iter().find(|subscription| subscription.stream == stream)?;
    Some(client.subscription_status(&first.id).await.ok()?.scheduled_records)
}
