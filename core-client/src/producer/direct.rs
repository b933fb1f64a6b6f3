//! Appends made directly on the client, backed by an LRU cache of producers.

use super::{
    AppendOutcome, Compression, ManyReceipt, Producer, ProducerBuilder,
    call_order::{CallOrder, Turn},
    settings::{self, DELIVERY_TIMEOUT},
};
use crate::{
    cluster::{Closable, Cluster},
    declared::OnMisfit,
    error::{Error, ErrorKind, Result},
    lock::Mutex,
    options::{OptionScope, OptionValue, Setting},
    record::{Record, RecordBatch, RecordId, codec::MAX_BATCH_BYTES},
    runtime::SideEffects,
    spelling::{camel_case, typed},
    stall::sleep_excluding_stalls,
};
use std::{collections::HashMap, fmt, sync::Arc, time::Duration};
use tokio::{
    sync::OnceCell,
    time::{Instant, sleep_until, timeout_at},
};

/// Maximum number of cached producers, unless more are in use. A second producer for one target would break the order.
const MAX_CACHED_PRODUCERS: usize = 64;
/// Extra time for a batch to report its outcome after its deadline.
const OUTCOME_GRACE: Duration = Duration::from_millis(100);

/// Options for [`append_batch`](crate::bindings::append_batch).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
#[must_use = "options do nothing by themselves"]
pub struct AppendOptions {
    compression: Compression,
    compression_level: Option<i32>,
    retry_max_attempts: Option<u32>,
    delivery_timeout: Option<Duration>,
    on_misfit: Option<OnMisfit>,
    convert: Option<bool>,
}

impl AppendOptions {
    /// Internal. The names that [`set`](Self::set) takes.
    #[doc(hidden)]
    pub const NAMES: &[&str] = &[
        "compression",
        "compression_level",
        "retry_max_attempts",
        "delivery_timeout_ms",
        "on_misfit",
        "convert",
    ];

    /// Creates the default options, without compression.
    pub fn new() -> Self {
        AppendOptions::default()
    }

    /// Sets a producer option by name: `compression`, `compression_level`, `retry_max_attempts`, `on_misfit`,
    /// `convert`, or `delivery_timeout_ms`, which limits the whole call.
    ///
    /// # Errors
    /// `InvalidArgument` for any other name, or if the value is invalid.
    pub fn set(mut self, name: &str, value: impl Into<OptionValue>) -> Result<Self> {
        let not_taken = || {
            let names: Vec<_> = Self::NAMES.iter().map(|name| typed(name)).collect();
            format!(
                "unknown option: a single append does not take it; besides the options of a record, it takes {}",
                names.join(", ")
            )
        };
        let setting = Setting::new(OptionScope::Producer, name, value).map_err(|error| {
            let is_taken = Self::NAMES.iter().any(|taken| camel_case(taken) == camel_case(name));
            if is_taken { error } else { error.with_message(not_taken()) }
        })?;
        match setting.name() {
            "compression" => self.compression = Compression::from_name(&setting.text()?),
            "compression_level" => self.compression_level = Some(setting.integer()?),
            "retry_max_attempts" => self.retry_max_attempts = Some(setting.integer()?),
            "delivery_timeout_ms" => self.delivery_timeout = Some(setting.millis()?),
            "on_misfit" => self.on_misfit = Some(settings::on_misfit(setting)?),
            "convert" => self.convert = Some(setting.bool()?),
            _ => return Err(setting.refuse(not_taken())),
        }
        Ok(self)
    }

    /// Sets the batch compression. Default: none.
    pub fn compression(mut self, compression: Compression) -> Self {
        self.compression = compression;
        self
    }

    /// Sets the compression level. See [`ProducerBuilder::compression_level`].
    pub fn compression_level(mut self, level: i32) -> Self {
        self.compression_level = Some(level);
        self
    }

    /// Sets the maximum number of attempts. See [`ProducerBuilder::retry_max_attempts`].
    pub fn retry_max_attempts(mut self, attempts: u32) -> Self {
        self.retry_max_attempts = Some(attempts);
        self
    }

