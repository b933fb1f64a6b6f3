//! Runs one scenario against one language.

use crate::{
    adapter::{Adapter, AdapterCommand, long_timeouts, managing},
    expect,
    gateway::Gateway,
    history::History,
    scenario::{Scenario, Step},
};
use anyhow::{Context as _, Result, ensure};
use futures::future::BoxFuture;
use hstream_testkit::{Fault, HANG_TIMEOUT};
use hstreamdb::{Client, Offset};
use hstreamdb_proto::api::{ListShardsRequest, h_stream_api_client::HStreamApiClient};
use serde_json::{Map, Value, json};
use std::{
    collections::HashMap,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};
use tonic::transport::Channel;

mod appending;
mod deployment;
mod other_cluster;
mod reading;
mod receiving;
mod working;

use deployment::Deployment;

const STREAM: &str = "conformance";
const SUBSCRIPTION: &str = "conformance-reader";
/// The connector fixtures, relative to this crate's folder.
const FIXTURES: &str = "../../server-sim/tests/connectors/fixtures";
/// Timeout for records in runs that are expected to fail, because the server is broken or the language is excepted.
const BROKEN_RECEIVE_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval between polls.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Runs `scenario`. `broken` injects a server fault, to check that the scenario detects it. A single server runs behind
/// `gateway`.
///
/// # Errors
/// Describes the expectation that failed.
pub async fn run(
    scenario: &Scenario,
    command: &AdapterCommand,
    broken: Option<Fault>,
    gateway: Option<&Gateway>,
) -> Result<()> {
    let fixtures = scenario.connectors.then(|| command.folder.join(FIXTURES));
    let deployment = Deployment::start(scenario, fixtures.as_deref(), broken, gateway).await?;
    let hopeless = broken.is_some() || scenario.except.contains_key(&command.language);
    let needs_timeouts = hopeless || scenario.nodes > 1 || scenario.needs_proxy() || gateway.is_some();
    let mut run = Run {
        client_options: if needs_timeouts { json!({}) } else { long_timeouts() },
        adapter: Adapter::start(command)?,
        command: command.clone(),
        deployment,
        history: History::default(),
        appended: 0,
        started: Vec::new(),
        times: HashMap::new(),
        last_answer: Value::Null,
        within: if hopeless { BROKEN_RECEIVE_TIMEOUT } else { HANG_TIMEOUT },
    };
    run.connect().await?;
    let stream = json!({ "name": STREAM, "options": { "shard_count": scenario.shards } });
    run.adapter.manage("create_stream", &stream).await?;
    if scenario.subscribe {
        run.subscribe(&scenario.subscription).await?;
    }
    for (number, step) in scenario.steps.iter().enumerate() {
        run.step(step).await.with_context(|| format!("step {} ({step:?})", number + 1))?;
    }
    run.adapter.done(&json!({ "do": "close" })).await?;
    run.history.check(scenario.complete, scenario.redelivery)
}

struct Run {
    adapter: Adapter,
    command: AdapterCommand,
    client_options: Value,
    deployment: Deployment,
    history: History,
    /// Number of records appended so far.
    appended: usize,
    started: Vec<(String, Vec<u8>)>,
    times: HashMap<String, u64>,
    /// The last answer that was checked.
    last_answer: Value,
    within: Duration,
}

impl Run {
    async fn connect(&mut self) -> Result<()> {
        let command =
            json!({ "do": "connect", "url": self.deployment.url(), "options": self.client_options });
        self.adapter.done(&command).await.map(drop)
    }

