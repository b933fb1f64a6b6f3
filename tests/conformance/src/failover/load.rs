//! The load of a failover run: one producer process and one consumer process per language.

use super::stream::{SETTLE_TIMEOUT, STREAM, subscription};
use crate::adapter::{Adapter, AdapterCommand, Failure};
use anyhow::{Context as _, Result, bail, ensure};
use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use hstream_testkit::history::{Event, History, Id, Outcome, Promise, payload, record_of};
use hstreamdb::Client;
use serde_json::{Map, Value, json};
use std::{
    collections::{HashMap, HashSet},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};
use tokio::{sync::watch, time::sleep};

/// Interval between two appends of one language.
const APPEND_INTERVAL: Duration = Duration::from_millis(40);
/// Number of shards per append. Each record is a batch, and consumers receive one batch at a time. With more shards,
/// the test would measure the throughput of the slowest language.
const SHARDS_PER_APPEND: usize = 2;
/// A consumer counts as caught up if it has received a record appended within this time.
const UP_TO_DATE: Duration = Duration::from_secs(1);
/// Maximum wait for one batch.
const RECEIVE_TIMEOUT: Duration = Duration::from_millis(500);
/// Size of every payload.
const PAYLOAD_BYTES: usize = 100;
/// Interval between checks of an awaited condition.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The phase of the run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd)]
pub(super) enum Phase {
    /// Producers and consumers are running.
    Load,
    /// Producers have stopped.
    Drain,
    /// Consumers leave.
    Leave,
}

/// The append time of each record.
#[derive(Debug, Default)]
pub(super) struct Clock(Mutex<HashMap<u64, Instant>>);

impl Clock {
    fn invoked(&self, record: u64, at: Instant) {
        lock(&self.0).insert(record, at);
    }

    fn newest(&self, records: &[(Id, u64)]) -> Option<Instant> {
        let times = lock(&self.0);
        records.iter().filter_map(|(_, record)| times.get(record).copied()).max()
    }
}

/// State shared by all producers and consumers.
#[derive(Debug, Clone)]
pub(super) struct Load {
    pub url: String,
    pub history: Arc<History>,
    pub clock: Arc<Clock>,
    /// One key for each shard.
    pub keys: Arc<Vec<String>>,
    pub phases: watch::Receiver<Phase>,
}

