//! Tests that joins, named producers and work queues continue with the state that another release has stored.

use crate::support::fetch::subscription;
use crate::support::worker::{Worker, create_with};
use crate::support::{self, append_request, batch, connect, create, payloads, poll, read_all, record};
use crate::upgrade::queries::until_all_run;
use crate::upgrade::{DEADLINE, preceding_server, run, seats, try_run};
use hstream_testkit::nats::{Nats, NatsOptions};
use hstream_testkit::{ServerOptions, ServerProcess, Store, eventually, server_binary};
use hstreamdb::bindings::plain_row;
use hstreamdb::{Client, Offset, Record};
use hstreamdb_proto::api::RecordId;
use hstreamdb_proto::directives::Directive;
use hstreamdb_proto::metadata::{MAX_DELIVERIES, STRICT_ORDER};
use serde_json::{Value, json};
use std::path::Path;
use std::time::{Duration, Instant};

/// A join of streams, a join with a view, a Top-N and an aggregate of aggregates.
const PIPELINES: [&str; 7] = [
    "CREATE STREAM bids;",
    "CREATE STREAM asks;",
    "CREATE STREAM matched AS SELECT b.n AS bid, a.n AS ask FROM bids b JOIN asks a ON b.item = a.item \
     WITHIN (INTERVAL 1 DAY);",
    "CREATE VIEW totals AS SELECT item, SUM(n) AS total FROM bids GROUP BY item;",
    "CREATE STREAM looked_up AS SELECT a.n, t.total FROM asks a JOIN totals t ON a.item = t.item;",
    "CREATE VIEW best AS SELECT item, n FROM bids QUALIFY ROW_NUMBER() OVER (PARTITION BY item ORDER BY n DESC) <= 2;",
    "CREATE VIEW most AS SELECT MAX(c) AS n FROM (SELECT item, COUNT(*) AS c FROM bids GROUP BY item) g;",
];
/// A delay that ends during the next round or before it.
const SHORT_DELAY: Duration = Duration::from_secs(5);
/// A delay that outlasts the test.
const LONG_DELAY_MS: u64 = 3_600_000;

/// Runs in rounds. Each round has the right results only if the state of all earlier rounds is intact.
struct Workload {
    rounds: u64,
    /// The shards of the streams `numbers`, `jobs` and `failed`.
    shards: [u64; 3],
    /// The job with the long delay.
    delayed: RecordId,
    /// When the last round delayed its job.
    nacked: Option<Instant>,
}

impl Workload {
    /// Creates the resources through the node at `port`, and runs the first round.
    async fn start(port: u16) -> Workload {
        let (mut wire, client) = (connect(port).await, client_of(port).await);
        for sql in PIPELINES {
            run(&client, sql).await;
        }
        let mut shards = [0; 3];
        for (shard, stream) in shards.iter_mut().zip(["numbers", "jobs", "failed"]) {
            *shard = create(&mut wire, stream, 1).await[0];
        }
        let settings = [(STRICT_ORDER, "true"), (MAX_DELIVERIES, "100")];
        create_with(&mut wire, subscription("queue", "jobs", 600), &settings, Some(b"failed")).await.unwrap();
        let mut worker = attach(&wire).await;
        let delayed = append_job(&mut wire, shards[1], "first key", "delayed").await;
        worker.expect(&["delayed"], 1).await;
        worker.report(Directive::Nack(Some(LONG_DELAY_MS)), delayed, "").await;
        append_job(&mut wire, shards[1], "first key", "held back").await;
        worker.finish().await;
        let mut workload = Workload { rounds: 0, shards, delayed, nacked: None };
        workload.round(port).await;
        workload
    }

    async fn round(&mut self, port: u16) {
        self.rounds += 1;
        let (mut wire, client) = (connect(port).await, client_of(port).await);
        self.continue_pipelines(&client).await;
        self.continue_producer(&client, &mut wire).await;
        self.continue_queue(&mut wire).await;
        client.close(DEADLINE).await.unwrap();
    }

    async fn continue_pipelines(&self, client: &Client) {
        let n = self.rounds;
        for stream in ["bids", "asks"] {
            run(client, &format!("INSERT INTO {stream} (item, n) VALUES ('tea', {n});")).await;
        }
        let pairs = (1..=n).flat_map(|bid| (1..=n).map(move |ask| json!({"bid": bid, "ask": ask})));
        expect_results(client, "matched", pairs.collect()).await;
        let totals = (1..=n).map(|n| json!({"n": n, "total": n * (n + 1) / 2}));
        expect_results(client, "looked_up", totals.collect()).await;
        let best = (1..=n).rev().take(2).map(|n| json!({"item": "tea", "n": n}));
        assert_eq!(view(client, "best").await, sorted(best.collect()));
        assert_eq!(view(client, "most").await, [json!({"n": n})]);
    }

    /// A new instance of the producer repeats all earlier records and adds one.
    async fn continue_producer(&self, client: &Client, wire: &mut support::Client) {
        let producer = client.producer("numbers").name("job").build().await.unwrap();
        for n in 1..=self.rounds {
            let id =
                producer.append_with_sequence(Record::raw(n.to_string()), n).await.unwrap().await.unwrap();
            assert_eq!(id.is_duplicate(), n < self.rounds, "record {n} in round {}", self.rounds);
        }
        let all: Vec<String> = (1..=self.rounds).map(|n| n.to_string()).collect();
        assert_eq!(payloads(&read_all(wire, self.shards[0]).await), all);
    }