    async fn step(&mut self, step: &Step) -> Result<()> {
        match step {
            Step::Producer { options } => self.open_producer(options).await?,
            Step::Append { records, keys, bytes, unrelated, error } => {
                let records = self.numbered(*records, *keys, *bytes);
                self.append(records, *unrelated, error.as_ref()).await?;
            }
            Step::AppendExactly { records } => self.append_exactly(records).await?,
            Step::Integer { number } => self.integer(number).await?,
            Step::StartAppend { records, keys } => {
                let records = self.numbered(*records, *keys, 0);
                self.start_append(records).await?;
            }
            Step::Await {} => self.finish_append(false).await?,
            Step::AppendUnawaited { records, on_client, close } => {
                self.append_unawaited(self.numbered(*records, 3, 0), *on_client, *close).await?;
            }
            Step::CloseProducer { records, timeout_ms, stored } => {
                let records = self.numbered(*records, 3, 0);
                self.close_producer(records, timeout_ms.unwrap_or(self.within.as_secs() * 1000), *stored)
                    .await?;
            }
            Step::Poison { kind } => self.poison(*kind).await?,
            Step::Subscribe { options } => self.subscribe(options).await?,
            Step::Attach { consumer, name } => {
                let mut command = json!({ "do": "attach", "subscription": SUBSCRIPTION, "consumer": consumer, "options": {} });
                if let Some(name) = name {
                    command["options"]["name"] = name.as_str().into();
                }
                self.adapter.done(&command).await?;
            }
            Step::Receive { records, ack, consumers } => self.receive(*records, *ack, consumers).await?,
            Step::ReceiveAll { consumer } => self.receive_all(consumer).await?,
            Step::ReceiveAgain { consumer } => self.receive_again(consumer).await?,
            Step::ReceiveNothing { within_ms, consumer } => {
                self.receive_nothing(consumer, *within_ms).await?
            }
            Step::ReceiveUnreadable { ack } => self.receive_unreadable(*ack).await?,
            Step::Ack { even_only } => self.ack(*even_only).await?,
            Step::Ended { consumer, error } => self.ended(consumer, error).await?,
            Step::LeaveInHandler { close } => self.leave_in_handler(*close).await?,
            Step::Queue { options } => self.create_queue(options).await?,
            Step::Jobs { names } => self.append_jobs(names).await?,
            Step::Work(work) => self.work(work).await?,
            Step::Release { call } => {
                _ = self.adapter.done(&json!({ "do": "release", "call": call })).await?
            }
            Step::StopWork { worker, timeout_ms } => self.stop_work(worker, *timeout_ms).await?,
            Step::Expect(events) => self.expect_events(events).await?,
            Step::Status { reason } => self.expect_status(reason).await?,
            Step::DeadLetters { reasons } => self.expect_dead_letters(reasons).await?,
            Step::Detach { consumer } => {
                let report = self.adapter.done(&json!({ "do": "detach", "consumer": consumer })).await?;
                ensure!(
                    report.get("clean") == Some(&Value::Bool(true)),
                    "the consumer did not leave cleanly"
                );
            }
            Step::Read(read) => self.read(read).await?,
            Step::Mark { name, ahead_ms } => {
                let time = self.new_millisecond().await?;
                self.times.insert(name.clone(), time + u64::from(*ahead_ms));
                self.new_millisecond().await?;
            }
            Step::CheckRouting {} => self.check_routing().await?,
            Step::Fault { fault } => self.deployment.proxy()?.set(*fault),
            Step::Rewind {} => {
                let operator = Client::builder().url(self.deployment.proxy()?.url()).connect().await?;
                operator.seek_subscription(SUBSCRIPTION, Offset::Earliest, true).await?;
                operator.close(HANG_TIMEOUT).await?;
            }
            Step::CutConnections {} => self.deployment.proxy()?.cut_connections(),
            Step::AnnounceStranger { records } => self.announce_other_cluster(*records).await?,
            Step::KillServer {} => {
                self.deployment.take_server()?.kill()?;
                self.deployment.start_server()?;
            }
            Step::RestartServer { down_ms } => {
                let server = self.deployment.take_server()?;
                tokio::task::spawn_blocking(|| server.stop()).await??;
                let records = self.numbered(1, 1, 0);
                self.start_append(records).await?;
                tokio::time::sleep(Duration::from_millis(*down_ms)).await;
                self.deployment.start_server()?;
                self.finish_append(false).await?;
            }
            Step::KillNode { which, append } => {
                let (nodes, which) = (self.deployment.nodes()?, *which);
                self.append_while(*append, async move { nodes.kill(which, SUBSCRIPTION).await }).await?;
            }
            Step::StartNode { append } => {
                let nodes = self.deployment.nodes()?;
                self.append_while(*append, async move { nodes.start_again().await }).await?;
            }
            Step::RollingRestart { append } => {
                let nodes = self.deployment.nodes()?;
                self.append_while(*append, async move { nodes.roll().await }).await?;
            }
            Step::KillClient {} => {
                self.adapter.kill().await?;
                self.adapter = Adapter::start(&self.command)?;
                self.connect().await?;
            }
            Step::Call { name, arguments, answer, eventually } => {
                let command = self.managing(name, arguments).await?;
                // A call without a result must return nothing in every language.
                let answer = if answer.is_null() { json!({}) } else { json!({ "answer": answer }) };
                self.command(&command, &answer, *eventually).await?;
            }
            Step::Refused { name, arguments, error } => {
                let command = self.managing(name, arguments).await?;
                expect::failed(self.adapter.call(&command).await?, error)?;
            }
            Step::Command { command, error: Some(error), .. } => {
                let command = self.filled(command).await?;
                expect::failed(self.adapter.call(&command).await?, error)?;
            }
            Step::Command { command, answer, eventually, error: None } => {
                let command = self.filled(command).await?;
                self.command(&command, answer, *eventually).await?;
            }
            Step::AllSucceed { connections, name, arguments } => {
                let answers = self.together(*connections, name, arguments).await?;
                ensure!(
                    answers.iter().all(|answer| answer.get("error").is_none()),
                    "not all succeeded: {answers:?}"
                );
            }
            Step::OneWins { connections, name, arguments, error } => {
                let answers = self.together(*connections, name, arguments).await?;
                let (lost, won): (Vec<_>, Vec<_>) =
                    answers.iter().partition(|answer| answer.get("error").is_some());
                ensure!(won.len() == 1, "{} of {connections} succeeded", won.len());
                for answer in lost {
                    expect::failed(Err(serde_json::from_value(answer["error"].clone())?), error)?;
                }
            }
        }
        Ok(())
    }

