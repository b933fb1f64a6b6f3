//! Consumers that run scripted handlers in the background.

use crate::{is_set, missing, set_all, text};
use hstreamdb::{
    Client, Consumer, ConsumerBuilder, Error, FailureAction, HandlerContext, ReceivedRecord, RunOptions,
};
use serde_json::{Value, json};
use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::Duration,
};
use tokio::sync::watch;

#[derive(Default)]
struct Log {
    events: Vec<Value>,
    /// The number of calls for each payload.
    counts: HashMap<String, u32>,
    /// The calls of each worker, with their names.
    calls: HashMap<String, Vec<(String, HandlerContext)>>,
    released: HashSet<String>,
    is_closing: bool,
}

#[derive(Default)]
pub struct Workers {
    log: watch::Sender<Log>,
    consumers: HashMap<String, Consumer>,
}

impl Workers {
    pub async fn start(&mut self, client: &Client, command: &Value) -> Result<(), Error> {
        let builder = client.consumer(text(command, "subscription"));
        let builder =
            set_all(builder, &json!({ "options": command["consumer_options"] }), ConsumerBuilder::set)?;
        let (consumer, name) = (builder.start().await?, text(command, "worker").to_owned());
        self.consumers.insert(name.clone(), consumer.clone());
        let worker = Arc::new(Worker { name, script: command["script"].clone(), log: self.log.clone() });
        let mut options = set_all(RunOptions::new(), command, RunOptions::set)?.report_failures(|_, _| ());
        if let Some(action) = FailureAction::from_name(text(command, "on_failure")) {
            let worker = Arc::clone(&worker);
            options = options.on_failure(move |_| {
                worker.note(json!({ "event": format!("asked {}", worker.name) }));
                action
            });
        }
        tokio::spawn(worker.run(consumer, options, is_set(command, "batches")));
        Ok(())
    }

    pub fn release(&self, call: &str) {
        self.log.send_modify(|log| _ = log.released.insert(call.to_owned()));
    }

    pub fn release_all(&self) {
        self.log.send_modify(|log| log.is_closing = true);
    }

    pub fn stop(&self, command: &Value) -> Result<(), Error> {
        let (log, name) = (self.log.clone(), text(command, "worker").to_owned());
        let consumer = self.consumers.get(&name).ok_or_else(|| missing("worker"))?;
        let stop = consumer.stop(Duration::from_millis(command["timeout_ms"].as_u64().unwrap_or_default()));
        tokio::spawn(async move {
            let Ok(report) = stop.await else { return };
            log.send_modify(|log| {
                let calls = log.calls.get(&name).into_iter().flatten();
                let signalled = calls.filter(|(_, context)| context.is_cancelled()).map(|(call, _)| call);
                log.events.push(json!({
                    "event": format!("stopped {name}"),
                    "clean": report.clean,
                    "unfinished_handlers": report.unfinished_handlers,
                    "signalled": signalled.collect::<Vec<_>>(),
                }));
            });
        });
        Ok(())
    }

    pub fn events(&self) -> Value {
        json!({ "events": self.log.borrow().events })
    }
}

struct Worker {
    name: String,
    script: Value,
    log: watch::Sender<Log>,
}

impl Worker {
    fn note(&self, event: Value) {
        self.log.send_modify(|log| log.events.push(event));
    }

    async fn run(self: Arc<Self>, consumer: Consumer, options: RunOptions, takes_batches: bool) {
        let worker = Arc::clone(&self);
        let call = move |records, context| Arc::clone(&worker).call(records, context);
        let result = if takes_batches {
            consumer
                .run_with(options, move |batch, context| call(batch.records().unwrap_or_default(), context))
                .await
        } else {
            consumer.run_records_with(options, move |record, context| call(vec![record], context)).await
        };
        self.note(json!({ "event": format!("finished {}", self.name), "failed": result.is_err() }));
    }

    async fn call(
        self: Arc<Self>,
        records: Vec<ReceivedRecord>,
        context: HandlerContext,
    ) -> anyhow::Result<()> {
        let payloads: Vec<_> =
            records.iter().map(|record| String::from_utf8_lossy(&record.payload)).collect();
        let mut name = payloads.join(",");
        self.log.send_modify(|log| {
            let count = log.counts.entry(name.clone()).or_default();
            *count += 1;
            name = format!("{name}#{count}");
            log.calls.entry(self.name.clone()).or_default().push((name.clone(), context.clone()));
        });
        self.note(json!({
            "event": format!("begin {name}"),
            "worker": self.name,
            "delivery_count": context.delivery_count(),
            "cancelled": context.is_cancelled(),
        }));
        let result = self.act(&name, &context).await;
        self.note(json!({ "event": format!("end {name}"), "cancelled": context.is_cancelled() }));
        result
    }

    async fn act(&self, call: &str, context: &HandlerContext) -> anyhow::Result<()> {
        let fail = || async { Err::<(), _>(anyhow::anyhow!("root cause").context("bad record")) };
        for action in self.script.get(call).unwrap_or(&self.script["*"]).as_array().into_iter().flatten() {
            match action.as_str().unwrap_or_default() {
                "wait" => {
                    _ = self
                        .log
                        .subscribe()
                        .wait_for(|log| log.is_closing || log.released.contains(call))
                        .await
                }
                "signal" => context.cancelled().await,
                "block" => std::thread::sleep(Duration::from_millis(100)),
                "fail" => fail().await?,
                "fail_linked" => tokio::spawn(fail()).await??,
                other => anyhow::bail!("{other:?} is no action"),
            }
        }
        Ok(())
    }
}