    /// Configures a producer that sends immediately. The records of one call form one batch if they fit.
    fn builder(self, cluster: &Cluster, stream: &str) -> ProducerBuilder {
        let builder = ProducerBuilder::new(cluster.clone(), stream)
            .batch_max_age(Duration::ZERO)
            .batch_max_records(u32::MAX)
            .batch_max_bytes(MAX_BATCH_BYTES)
            .compression(self.compression);
        let builder = self.compression_level.into_iter().fold(builder, ProducerBuilder::compression_level);
        let builder = self.retry_max_attempts.into_iter().fold(builder, ProducerBuilder::retry_max_attempts);
        let builder = self.delivery_timeout.into_iter().fold(builder, ProducerBuilder::delivery_timeout);
        let builder = self.on_misfit.into_iter().fold(builder, ProducerBuilder::on_misfit);
        self.convert.into_iter().fold(builder, ProducerBuilder::convert)
    }
}

/// The producers behind `Client::append`. The client owns them: they hold the cluster, so storing them in the
/// cluster would create a reference cycle.
#[derive(Default)]
pub(crate) struct DirectProducers {
    cache: Mutex<ProducerCache>,
    order: Arc<CallOrder>,
}

#[derive(Default)]
struct ProducerCache {
    slots: HashMap<Target, Slot>,
    /// Whether the producers were created after the client moved to the background runtime.
    has_moved: bool,
    /// Use counter for the LRU order.
    uses: u64,
}

/// Cache key: the stream and the append options.
pub(super) type Target = (String, AppendOptions);

/// A cached producer, which stays in the cache while a call has it.
struct InUse {
    producer: Producer,
    _slot: Arc<OnceCell<Producer>>,
}

struct Slot {
    producer: Arc<OnceCell<Producer>>,
    last_use: u64,
}

impl ProducerCache {
    fn slot(&mut self, target: &Target) -> Arc<OnceCell<Producer>> {
        self.uses += 1;
        let last_use = self.uses;
        if let Some(slot) = self.slots.get_mut(target) {
            slot.last_use = last_use;
            return slot.producer.clone();
        }
        while self.slots.len() >= MAX_CACHED_PRODUCERS
            && let Some(oldest) = self.oldest_unused()
        {
            self.slots.remove(&oldest);
        }
        let producer = Arc::<OnceCell<Producer>>::default();
        self.slots.insert(target.clone(), Slot { producer: producer.clone(), last_use });
        producer
    }

    /// Returns the least recently used entry without calls and pending records.
    fn oldest_unused(&self) -> Option<Target> {
        let is_unused = |slot: &Slot| {
            Arc::strong_count(&slot.producer) == 1
                && slot.producer.get().is_none_or(|producer| producer.pending().records == 0)
        };
        let oldest =
            self.slots.iter().filter(|(_, slot)| is_unused(slot)).min_by_key(|(_, slot)| slot.last_use);
        oldest.map(|(target, _)| target.clone())
    }
}

impl DirectProducers {
    /// Makes the close of the cluster wait for the calls in progress.
    ///
    /// # Errors
    /// `Closed`.
    pub(crate) fn register(&self, cluster: &Cluster) -> Result<()> {
        cluster.register(Arc::downgrade(&(self.order.clone() as Arc<dyn Closable>)))
    }

    /// Takes the place of a call behind the earlier ones with the same stream and options.
    pub(crate) fn enqueue(&self, stream: &str, options: AppendOptions) -> Turn {
        // The deadline of a call enforces a shorter limit, so such calls share a producer.
        let delivery_timeout = options.delivery_timeout.filter(|limit| *limit > DELIVERY_TIMEOUT);
        self.order.enqueue((stream.to_owned(), AppendOptions { delivery_timeout, ..options }))
    }

    pub(crate) async fn append(&self, cluster: &Cluster, stream: &str, record: Record) -> Result<RecordId> {
        let turn = self.enqueue(stream, AppendOptions::default());
        let InUse { producer, _slot } = self.producer(cluster, &turn, AppendOptions::default(), None).await?;
        let receipt = producer.append_one(&record).await.map_err(with_close_remedy)?;
        drop(turn);
        match receipt.await {
            // The stream was recreated since the last use, and the producer now has the new shards.
            Err(error) if is_stale(&error) => producer.append_one(&record).await?.await,
            result => result,
        }
    }

