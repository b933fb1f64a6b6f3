//! A worker: an application with its own client, machine and consumer.

use crate::{
    history::{Event, History, Outcome, WorkerEvent},
    network::{Machine, Network},
    plan::{Api, Plan, RecordPlan, SUBSCRIPTION, WorkerPlan, ms},
};
use futures::future::try_join_all;
use hstreamdb::{Acker, Consumer, ConsumerEvent, ReceivedRecord, Result};
use std::{sync::Arc, time::Duration};
use tokio::{task::JoinHandle, time::sleep};
use tokio_util::sync::CancellationToken;

/// Longer than any handler.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);
/// The deadline of pulled records is not extended, so they are held for less than the shortest ack timeout.
const MAX_PULL_TIME: Duration = Duration::from_secs(1);

pub struct Worker {
    pub machine: Machine,
    application: Arc<Application>,
    task: JoinHandle<()>,
}

struct Application {
    number: usize,
    plan: WorkerPlan,
    records: Vec<RecordPlan>,
    history: History,
    stop: CancellationToken,
}

/// Returns the number of a record, which is its payload without the padding.
pub fn number_of(record: &ReceivedRecord) -> usize {
    std::str::from_utf8(&record.payload).unwrap().split(' ').next().unwrap().parse().unwrap()
}

impl Worker {
    pub fn join(number: usize, plan: &Plan, network: &Network, history: &History) -> Worker {
        let application = Arc::new(Application {
            number,
            plan: plan.workers[number],
            records: plan.records.clone(),
            history: history.clone(),
            stop: CancellationToken::new(),
        });
        application.note(WorkerEvent::Joined);
        let machine = Machine::new(plan.latency);
        let task = tokio::spawn(application.clone().main(network.clone(), machine.clone()));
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
        let report = consumer.stop(STOP_TIMEOUT).await;
        self.note(WorkerEvent::Stopped {
            clean: report.is_ok_and(|report| report.clean && report.unsent_acks == 0),
        });
    }

    async fn attach(self: Arc<Self>, network: &Network, machine: &Machine) -> Result<Consumer> {
        let client = network.client(machine).connect().await?;
        let builder = client.consumer(SUBSCRIPTION).name(format!("w{}", self.number));
        // The default is at least 100, and grows with the worker's pace.
        let is_default = self.plan.prefetch_batches == 100 && self.number.is_multiple_of(2);
        let builder = if is_default { builder } else { builder.prefetch_batches(self.plan.prefetch_batches) };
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
                Api::Run | Api::RunRecords => _ = consumer.stop(STOP_TIMEOUT).await,
            }
            std::future::pending().await
        };
        let (this, options) = (self.clone(), self.plan.options());
        let running = async {
            match self.plan.api {
                Api::Run => {
                    let handler = consumer.run_with(options, move |batch, context| {
                        this.handle(
                            batch.decoded().unwrap(),
                            context.delivery_count(),
                            context.acker().clone(),
                        )
                    });
                    handler.await
                }
                Api::RunRecords => {
                    let handler = consumer.run_records_with(options, move |record, context| {
                        this.handle(&[record], context.delivery_count(), context.acker().clone())
                    });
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
            if self.handle(batch.decoded()?, batch.delivery_count(), acker).await.is_ok() {
                consumer.ack_batch(&batch)?;
            }
        }
        Ok(())
    }

    /// Notes the start of the records immediately. The future does their work, and nacks or rejects as planned.
    fn handle(
        self: &Arc<Self>,
        records: &[ReceivedRecord],
        delivery_count: Option<u32>,
        acker: Acker,
    ) -> impl Future<Output = Result<(), &'static str>> + Send + use<> {
        let mut call = Call { application: self.clone(), number: self.history.next_call(), open: Vec::new() };
        let (mut time, mut outcomes) = (Duration::ZERO, Vec::new());
        for received in records {
            let record = number_of(received);
            let plan = &self.records[record];
            let outcome =
                if self.history.starts(record) < plan.failures { plan.failure } else { Outcome::Acked };
            let delivery_count = delivery_count.unwrap_or(0);
            self.note(WorkerEvent::Started { record, call: call.number, delivery_count });
            time = time.max(plan.handler_time * self.plan.slowness);
            call.open.push(record);
            outcomes.push((received.id, outcome));
        }
        if self.plan.api == Api::Pull {
            time = time.min(MAX_PULL_TIME);
        }
        async move {
            sleep(time).await;
            let fails = outcomes.iter().any(|(_, outcome)| *outcome == Outcome::Failed);
            for (record, (id, outcome)) in std::mem::take(&mut call.open).into_iter().zip(outcomes) {
                let outcome = match outcome {
                    Outcome::Nacked(delay) => acker.nack(&[id], delay).map_or(Outcome::Dropped, |()| outcome),
                    Outcome::Rejected => {
                        acker.reject(&[id], "planned").map_or(Outcome::Dropped, |()| outcome)
                    }
                    _ if fails => Outcome::Failed,
                    _ => outcome,
                };
                call.end(record, outcome);
            }
            if fails { Err("planned failure") } else { Ok(()) }
        }
    }
}

/// A handler call. It notes the end of its records if it is cancelled.
struct Call {
    application: Arc<Application>,
    number: usize,
    open: Vec<usize>,
}

impl Call {
    fn end(&self, record: usize, outcome: Outcome) {
        self.application.note(WorkerEvent::Ended { record, call: self.number, outcome });
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.open.iter().for_each(|record| self.end(*record, Outcome::Dropped));
    }
}
