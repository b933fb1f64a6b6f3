//! The steps that drive scripted handlers, and check their events.

use super::{POLL_INTERVAL, Run, SUBSCRIPTION};
use crate::{
    expect,
    handlers::{ExpectedEvents, Runner, Work},
};
use anyhow::{Context as _, Result, ensure};
use hstreamdb::{Client, Offset};
use serde_json::{Value, json};
use std::{collections::BTreeMap, time::Instant};

/// The dead-letter stream of a queue.
const DEAD_LETTERS: &str = "dead";

impl Run {
    pub(super) async fn create_queue(&mut self, options: &serde_json::Map<String, Value>) -> Result<()> {
        self.adapter.manage("create_stream", &json!({ "name": DEAD_LETTERS })).await?;
        let mut options = options.clone();
        options.insert("dead_letter_stream".into(), DEAD_LETTERS.into());
        self.subscribe(&options).await?;
        self.open_producer(&serde_json::Map::new()).await
    }

    pub(super) async fn append_jobs(&mut self, names: &[String]) -> Result<()> {
        let records = names.iter().map(|name| (name.chars().take(1).collect(), name.as_bytes().to_vec()));
        self.append(records.collect(), false, None).await
    }

    pub(super) async fn work(&mut self, work: &Work) -> Result<()> {
        let runner = self.command.runner.context("this language has no handlers")?;
        let mut command = self.filled(&serde_json::to_value(work)?).await?;
        let concurrency = work.options.get("concurrency").and_then(Value::as_u64).unwrap_or(1);
        command["options"]["concurrency"] = json!(match runner {
            Runner::Blocking => 1,
            Runner::Threads => concurrency.max(2),
            _ => concurrency,
        });
        command["do"] = json!("work");
        command["runner"] = json!(runner);
        command["subscription"] = json!(work.subscription.as_deref().unwrap_or(SUBSCRIPTION));
        self.adapter.done(&command).await.map(drop)
    }

    pub(super) async fn stop_work(&mut self, worker: &str, timeout_ms: Option<u64>) -> Result<()> {
        let timeout_ms = timeout_ms.unwrap_or(self.within.as_secs() * 1000);
        self.adapter
            .done(&json!({ "do": "stop_work", "worker": worker, "timeout_ms": timeout_ms }))
            .await
            .map(drop)
    }

    pub(super) async fn expect_status(&mut self, reason: &str) -> Result<()> {
        let end = Instant::now() + self.within;
        loop {
            let status =
                self.adapter.manage("subscription_status", &json!({ "subscription": SUBSCRIPTION })).await?;
            if status["reasons"].as_array().is_some_and(|reasons| reasons.contains(&json!(reason))) {
                return Ok(());
            }
            ensure!(Instant::now() < end, "the status is {status}");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    pub(super) async fn expect_events(&mut self, expected: &ExpectedEvents) -> Result<()> {
        let end = Instant::now() + self.within;
        loop {
            let answer = self.adapter.done(&json!({ "do": "events" })).await?;
            let log = answer.get("events").and_then(Value::as_array).context("no events")?;
            let shown = || format!("the events are {}", Value::from(log.clone()));
            if are_complete(log, expected).with_context(shown)? {
                return Ok(());
            }
            ensure!(Instant::now() < end, shown());
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    pub(super) async fn expect_dead_letters(&self, expected: &BTreeMap<String, Vec<String>>) -> Result<()> {
        let client = Client::connect(&self.deployment.url()).await?;
        let reader = client.stream_reader(DEAD_LETTERS).from(Offset::Earliest).open().await?;
        let mut missing = expected.clone();
        while !missing.is_empty() {
            let batch = tokio::time::timeout(self.within, reader.next_batch()).await;
            let batch = batch.with_context(|| format!("these are missing: {missing:?}"))??;
            for record in batch.context("the reader has ended")?.decoded()? {
                let name = String::from_utf8_lossy(&record.payload);
                let reason = record.attribute("dead-letter-reason").unwrap_or_default();
                let is_expected = missing
                    .remove(&*name)
                    .is_some_and(|parts| parts.iter().all(|part| reason.contains(part)));
                ensure!(is_expected, "{name} is a dead letter with the reason {reason:?}");
            }
        }
        Ok(())
    }
}

/// Returns whether the log has all expected events. Fails if no later event can make it match.
fn are_complete(log: &[Value], expected: &ExpectedEvents) -> Result<bool> {
    for name in &expected.not {
        ensure!(log.iter().all(|event| event["event"] != **name), "{name:?} has happened");
    }
    let mut rest = log.iter();
    for wanted in &expected.events {
        let name = wanted.get("event").unwrap_or(wanted);
        let has_name = |event: &&Value| event["event"] == *name;
        let Some(event) = rest.find(has_name) else {
            let times = expected.events.iter().filter(|other| *other == wanted).count();
            ensure!(log.iter().filter(has_name).count() < times, "{name} has happened too early");
            return Ok(false);
        };
        ensure!(wanted.is_string() || expect::holds(event, wanted, true), "{event} is not {wanted}");
    }
    Ok(true)
}
