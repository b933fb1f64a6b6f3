//! Runs one plan: appends and faults first, then a calm period until the subscription is drained.

use crate::consumer_histories::{
    check::{LEASE, RECOVERY},
    history::{Entry, Event, History, WorkerEvent},
    network::{Machine, Network},
    payload::{self, number_of},
    plan::{DEAD_LETTERS, DISTANT, Incident, Plan, Position, STREAM, SUBSCRIPTION, Step, ms},
    server::Server,
    worker::Worker,
};
use hstreamdb::{
    Client, Offset, RecordBatch, RecordId, Result, StreamOptions, admin::AlterSubscriptionOptions,
};
use std::{convert::Infallible, time::Duration};
use tokio::{
    sync::Mutex,
    task::JoinSet,
    time::{sleep, timeout},
};

/// Ends a round whose records repeat endlessly.
const ROUND_TIMEOUT: Duration = Duration::from_secs(1800);
const STATUS_INTERVAL: Duration = Duration::from_secs(2);

struct Round<'a> {
    plan: &'a Plan,
    history: &'a History,
    network: Network,
    /// A client on a link without faults.
    admin: Client,
    /// The ids of the appended records. The lock keeps appends apart from seeks and trims.
    ids: Mutex<Vec<RecordId>>,
}

pub async fn run(plan: &Plan, server: Server) -> Vec<Entry> {
    let (history, mut workers) = (History::new(), Vec::new());
    match timeout(ROUND_TIMEOUT, Box::pin(play(plan, server, &history, &mut workers))).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => history.note(Event::Unexpected(error.to_string())),
        Err(_) => history.note(Event::Unexpected(format!("the round did not end within {ROUND_TIMEOUT:?}"))),
    }
    let entries = history.entries();
    workers.iter().for_each(|worker| worker.isolate(false));
    entries
}

async fn play(plan: &Plan, mut server: Server, history: &History, workers: &mut Vec<Worker>) -> Result<()> {
    let network = Network::new(server.ports);
    server.start(&network, false).await;
    let admin = network
        .client(&Machine::new(if plan.is_observed { ms(1) } else { plan.latency }))
        .retry_max_attempts(100)?
        .retry_backoff(ms(100), ms(500))?;
    let admin = admin.connect().await?;
    admin.create_stream(STREAM, StreamOptions::new().shard_count(plan.shards)).await?;
    if plan.subscription.max_deliveries.is_some() {
        admin.create_stream(DEAD_LETTERS, StreamOptions::new()).await?;
    }
    admin.create_subscription(SUBSCRIPTION, STREAM, plan.subscription.options()).await?;
    if let Some(Incident::Killer { backs_off, .. }) = plan.incident {
        admin
            .alter_subscription(
                SUBSCRIPTION,
                AlterSubscriptionOptions::new().backoff_on_lost_worker(backs_off),
            )
            .await?;
    }
    let round = Round { plan, history, network, admin, ids: Mutex::default() };
    let lag = tokio::select! {
        biased;
        lag = round.follow_plan(&mut server, workers) => lag?,
        never = round.poll_status(), if plan.is_observed => match never {},
    };
    round.read_dead_letters().await?;
    history.note(Event::Finished { lag });
    Ok(())
}

