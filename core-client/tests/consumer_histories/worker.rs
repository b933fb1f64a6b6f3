//! A worker: an application with its own client, machine and consumer.

use crate::consumer_histories::{
    history::{Event, History, Outcome, WorkerEvent},
    network::{Machine, Network},
    payload::number_of,
    plan::{Api, Incident, Plan, RecordPlan, SUBSCRIPTION, WorkerPlan, ms},
    tap::Tap,
};
use futures::future::try_join_all;
use hstreamdb::bindings::handlers::{
    Cancellation, cancellation, keep_call, with_lasting_calls, with_reported_calls,
};
use hstreamdb::{Acker, Consumer, ConsumerEvent, HandlerContext, ReceivedRecord, RecordId, Result};
use std::{future::poll_fn, sync::Arc, task::Poll, time::Duration};
use tokio::{
    task::JoinHandle,
    time::{Instant, sleep, sleep_until},
};
use tokio_util::sync::CancellationToken;

pub struct Worker {
    pub machine: Machine,
    application: Arc<Application>,
    task: JoinHandle<Option<()>>,
}

struct Application {
    number: usize,
    plan: WorkerPlan,
    records: Vec<RecordPlan>,
    history: History,
    incident: Option<Incident>,
    machine: Machine,
    /// Cancelled when a record has crashed the worker.
    killed: CancellationToken,
    stop: CancellationToken,
    /// Long enough for any handler, except at an [`Incident::Deploy`].
    stop_timeout: Duration,
    /// The deadline of pulled records is not extended, so they are held for less than the ack timeout.
    max_pull_time: Duration,
}

impl Worker {
    pub fn join(number: usize, plan: &Plan, network: &Network, history: &History) -> Worker {
        let tap = plan.is_observed.then(|| Tap::new(number, history, plan.rate.is_some()));
        let machine = network.worker_machine(plan.latency, plan.rate, tap);
        let application = Arc::new(Application {
            number,
            plan: plan.workers[number],
            records: plan.records.clone(),
            history: history.clone(),
            incident: plan.incident,
            machine: machine.clone(),
            killed: CancellationToken::new(),
            stop: CancellationToken::new(),
            stop_timeout: match plan.incident {
                Some(Incident::Deploy { timeout }) => timeout,
                _ if plan.is_observed => plan.longest_wait(),
                _ => ms(20_000),
            },
            max_pull_time: if plan.is_observed { plan.subscription.ack_timeout / 2 } else { ms(1000) },
        });
        application.note(WorkerEvent::Joined);
        let main = application.clone().main(network.clone(), machine.clone());
        let task = tokio::spawn(application.killed.clone().run_until_cancelled_owned(main));
        Worker { machine, application, task }
    }

    /// Begins a graceful stop.
    pub fn stop(&self) {
        self.application.note(WorkerEvent::Stopping);
        self.application.stop.cancel();
    }

    pub fn crash(&self, silent: bool) {
        self.application.note(WorkerEvent::Crashed);
        self.isolate(silent);
    }

    /// Ends the application, and isolates the client's remaining tasks from the network.
    pub fn isolate(&self, silent: bool) {
        self.machine.destroy();
        if !silent {
            self.machine.cut();
        }
        self.task.abort();
    }

    pub fn has_ended(&self) -> bool {
        self.task.is_finished()
    }
}

impl Application {
    fn note(&self, event: WorkerEvent) {
        self.history.note(Event::Worker(self.number, event));
    }

    fn kill(&self) {
        self.note(WorkerEvent::Crashed);
        self.machine.destroy();
        self.machine.cut();
        self.killed.cancel();
    }

