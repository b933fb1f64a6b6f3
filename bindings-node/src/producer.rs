//! The native producer. Each call appends many records and has one response.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use hstreamdb::{
    AppendOutcome, BatchReport, Posted, Producer, ProducerBuilder,
    bindings::{Value, drain, mark_seen, post_views, stop_if_named},
};
use napi::bindgen_prelude::{BigInt, Env, Result};
use napi_derive::napi;

use crate::outcomes::Response;
use crate::port::{Limits, Port};
use crate::records::{InvalidRecord, Records, ValidRecords};
use crate::value::event;

#[napi]
pub struct NativeProducer {
    inner: Producer,
    port: Port,
    observer: Observer,
}

/// Sends batch reports once the application listens for them.
#[derive(Clone)]
pub struct Observer {
    port: Port,
    to: f64,
    is_wanted: Arc<AtomicBool>,
}

impl Observer {
    /// Adds an observer to the builder. Reports go to `to`.
    pub fn on(builder: ProducerBuilder, port: &Port, to: f64) -> (ProducerBuilder, Observer) {
        let observer = Observer { port: port.clone(), to, is_wanted: Arc::default() };
        let notified = observer.clone();
        (builder.on_batch(move |report| notified.notify(report)), observer)
    }

    fn notify(&self, report: &BatchReport<'_>) {
        if !self.is_wanted.load(Ordering::Relaxed) {
            return;
        }
        let (ids, error) = match report.result {
            Ok(ids) => (Value::List(ids.iter().map(|id| Value::from(*id)).collect()), Value::Null),
            Err(error) => (Value::Null, Value::Error(error.clone())),
        };
        let text = event(
            "batch",
            [
                ("shard_id", report.shard_id.into()),
                ("records", Value::Number(report.records as f64)),
                ("bytes", Value::Number(report.bytes as f64)),
                ("took_ms", (report.took.as_secs_f64() * 1000.0).into()),
                ("ids", ids),
                ("error", error),
            ],
        );
        self.port.notify(self.to, || text);
    }
}

/// The immediate result of submitting records.
#[napi(object, object_from_js = false)]
pub struct SubmittedAppend {
    /// The records that were rejected, in ascending order.
    pub invalid: Vec<InvalidRecord>,
    /// Whether the records are waiting for buffer space.
    pub waits: bool,
    /// The handle for withdrawing the records, if it was requested.
    pub posted: Option<NativePosted>,
}

/// Submitted records that can be withdrawn.
#[napi]
pub struct NativePosted(Posted);

#[napi]
impl NativePosted {
    /// Withdraws the records. Returns false if any of them may be stored.
    #[napi]
    pub fn withdraw(&self) -> bool {
        self.0.withdraw()
    }
}

impl NativeProducer {
    pub fn new(inner: Producer, port: Port, observer: Observer) -> Self {
        NativeProducer { inner, port, observer }
    }
}

#[napi]
impl NativeProducer {
    /// Appends records in call order. `to` receives the outcomes of the valid ones. A `revocable` append has the
    /// records of only one call.
    #[napi]
    pub fn append(&self, to: f64, records: Records, revocable: bool) -> Result<SubmittedAppend> {
        let (last, invalid) = records.show(|records| {
            let response = Arc::new(Response::new(self.port.clone(), to));
            if let Some(merging) = self.inner.for_merged_calls() {
                return Some(post(&merging, records, records.all(), false, response));
            }
            let mut last = None;
            for (call, stops) in records.calls() {
                last = Some(post(&self.inner, records, call, stops, response.clone()));
            }
            last
        })?;
        // Posts are accepted in order.
        let waits = last.as_ref().is_some_and(|posted| posted.accepted().is_none());
        Ok(SubmittedAppend { invalid, waits, posted: last.filter(|_| revocable).map(NativePosted) })
    }

    /// Whether a misfit can fail its whole call.
    #[napi]
    pub fn may_refuse_calls(&self) -> bool {
        self.inner.for_merged_calls().is_none()
    }

    /// Stops a named producer, because valid records were refused.
    #[napi]
    pub fn stop_if_named(&self, reason: String) {
        stop_if_named(&self.inner, reason);
    }

    /// Responds when no earlier record is waiting for buffer space.
    #[napi]
    pub fn drain(&self, env: &Env, to: f64) -> Result<()> {
        let producer = self.inner.clone();
        let drained = async move {
            drain(&producer).await;
            Ok(())
        };
        self.port.run(env, to, None, drained, |()| ())
    }

    /// Flushes all shards, or the shard of a key.
    #[napi]
    pub fn flush(&self, env: &Env, to: f64, limits: Option<&Limits>, key: Option<String>) -> Result<()> {
        let producer = self.inner.clone();
        let flushed = async move {
            match key {
                Some(key) => producer.flush_key(&key).await,
                None => producer.flush().await,
            }
        };
        self.port.run(env, to, limits, flushed, |()| ())
    }

    #[napi]
    pub fn close(&self, env: &Env, to: f64, timeout_ms: u32) -> Result<()> {
        let producer = self.inner.clone();
        let close = async move { producer.close(Duration::from_millis(u64::from(timeout_ms))).await };
        self.port.run(env, to, None, close, |report| CloseResult {
            acknowledged: report.acknowledged as f64,
            failed: report.failed as f64,
            unresolved: report.unresolved as f64,
        })
    }

    /// Records and bytes that are not resolved yet.
    #[napi]
    pub fn pending(&self) -> Vec<f64> {
        let pending = self.inner.pending();
        vec![pending.records as f64, pending.bytes as f64]
    }

    /// The highest stored sequence number of a named producer.
    #[napi]
    pub fn last_sequence(&self) -> Option<BigInt> {
        self.inner.last_sequence().map(BigInt::from)
    }

    /// Enables batch reports.
    #[napi]
    pub fn observe(&self) {
        self.observer.is_wanted.store(true, Ordering::Relaxed);
    }
}

/// Posts a range of the records. With `stops`, their failure stops a named producer before it takes the next post.
fn post(
    producer: &Producer,
    records: &ValidRecords<'_>,
    range: Range<usize>,
    stops: bool,
    response: Arc<Response>,
) -> Posted {
    let first = range.start;
    let stopping = stops.then(|| producer.clone());
    let done = Box::new(move |outcome: AppendOutcome| {
        // Each failure rejects a promise. Node.js reports a rejection that the program does not handle.
        mark_seen(&outcome);
        if let Some((producer, (_, error))) = stopping.zip(outcome.errors.first()) {
            stop_if_named(&producer, error.to_string());
        }
        response.add(first, outcome);
    });
    match records.views(range.clone()) {
        Some(views) => post_views(producer, views, done),
        None => producer.post(records.batch(range), done),
    }
}

/// The result of closing a producer.
#[napi(object, object_from_js = false)]
pub struct CloseResult {
    pub acknowledged: f64,
    pub failed: f64,
    pub unresolved: f64,
}
