//! Returns dead letters to their subscription.
//!
//! The owner copies them to a hidden stream with one shard, and adds that shard to the subscription. Other
//! subscriptions, readers and queries of the stream do not see the copies. A cursor in the dead-letter stream keeps the
//! next redrive from copying them again. It is written last, so a crash can duplicate a dead letter but cannot skip
//! one.
//!
//! | module | purpose |
//! | --- | --- |
//! | `copy` | selects the dead letters and writes their copies |
//! | `count` | counts the dead letters that a redrive would return |
//! | `cursor` | the stored position in the dead-letter stream |
//! | `list`, `retry` | list and search the dead letters, and return or exclude one of them |
//! | `retire` | removes the hidden streams |

mod copy;
mod count;
mod cursor;
mod list;
mod retire;
mod retry;

pub(super) use copy::{origin_of_letter, original_id};

use super::definition::Definition;
use super::entries::{Entry, Phase};
use super::registry::{Subscriptions, in_task};
use crate::error::{Class, Result, ServerError};
use crate::stream::Stream;
use copy::{Copier, Selector};
use cursor::Cursor;
use hstream_cluster::ownership::Claim;
use hstream_store::{FIRST_LSN, Lsn, ReadLimits, ShardId};
use std::collections::btree_map;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tonic::Code;

/// Name prefix of the hidden streams.
const HIDDEN_PREFIX: &str = ".redrive-";
/// Maximum time for which one call copies. It is well below the timeout of clients.
const MAX_COPY_TIME: Duration = Duration::from_secs(10);
/// Limits of one read of the dead-letter stream.
const READ_LIMITS: ReadLimits = ReadLimits { max_batches: 256, max_bytes: 1 << 20 };

/// The result of [`Subscriptions::redrive`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Redriven {
    /// Number of records that returned to the subscription.
    pub records: u64,
    /// Whether the call reached the end of the dead-letter stream. If not, another call continues.
    pub is_complete: bool,
}

impl Subscriptions {
    /// Returns the dead letters of a subscription to it, except those that an earlier call has returned.
    ///
    /// `authorise` receives the name of the dead-letter stream before the stream is read.
    ///
    /// # Errors
    /// Returns [`Class::SubscriptionNotFound`], [`Class::SubscriptionIsDeleting`], [`Class::WrongServer`],
    /// FAILED_PRECONDITION if the subscription has no dead-letter stream, [`Class::StreamNotFound`] if that stream was
    /// deleted, the error of `authorise`, or any store error.
    pub async fn redrive(
        self: &Arc<Self>,
        id: &str,
        authorise: impl FnOnce(&str) -> Result<()>,
    ) -> Result<Redriven> {
        let (entry, claim) = self.to_change(id).await?;
        let dead_letters = self.dead_letter_stream(&entry.definition()).await?;
        authorise(&dead_letters.name)?;
        let this = self.clone();
        in_task(async move { this.redrive_for(MAX_COPY_TIME, &entry, &claim, &dead_letters).await }).await
    }

    /// Returns the stream that currently has the name of the dead-letter stream.
    async fn dead_letter_stream(&self, definition: &Definition) -> Result<Arc<Stream>> {
        let Some(configured) = &definition.policy.dead_letter else {
            let text = format!("subscription {} has no dead-letter stream", definition.id);
            return Err(ServerError::plain(Code::FailedPrecondition, text));
        };
        self.streams.catch_up().await?;
        let found = self.streams.by_name(&configured.name);
        found.ok_or_else(|| ServerError::new(Class::StreamNotFound, configured.name.as_str()))
    }