    async fn main(self: Arc<Self>, network: Network, machine: Machine) {
        let consumer = loop {
            match self.clone().attach(&network, &machine).await {
                Ok(consumer) => break consumer,
                Err(error) => self.note(WorkerEvent::Other(format!("cannot start: {error}"))),
            }
            sleep(ms(500)).await;
        };
        if let Err(error) = self.consume(&consumer).await {
            self.history.note(Event::Unexpected(format!("w{} failed: {error}", self.number)));
        } else if !self.stop.is_cancelled() {
            self.history.note(Event::Unexpected(format!("w{} ended without a stop", self.number)));
        }
        let report = consumer.stop(self.stop_timeout).await;
        self.note(WorkerEvent::Stopped {
            clean: report.is_ok_and(|report| report.clean && report.unsent_acks == 0),
        });
    }

    async fn attach(self: Arc<Self>, network: &Network, machine: &Machine) -> Result<Consumer> {
        let client = network.client(machine).connect().await?;
        let mut builder = client.consumer(SUBSCRIPTION).name(format!("w{}", self.number));
        if let Some(batches) = self.plan.prefetch_batches {
            builder = builder.prefetch_batches(batches);
        }
        if let Some(bytes) = self.plan.prefetch_bytes {
            builder = builder.prefetch_bytes(bytes);
        }
        if let Some(batch) = self.plan.batch {
            builder = builder.set("batch_max_records", batch.records as i64).unwrap();
            builder = builder.set("batch_max_bytes", batch.bytes as i64).unwrap();
            builder = builder.set("batch_max_wait_ms", batch.wait.as_millis() as i64).unwrap();
        }
        let builder = builder.on_event(move |event| {
            self.note(match event {
                ConsumerEvent::Connected { node, .. } => WorkerEvent::Connected(node.clone()),
                ConsumerEvent::Reconnecting { error, .. } => WorkerEvent::SessionLost(error.to_string()),
                ConsumerEvent::SubscriptionReplaced => WorkerEvent::SubscriptionReplaced,
                other => WorkerEvent::Other(format!("{other:?}")),
            })
        });
        builder.start().await
    }

    /// Handles records until the worker is stopped.
    async fn consume(self: &Arc<Self>, consumer: &Consumer) -> Result<()> {
        let stopping = async {
            self.stop.cancelled().await;
            match self.plan.api {
                Api::Pull => consumer.stop_delivery(),
                Api::Run | Api::RunRecords => _ = consumer.stop(self.stop_timeout).await,
            }
            std::future::pending().await
        };
        let (this, options) = (self.clone(), self.plan.options());
        let options = if self.plan.outlasts_time_limit() { with_reported_calls(options) } else { options };
        let is_deploy = matches!(self.incident, Some(Incident::Deploy { .. }));
        let options = if is_deploy { with_lasting_calls(options, true) } else { options };
        let running = async {
            match self.plan.api {
                Api::Run => {
                    let handler = consumer.run_with(options, move |batch, context| {
                        this.handle(batch.decoded().unwrap(), context)
                    });
                    handler.await
                }
                Api::RunRecords => {
                    let handler = consumer
                        .run_records_with(options, move |record, context| this.handle(&[record], context));
                    handler.await
                }
                Api::Pull => {
                    try_join_all((0..self.plan.concurrency).map(|_| self.pull(consumer))).await.map(drop)
                }
            }
        };
        tokio::select! {
            result = running => result,
            result = stopping => result,
        }
    }

    async fn pull(self: &Arc<Self>, consumer: &Consumer) -> Result<()> {
        while let Some(batch) = consumer.next_batch().await? {
            let acker = consumer.acker().for_batch(&batch);
            let call = self.begin(batch.decoded()?, batch.delivery_count());
            sleep_until(call.ends.min(Instant::now() + self.max_pull_time)).await;
            if call.finish(&acker).is_ok() {
                consumer.ack_batch(&batch)?;
            }
        }
        Ok(())
    }

