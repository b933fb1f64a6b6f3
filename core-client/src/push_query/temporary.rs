//! Emulates a push query on upstream servers, with a query, a result stream and a subscription.
//!
//! The names use the prefixes of the upstream SQL shell. `hstream-server` removes such a query once its
//! subscription has had no consumer for five minutes, so a consumer stays attached while the rows are in use.
//! That consumer receives nothing. A reader delivers the rows, because a subscription does not preserve order
//! across reconnects.

use super::statement::Statement;
use crate::{
    client::Client,
    cluster::{Cluster, Target, unary},
    error::{ErrorKind, Result},
    lock::Mutex,
    record::RecordId,
    retry::Operation,
};
use hstreamdb_proto::api::{self, ResourceType, SpecialOffset};
use rand::Rng as _;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio_util::sync::CancellationToken;

/// Timeout for stopping the consumer.
const CONSUMER_STOP_TIMEOUT: Duration = Duration::from_secs(1);

/// Interval at which received rows are deleted.
const TRIM_INTERVAL: Duration = Duration::from_secs(3);

/// Random names for the three resources.
#[derive(Debug, Clone)]
pub(super) struct Names {
    pub query: String,
    pub stream: String,
    pub subscription: String,
}

impl Names {
    pub fn new() -> Self {
        let named = |prefix: &str, letters: usize| {
            let mut random = rand::rng();
            let letters = (0..letters).map(|_| random.random_range('a'..='z'));
            prefix.chars().chain(letters).collect()
        };
        Names {
            query: named("cli_generated_", 10),
            stream: named("cli_generated_stream_", 20),
            subscription: named("cli_internal_subscription_", 20),
        }
    }

    fn query(&self) -> Target<'_> {
        Target::Named(ResourceType::ResQuery, &self.query)
    }
}

/// Creates the query, and with it the stream.
///
/// # Errors
/// The server's error for an invalid statement, with its position.
pub(super) async fn create_query(cluster: &Cluster, names: &Names, statement: &Statement) -> Result<()> {
    let request =
        api::CreateQueryRequest { sql: statement.filling(&names.stream), query_name: names.query.clone() };
    // Statements may hold secrets, so errors and spans do not repeat them.
    let created = unary!(cluster, create_query(request), Operation::repeatable("query"), None, names.query());
    ignore_already_exists(created.await).map_err(|error| Statement::adjust_position(error, &names.stream))
}

/// Creates the subscription.
///
/// # Errors
/// The error of the call.
pub(super) async fn create_subscription(cluster: &Cluster, names: &Names) -> Result<()> {
    let request = api::Subscription {
        subscription_id: names.subscription.clone(),
        stream_name: names.stream.clone(),
        ack_timeout_seconds: 600,
        // With this limit the subscription delivers nothing.
        max_unacked_records: 0,
        offset: SpecialOffset::Earliest as i32,
        creation_time: None,
    };
    ignore_already_exists(
        unary!(cluster, create_subscription(request), Operation::repeatable("query"), None).await,
    )
}

/// Keeps a consumer attached until `until` is cancelled. Runs in the background, because some servers respond
/// only with the first record.
pub(super) async fn keep_attached(client: Client, subscription: String, until: CancellationToken) {
    let Some(started) = until.run_until_cancelled(client.consumer(&subscription).start()).await else {
        return;
    };
    match started {
        Ok(consumer) => {
            until.cancelled().await;
            // The consumer has no acknowledgements, so the report is irrelevant.
            let _ = consumer.stop(CONSUMER_STOP_TIMEOUT).await;
        }
        Err(error) => tracing::warn!(%error, "a push query has no consumer; the server may remove it"),
    }
}

/// The last row of each shard that the application has received since the last trim.
pub(super) type Received = Arc<Mutex<BTreeMap<u64, RecordId>>>;

/// Deletes the received rows from the result stream until `until` is cancelled. Otherwise the stream would keep every
/// row for seven days. The batch of the last row stays, because the reader resumes there.
pub(super) async fn trim_received(
    client: Client,
    stream: String,
    received: Received,
    until: CancellationToken,
) {
    let trimming = async {
        loop {
            tokio::time::sleep(TRIM_INTERVAL).await;
            let last: Vec<RecordId> = std::mem::take(&mut *received.lock()).into_values().collect();
            if !last.is_empty()
                && let Err(error) = client.trim_shards(&stream, &last).await
            {
                tracing::debug!(%error, "cannot delete the received rows of a push query");
            }
        }
    };
    until.run_until_cancelled(trimming).await;
}

/// Treats `AlreadyExists` as success: the name is random, so an earlier attempt created the resource.
fn ignore_already_exists<T>(created: Result<T>) -> Result<()> {
    match created {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
        _ => Ok(()),
    }
}

fn ignore_not_found(removed: Result<()>) -> Result<()> {
    match removed {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Removes all three resources. The query is deleted last: while it exists, `hstream-server` completes an
/// interrupted removal.
///
/// # Errors
/// The error of the first removal that failed.
pub(super) async fn remove(cluster: &Cluster, names: &Names) -> Result<()> {
    let operation = Operation::repeatable("close query");
    let Names { query, stream, subscription } = names;
    let of_subscription = async {
        let request = api::DeleteSubscriptionRequest { subscription_id: subscription.clone(), force: true };
        let target = Target::Subscription(subscription);
        ignore_not_found(
            unary!(cluster, delete_subscription(request), operation, Some(subscription), target).await,
        )
    };
    let of_query = async {
        let request = api::TerminateQueryRequest { query_id: query.clone() };
        match unary!(cluster, terminate_query(request), operation, Some(query), names.query()).await {
            // The query has already ended.
            Err(error) if error.kind() == ErrorKind::FailedPrecondition => Ok(()),
            terminated => ignore_not_found(terminated),
        }
    };
    let (of_subscription, of_query) = futures::join!(of_subscription, of_query);
    // The subscription and the running query both block the deletion of the stream.
    of_subscription.and(of_query)?;
    let request =
        api::DeleteStreamRequest { stream_name: stream.clone(), ignore_non_exist: true, force: true };
    ignore_not_found(unary!(cluster, delete_stream(request), operation, Some(stream)).await)?;
    let request = api::DeleteQueryRequest { id: query.clone() };
    ignore_not_found(unary!(cluster, delete_query(request), operation, Some(query), names.query()).await)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_names_are_unique_and_follow_the_upstream_shell() {
        let (one, other) = (Names::new(), Names::new());
        for (name, prefix, letters) in [
            (&one.query, "cli_generated_", 10),
            (&one.stream, "cli_generated_stream_", 20),
            (&one.subscription, "cli_internal_subscription_", 20),
        ] {
            let random = name.strip_prefix(prefix).unwrap();
            assert!(random.len() == letters && random.chars().all(|letter| letter.is_ascii_lowercase()));
        }
        assert!(one.query != other.query && one.stream != other.stream);
    }
}
