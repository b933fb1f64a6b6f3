//! The native consumer: receiving batches, running handlers and acknowledging.

use std::time::Duration;

use hstreamdb::bindings::{Value, acker_for_delivery, handlers};
use hstreamdb::{Acker, Consumer, ConsumerEvent, RecordId, RunOptions};
use napi::bindgen_prelude::{BigUint64Array, ClassInstance, Env, Result};
use napi_derive::napi;

use crate::batch::{Batch, unflatten};
use crate::errors::to_napi;
use crate::port::{Limits, Port, milliseconds};
use crate::value::{event, fields, set_all};
use crate::workers;

/// Maximum time for which consumers delay the exit of the process.
const EXIT_TIMEOUT: Duration = Duration::from_secs(2);

#[napi]
pub struct NativeConsumer {
    pub(crate) inner: Consumer,
    pub(crate) port: Port,
}

/// Acknowledges for a consumer without keeping it attached.
#[napi]
pub struct NativeAcker(Acker);

impl NativeAcker {
    /// Calls `settle` for the ids. `delivery` is that of their batch, or 0 for the latest delivery of each.
    fn settle(
        &self,
        ids: &[u64],
        delivery: f64,
        settle: impl FnOnce(Acker, &[RecordId]) -> hstreamdb::Result<()>,
    ) -> Result<()> {
        let ids = unflatten(ids)?;
        settle(acker_for_delivery(self.0.clone(), delivery as u64, &ids), &ids)
            .map_err(|error| to_napi(&error))
    }
}

#[napi]
impl NativeAcker {
    /// Queues the acks in the core. Never blocks.
    #[napi]
    pub fn ack(&self, ids: BigUint64Array, delivery: f64) -> Result<()> {
        self.settle(&ids, delivery, |acker, ids| acker.ack(ids))
    }

    #[napi]
    pub fn nack(&self, ids: BigUint64Array, delivery: f64, delay_ms: Option<f64>) -> Result<()> {
        let delay = delay_ms.map(|ms| milliseconds("delayMs", ms)).transpose()?;
        self.settle(&ids, delivery, |acker, ids| acker.nack(ids, delay))
    }

    #[napi]
    pub fn postpone(&self, ids: BigUint64Array, delivery: f64, delay_ms: f64) -> Result<()> {
        let delay = milliseconds("delayMs", delay_ms)?;
        self.settle(&ids, delivery, |acker, ids| acker.postpone(ids, delay))
    }

    #[napi]
    pub fn extend(&self, ids: BigUint64Array, delivery: f64) -> Result<()> {
        self.settle(&ids, delivery, |acker, ids| acker.extend(ids))
    }

    #[napi]
    pub fn reject(&self, ids: BigUint64Array, delivery: f64, reason: String) -> Result<()> {
        self.settle(&ids, delivery, |acker, ids| acker.reject(ids, &reason))
    }
}

/// The result of stopping a consumer.
#[napi(object, object_from_js = false)]
pub struct StopResult {
    pub unsent_acks: f64,
    pub clean: bool,
    pub unfinished_handlers: Option<f64>,
}

/// Where the records of a consumer come from, as far as that is known.
#[napi(object, object_from_js = false)]
pub struct Origin {
    pub span_name: String,
    pub stream: Option<String>,
    pub host: Option<String>,
    pub port: Option<u16>,
}

/// The settings of a handler run.
#[napi(object, object_to_js = false)]
pub struct Handling {
    /// The receiver id for the workers.
    pub handler: f64,
    pub options: String,
    /// Single records instead of batches.
    pub records: bool,
}

#[napi]
impl NativeConsumer {
    #[napi(getter)]
    pub fn name(&self) -> String {
        self.inner.name()
    }

