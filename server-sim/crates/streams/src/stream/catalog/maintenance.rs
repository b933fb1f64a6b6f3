//! The periodic task that enforces retention, completes interrupted changes and warns about too few replicas.

use super::super::index::Named;
use super::super::{ReplicaWarning, StreamId};
use super::Streams;
use super::changes::shard_retention;
use crate::error::{Class, Result};
use futures::StreamExt as _;
use hstream_store::{ShardId, background};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Interval between two rounds. A stream can exceed its size limit by what is appended in this time.
const INTERVAL: Duration = Duration::from_secs(5);
/// One round in this many also checks the age of records, the replicas, and the streams whose size has not changed.
const FULL_ROUND_PERIOD: u64 = 12;
/// Maximum number of streams processed concurrently.
const MAX_CONCURRENT_STREAMS: usize = 8;

/// The size limit and the size of each altered stream in the last round, or `None` if the round failed for it.
type CheckedSizes = HashMap<StreamId, Option<(u64, u64)>>;

impl Streams {
    /// Starts the maintenance task, which runs until `stop` is cancelled or the catalog is dropped.
    pub fn start_maintenance(self: &Arc<Self>, stop: CancellationToken) {
        let streams = Arc::downgrade(self);
        background::spawn(
            stop.clone().run_until_cancelled_owned(Streams::keep_maintaining_keys(streams.clone())),
        );
        let rounds = async move {
            let mut checked = CheckedSizes::new();
            let mut warned = BTreeSet::new();
            for round in 0_u64.. {
                let Some(streams) = streams.upgrade() else { return };
                if round % FULL_ROUND_PERIOD == 0 {
                    checked.retain(|_, state| state.is_none());
                    let warning = streams.replicas_below_default(|_| true);
                    if let Some(warning) = warning.filter(|warning| !warning.streams.is_subset(&warned)) {
                        tracing::warn!("{}", warning.text);
                        warned = warning.streams;
                    }
                }
                if let Err(error) = streams.prepare_holds().await
                    && round % FULL_ROUND_PERIOD == 0
                {
                    tracing::warn!(%error, "cannot stop the expiry of held records; retrying");
                }
                checked = streams.maintain(&checked).await;
                if round % FULL_ROUND_PERIOD == FULL_ROUND_PERIOD - 1 {
                    streams.remove_expired().await;
                }
                drop(streams);
                tokio::time::sleep(INTERVAL).await;
            }
        };
        background::spawn(async move { stop.run_until_cancelled(rounds).await });
    }

    /// Returns a warning about the streams that `is_seen` accepts and that have fewer replicas than the default.
    pub fn replicas_below_default(&self, is_seen: impl Fn(&str) -> bool) -> Option<ReplicaWarning> {
        let default = self.default_replicas();
        if default <= 1 {
            return None;
        }
        let mut streams = self.with_prefix("");
        streams.retain(|stream| {
            is_seen(&stream.name) && self.replicas(stream).is_some_and(|count| count < default)
        });
        ReplicaWarning::below_default(streams.iter().map(|stream| stream.name.clone()).collect(), default)
    }

    /// Runs one round.
    pub(super) async fn maintain(&self, checked: &CheckedSizes) -> CheckedSizes {
        if self.log.max_replicas() > 1 {
            self.record_all_replicas().await;
        }
        let altered = self.read().altered();
        if altered.is_empty() {
            return CheckedSizes::new();
        }
        let retentions = &self.shard_retentions();
        let rounds = futures::stream::iter(altered).map(|named| async move {
            let last = checked.get(&named.stream.id).copied();
            let outcome = self.maintain_stream(&named, retentions, last.flatten()).await;
            if let Err(error) = &outcome
                && last != Some(None)
                && error.class() != Some(Class::ShardNotFound)
            {
                tracing::warn!(stream = named.stream.name, %error, "cannot enforce the retention; retrying");
            }
            (named.stream.id, outcome.ok())
        });
        rounds.buffer_unordered(MAX_CONCURRENT_STREAMS).collect().await
    }

    /// Removes the expired records that the store keeps because their stream has or had a holder.
    pub(super) async fn remove_expired(&self) {
        let retentions = self.shard_retentions();
        let mut streams: Vec<_> =
            self.read().all().filter(|stream| stream.backlog_secs > 0).cloned().collect();
        streams.retain(|stream| stream.shards.iter().any(|shard| retentions.get(&shard.id) == Some(&0)));
        let rounds = futures::stream::iter(streams).map(|stream| async move {
            if let Err(error) = self.enforce_age(&stream).await
                && error.class() != Some(Class::ShardNotFound)
            {
                tracing::warn!(stream = stream.name, %error, "cannot remove expired records; retrying");
            }
        });
        rounds.buffer_unordered(MAX_CONCURRENT_STREAMS).collect().await
    }

    async fn maintain_stream(
        &self,
        named: &Named,
        retentions: &HashMap<ShardId, u32>,
        checked: Option<(u64, u64)>,
    ) -> Result<(u64, u64)> {
        let stream = &named.stream;
        let (wanted, _) = shard_retention(named);
        if stream.shards.iter().any(|shard| retentions.get(&shard.id).is_some_and(|secs| *secs != wanted)) {
            // If the entry is stale, the log ignores its revision.
            self.apply_retention(named).await?;
        }
        self.enforce_size(stream, checked).await
    }
}