    /// Makes the same call concurrently over several connections, and returns the answers.
    async fn together(
        &mut self,
        connections: usize,
        name: &str,
        arguments: &Map<String, Value>,
    ) -> Result<Vec<Value>> {
        let command = self.managing(name, arguments).await?;
        let command = json!({ "do": "together", "connections": connections, "command": command });
        let answers = self.adapter.done(&command).await?;
        let answers = answers.get("answers").and_then(Value::as_array).context("no answers")?;
        ensure!(answers.len() == connections, "{} of {connections} answers", answers.len());
        Ok(answers.clone())
    }

    /// Runs an action while appending records in groups of the given size, then appends one more group. A size of 0
    /// appends nothing.
    async fn append_while(
        &mut self,
        records: usize,
        doing: impl Future<Output = Result<()>> + Send + 'static,
    ) -> Result<()> {
        let mut doing: BoxFuture<'static, Result<()>> = Box::pin(doing);
        if records == 0 {
            return doing.await;
        }
        let mut done = false;
        while !done {
            done = tokio::select! {
                result = &mut doing => result.map(|()| true)?,
                () = tokio::time::sleep(POLL_INTERVAL) => false,
            };
            let records = self.numbered(records, 12, 0);
            self.append(records, false, None).await?;
        }
        Ok(())
    }

    async fn open_producer(&mut self, options: &Map<String, Value>) -> Result<()> {
        self.adapter.done(&json!({ "do": "producer", "stream": STREAM, "options": options })).await.map(drop)
    }

    async fn subscribe(&mut self, options: &Map<String, Value>) -> Result<()> {
        let arguments = json!({ "subscription": SUBSCRIPTION, "stream": STREAM, "options": options });
        self.adapter.manage("create_subscription", &arguments).await.map(drop)
    }

    async fn managing(&self, name: &str, arguments: &Map<String, Value>) -> Result<Value> {
        Ok(managing(name, &self.filled(&Value::Object(arguments.clone())).await?))
    }