impl Round<'_> {
    /// Returns the final lag.
    async fn follow_plan(&self, server: &mut Server, workers: &mut Vec<Worker>) -> Result<u64> {
        let appending = async {
            for (pause, records) in &self.plan.appends {
                sleep(*pause).await;
                self.append(*records).await?;
            }
            Ok(())
        };
        tokio::try_join!(appending, self.inject_faults(server, workers))?;
        sleep(RECOVERY).await;
        while self.ids.lock().await.len() < self.plan.records.len() {
            self.append(self.plan.last_batch_size).await?;
        }
        let delays = self.plan.records.iter().map(|record| record.delay);
        if let Some(longest) = delays.filter(|delay| (ms(1)..DISTANT).contains(delay)).max() {
            sleep(longest).await;
        }
        self.drain().await
    }

    async fn poll_status(&self) -> Infallible {
        loop {
            sleep(STATUS_INTERVAL).await;
            self.history.note(match self.admin.subscription_status(SUBSCRIPTION).await {
                Ok(status) => Event::Status { reasons: status.reasons, summary: status.summary },
                Err(error) => Event::Unexpected(error.to_string()),
            });
        }
    }

    async fn append(&self, count: usize) -> Result<()> {
        let mut ids = self.ids.lock().await;
        let mut batch = RecordBatch::with_capacity(count, 0);
        for (number, record) in self.plan.records.iter().enumerate().skip(ids.len()).take(count) {
            let has_key = self.plan.empty_key != Some(record.key);
            let key = if has_key { format!("k{}", record.key) } else { String::new() };
            batch.push(&key, payload::of(self.plan, number).as_bytes());
            if !record.delay.is_zero() {
                batch.set_delay(number - ids.len(), record.delay);
            }
        }
        let began = self.history.now();
        let outcome = self.admin.append_batch(STREAM, batch).await?;
        if let Some((_, error)) = outcome.errors.first() {
            return Err(error.clone());
        }
        for id in outcome.ids.iter().flatten() {
            self.history.note(Event::Appended { record: ids.len(), id: *id, began });
            ids.push(*id);
        }
        Ok(())
    }

    /// Runs the steps. Link faults and stops overlap with later steps; restarts, seeks, trims and pauses do not.
    async fn inject_faults(&self, server: &mut Server, workers: &mut Vec<Worker>) -> Result<()> {
        let (mut link_faults, mut stopping) = (JoinSet::new(), Vec::new());
        for (pause, step) in &self.plan.steps {
            sleep(*pause).await;
            match *step {
                Step::Append(records) => self.append(records).await?,
                Step::Join(number) => {
                    workers.push(Worker::join(number, self.plan, &self.network, self.history))
                }
                Step::Stop(worker) => {
                    workers[worker].stop();
                    stopping.push(worker);
                }
                Step::Crash { worker, silent } => workers[worker].crash(silent),
                Step::Link { worker, fault, lasting } => {
                    self.history.note(Event::Worker(worker, WorkerEvent::LinkFault { fault, lasting }));
                    let machine = workers[worker].machine.clone();
                    link_faults.spawn(async move {
                        machine.disturb(fault, lasting).await;
                        sleep(fault.aftermath()).await;
                    });
                }
                Step::Restart { exit, down, new_owner } => {
                    self.history.note(Event::ServerExits(exit));
                    server.exit(&self.network, exit).await;
                    sleep(down).await;
                    server.start(&self.network, new_owner).await;
                    self.history.note(Event::ServerStarted);
                }
                Step::Supervise => self.supervise(workers).await?,
                Step::Seek(to) => self.seek(to).await?,
                Step::Trim(before) => self.trim(before).await?,
                Step::Pause(lasting) => self.pause(lasting).await?,
            }
        }
        link_faults.join_all().await;
        while !stopping.iter().all(|worker| workers[*worker].has_ended()) {
            sleep(ms(100)).await;
        }
        self.history.note(Event::FaultsEnded);
        Ok(())
    }

    async fn supervise(&self, workers: &mut Vec<Worker>) -> Result<()> {
        let fleet = workers.len();
        while self.admin.subscription_lag(SUBSCRIPTION).await?.records > 0 {
            sleep(ms(1000)).await;
            if workers.iter().filter(|worker| !worker.has_ended()).count() < fleet {
                assert!(workers.len() < self.plan.workers.len(), "too many workers were killed");
                workers.push(Worker::join(workers.len(), self.plan, &self.network, self.history));
            }
        }
        Ok(())
    }

    async fn pause(&self, lasting: Duration) -> Result<()> {
        // A change is not retried, so find the current owner first.
        self.admin.list_consumers(SUBSCRIPTION).await?;
        let change = AlterSubscriptionOptions::new;
        self.admin.alter_subscription(SUBSCRIPTION, change().max_unacked_records(0)).await?;
        let began = self.history.now();
        sleep(lasting).await;
        let period = began..self.history.now();
        let settings = self.admin.alter_subscription(SUBSCRIPTION, change().resume(true)).await?;
        self.history.note(Event::Resumed { period });
        if settings.max_unacked_records != self.plan.subscription.window {
            self.history
                .note(Event::Unexpected(format!("the window is now {}", settings.max_unacked_records)));
        }
        Ok(())
    }

    async fn seek(&self, to: Position) -> Result<()> {
        let ids = self.ids.lock().await;
        // A seek is not retried, so find the current owner first.
        self.admin.subscription_lag(SUBSCRIPTION).await?;
        let (began, to) = (self.history.now(), offset(to, &ids));
        let mut positions = self.admin.seek_subscription(SUBSCRIPTION, to, true).await?;
        if let Offset::Record(id) = to {
            positions.retain(|position| position.shard_id == id.shard_id);
        }
        self.history.note(Event::Sought { began, positions });
        Ok(())
    }

    async fn trim(&self, before: Position) -> Result<()> {
        let ids = self.ids.lock().await;
        let (began, before) = (self.history.now(), offset(before, &ids));
        let mut records: Vec<usize> = (0..ids.len()).collect();
        if let Offset::Record(kept) = before {
            records.retain(|record| {
                ids[*record].shard_id == kept.shard_id && ids[*record].batch_id < kept.batch_id
            });
            self.admin.trim_shard(STREAM, kept.shard_id, before).await?;
        } else {
            self.admin.trim_stream(STREAM, before).await?;
        }
        self.history.note(Event::Trimmed { began, records });
        Ok(())
    }

    /// Waits until the lag is 0 or the handlers make no more progress. Returns the lag.
    async fn drain(&self) -> Result<u64> {
        let began = self.history.now();
        let (_, longest_backoff) = self.plan.subscription.nack_backoff(u32::MAX);
        let longest_wait = self.plan.longest_wait().max(longest_backoff.mul_f64(1.25));
        let patience = self.plan.subscription.ack_timeout + LEASE + longest_wait;
        loop {
            sleep(ms(2000)).await;
            let quiet = self.history.now() - self.history.last_progress().max(began);
            if quiet < ms(1000) {
                continue;
            }
            let lag = self.admin.subscription_lag(SUBSCRIPTION).await?.records;
            if lag == 0 || quiet > patience {
                return Ok(lag);
            }
        }
    }

    async fn read_dead_letters(&self) -> Result<()> {
        if self.plan.subscription.max_deliveries.is_some() {
            let reader = self.admin.stream_reader(DEAD_LETTERS).from(Offset::Earliest).until(Offset::Latest);
            let reader = reader.open().await?;
            while let Some(batch) = reader.next_batch().await? {
                for record in batch.decoded()? {
                    let has_reason = record.attributes.iter().any(|(name, _)| name == "dead-letter-reason");
                    self.history.note(Event::DeadLetter { record: number_of(record), has_reason });
                }
            }
        }
        Ok(())
    }
}

fn offset(position: Position, ids: &[RecordId]) -> Offset {
    match position {
        Position::Earliest => Offset::Earliest,
        Position::Latest => Offset::Latest,
        Position::Record(percent) => {
            ids.get(ids.len() * percent / 100).map_or(Offset::Latest, |id| Offset::Record(*id))
        }
    }
}