    #[napi(getter)]
    pub fn state(&self) -> &'static str {
        self.inner.state().name()
    }

    /// The counters, as text.
    #[napi(getter)]
    pub fn stats(&self) -> String {
        let stats = self.inner.stats();
        let count = |number: u64| Value::Number(number as f64);
        fields([
            ("buffered_batches", count(stats.buffered_batches as u64)),
            ("buffered_bytes", count(stats.buffered_bytes as u64)),
            ("unsent_acks", count(stats.unsent_acks)),
            ("unconfirmed_acks", count(stats.unconfirmed_acks)),
            ("forgotten_acks", count(stats.forgotten_acks)),
            ("redelivered_records", count(stats.redelivered_records)),
            ("redelivered_acked_records", count(stats.redelivered_acked_records)),
            ("unreadable_batches", count(stats.unreadable_batches)),
            ("running_handlers", count(stats.running_handlers)),
            ("overdue_handlers", count(stats.overdue_handlers)),
            ("handler_failures", count(stats.handler_failures)),
            ("reconnects", count(stats.reconnects)),
            ("overdue_records", count(stats.overdue_records)),
        ])
        .to_string()
    }

    /// Responds with the next batch, or `null` once the consumer is stopped.
    #[napi]
    pub fn next_batch(&self, env: &Env, to: f64, limits: Option<&Limits>) -> Result<()> {
        let consumer = self.inner.clone();
        let next = async move { Ok(consumer.next_batch().await?.map(|batch| Batch::decode(&batch))) };
        self.port.run(env, to, limits, next, |batch| batch)
    }

    /// Runs the handler on every batch until the consumer ends.
    #[napi]
    pub fn run(&self, env: &Env, to: f64, limits: Option<&Limits>, by: Handling) -> Result<()> {
        let Handling { handler, options, records } = by;
        let options = set_all(RunOptions::new(), &options, |options, name, value| options.set(name, value))?;
        let run = workers::run(self.inner.clone(), options, records, self.port.clone(), handler);
        self.port.run(env, to, limits, run, |()| ())
    }

    #[napi]
    pub fn pause(&self) {
        self.inner.pause();
    }

    #[napi]
    pub fn resume(&self) {
        self.inner.resume();
    }

    #[napi(getter)]
    pub fn is_paused(&self) -> bool {
        self.inner.is_paused()
    }

    #[napi]
    pub fn drain(&self, timeout_ms: f64) -> Result<()> {
        self.inner.drain(milliseconds("timeoutMs", timeout_ms)?);
        Ok(())
    }

    /// Responds when every pulled record has an outcome, or the consumer has ended.
    #[napi]
    pub fn pulled_finished(&self, env: &Env, to: f64) -> Result<()> {
        let consumer = self.inner.clone();
        let finished = async move {
            consumer.pulled_finished().await;
            Ok(())
        };
        self.port.run(env, to, None, finished, |()| ())
    }

    #[napi]
    pub fn acker(&self) -> NativeAcker {
        NativeAcker(self.inner.acker())
    }

    #[napi]
    pub fn origin(&self) -> Origin {
        let node = self.inner.server_address();
        let (host, port) = node.map(|node| (node.host().to_owned(), node.port())).unzip();
        Origin { span_name: self.inner.span_name(), stream: self.inner.stream_name(), host, port }
    }

    #[napi]
    pub fn flush_acks(&self, env: &Env, to: f64, limits: Option<&Limits>) -> Result<()> {
        let consumer = self.inner.clone();
        self.port.run(env, to, limits, async move { consumer.flush_acks().await }, |()| ())
    }

    #[napi]
    pub fn stop(&self, env: &Env, to: f64, timeout_ms: u32) -> Result<()> {
        let stop = self.inner.stop(Duration::from_millis(u64::from(timeout_ms)));
        self.port.run(env, to, None, stop, |report| StopResult {
            unsent_acks: report.unsent_acks as f64,
            clean: report.clean,
            unfinished_handlers: (report.unfinished_handlers > 0)
                .then_some(report.unfinished_handlers as f64),
        })
    }
}

/// Detaches the consumers of a process that exits. Blocks, because the event loop has ended.
#[napi]
pub fn leave_at_exit(consumers: Vec<ClassInstance<'_, NativeConsumer>>) {
    let consumers: Vec<_> = consumers.iter().map(|consumer| consumer.inner.clone()).collect();
    handlers::leave_at_exit(&consumers, EXIT_TIMEOUT);
}

/// An event as text.
pub fn event_json(happened: &ConsumerEvent) -> String {
    let error = |error: &hstreamdb::Error| Value::Error(error.clone());
    let count = |number: u64| Value::Number(number as f64);
    match happened {
        ConsumerEvent::Connected { name, node } => {
            event("connected", [("name", name.as_str().into()), ("node", node.as_str().into())])
        }
        ConsumerEvent::Reconnecting { error: reason, delay } => event(
            "reconnecting",
            [("error", error(reason)), ("delay_ms", (delay.as_secs_f64() * 1000.0).into())],
        ),
        ConsumerEvent::Renamed { name } => event("renamed", [("name", name.as_str().into())]),
        ConsumerEvent::Redelivered { records, acked } => {
            event("redelivered", [("records", count(*records)), ("acked", count(*acked))])
        }
        ConsumerEvent::Unreadable { first, records, error: reason } => event(
            "unreadable",
            [("first", (*first).into()), ("records", count(*records)), ("error", error(reason))],
        ),
        ConsumerEvent::Closed { error: reason, .. } => {
            event("closed", [("error", reason.as_ref().map_or(Value::Null, error))])
        }
        other => event(other.name(), []),
    }
}