    pub(crate) async fn append_batch(
        &self,
        cluster: &Cluster,
        turn: Turn,
        batch: RecordBatch,
        options: AppendOptions,
    ) -> Result<AppendOutcome> {
        let end = options
            .delivery_timeout
            .map(|limit| Instant::now() + limit)
            .into_iter()
            .chain(cluster.end())
            .min();
        let InUse { producer, _slot } = self.producer(cluster, &turn, options, end).await?;
        let receipt = accepted(&producer, &batch, end).await.map_err(with_close_remedy)?;
        drop(turn);
        let outcome = settled(&producer, receipt, end).await?;
        let stale: Vec<usize> = outcome
            .errors
            .iter()
            .filter(|(_, error)| is_stale(error))
            .flat_map(|(range, _)| range.clone())
            .collect();
        if stale.is_empty() {
            return Ok(outcome);
        }
        match accepted(&producer, &batch.select(&stale), end).await {
            Ok(again) => match settled(&producer, again, end).await {
                Ok(again) => Ok(merge(outcome, &stale, again)),
                Err(error) if stale.len() < batch.len() => Err(error.with_may_have_been_applied(true)),
                Err(error) => Err(error),
            },
            // The records do not fit the columns of the new stream.
            Err(error) if error.kind() == ErrorKind::InvalidArgument && stale.len() == batch.len() => {
                Err(error)
            }
            Err(_) => Ok(outcome),
        }
    }

    /// Returns the producer of a call when it is that call's turn. Opening it can outlast an outage, as the delivery of
    /// a batch does.
    async fn producer(
        &self,
        cluster: &Cluster,
        turn: &Turn,
        options: AppendOptions,
        end: Option<Instant>,
    ) -> Result<InUse> {
        let retries = options.delivery_timeout.is_some() || !cluster.is_upstream_api();
        let max_attempts = if retries { options.retry_max_attempts } else { Some(0) };
        let end = end.unwrap_or_else(|| Instant::now() + DELIVERY_TIMEOUT);
        let late = || out_of_time(&turn.target.0);
        let open = || self.open(cluster, &turn.target);
        let opened = cluster.retry_through_outage("append", end, max_attempts, open).await;
        let producer = opened.ok_or_else(late)?.map_err(with_close_remedy)?;
        timeout_at(end, turn.wait()).await.map_err(|_| late())?;
        Ok(producer)
    }

    async fn open(&self, cluster: &Cluster, target: &Target) -> Result<InUse> {
        let (stream, options) = target;
        let slot = {
            let mut kept = self.cache.lock();
            if cluster.background().has_moved() && !kept.has_moved {
                // The old producers still send the records that they accepted.
                *kept = ProducerCache { has_moved: true, ..ProducerCache::default() };
            }
            kept.slot(target)
        };
        let build = || async {
            // A caller that stops waiting, for example after a timeout, knows that its records may fail.
            let built = Box::pin(options.builder(cluster, stream).build_once()).await;
            built.inspect(|producer| producer.unseen_failures().disable())
        };
        let error = match slot.get_or_try_init(build).await.cloned() {
            Ok(producer) => return Ok(InUse { producer, _slot: slot }),
            Err(error) => error,
        };
        let mut kept = self.cache.lock();
        drop(slot);
        // Names of missing streams must not evict producers. Calls that still open one keep their slot.
        let is_unused = |slot: &Slot| Arc::strong_count(&slot.producer) == 1 && !slot.producer.initialized();
        if kept.slots.get(target).is_some_and(is_unused) {
            kept.slots.remove(target);
        }
        Err(error)
    }
}

fn with_close_remedy(error: Error) -> Error {
    error.with_remedy_for(ErrorKind::Closed, "await the append before closing, or give the close more time")
}

impl fmt::Debug for DirectProducers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DirectProducers")
            .field("producers", &self.cache.lock().slots.len())
            .finish_non_exhaustive()
    }
}

/// Withdraws the records of a binding's call that is cancelled. In Rust, dropping the future only stops the wait.
struct CancelGuard<'a> {
    producer: &'a Producer,
    receipt: ManyReceipt,
    side_effects: Option<SideEffects>,
}

impl Drop for CancelGuard<'_> {
    fn drop(&mut self) {
        if let Some(side_effects) = &self.side_effects
            && self.producer.withdraw_many(&self.receipt)
        {
            side_effects.undo();
        }
    }
}

