//! A model server that implements the protocol of `hstreamdb_proto::metadata`, behind a network that drops
//! and delays requests and responses.

use super::super::{
    Producer,
    batch_progress::BatchProgress,
    sequencing::NamedInstance,
    settings::ProducerSettings,
    shared::{Identity, ProducerShared},
    transport::{Answer, AppendAck, Attempt, SequenceStamp, Transport},
};
use crate::{
    error::{Error, ErrorKind, Result},
    metrics::Metrics,
    record::RecordId,
    retry::RetryPolicy,
    routing::ShardMap,
};
use futures::future::BoxFuture;
use hstreamdb_proto::{
    api::{AppendRequest, BatchHStreamRecords, Shard},
    metadata::producer_error,
    partition::even_range,
};
use prost::Message as _;
use rand::{Rng as _, SeedableRng as _, rngs::StdRng};
use std::{
    collections::{BTreeMap, HashMap},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU32, Ordering::SeqCst},
    },
    time::Duration,
};
use tokio::time::sleep;
use tonic::{Code, Status};

/// The id of the named producer, without the sequence number at its end.
const NAMED_ID: u128 = 1 << 64;

/// The probabilities of network faults, in percent.
#[derive(Debug, Clone, Copy, Default)]
pub struct Faults {
    pub connect_fails: u32,
    pub request_lost: u32,
    pub answer_lost: u32,
    pub late: u32,
    pub hangs: u32,
    pub slow: u32,
    /// The response is delayed.
    pub slow_answer: u32,
}

#[derive(Debug, Default)]
pub struct ShardLog {
    /// Payloads in the order they were stored, with their ids.
    pub records: Vec<(String, RecordId)>,
    batches: u64,
    pub producers: HashMap<u128, (u32, BTreeMap<u64, Vec<RecordId>>)>,
}

#[derive(Debug)]
pub struct Model {
    pub shards: Mutex<BTreeMap<u64, ShardLog>>,
    random: Mutex<StdRng>,
    faults: Faults,
    honours_stamps: bool,
    pub metrics: Metrics,
    /// Fails every call as if no connection could be made.
    pub down: AtomicBool,
    /// Rejects every append as overloaded.
    pub crowded: AtomicBool,
    /// Number of appends to reject as if the node did not know the shard yet.
    pub ignorant: AtomicU32,
    /// Number of shard lookups to answer with the shards of the previous stream of this name.
    pub outdated: AtomicU32,
    /// Number of appends received.
    pub appends: AtomicU32,
    /// Number of shard lookups received.
    pub lookups: AtomicU32,
}

impl Model {
    pub fn new(seed: u64, shards: u32, faults: Faults, honours_stamps: bool) -> Arc<Self> {
        Arc::new(Model {
            shards: Mutex::new((1..=u64::from(shards)).map(|id| (id, ShardLog::default())).collect()),
            random: Mutex::new(StdRng::seed_from_u64(seed)),
            faults,
            honours_stamps,
            metrics: Metrics::default(),
            down: false.into(),
            crowded: false.into(),
            ignorant: 0.into(),
            outdated: 0.into(),
            appends: 0.into(),
            lookups: 0.into(),
        })
    }

    fn percent(&self) -> u32 {
        self.random.lock().unwrap().random_range(0..100)
    }

