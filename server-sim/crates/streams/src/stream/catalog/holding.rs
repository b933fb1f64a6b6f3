//! Prepares streams for holds, and finds their holders.
//!
//! The store knows nothing about holds. The first hold makes the retention of a stream's shards unlimited, and from
//! then on the nodes remove the expired records.

use super::super::holds::reader::{ListedReader, Positions, Reader, ReaderCatalog, processed};
use super::super::holds::status::{Holder, StreamHolds};
use super::super::index::{Altered, Held};
use super::super::{Stream, StreamId};
use super::{NewStream, Streams, not_found, shard_ids};
use crate::error::{Class, Result, ServerError};
use futures::future::{BoxFuture, FutureExt as _};
use hstream_records::Schema;
use hstream_store::{Lsn, Measured, ReadLimits, ShardId, concurrently};
use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Weak};

/// The revision of the unlimited retention of a held shard. No change overrides it, even from an earlier release.
pub(super) const HELD_REVISION: u64 = u64::MAX;
pub(super) const ONE_BATCH: ReadLimits = ReadLimits { max_batches: 1, max_bytes: 0 };

/// A holder and its durable positions.
pub(super) struct Hold {
    pub(super) holder: ListedReader,
    pub(super) positions: Positions,
}

/// Returns the last LSN of a shard that no reader holds.
pub(super) fn released(holds: &[Hold], shard: ShardId) -> Lsn {
    holds.iter().map(|hold| processed(&hold.positions, shard)).min().unwrap_or(Lsn::MAX)
}

fn holders_of(stream: StreamId, mut readers: Vec<ListedReader>) -> Vec<ListedReader> {
    readers.retain(|listed| listed.reader.held.contains(&stream));
    readers.sort_unstable_by(|one, other| one.reader.id.cmp(&other.reader.id));
    readers
}

impl Streams {
    /// Registers a type of readers. Call this before the node trims anything.
    pub fn add_readers(&self, catalog: Weak<dyn ReaderCatalog>) {
        self.readers.add(catalog);
    }

    /// Returns the readers of all types that this node knows.
    pub fn readers(&self) -> Vec<Reader> {
        self.readers.known().into_iter().map(|listed| listed.reader).collect()
    }

    fn held(&self, stream: &Stream) -> Option<Held> {
        self.read().entry(&stream.name).filter(|named| named.stream.id == stream.id)?.altered?.held
    }

    /// Like [`Streams::create_with_window`], for a stream that is about to get a holder. None of its records has a TTL.
    ///
    /// # Errors
    /// Those of [`Streams::create`].
    pub async fn create_held(
        &self,
        new: NewStream,
        idempotency_window_secs: Option<u32>,
        schema: Option<Arc<Schema>>,
    ) -> Result<Arc<Stream>> {
        self.check_window(idempotency_window_secs, new.backlog_secs)?;
        let stream = self
            .create_with(new, 0, Altered { idempotency_window_secs, ..Altered::default() }, schema)
            .await?;
        if let Err(error) = self.prepare_hold(stream.id).await {
            tracing::debug!(stream = stream.name, %error, "the maintenance task will prepare the hold");
        }
        Ok(stream)
    }

    /// Stops the store from expiring a stream's records. Call this before storing a reader that holds the stream.
    ///
    /// Returns a warning if held records can still be removed.
    ///
    /// # Errors
    /// Returns any store error.
    pub async fn prepare_hold(&self, stream: StreamId) -> Result<Option<String>> {
        let Some(stream) = self.by_id(stream) else { return Ok(None) };
        if self.held(&stream).is_none() {
            self.take_over_expiry(&stream).await?;
        }
        let all = self.measure_after(&stream, &|_| 0).await.unwrap_or_default();
        let earlier_records_expire_ms = self.earlier_records_expire_ms(&stream, all);
        Ok(StreamHolds { earlier_records_expire_ms, ..StreamHolds::default() }.notice())
    }