    /// Copies for about `time`, and at least one chunk. The lock is not held meanwhile, so that consumers can attach.
    pub(super) async fn redrive_for(
        &self,
        time: Duration,
        entry: &Arc<Entry>,
        claim: &Claim,
        dead_letters: &Stream,
    ) -> Result<Redriven> {
        let deadline = Instant::now() + time;
        let definition = entry.definition();
        let before = Cursor::read(&*self.meta, dead_letters.id, &definition.id).await?;
        let shards: Vec<ShardId> = dead_letters.shards.iter().map(|shard| shard.id).collect();
        self.log.catch_up(&shards).await?;
        // Fix the ends first, so that the call does not follow a stream that grows.
        let ends = shards.iter().map(|&shard| Ok((shard, self.log.tail(shard)?)));
        let ends = ends.collect::<Result<Vec<_>>>()?;
        let mut copier =
            Copier::new(&self.streams, Selector::new(&self.streams, &definition, before.clone())?);
        let mut after = before.clone();
        let mut is_complete = true;
        'copying: for (shard, end) in ends {
            while after.next(shard) <= end {
                let from = after.next(shard);
                if after != before && Instant::now() >= deadline {
                    is_complete = false;
                    break 'copying;
                }
                let chunk = self.log.read(shard, from, READ_LIMITS).await?;
                if chunk.next <= from {
                    let text =
                        format!("shard {shard} of the dead-letter stream cannot be read yet; try again");
                    return Err(ServerError::new(Class::ServerNotAvailable, text));
                }
                after.advance(shard, chunk.next);
                copier.add(shard, chunk).await?;
            }
        }
        let (hidden, records) = copier.finish();
        if after != before && !self.commit_redrive(entry, claim, hidden, &before, &after).await? {
            return Ok(Redriven { records: 0, is_complete: false });
        }
        Cursor::remove_unused(&*self.meta, &self.streams).await;
        if records > 0 {
            tracing::info!(
                subscription = definition.id,
                records,
                "dead letters returned to the subscription"
            );
        }
        Ok(Redriven { records, is_complete })
    }

    /// Adds the hidden shard to the subscription and stores the cursor. Returns false if a concurrent redrive came
    /// first.
    ///
    /// [`Subscriptions::retire_redrives`] removes a hidden stream that is left unused.
    async fn commit_redrive(
        &self,
        entry: &Arc<Entry>,
        claim: &Claim,
        hidden: Option<ShardId>,
        before: &Cursor,
        after: &Cursor,
    ) -> Result<bool> {
        let _guard = entry.operation_lock.lock().await;
        self.settled_definition(entry, claim).await?;
        if before.reread(&*self.meta).await? != *before {
            return Ok(false);
        }
        if let Some(shard) = hidden {
            self.add_hidden_shard(entry, claim, shard).await?;
        }
        self.ownership.write(claim, &*self.meta, vec![after.encode()?]).await?;
        Ok(true)
    }

    /// Makes the subscription deliver a hidden shard. The caller must hold the entry's `operation_lock`.
    async fn add_hidden_shard(&self, entry: &Entry, claim: &Claim, shard: ShardId) -> Result<()> {
        // This fails if the copy took so long that its stream was removed as unused.
        let tail = self.log.tail(shard)?;
        let mut extended = Definition::clone(&entry.definition());
        if let btree_map::Entry::Vacant(start) = extended.start.entry(shard) {
            start.insert(FIRST_LSN);
            entry.redefine(extended, &[], &*self.meta, &self.ownership, claim).await?;
        }
        deliver(entry, shard, tail);
        Ok(())
    }

    /// Returns the dead-letter stream and the selector of the dead letters that are left, if both streams exist.
    async fn dead_letter_selector(&self, definition: &Definition) -> Result<Option<(Arc<Stream>, Selector)>> {
        let stream =
            definition.policy.dead_letter.as_ref().and_then(|stream| self.streams.by_name(&stream.name));
        let Some(stream) = stream else { return Ok(None) };
        let cursor = Cursor::read(&*self.meta, stream.id, &definition.id).await?;
        Ok(Selector::new(&self.streams, definition, cursor).ok().map(|selector| (stream, selector)))
    }

    /// Returns the definition once all earlier writes are final. The caller must hold the entry's `operation_lock`.
    pub(super) async fn settled_definition(
        &self,
        entry: &Arc<Entry>,
        claim: &Claim,
    ) -> Result<Arc<Definition>> {
        self.ownership.settle(claim).await?;
        self.entries.catch_up().await?;
        let definition = entry.definition();
        let is_current = self.entry(&definition.id).is_ok_and(|current| Arc::ptr_eq(&current, entry));
        if !is_current || matches!(*entry.phase(), Phase::Deleting) {
            return Err(ServerError::new(Class::SubscriptionIsDeleting, definition.id.clone()));
        }
        Ok(definition)
    }
}

/// Makes a running subscription deliver a hidden shard up to `tail`.
fn deliver(entry: &Entry, shard: ShardId, tail: Lsn) {
    if let Some(live) = entry.live() {
        live.state().add_temporary_shard(shard, tail);
        live.state().tail(shard, tail);
        live.wake.notify_one();
    }
}