    /// Handles a request that reaches the server.
    fn store(&self, request: &AppendRequest, stamp: Option<SequenceStamp>) -> Result<AppendAck> {
        let stamp = stamp.map(|stamp| SequenceStamp { producer: stamp.producer.min(NAMED_ID), ..stamp });
        let refuse = |code, class: &str| {
            let body = format!(r#"{{"error":0,"message":"{class}","extra":null}}"#);
            Err(Error::from_status("append", &Status::new(code, body)))
        };
        let batch = request.records.as_ref().unwrap();
        let records = BatchHStreamRecords::decode(batch.payload.clone()).unwrap().records;
        let payloads: Vec<String> =
            records.iter().map(|record| String::from_utf8(record.payload.to_vec()).unwrap()).collect();
        if payloads.iter().any(|payload| payload.contains("poison")) {
            return refuse(Code::InvalidArgument, "Poison");
        }
        let mut shards = self.shards.lock().unwrap();
        let Some(log) = shards.get_mut(&request.shard_id) else {
            return Err(Error::from_status("append", &Status::unavailable("log not found")));
        };
        if let Some(stamp) = stamp.filter(|_| self.honours_stamps) {
            if !log.producers.contains_key(&stamp.producer) && stamp.sequence > 0 {
                // The shard has never seen this producer, or has evicted it.
                return refuse(Code::FailedPrecondition, producer_error::EXPIRED);
            }
            let (epoch, stored) = log.producers.entry(stamp.producer).or_default();
            if stamp.epoch < *epoch {
                return refuse(Code::FailedPrecondition, producer_error::FENCED);
            }
            if stamp.epoch > *epoch {
                if stamp.sequence > 0 {
                    return refuse(Code::Aborted, producer_error::SEQUENCE_GAP);
                }
                (*epoch, *stored) = (stamp.epoch, BTreeMap::new());
            }
            if let Some(ids) = stored.get(&stamp.sequence) {
                return Ok(AppendAck { ids: ids.clone(), honours_stamps: true });
            }
            if stamp.sequence > stored.len() as u64 {
                return refuse(Code::Aborted, producer_error::SEQUENCE_GAP);
            }
        }
        log.batches += 1;
        let ids: Vec<RecordId> = (0..payloads.len() as u32)
            .map(|batch_index| RecordId {
                shard_id: request.shard_id,
                batch_id: 1000 + log.batches,
                batch_index,
            })
            .collect();
        log.records.extend(payloads.into_iter().zip(ids.iter().copied()));
        if let Some(stamp) = stamp.filter(|_| self.honours_stamps)
            && let Some((_, stored)) = log.producers.get_mut(&stamp.producer)
        {
            stored.insert(stamp.sequence, ids.clone());
        }
        Ok(AppendAck { ids, honours_stamps: self.honours_stamps })
    }
}

struct Network(Arc<Model>);

fn lost(kind: ErrorKind) -> Error {
    Error::new(kind, "append").with_may_have_been_applied(true).with_retryable(true)
}

impl Transport for Network {
    fn append<'a>(
        &'a self,
        Attempt { request, stamp, .. }: Attempt,
        _repeatable: bool,
        batch_progress: &'a BatchProgress,
    ) -> BoxFuture<'a, Result<Answer>> {
        let model = self.0.clone();
        Box::pin(async move {
            model.appends.fetch_add(1, SeqCst);
            if model.ignorant.fetch_update(SeqCst, SeqCst, |left| left.checked_sub(1)).is_ok() {
                return Err(Error::from_status("append", &Status::unavailable("log not found")));
            }
            if model.down.load(SeqCst) {
                return Err(Error::new(ErrorKind::Unavailable, "connect"));
            }
            if model.crowded.load(SeqCst) {
                std::future::pending::<()>().await;
            }
            let faults = model.faults;
            let mut dice = model.percent();
            let mut happens = |percent: u32| {
                let yes = dice < percent;
                dice = if yes { u32::MAX } else { dice.saturating_sub(percent) };
                yes
            };
            let happens_again = |percent: u32| percent > 0 && model.percent() < percent;
            if happens(faults.connect_fails) {
                return Err(Error::new(ErrorKind::Unavailable, "connect"));
            }
            if happens(faults.slow) {
                sleep(Duration::from_millis(u64::from(model.percent()))).await;
            }
            batch_progress.mark_sent()?;
            if happens(faults.request_lost) {
                return Err(lost(ErrorKind::Unavailable));
            }
            if happens(faults.late) {
                let delay = Duration::from_millis(u64::from(model.percent()) * 20);
                let server = model.clone();
                tokio::spawn(async move {
                    sleep(delay).await;
                    let _ = server.store(&request, stamp);
                });
                return Err(lost(ErrorKind::Timeout));
            }
            let (loses, hangs) = (happens(faults.answer_lost), happens(faults.hangs));
            if happens_again(faults.slow) {
                sleep(Duration::from_millis(u64::from(model.percent()))).await;
            }
            let answer = model.store(&request, stamp);
            if happens_again(faults.slow_answer) {
                sleep(Duration::from_millis(u64::from(model.percent()))).await;
            }
            if hangs {
                sleep(Duration::from_secs(5)).await;
                return Err(lost(ErrorKind::Timeout));
            }
            if loses {
                return Err(lost(ErrorKind::Unavailable));
            }
            answer.map(Answer::Stored)
        })
    }

    fn shards(&self) -> BoxFuture<'_, Result<ShardMap>> {
        self.0.lookups.fetch_add(1, SeqCst);
        let count = self.0.shards.lock().unwrap().len();
        let outdated = self.0.outdated.fetch_update(SeqCst, SeqCst, |left| left.checked_sub(1)).is_ok();
        Box::pin(async move {
            sleep(Duration::from_millis(1)).await;
            if outdated {
                return Ok(shard_map(1, 50));
            }
            match count {
                0 => Err(Error::new(ErrorKind::NotFound, "list shards")),
                count => Ok(shard_map(count as u32, 1)),
            }
        })
    }

    fn metrics(&self) -> &Metrics {
        &self.0.metrics
    }
}

pub fn shard_map(count: u32, first: u64) -> ShardMap {
    let shards: Vec<_> = (0..count)
        .map(|index| {
            let (start, end) = even_range(index, count);
            Shard {
                shard_id: first + u64::from(index),
                start_hash_range_key: start.to_string(),
                end_hash_range_key: end.to_string(),
                ..Default::default()
            }
        })
        .collect();
    ShardMap::from_wire("s", &shards).unwrap()
}

pub fn producer(model: &Arc<Model>, settings: ProducerSettings) -> Producer {
    let map = shard_map(model.shards.lock().unwrap().len() as u32, 1);
    producer_with_map(model, settings, map)
}

pub fn producer_with_map(model: &Arc<Model>, settings: ProducerSettings, map: ShardMap) -> Producer {
    let identity = Identity { producer_id: 77, stamps: model.honours_stamps, instance: None };
    start(model, settings, map, identity)
}

pub fn named_producer(model: &Arc<Model>, settings: ProducerSettings) -> Producer {
    let instance = Some(Arc::new(NamedInstance::new("job".into(), 0, HashMap::new())));
    start(model, settings, shard_map(1, 1), Identity { producer_id: NAMED_ID, stamps: true, instance })
}

fn start(model: &Arc<Model>, settings: ProducerSettings, map: ShardMap, identity: Identity) -> Producer {
    settings.validate().unwrap();
    let transport = Arc::new(Network(model.clone()));
    let runtime = tokio::runtime::Handle::current();
    Producer::new(ProducerShared::new(
        "s".into(),
        identity,
        settings,
        RetryPolicy::default(),
        transport,
        map,
        runtime,
    ))
}

pub fn small_batches() -> ProducerSettings {
    ProducerSettings {
        batch_max_records: 4,
        batch_max_age: Some(Duration::from_millis(5)),
        delivery_timeout: Duration::from_secs(120),
        ..ProducerSettings::default()
    }
}