    /// Prepares the held streams that are not prepared yet: after a store error, or if an earlier release stored their
    /// holders.
    ///
    /// # Errors
    /// Returns any store error.
    pub async fn prepare_holds(&self) -> Result<()> {
        let ids: BTreeSet<StreamId> =
            self.readers.known().into_iter().flat_map(|listed| listed.reader.held).collect();
        if ids.is_empty() {
            return Ok(());
        }
        let retentions = self.shard_retentions();
        let mut streams: Vec<Arc<Stream>> = ids.into_iter().filter_map(|id| self.by_id(id)).collect();
        streams.retain(|stream| {
            let expires = stream.shards.iter().any(|shard| retentions.get(&shard.id) > Some(&0));
            expires || (!stream.archived && self.held(stream).is_none())
        });
        if streams.len() > 1 {
            // After a change of one stream, the embedded store would expire the records of the others.
            let shards: Vec<ShardId> = streams.iter().flat_map(|stream| shard_ids(stream)).collect();
            self.log.set_retention(&shards, 0, HELD_REVISION).await?;
        }
        let outcomes = concurrently::all(streams.iter().map(|stream| self.take_over_expiry(stream)));
        outcomes.await.into_iter().collect()
    }

    /// Returns the retention that the store applies to each shard, in seconds.
    pub(super) fn shard_retentions(&self) -> HashMap<ShardId, u32> {
        self.log.shards().into_iter().map(|spec| (spec.shard, spec.retention_secs)).collect()
    }

    async fn take_over_expiry(&self, stream: &Stream) -> Result<()> {
        let earlier_secs = self.log.set_retention(&shard_ids(stream), 0, HELD_REVISION).await?;
        let held = Held { since_ms: (self.clock)(), earlier_secs };
        let updated = self.update(&stream.name, |entry| {
            if entry.stream.id != stream.id {
                return Err(not_found(&stream.name));
            }
            entry.altered.get_or_insert_default().held = Some(held);
            Ok(())
        });
        match updated.await {
            // The retention of a deleted stream cannot change any more.
            Err(error) if error.class() != Some(Class::StreamNotFound) => Err(error),
            _ => Ok(()),
        }
    }

    /// Returns when a record that was appended at `time_ms` expires, if it does.
    pub(crate) fn expiry_ms(&self, stream: &Stream, time_ms: u64, is_held: bool) -> Option<u64> {
        let held = self.held(stream);
        let ttl = held.filter(|held| time_ms < held.since_ms).and_then(|held| held.earlier_secs);
        let is_safe = is_held && (held.is_some() || stream.archived);
        let retention = (stream.backlog_secs > 0 && !is_safe).then_some(stream.backlog_secs);
        ttl.into_iter().chain(retention).min().map(|secs| time_ms.saturating_add(u64::from(secs) * 1000))
    }

    /// Returns when the last record with a TTL expires, if `records` include such a record.
    fn earlier_records_expire_ms(&self, stream: &Stream, records: Measured) -> Option<u64> {
        let Held { since_ms, earlier_secs } = self.held(stream)?;
        (records.lag.oldest_ms? < since_ms)
            .then_some(since_ms.saturating_add(u64::from(earlier_secs?) * 1000))
    }

    /// Returns the holds of a stream, including all that any node has created before this call.
    pub(super) async fn current_holds(&self, stream: StreamId) -> Result<Vec<Hold>> {
        let holds = holders_of(stream, self.readers.current().await?).into_iter().map(|holder| async move {
            let positions = holder.catalog.positions(&holder.reader.id).await?;
            Ok::<_, ServerError>(((holder.reader.id, holder.reader.generation), positions))
        });
        let known: HashMap<_, _> = concurrently::try_all(holds).await?.into_iter().collect();
        if known.is_empty() {
            return Ok(Vec::new());
        }
        // A reader that was created or moved meanwhile may start where another one was, so it holds everything.
        let hold = |holder: ListedReader| {
            let positions = known.get(&(holder.reader.id.clone(), holder.reader.generation));
            Hold { holder, positions: positions.cloned().unwrap_or_default() }
        };
        Ok(holders_of(stream, self.readers.current().await?).into_iter().map(hold).collect())
    }

    /// Returns the holders of a stream and what they hold. A stream without holders needs no request to the store.
    ///
    /// # Errors
    /// Returns any store error.
    pub async fn holds(&self, stream: &Stream) -> Result<StreamHolds> {
        self.holds_among(stream, self.readers.known()).await
    }

    /// Like [`Streams::holds`], as if every reader of the stream held its unread records.
    ///
    /// # Errors
    /// Returns any store error.
    pub async fn unread_records(&self, stream: &Stream) -> Result<StreamHolds> {
        let mut readers = self.readers.known();
        for ListedReader { reader, .. } in &mut readers {
            reader.held.extend(&reader.streams);
        }
        self.holds_among(stream, readers).await
    }