/// Waits until the producer has accepted the records.
async fn accepted(producer: &Producer, batch: &RecordBatch, end: Option<Instant>) -> Result<ManyReceipt> {
    let append = producer.append_until(end, batch, None);
    let Some(end) = end else { return append.await };
    timeout_at(end, append).await.unwrap_or_else(|_| Err(out_of_time(producer.stream())))
}

/// Waits for the outcome of the records. A batch normally ends at its callers' deadline, but not if it is
/// queued behind others or holds records with a later deadline.
async fn settled(producer: &Producer, receipt: ManyReceipt, end: Option<Instant>) -> Result<AppendOutcome> {
    let mut guard = CancelGuard { producer, receipt, side_effects: SideEffects::current() };
    let Some(end) = end else { return Ok((&mut guard.receipt).await) };
    // The batch has the more exact error, so a stall must not use up its grace period.
    let grace = async {
        sleep_until(end).await;
        sleep_excluding_stalls(OUTCOME_GRACE).await;
    };
    tokio::select! {
        biased;
        outcome = &mut guard.receipt => Ok(outcome),
        () = grace => {
            let error = producer.pending_timeout_error("append");
            Err(error.with_may_have_been_applied(!producer.withdraw_many(&guard.receipt)))
        }
    }
}

fn out_of_time(stream: &str) -> Error {
    Error::new(ErrorKind::Timeout, "append")
        .with_resource(format!("stream {stream:?}"))
        .with_message("the caller's timeout expired before the records could be sent")
        .with_retryable(true)
}

fn is_stale(error: &Error) -> bool {
    error.kind() == ErrorKind::Routing && !error.may_have_been_applied()
}

/// Merges `again`, the outcome of retrying the records at `positions`, into `outcome`.
fn merge(mut outcome: AppendOutcome, positions: &[usize], again: AppendOutcome) -> AppendOutcome {
    outcome.errors.retain(|(_, error)| !is_stale(error));
    for (position, id) in positions.iter().zip(&again.ids) {
        if let Some(slot) = outcome.ids.get_mut(*position) {
            *slot = *id;
        }
    }
    for (range, error) in again.errors {
        let failed = positions.get(range).unwrap_or_default();
        outcome.errors.extend(failed.iter().map(|position| (*position..*position + 1, error.clone())));
    }
    outcome.errors.sort_by_key(|(range, _)| range.start);
    outcome
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retried_records_are_merged_at_their_original_positions() {
        let id = |batch_id| RecordId { shard_id: 1, batch_id, batch_index: 0 };
        let stale = Error::new(ErrorKind::Routing, "append");
        let refused = Error::new(ErrorKind::InvalidArgument, "append");
        let first = AppendOutcome {
            ids: vec![None, Some(id(1)), None, None, None],
            errors: vec![(0..1, stale.clone()), (2..3, refused.clone()), (3..5, stale)],
        };
        let again =
            AppendOutcome { ids: vec![Some(id(2)), None, Some(id(3))], errors: vec![(1..2, refused)] };
        let merged = merge(first, &[0, 3, 4], again);
        assert_eq!(merged.ids, [Some(id(2)), Some(id(1)), None, None, Some(id(3))]);
        let failed: Vec<_> =
            merged.errors.iter().map(|(range, error)| (range.clone(), error.kind())).collect();
        assert_eq!(failed, [(2..3, ErrorKind::InvalidArgument), (3..4, ErrorKind::InvalidArgument)]);
    }

    #[test]
    fn producer_cache_evicts_the_least_recently_used_unless_a_call_has_it() {
        let mut kept = ProducerCache::default();
        let plain = |stream: String| (stream, AppendOptions::new());
        let _in_use = kept.slot(&plain("in use".into()));
        let packed = ("always".to_owned(), AppendOptions::new().compression(Compression::Gzip));
        for stream in 0..MAX_CACHED_PRODUCERS + 10 {
            kept.slot(&packed);
            kept.slot(&plain(stream.to_string()));
        }
        assert_eq!(kept.slots.len(), MAX_CACHED_PRODUCERS);
        assert!(kept.slots.contains_key(&packed) && kept.slots.contains_key(&plain("in use".into())));
        assert!(!kept.slots.contains_key(&plain("always".into())), "another way to write to it");
        assert!(!kept.slots.contains_key(&plain("0".into())));
    }
}
