//! Logs why records are lost, repeated or not delivered.

use super::deliveries::{Deliveries, Notice};
use super::shared::ConsumerShared;
use crate::client::Client;
use crate::cluster::Cluster;
use crate::spelling::advice;
use std::io::{self, Write as _};
use std::sync::Arc;
use std::time::Duration;
use tracing::subscriber::NoSubscriber;

/// The interval at which a consumer examines its own state. That makes no call.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

impl ConsumerShared {
    pub(super) fn tell(&self, notice: Notice) {
        let (fact, remedy) = match notice {
            Notice::Stuck => return self.stuck.notify_one(),
            Notice::RemovedUnread(count) => (
                format!("retention or a trim has removed at least {} before delivery", records(count)),
                "raise {backlog_duration_secs} of the stream, or set {hold_records} on the subscription",
            ),
            Notice::StartsAfter(count) => (
                format!(
                    "nothing has arrived, because the subscription starts after all that is stored (about {})",
                    records(count)
                ),
                "to include stored records, call {seek_subscription} with earliest, or create it with that {offset}",
            ),
            Notice::NoShard => (
                "this consumer gets no records, because other consumers have all shards".to_owned(),
                "stop those that are not in use; for more workers, use a queue, a {shared} subscription or more shards",
            ),
            Notice::Untaken(count) => (
                format!("consumer {:?} holds {} that the program does not take", self.name(), records(count)),
                "run it, or stop it so that other consumers get its records",
            ),
            Notice::NoAcks(count) => (
                format!(
                    "the program has received {} and acknowledged none, so the next consumer repeats that",
                    records(count)
                ),
                "[call {ack}, or use a handler, which acknowledges when it succeeds]",
            ),
            Notice::KeepsFailing(id, deliveries) => (
                format!("record {id} keeps failing: this is delivery {deliveries}, and there is no limit"),
                "[fix the cause, or set {max_deliveries} and {dead_letter_stream} on the subscription]",
            ),
        };
        // A program that lacks the remedy, as the command line does, gets no warning.
        let remedy = advice(remedy);
        if !remedy.is_empty() {
            self.warn(&format!("{fact}; {remedy}"));
        }
    }

    fn warn(&self, text: &str) {
        if !print_without_subscriber(&self.subscription, text) {
            tracing::warn!(subscription = %self.subscription, "{text}");
        }
    }

    /// Explains why the consumer or its application is idle. Never returns.
    pub(super) async fn watch_idleness(&self, cluster: Cluster) {
        let client = Client { cluster, direct: Arc::default() };
        loop {
            if tokio::time::timeout(CHECK_INTERVAL, self.stuck.notified()).await.is_err() {
                self.with(Deliveries::notice_late_start);
                self.with(Deliveries::notice_untaken);
            } else if let Ok(status) = Box::pin(client.subscription_status(&self.subscription)).await {
                self.warn(&format!(
                    "this consumer is idle although the subscription has a lag. {}",
                    status.summary
                ));
            }
        }
    }
}

/// Writes a line to stderr if the program has no `tracing` subscriber, and returns whether it did.
pub(super) fn print_without_subscriber(subscription: &str, text: &str) -> bool {
    let has_none = tracing::dispatcher::get_default(tracing::Dispatch::is::<NoSubscriber>);
    if has_none {
        // Unlike `eprintln`, this does not panic if stderr is closed.
        let _ = writeln!(io::stderr(), "hstreamdb: subscription {subscription:?}: {text}");
    }
    has_none
}

fn records(count: u64) -> String {
    format!("{count} record{}", if count == 1 { "" } else { "s" })
}