    /// Returns an unstarted [`Streams::holds`] for each stream that has holders. It lists the readers only once.
    pub fn holds_by_stream(&self) -> HashMap<StreamId, BoxFuture<'_, Result<StreamHolds>>> {
        let holds = self.held_streams().map(|(stream, readers)| {
            (stream.id, async move { self.holds_among(&stream, readers).await }.boxed())
        });
        holds.collect()
    }

    /// Like [`Streams::holds_by_stream`], for [`Streams::held_totals`].
    pub fn held_totals_by_stream(&self) -> HashMap<StreamId, BoxFuture<'_, Result<StreamHolds>>> {
        let totals = self.held_streams().map(|(stream, readers)| {
            (
                stream.id,
                async move { self.totals(&stream, &Self::known_holds(&stream, readers).await).await }.boxed(),
            )
        });
        totals.collect()
    }

    fn held_streams(&self) -> impl Iterator<Item = (Arc<Stream>, Vec<ListedReader>)> {
        let mut holders = HashMap::<StreamId, Vec<ListedReader>>::new();
        for ListedReader { reader, catalog } in self.readers.known() {
            for id in BTreeSet::from_iter(&reader.held) {
                let listed = ListedReader { reader: reader.clone(), catalog: catalog.clone() };
                holders.entry(*id).or_default().push(listed);
            }
        }
        holders.into_iter().filter_map(|(id, readers)| Some((self.by_id(id)?, readers)))
    }

    async fn holds_among(&self, stream: &Stream, readers: Vec<ListedReader>) -> Result<StreamHolds> {
        let holds = Self::known_holds(stream, readers).await;
        Ok(StreamHolds {
            holders: self.measure_holds(stream, &holds).await?,
            ..self.totals(stream, &holds).await?
        })
    }

    /// Like [`Streams::holds`], without the holders, which take further reads.
    ///
    /// # Errors
    /// Returns any store error.
    pub async fn held_totals(&self, stream: &Stream) -> Result<StreamHolds> {
        self.totals(stream, &Self::known_holds(stream, self.readers.known()).await).await
    }

    async fn known_holds(stream: &Stream, readers: Vec<ListedReader>) -> Vec<Hold> {
        let holds = holders_of(stream.id, readers).into_iter().map(|holder| async move {
            // A reader whose positions cannot be read holds everything.
            let positions = holder.catalog.positions(&holder.reader.id).await.unwrap_or_default();
            Hold { holder, positions }
        });
        concurrently::all(holds).await
    }

    async fn totals(&self, stream: &Stream, holds: &[Hold]) -> Result<StreamHolds> {
        if holds.is_empty() {
            return Ok(StreamHolds::default());
        }
        let all = self.measure_after(stream, &|shard| released(holds, shard)).await?;
        let limit = self.retention_bytes(stream);
        Ok(StreamHolds {
            holders: Vec::new(),
            held_bytes: all.bytes,
            bytes_above_limit: if limit == 0 { 0 } else { all.bytes.saturating_sub(limit) },
            earlier_records_expire_ms: self.earlier_records_expire_ms(stream, all),
        })
    }

    pub(super) async fn measure_holds(&self, stream: &Stream, holds: &[Hold]) -> Result<Vec<Holder>> {
        let holders = concurrently::try_all(holds.iter().map(|hold| async move {
            let Measured { lag, bytes, .. } =
                self.measure_after(stream, &|shard| processed(&hold.positions, shard)).await?;
            let ListedReader { reader, catalog } = &hold.holder;
            // If its progress cannot be read, all held records count.
            let open =
                if lag.records > 0 { catalog.unprocessed(&reader.id).await.ok().flatten() } else { None };
            Ok(Holder {
                reader: reader.id.clone(),
                records: open.as_ref().map_or(lag.records, |open| open.records.min(lag.records)),
                scheduled: open.and_then(|open| open.scheduled),
                bytes,
                oldest_ms: lag.oldest_ms,
            })
        }));
        holders.await
    }

    async fn measure_after(
        &self,
        stream: &Stream,
        after: &(dyn Fn(ShardId) -> Lsn + Sync),
    ) -> Result<Measured> {
        let shards = concurrently::try_all(
            stream.shards.iter().map(|shard| self.log.measure(shard.id, after(shard.id))),
        );
        Ok(shards.await?.into_iter().sum())
    }
}