/// Finds a key for each shard of the stream.
pub(super) async fn keys(client: &Client, stream: &str) -> Result<Vec<String>> {
    let map = client.shard_map(stream).await?;
    let key_of = |id| (0..10_000).map(|n| format!("key-{n}")).find(|key| map.shard_for_key(key) == Some(id));
    map.shard_ids().map(|id| key_of(id).context("found no key for a shard")).collect()
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The appends of one language.
#[derive(Debug)]
pub struct Appending {
    /// The language's name.
    pub language: String,
    /// When each append began, and when it was acknowledged.
    successes: Mutex<Vec<(Instant, Instant)>>,
    ended: AtomicBool,
}

impl Appending {
    pub(super) fn new(language: &str) -> Arc<Appending> {
        let (successes, ended) = Default::default();
        Arc::new(Appending { language: language.into(), successes, ended })
    }

    /// Returns the time from `moment` until the first append that began at or after it was acknowledged.
    pub(super) fn first_after(&self, moment: Instant) -> Option<Duration> {
        let successes = lock(&self.successes);
        let first = successes.iter().find(|(begun, _)| *begun >= moment);
        first.map(|(_, done)| done.duration_since(moment))
    }

    /// Repeatedly appends one record to each of a few shards.
    pub(super) async fn run(self: Arc<Self>, command: AdapterCommand, load: Load) -> Result<()> {
        let mut adapter = Adapter::start(&command)?;
        adapter.done(&json!({ "do": "connect", "url": load.url })).await?;
        let options = json!({ "batch_max_age_ms": 5 });
        adapter.done(&json!({ "do": "producer", "stream": STREAM, "options": options })).await?;
        let lane = load.history.lane(Promise::ExactlyOnce);
        let mut rotation = load.keys.chunks(SHARDS_PER_APPEND).cycle();
        while *load.phases.borrow() == Phase::Load {
            let keys = rotation.next().context("no shards")?;
            let numbers: Vec<u64> = keys.iter().map(|_| load.history.invoke(lane)).collect();
            let records: Vec<Value> = numbers
                .iter()
                .zip(keys)
                .map(|(number, key)| json!([key, BASE64.encode(payload(*number, PAYLOAD_BYTES))]))
                .collect();
            let begun = Instant::now();
            numbers.iter().for_each(|number| load.clock.invoked(*number, begun));
            let answer = adapter.call(&json!({ "do": "append", "records": records })).await?;
            let done = Instant::now();
            let answer = answer.map_err(|failure| failed(&self.language, "append", &failure))?;
            let ids = answer.get("ids").and_then(Value::as_array).context("no ids")?;
            ensure!(ids.len() == numbers.len(), "{} ids for {} records", ids.len(), numbers.len());
            for (number, id) in numbers.iter().zip(ids) {
                load.history.resolve(*number, Outcome::Stored(id_of(id)?));
            }
            lock(&self.successes).push((begun, done));
            sleep(APPEND_INTERVAL).await;
        }
        self.ended.store(true, Ordering::Release);
        adapter.done(&json!({ "do": "close" })).await?;
        Ok(())
    }
}

/// No call may fail: the cluster deduplicates retries and recovers within the delivery timeout.
fn failed(language: &str, what: &str, failure: &Failure) -> anyhow::Error {
    anyhow::anyhow!("{language}: {what} failed: {}: {}", failure.kind, failure.message)
}

/// Returns a consumer's lag at `moment`: the age of the newest record it had received. Each delivery is a pair of its
/// arrival time and the append time of its newest record.
fn behind(deliveries: &[(Instant, Instant)], moment: Instant) -> Duration {
    let before = deliveries.iter().take_while(|(came, _)| *came < moment);
    let newest = before.map(|(_, appended)| *appended).max();
    newest.map_or(Duration::ZERO, |newest| moment.saturating_duration_since(newest))
}

/// Returns the longest gap between deliveries in the given interval.
fn silence(deliveries: &[(Instant, Instant)], from: Instant, until: Instant) -> (Instant, Instant) {
    let within = deliveries.iter().map(|(came, _)| *came).filter(|came| (from..until).contains(came));
    let marks: Vec<Instant> = [from].into_iter().chain(within).chain([until]).collect();
    let pauses = marks.windows(2).filter_map(|pair| Some((*pair.first()?, *pair.last()?)));
    pauses.max_by_key(|(from, until)| until.duration_since(*from)).unwrap_or((from, until))
}

/// The deliveries of one language.
#[derive(Debug)]
pub struct Consuming {
    /// The language's name.
    pub language: String,
    number: u32,
    /// The arrival time of each batch, and the append time of its newest record.
    deliveries: Mutex<Vec<(Instant, Instant)>>,
    acked: Mutex<HashSet<Id>>,
}

impl Consuming {
    pub(super) fn new(language: &str, number: u32) -> Arc<Consuming> {
        let (deliveries, acked) = Default::default();
        Arc::new(Consuming { language: language.into(), number, deliveries, acked })
    }

    /// Returns the time from `moment` until deliveries resumed. That is the first record appended at or after `moment`
    /// or, for a lagging consumer, the first delivery after its longest gap.
    pub(super) fn first_after(&self, moment: Instant) -> Option<Duration> {
        let deliveries = lock(&self.deliveries);
        let first = deliveries.iter().find(|(_, appended)| *appended >= moment);
        let (came, _) = first?;
        let came = if behind(&deliveries, moment) > UP_TO_DATE {
            silence(&deliveries, moment, *came).1
        } else {
            *came
        };
        Some(came.duration_since(moment))
    }

    fn is_up_to_date(&self) -> bool {
        lock(&self.deliveries).last().is_some_and(|(_, appended)| appended.elapsed() < UP_TO_DATE)
    }

    /// Describes the deliveries during a wait, to distinguish a stalled subscription from a lagging consumer.
    pub(super) fn between(&self, moment: Instant, waited: Duration) -> String {
        let deliveries = lock(&self.deliveries);
        let behind = behind(&deliveries, moment);
        let older = deliveries.iter().filter(|(came, _)| (moment..moment + waited).contains(came)).count();
        let (from, until) = silence(&deliveries, moment, moment + waited);
        format!(
            "it was {:.1} s behind when that began; {} older batches came meanwhile, and nothing at all from {:.2} s to {:.2} s",
            behind.as_secs_f64(),
            older,
            from.duration_since(moment).as_secs_f64(),
            until.duration_since(moment).as_secs_f64(),
        )
    }

    /// Receives and acknowledges records until the leave phase.
    pub(super) async fn run(self: Arc<Self>, command: AdapterCommand, load: Load) -> Result<()> {
        let mut adapter = Adapter::start(&command)?;
        adapter.done(&json!({ "do": "connect", "url": load.url })).await?;
        let attach = json!({
            "do": "attach", "subscription": subscription(&self.language), "consumer": "main", "options": {}
        });
        adapter.done(&attach).await?;
        let consumer = load.history.attach(self.number, false);
        while *load.phases.borrow() < Phase::Leave {
            let receive = json!({ "do": "receive", "consumer": "main", "timeout_ms": RECEIVE_TIMEOUT.as_millis() as u64, "ack": true });
            let answer = adapter.call(&receive).await?;
            let answer = answer.map_err(|failure| failed(&self.language, "receive", &failure))?;
            let records = records_of(&answer)?;
            if records.is_empty() {
                continue;
            }
            let ids: Vec<Id> = records.iter().map(|(id, _)| *id).collect();
            load.history.deliver(consumer, &records);
            load.history.ack(consumer, &ids);
            if let Some(appended) = load.clock.newest(&records) {
                lock(&self.deliveries).push((Instant::now(), appended));
            }
            lock(&self.acked).extend(ids);
        }
        load.history.note(Event::Leaving { consumer });
        let report = adapter.done(&json!({ "do": "detach", "consumer": "main" })).await?;
        ensure!(
            report.get("clean") == Some(&Value::Bool(true)),
            "{}: the consumer did not leave cleanly",
            self.language
        );
        load.history.note(Event::Confirmed { consumer });
        adapter.done(&json!({ "do": "close" })).await?;
        Ok(())
    }
}

fn records_of(answer: &Map<String, Value>) -> Result<Vec<(Id, u64)>> {
    if let Some(unreadable) = answer.get("unreadable") {
        bail!("a batch cannot be read: {unreadable}");
    }
    let records = answer.get("records").and_then(Value::as_array).context("no records")?;
    let record = |record: &Value| {
        let bytes = BASE64.decode(record["payload"].as_str().context("no payload")?)?;
        let id = id_of(&record["id"])?;
        Ok((id, record_of(&bytes).with_context(|| format!("record {id} was altered"))?))
    };
    records.iter().map(record).collect()
}

fn id_of(id: &Value) -> Result<Id> {
    let text = id.as_str().context("an id is not a string")?;
    let mut parts = text.split('-');
    let mut part = || parts.next().with_context(|| format!("{text:?} is not a record id"));
    Ok(Id { shard: part()?.parse()?, batch: part()?.parse()?, index: part()?.parse()? })
}

/// Waits until every language has appended and received a record.
pub(super) async fn begun(appending: &[Arc<Appending>], consuming: &[Arc<Consuming>]) -> Result<()> {
    within(SETTLE_TIMEOUT, || {
        let waits = appending
            .iter()
            .filter(|of| lock(&of.successes).is_empty())
            .map(|of| format!("{} has appended nothing", of.language));
        let idle = consuming
            .iter()
            .filter(|of| lock(&of.deliveries).is_empty())
            .map(|of| format!("{} has received nothing", of.language));
        waits.chain(idle).collect()
    })
    .await
}

/// Waits until all producers have stopped.
pub(super) async fn ended(appending: &[Arc<Appending>]) -> Result<()> {
    within(SETTLE_TIMEOUT, || {
        let goes_on = appending.iter().filter(|of| !of.ended.load(Ordering::Acquire));
        goes_on.map(|of| format!("{} still appends", of.language)).collect()
    })
    .await
}

/// Waits until every subscription has received and acknowledged all records.
pub(super) async fn drained(consuming: &[Arc<Consuming>], stored: &[(Id, u64)]) -> Result<()> {
    within(SETTLE_TIMEOUT, || {
        let left = |of: &Consuming| {
            let acked = lock(&of.acked);
            stored.iter().filter(|(id, _)| !acked.contains(id)).count()
        };
        let behind = consuming.iter().map(|of| (of, left(of))).filter(|(_, left)| *left > 0);
        behind
            .map(|(of, left)| format!("{} has not had {left} of {} records", of.language, stored.len()))
            .collect()
    })
    .await
}

/// Waits at most `limit` until every subscription has caught up.
pub(super) async fn caught_up(consuming: &[Arc<Consuming>], limit: Duration) {
    let end = Instant::now() + limit;
    while Instant::now() < end && !consuming.iter().all(|of| of.is_up_to_date()) {
        sleep(POLL_INTERVAL).await;
    }
}

async fn within(limit: Duration, complaints: impl Fn() -> Vec<String>) -> Result<()> {
    let end = Instant::now() + limit;
    loop {
        let left = complaints();
        if left.is_empty() {
            return Ok(());
        }
        ensure!(Instant::now() < end, "after {limit:?} {}", left.join(", "));
        sleep(POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lagging_consumer_resumes_after_its_longest_gap() {
        let start = Instant::now();
        let at = |seconds: u64| start + Duration::from_secs(seconds);
        let consuming = Consuming::new("rust", 0);
        // The node is killed at 30, when the last delivered record is from 7. Deliveries resume at 34, and new records
        // arrive at
        // 50.
        let deliveries =
            [(29, 6), (30, 7), (34, 8), (36, 20), (50, 31)].map(|(came, appended)| (at(came), at(appended)));
        *lock(&consuming.deliveries) = deliveries.to_vec();
        assert_eq!(
            consuming.first_after(at(30)),
            Some(Duration::from_secs(20)),
            "the pause before 50 is the longest"
        );
        *lock(&consuming.deliveries) =
            [(29, 6), (34, 8), (36, 20), (38, 31)].map(|(came, appended)| (at(came), at(appended))).to_vec();
        assert_eq!(consuming.first_after(at(30)), Some(Duration::from_secs(4)));
        // A consumer that had caught up.
        *lock(&consuming.deliveries) =
            [(29, 29), (33, 29), (35, 31)].map(|(came, appended)| (at(came), at(appended))).to_vec();
        assert_eq!(consuming.first_after(at(30)), Some(Duration::from_secs(5)));
    }
}