    /// Runs a command and checks its answer. With `eventually`, retries until the answer matches.
    async fn command(&mut self, command: &Value, expected: &Value, eventually: bool) -> Result<()> {
        let expected = &self.filled(expected).await?;
        let end = Instant::now() + self.within;
        loop {
            let answer = self.adapter.done(command).await?;
            let is_short = answer.contains_key("short");
            let answer = Value::Object(answer);
            if expect::holds(&answer, expected, is_short) {
                self.last_answer = answer;
                return Ok(());
            }
            ensure!(eventually && Instant::now() < end, "the answer is {answer}, not {expected}");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns the time after the clock has ticked, so that earlier and later appends have different timestamps.
    async fn new_millisecond(&self) -> Result<u64> {
        let now = || -> Result<u64> {
            Ok(u64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis())?)
        };
        let before = now()?;
        loop {
            tokio::time::sleep(Duration::from_millis(1)).await;
            let after = now()?;
            if after > before {
                return Ok(after);
            }
        }
    }

    /// Connects directly to the server, bypassing the proxy.
    async fn raw(&self) -> Result<HStreamApiClient<Channel>> {
        let port = self.deployment.port().await?;
        Ok(HStreamApiClient::connect(format!("http://127.0.0.1:{port}")).await?)
    }

    /// Shards of the stream by ascending range: id, first and last hash.
    async fn shards(&self) -> Result<Vec<(u64, u128, u128)>> {
        let request = ListShardsRequest { stream_name: STREAM.into() };
        let mut shards = Vec::new();
        for shard in self.raw().await?.list_shards(request).await?.into_inner().shards {
            shards.push((
                shard.shard_id,
                shard.start_hash_range_key.parse()?,
                shard.end_hash_range_key.parse()?,
            ));
        }
        shards.sort_by_key(|(_, start, _)| *start);
        Ok(shards)
    }

    /// Returns `value` with its `$` placeholders substituted.
    async fn filled(&self, value: &Value) -> Result<Value> {
        Ok(match value {
            Value::String(text) if text == "$timeout" => json!(self.within.as_secs() * 1000),
            Value::String(text) if text.starts_with("$answer") => {
                let found = self.last_answer.pointer(&text.replacen('$', "/", 1));
                found.cloned().ok_or_else(|| anyhow::anyhow!("{text} is not in {}", self.last_answer))?
            }
            Value::String(text) if text.starts_with('$') => self.meaning(text).await?,
            Value::Array(items) => {
                let mut filled = Vec::with_capacity(items.len());
                for item in items {
                    filled.push(Box::pin(self.filled(item)).await?);
                }
                filled.into()
            }
            Value::Object(members) => {
                let mut filled = Map::new();
                for (name, member) in members {
                    let name = match name.starts_with('$') {
                        true => self.meaning(name).await?.to_string().trim_matches('"').to_owned(),
                        false => name.clone(),
                    };
                    filled.insert(name, Box::pin(self.filled(member)).await?);
                }
                filled.into()
            }
            other => other.clone(),
        })
    }

    async fn meaning(&self, text: &str) -> Result<Value> {
        let (kind, which) = text.split_once(':').with_context(|| format!("{text} names nothing"))?;
        let record = |which: &str| Ok::<_, anyhow::Error>(self.history.ids().get(which.parse::<usize>()?));
        let found = match kind {
            "$id" => record(which)?.map(|id| json!(id)),
            "$batch" => record(which)?.and_then(|id| id.split('-').nth(1)).map(whole),
            "$shard" => {
                self.shards().await?.get(which.parse::<usize>()?).map(|(id, ..)| whole(&id.to_string()))
            }
            "$time" => self.times.get(which).map(|time| time.to_string().into()),
            "$node" => {
                let url = self.deployment.url();
                let mut nodes = url.trim_start_matches("hstream://").split(',');
                nodes.nth(which.parse()?).map(Value::from)
            }
            _ => None,
        };
        found.with_context(|| format!("there is no {text}"))
    }
}

/// Formats an integer as adapters do: as a string if it does not fit a double.
fn whole(digits: &str) -> Value {
    match digits.parse::<u64>() {
        Ok(number) if number <= 1 << 53 => number.into(),
        _ => digits.into(),
    }
}
