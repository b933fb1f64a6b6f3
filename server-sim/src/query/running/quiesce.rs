//! Suspends all queries of the cluster, so that a backup gets a consistent snapshot of their journals,
//! sources and results.
//!
//! The backup writes a request to the metadata store. Every node watches that key and suspends its queries
//! between two steps. Nodes do not confirm: the backup checks the journals to see whether all queries were
//! suspended.

use crate::query::definitions::versions::fields::JOURNAL_PREFIXES;
use crate::store::{Expect, MetaChange, MetaStore, MetaWatch, ShardId, StoreError, WatchEvent};
use crate::stream::Stream;
use bytes::Bytes;
use hstream_query::QuiesceGate;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep_until, timeout_at};
use tokio_util::sync::CancellationToken;

/// Key of the request. Its value is a random number.
pub(crate) const REQUEST: &str = "query/standstill";
/// Maximum time that queries stay suspended, in case the backup has died.
const MAX_QUIESCE_TIME: Duration = Duration::from_secs(5);
/// Time after a request during which journals are not trimmed. The backup copies them after the snapshot
/// point.
const JOURNAL_RETENTION: Duration = Duration::from_secs(120);

/// Handles quiesce requests until `closed` is cancelled.
pub(crate) async fn follow(mut requests: MetaWatch, quiesce: QuiesceGate, closed: CancellationToken) {
    let mut next = None;
    loop {
        let seen = match next.take() {
            Some(seen) => seen,
            None => tokio::select! {
                () = closed.cancelled() => return,
                seen = requests.next() => match seen {
                    Some(seen) => seen,
                    None => return,
                },
            },
        };
        // The backup detects a missed request from the journals.
        let WatchEvent::Change(MetaChange { value: Some(_), .. }) = seen else { continue };
        let until = Instant::now() + MAX_QUIESCE_TIME;
        let Ok(_still) = timeout_at(until, quiesce.begin(JOURNAL_RETENTION)).await else { continue };
        // The next change withdraws this request.
        tokio::select! {
            () = closed.cancelled() => return,
            seen = requests.next() => next = seen,
            () = sleep_until(until) => {}
        }
    }
}

/// An active request to all nodes to quiesce their queries.
#[derive(Debug)]
pub(crate) struct QuiesceRequest(Arc<dyn MetaStore>);

impl QuiesceRequest {
    /// Asks all nodes to suspend their queries.
    ///
    /// # Errors
    /// Store errors.
    pub async fn new(meta: Arc<dyn MetaStore>) -> Result<QuiesceRequest, StoreError> {
        let number = Bytes::from(rand::random::<u64>().to_string());
        meta.put(REQUEST, number, Expect::Any).await?;
        Ok(QuiesceRequest(meta))
    }

    /// Resumes the queries. Without this call they resume after a few seconds.
    ///
    /// # Errors
    /// Store errors.
    pub async fn withdraw(self) -> Result<(), StoreError> {
        self.0.delete(REQUEST, Expect::Any).await
    }

    /// Returns whether the journals are still untrimmed after a request made at `since`.
    pub fn journals_are_kept(since: Instant) -> bool {
        since.elapsed() < JOURNAL_RETENTION
    }
}

/// Lists the shards of all journals.
///
/// # Errors
/// Store errors.
pub(crate) async fn journals(meta: &dyn MetaStore) -> Result<Vec<ShardId>, StoreError> {
    let mut found = Vec::new();
    for prefix in JOURNAL_PREFIXES {
        found.extend(meta.list(&format!("stream/{prefix}")).await?);
    }
    let streams = found.iter().map(|(key, found)| {
        serde_json::from_slice::<Stream>(&found.value)
            .map_err(|error| StoreError::Corrupt(format!("{key:?} cannot be read: {error}")))
    });
    let streams: Vec<Stream> = streams.collect::<Result<_, _>>()?;
    Ok(streams.iter().flat_map(|stream| stream.shards.iter().map(|shard| shard.id)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::MetaFeeds;
    use crate::store::jetstream::{JetStreamOptions, JetStreamStore};
    use hstream_testkit::nats::Nats;
    use tokio::time::sleep;

    #[tokio::test(start_paused = true)]
    async fn queries_resume_when_the_request_is_withdrawn_or_expires() {
        let (feeds, quiesce) = (MetaFeeds::default(), QuiesceGate::default());
        tokio::spawn(follow(feeds.watch(REQUEST), quiesce.clone(), CancellationToken::new()));
        let publish = |value: Option<&'static str>, version| {
            let value = value.map(|value| Bytes::from_static(value.as_bytes()));
            feeds.publish(&[MetaChange { key: REQUEST.to_owned(), value, version }]);
        };
        let moment = Duration::from_millis(1);
        publish(Some("1"), 1);
        sleep(moment).await;
        let asked = Instant::now();
        // Like a step, this waits until the queries are not suspended.
        drop(quiesce.begin(Duration::ZERO).await);
        assert_eq!(asked.elapsed() + moment, MAX_QUIESCE_TIME);

        publish(Some("2"), 2);
        sleep(moment).await;
        publish(None, 3);
        let asked = Instant::now();
        drop(quiesce.begin(Duration::ZERO).await);
        assert!(asked.elapsed() <= moment, "{:?}", asked.elapsed());
    }

    /// Needs NATS.
    mod system {
        use super::*;

        /// A backup is taken while its request exists, so a restored store contains the request.
        #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
        async fn node_ignores_a_request_made_before_its_start() {
            let url = Nats::shared().unwrap().store_url(&format!("standstill_{}", std::process::id()));
            let open =
                async || JetStreamStore::open(JetStreamOptions::new(url.parse().unwrap())).await.unwrap();
            let backup = open().await;
            QuiesceRequest::new(backup.meta()).await.unwrap();
            let node = open().await;
            let mut requests = node.meta().watch(REQUEST);
            assert!(node.meta().get(REQUEST).await.unwrap().is_some());
            assert_eq!(requests.try_next(), None);
            QuiesceRequest::new(backup.meta()).await.unwrap();
            assert!(matches!(
                requests.next().await,
                Some(WatchEvent::Change(MetaChange { value: Some(_), .. }))
            ));
        }
    }
}
