//! [`MetaStore`] on a JetStream key-value bucket.
//!
//! Every node mirrors the whole bucket in memory. A read writes a mark, waits for its delivery and then answers from
//! the mirror. Every write is a compare-and-set on the last sequence of its key or of its guard, and that sequence is
//! the version. docs/decisions/0025 gives the reasons and covers writes whose response is lost.
//!
//! | file | job |
//! | --- | --- |
//! | `state` | shared state |
//! | `bucket` | creates and checks the stream |
//! | `key`, `message` | encode keys and changes |
//! | `mirror` | the in-memory mirror |
//! | `follow` | keeps the mirror up to date |
//! | `health` | reports a deleted bucket and a full account |
//! | `barrier` | read barriers |
//! | `write` | puts and deletes |
//! | `chain` | resolves writes whose response was lost |

mod barrier;
mod bucket;
mod chain;
mod follow;
mod health;
mod key;
mod message;
mod mirror;
mod state;
mod write;

use super::agreement::Replicas;
use super::attempt::AttemptError;
use super::connection::Connection;
use async_nats::HeaderMap;
use async_trait::async_trait;
use bucket::Bucket;
use bytes::Bytes;
use hstream_store::{
    Expect, Guard, MetaStore, MetaWatch, Result, StoreError, Versioned, Written, background,
};
use mirror::Mirror;
use parking_lot::Mutex;
use state::{Barrier, MetaState, WriteEffect};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};
use write::Write;

/// Timeout of the first list, after which opening is retried on a new connection.
const FIRST_LIST_TIMEOUT: Duration = Duration::from_secs(30);

/// The metadata store in a JetStream bucket.
#[derive(Debug)]
pub(super) struct JetStreamMeta {
    meta: Arc<MetaState>,
    replicas: usize,
    closed: CancellationToken,
    _end: DropGuard,
}

impl JetStreamMeta {
    /// Creates the bucket if it is missing, and loads all of it.
    pub(super) async fn open(
        connection: Arc<Connection>,
        replicas: Option<usize>,
    ) -> Result<Arc<JetStreamMeta>, AttemptError> {
        let bucket = Bucket::of(&connection);
        let replicas = bucket.ensure(&connection, replicas).await?;
        // This is not a valid escape sequence, so it cannot collide with a key.
        let mark = format!("{}=mark.{:016x}", bucket.prefix, rand::random::<u64>());
        let mirror = Mirror::new();
        let barrier = Barrier::default();
        let again = Notify::new();
        let replica_set =
            Replicas::new(connection.consumers.clone(), bucket.stream.clone(), connection.timeout());
        let meta = Arc::new(MetaState {
            replica_set,
            connection,
            bucket,
            mirror,
            barrier,
            mark,
            again,
            missing_since: Mutex::default(),
        });
        meta.check_space(replicas).await?;
        let closed = CancellationToken::new();
        let end = closed.clone().drop_guard();
        background::spawn(follow::follow(meta.clone(), closed.clone()));
        let deadline = Instant::now() + FIRST_LIST_TIMEOUT;
        // The slack is known only after the first responses.
        let is_listed =
            meta.mirror.reached(1, deadline).await || meta.mirror.reached(1, deadline + meta.slack()).await;
        if !is_listed {
            return Err(AttemptError::Again("loading the metadata timed out".to_owned()));
        }
        Ok(Arc::new(JetStreamMeta { meta, replicas, closed, _end: end }))
    }

    /// Returns the bucket's replica count.
    pub(super) fn replicas(&self) -> usize {
        self.replicas
    }

    /// Returns the flag that is set when the replicas differ in an answer.
    pub(super) fn is_suspect(&self) -> Arc<AtomicBool> {
        self.meta.replica_set.is_suspect.clone()
    }

    /// Ends calls and watches.
    pub(super) fn close(&self) {
        self.closed.cancel();
        self.meta.mirror.feeds.close();
    }

    async fn unless_closed<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        tokio::select! {
            biased;
            () = self.closed.cancelled() => Err(StoreError::Closed),
            done = work => done,
        }
    }

    /// Reads from the mirror once it reflects all earlier writes.
    async fn read<T>(&self, what: &str, read: impl FnOnce(&Mirror) -> Result<T>) -> Result<T> {
        let deadline = self.meta.deadline();
        self.unless_closed(async {
            let fresh = self.meta.fresh(deadline).await;
            fresh.map_err(|lost| self.meta.unreachable(what, &lost, WriteEffect::Nothing))?;
            read(&self.meta.mirror)
        })
        .await
    }
}

/// Returns the configuration of the metadata stream for this replica count.
pub(super) fn stream_config(connection: &Connection, copies: u32) -> serde_json::Value {
    Bucket::of(connection).config(copies as usize)
}

/// Returns the key of a subject in the metadata of a store, unless the subject is that of a mark.
pub(super) fn key_of(store: &str, subject: &str) -> Option<String> {
    message::key_of(&Bucket::named(store), subject)
}

/// Returns the subject suffix and headers of a value that is restored from a backup.
pub(super) fn as_stored(key: &str, value: &Bytes) -> (String, HeaderMap) {
    // Every stored key can be encoded.
    (key::encode(key).unwrap_or_default(), message::put_back(key, value))
}

#[async_trait]
impl MetaStore for JetStreamMeta {
    async fn get(&self, key: &str) -> Result<Option<Versioned>> {
        self.read(key, |mirror| mirror.get(key)).await
    }

    async fn list(&self, prefix: &str) -> Result<Vec<(String, Versioned)>> {
        self.read(prefix, |mirror| mirror.list(prefix)).await
    }

    async fn put(&self, key: &str, value: Bytes, expect: Expect) -> Result<u64> {
        self.unless_closed(self.meta.change(Write::put(key, value)?, expect)).await
    }

    async fn put_many(&self, values: Vec<(String, Bytes)>, guard: Option<Guard>) -> Result<Written> {
        // The last value of a repeated key wins.
        let values: BTreeMap<String, Bytes> = values.into_iter().collect();
        let writes = values.into_iter().map(|(key, value)| Write::put(&key, value));
        let writes = writes.collect::<Result<Vec<_>>>()?;
        self.unless_closed(self.meta.change_many(writes, guard)).await
    }

    async fn delete(&self, key: &str, expect: Expect) -> Result<()> {
        self.unless_closed(self.meta.change(Write::delete(key)?, expect)).await.map(|_| ())
    }

    fn watch(&self, prefix: &str) -> MetaWatch {
        self.meta.mirror.feeds.watch(prefix)
    }

    async fn settle(&self) -> Result<bool> {
        self.read("waiting for watches", |_| Ok(true)).await
    }
}