    /// Begins a call immediately. The future does its work.
    fn handle(
        self: &Arc<Self>,
        records: &[ReceivedRecord],
        context: HandlerContext,
    ) -> impl Future<Output = Result<(), &'static str>> + Send + use<> {
        let (call, plan) = (self.begin(records, context.delivery_count()), self.plan);
        let this = self.clone();
        async move {
            match this.incident {
                Some(Incident::Killer { record, .. }) if call.open.iter().any(|open| open.0 == record) => {
                    sleep(this.records[record].handler_time).await;
                    this.kill();
                    return Err("killed");
                }
                Some(Incident::Deploy { .. }) => {
                    let thread = async move {
                        sleep_until(call.ends).await;
                        call.finish(context.acker())
                    };
                    return tokio::spawn(thread).await.unwrap_or(Err("the round has ended"));
                }
                _ => {}
            }
            let time_limit = poll_fn(|_| match cancellation(&context) {
                Some(Cancellation::Timeout) => Poll::Ready(()),
                // The consumer polls a call again when it cancels it.
                _ => Poll::Pending,
            });
            tokio::select! {
                biased;
                () = sleep_until(call.ends) => call.finish(context.acker()),
                () = context.cancelled(), if plan.heeds_signal => Err("signalled"),
                () = time_limit, if plan.outlasts_time_limit() => {
                    call.continue_overdue(&context);
                    Err("overdue")
                }
            }
        }
    }

    fn begin(self: &Arc<Self>, records: &[ReceivedRecord], delivery_count: Option<u32>) -> Call {
        let (number, now, delivery_count) =
            (self.history.next_call(), Instant::now(), delivery_count.unwrap_or(0));
        let mut call = Call { application: self.clone(), number, ends: now, open: Vec::new() };
        for received in records {
            let record = number_of(received);
            let (plan, starts) = (&self.records[record], self.history.starts(record));
            self.note(WorkerEvent::Started { record, call: number, delivery_count });
            let time =
                plan.first_time.filter(|_| starts == 0).unwrap_or(plan.handler_time * self.plan.slowness);
            call.ends = call.ends.max(now + time);
            let outcome = match self.incident {
                Some(Incident::Outage { until }) if self.history.now() < until => Outcome::Failed,
                _ if starts < plan.failures => plan.failure,
                _ => Outcome::Acked,
            };
            call.open.push((record, received.id, outcome));
        }
        call
    }
}

/// A handler call. It notes the end of its records if it is cancelled.
struct Call {
    application: Arc<Application>,
    number: usize,
    ends: Instant,
    /// The records, with their planned outcomes.
    open: Vec<(usize, RecordId, Outcome)>,
}

impl Call {
    /// Nacks, postpones or rejects records as planned, and returns the handler's result.
    fn finish(mut self, acker: &Acker) -> Result<(), &'static str> {
        let fails = self.open.iter().any(|(.., outcome)| *outcome == Outcome::Failed);
        let settles_backwards = self.application.plan.settles_backwards;
        if settles_backwards {
            self.open.reverse();
        }
        for (record, id, outcome) in std::mem::take(&mut self.open) {
            let applied = match outcome {
                Outcome::Acked if settles_backwards => acker.ack(&[id]).map(|()| outcome),
                Outcome::Nacked(delay) => acker.nack(&[id], delay).map(|()| outcome),
                Outcome::Postponed(delay) => acker.postpone(&[id], delay).map(|()| outcome),
                Outcome::Rejected => acker.reject(&[id], "planned").map(|()| outcome),
                _ => Ok(if fails { Outcome::Failed } else { outcome }),
            };
            self.end(record, applied.unwrap_or(Outcome::Dropped));
        }
        if fails { Err("planned failure") } else { Ok(()) }
    }

    /// Continues like a binding's thread that cannot be stopped. The attempt has failed, whatever its result.
    fn continue_overdue(mut self, context: &HandlerContext) {
        self.application.note(WorkerEvent::Overdue { call: self.number });
        let unended = keep_call(context);
        tokio::spawn(async move {
            sleep_until(self.ends).await;
            for (record, ..) in std::mem::take(&mut self.open) {
                self.end(record, Outcome::Failed);
            }
            drop(unended);
        });
    }

    fn end(&self, record: usize, outcome: Outcome) {
        self.application.note(WorkerEvent::Ended { record, call: self.number, outcome });
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.open.iter().for_each(|(record, ..)| self.end(*record, Outcome::Dropped));
    }
}
