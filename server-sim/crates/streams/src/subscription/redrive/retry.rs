//! Returns one dead letter to its subscription, or excludes it from redrives.

use super::copy::{Selector, create_hidden_shard};
use super::cursor::Cursor;
use crate::error::{Code, Result, ServerError};
use crate::stream::Stream;
use crate::subscription::entries::Entry;
use crate::subscription::part::Part;
use crate::subscription::registry::{Subscriptions, in_task};
use hstream_cluster::ownership::Claim;
use hstream_records::decoder::Unpacked;
use hstream_records::encoder::Batch;
use hstreamdb_proto::api::RecordId;
use std::sync::Arc;

impl Subscriptions {
    /// Returns the dead letter with this id to its subscription, and returns the id of the copy.
    ///
    /// # Errors
    /// NOT_FOUND if the subscription has no such dead letter, FAILED_PRECONDITION if it has been returned before, and
    /// the errors of [`Subscriptions::redrive`].
    pub(in crate::subscription) async fn retry_letter(
        self: &Arc<Self>,
        id: &str,
        letter: RecordId,
        authorise: impl FnOnce(&str) -> Result<()>,
    ) -> Result<RecordId> {
        let (entry, claim) = self.to_change(id).await?;
        let dead_letters = self.dead_letter_stream(&entry.definition()).await?;
        authorise(&dead_letters.name)?;
        let this = self.clone();
        in_task(async move { this.retry_now(&entry, &claim, &dead_letters, letter).await }).await
    }

    /// Excludes dead letters from redrives. Returns false, and changes nothing, if one of them has returned.
    pub(in crate::subscription) async fn exclude_letters(
        self: &Arc<Self>,
        id: &str,
        letters: Vec<RecordId>,
    ) -> Result<bool> {
        let (entry, claim) = self.to_change(id).await?;
        let dead_letters = self.dead_letter_stream(&entry.definition()).await?;
        let this = self.clone();
        in_task(async move {
            let _guard = entry.operation_lock.lock().await;
            let definition = this.settled_definition(&entry, &claim).await?;
            let cursor = Cursor::read(&*this.meta, dead_letters.id, &definition.id).await?;
            if letters.iter().any(|letter| cursor.has_returned(*letter)) {
                return Ok(false);
            }
            let mark = cursor.encode_retried(&letters, &*this.log)?;
            this.ownership.write(&claim, &*this.meta, vec![mark]).await.map_err(|error| {
                let text = format!(
                    "the dead job may have been cancelled; repeat the call: {}",
                    ServerError::from(error)
                );
                ServerError::plain(Code::Unavailable, text)
            })?;
            Ok(true)
        })
        .await
    }

    async fn retry_now(
        &self,
        entry: &Arc<Entry>,
        claim: &Claim,
        dead_letters: &Stream,
        id: RecordId,
    ) -> Result<RecordId> {
        let _guard = entry.operation_lock.lock().await;
        let definition = self.settled_definition(entry, claim).await?;
        let unknown = || {
            let text = format!(
                "{} has no dead letter {id}; use an id from the list of its dead jobs",
                definition.id
            );
            ServerError::plain(Code::NotFound, text)
        };
        dead_letters.shard(id.shard_id).ok_or_else(unknown)?;
        let stored = self.batch_of_job(id).await?.ok_or_else(unknown)?;
        let cursor = Cursor::read(&*self.meta, dead_letters.id, &definition.id).await?;
        if cursor.has_returned(id) {
            let text = format!("dead letter {id} has already been retried or cancelled");
            return Err(ServerError::plain(Code::FailedPrecondition, text));
        }
        let mark = cursor.encode_retried(&[id], &*self.log)?;
        let selector = Selector::new(&self.streams, &definition, cursor)?;
        let unpacked = Unpacked::open_aside(stored).await.map_err(|_| unknown())?;
        let letter =
            selector.letters(id.shard_id, Part::of(id), &unpacked).next().filter(|letter| letter.id == id);
        let mut batch = Batch::default();
        batch.push(&letter.ok_or_else(unknown)?.copy);
        let batch =
            batch.compressed(unpacked.kind()).map_err(|reason| ServerError::plain(Code::Internal, reason))?;
        // Retries share a hidden shard, so their number does not multiply the streams.
        let shard = match definition.start.keys().rfind(|shard| self.streams.hides(**shard)) {
            Some(shard) => *shard,
            None => create_hidden_shard(&self.streams, &selector.source).await?,
        };
        let appended = self.streams.uncounted_log().append(shard, batch).await?;
        let committed = async {
            self.add_hidden_shard(entry, claim, shard).await?;
            Ok::<_, ServerError>(self.ownership.write(claim, &*self.meta, vec![mark]).await?)
        };
        committed.await.map_err(|error| {
            let text = format!("dead letter {id} may have been retried, and may still be listed: {error}");
            ServerError::plain(Code::Unavailable, text)
        })?;
        Ok(Part::start_of(appended.lsn).id(shard))
    }
}