    /// Receives the job that the last round has delayed. Then acknowledges one job, rejects one and delays one.
    /// Every other delivery fails the test: of the long delay, of the job behind it, or of a finished job.
    async fn continue_queue(&mut self, wire: &mut support::Client) {
        let mut worker = self.take_delayed_job(wire).await;
        let delay = Directive::Nack(Some(SHORT_DELAY.as_millis().try_into().unwrap()));
        for (job, outcome) in
            [("done", None), ("rejected", Some(Directive::Reject)), ("retried", Some(delay))]
        {
            let job = format!("{job} {}", self.rounds);
            let id = append_job(wire, self.shards[1], &job, &job).await;
            worker.expect(&[&job], 1).await;
            self.nacked = Some(Instant::now());
            match outcome {
                Some(directive) => worker.report(directive, id, "a reason").await,
                None => worker.consumer.ack(vec![id]).await,
            }
            if outcome == Some(Directive::Reject) {
                let all: Vec<String> = (1..=self.rounds).map(|n| format!("rejected {n}")).collect();
                let failed = async || payloads(&read_all(&mut wire.clone(), self.shards[2]).await);
                poll("the job is a dead letter", async || failed().await.len() >= all.len()).await;
                assert_eq!(failed().await, all);
            }
        }
        worker.finish().await;
    }

    async fn take_delayed_job(&self, wire: &support::Client) -> Worker {
        let mut worker = attach(wire).await;
        if let Some(nacked) = self.nacked {
            let ids = worker.expect(&[&format!("retried {}", self.rounds - 1)], 2).await;
            // The server rounds times to milliseconds.
            assert!(nacked.elapsed() >= SHORT_DELAY - Duration::from_millis(10), "{:?}", nacked.elapsed());
            worker.consumer.ack(ids).await;
        }
        worker
    }

    /// Ends the long delay with an acknowledgement, which releases the next job of its key.
    async fn finish(mut self, port: u16) {
        self.rounds += 1;
        let mut worker = self.take_delayed_job(&connect(port).await).await;
        worker.consumer.ack(vec![self.delayed]).await;
        worker.expect(&["held back"], 1).await;
    }
}

pub(crate) async fn client_of(port: u16) -> Client {
    Client::connect(&format!("hstream://127.0.0.1:{port}")).await.unwrap()
}

async fn attach(wire: &support::Client) -> Worker {
    eventually("a node serves the queue", DEADLINE, async || Worker::attach(wire, "queue").await.ok()).await
}

async fn append_job(wire: &mut support::Client, shard: u64, key: &str, job: &str) -> RecordId {
    let appended = wire.append(append_request(shard, batch(vec![record(key, job)]))).await;
    appended.unwrap().into_inner().record_ids[0]
}

fn sorted(mut rows: Vec<Value>) -> Vec<Value> {
    rows.iter_mut().for_each(Value::sort_all_objects);
    rows.sort_by_key(Value::to_string);
    rows
}

pub(crate) async fn view(client: &Client, name: &str) -> Vec<Value> {
    let read = async || try_run(client, &format!("SELECT * FROM {name};")).await.ok();
    let rows = eventually("the view is served", DEADLINE, read).await;
    sorted(rows.into_iter().map(Value::from).collect())
}

/// Asserts that a stream gets exactly these rows, in any order.
async fn expect_results(client: &Client, stream: &str, expected: Vec<Value>) {
    let complete = async || {
        let reader = client.stream_reader(stream).until(Offset::Latest).open().await.unwrap();
        let mut rows: Vec<Value> = Vec::new();
        while let Some(batch) = reader.next_batch().await.unwrap() {
            let records = batch.records().unwrap();
            rows.extend(records.iter().map(|record| plain_row(record.deserialize().unwrap()).into()));
        }
        (rows.len() >= expected.len()).then_some(rows)
    };
    let rows = eventually(&format!("{stream} has {} results", expected.len()), DEADLINE, complete).await;
    assert_eq!(sorted(rows), sorted(expected), "{stream}");
}

pub(crate) fn start(binary: &Path, data_dir: &Path, store: Store) -> ServerProcess {
    ServerProcess::start(&ServerOptions { binary: binary.into(), store, ..ServerOptions::new(data_dir) })
        .unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by dev/upgrade.sh"]
async fn stored_state_survives_upgrade_and_rollback_with_a_stop_on_both_stores() {
    let old = preceding_server();
    let (new, folder) = (server_binary(), tempfile::tempdir().unwrap());
    let nats = Nats::start(NatsOptions::for_nodes()).unwrap();
    for store in [Store::Embedded, Store::At(nats.store_url("stopped"))] {
        let mut server = start(&old, folder.path(), store.clone());
        let mut workload = Workload::start(server.port()).await;
        for (is_killed, next) in [(true, &new), (true, &old), (false, &new)] {
            if is_killed { server.kill() } else { server.stop() }.unwrap();
            server = start(next, folder.path(), store.clone());
            workload.round(server.port()).await;
        }
        workload.finish(server.port()).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by dev/upgrade.sh"]
async fn stored_state_survives_a_rolling_upgrade_and_rollback() {
    let old = preceding_server();
    let new = server_binary();
    let (nats, logs) = (Nats::start(NatsOptions::for_nodes()).unwrap(), tempfile::tempdir().unwrap());
    let mut seats = seats(&nats, logs.path());
    std::thread::scope(|scope| seats.iter_mut().for_each(|seat| drop(scope.spawn(|| seat.start(&old)))));
    until_all_run(&seats).await;
    let mut workload = Workload::start(seats[0].options.port).await;
    // The calls go through a new node and an old one in turn.
    for (replaced, release, called) in [(0, &new, 0), (1, &new, 2), (2, &new, 1), (1, &old, 1)] {
        tokio::task::block_in_place(|| seats[replaced].replace(release));
        until_all_run(&seats).await;
        workload.round(seats[called].options.port).await;
    }
    workload.finish(seats[0].options.port).await;
}
