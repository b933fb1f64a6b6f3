//! Tests that a job queue, a hold, stacked views and a mirror continue with the state that another release has stored.

use crate::upgrade::queries::until_all_run;
use crate::upgrade::stored_state::{client_of, start, view};
use crate::upgrade::tables::{cluster_with_connectors, connection};
use crate::upgrade::{DEADLINE, preceding_server, run};
use hstream_testkit::nats::{Nats, NatsOptions};
use hstream_testkit::{Postgres, Store, eventually, server_binary};
use hstreamdb::{Client, Offset, QueueOptions, Record, StartFrom, SubscriptionOptions};
use serde_json::json;
use std::time::Duration;

const HOUR: Duration = Duration::from_secs(3600);
const ORDERS: &str = "SELECT id, n FROM orders ORDER BY id";

/// Runs in rounds. Each finishes the jobs that the one before has left.
struct Service {
    source: Postgres,
    mirror: Postgres,
    rounds: u64,
}

/// Returns whether the job was a duplicate.
async fn enqueue(client: &Client, job: Record) -> bool {
    let producer = client.producer("jobs").build().await.unwrap();
    producer.append(job).await.unwrap().await.unwrap().is_duplicate()
}

/// Leaves two jobs of one key, and one that is not due during the test. Returns which of them were duplicates.
async fn enqueue_round(client: &Client, round: u64) -> [bool; 3] {
    let job = |name| {
        let name = format!("{name} {round}");
        Record::raw(name.clone()).with_key("customer").with_idempotency_key(name)
    };
    [
        enqueue(client, job("first")).await,
        enqueue(client, job("late").with_delay(HOUR)).await,
        enqueue(client, job("second").with_delay(Duration::from_secs(1))).await,
    ]
}

impl Service {
    async fn start(port: u16) -> Service {
        let source = Postgres::start_with(|_| Ok(vec!["wal_level=logical".to_owned()])).unwrap();
        source.query("CREATE TABLE orders (id BIGINT PRIMARY KEY, n INT); INSERT INTO orders VALUES (0, 0)");
        let (mirror, client) = (Postgres::start_with(|_| Ok(Vec::new())).unwrap(), client_of(port).await);
        mirror.query("CREATE TABLE orders (id BIGINT PRIMARY KEY, n INT)");
        let [from, to] = [&source, &mirror].map(connection);
        for sql in [
            &format!(
                r#"CREATE SOURCE CONNECTOR shop FROM postgresql WITH ({from}, "table_pattern" = 'public.*');"#
            ),
            &format!(
                r#"CREATE SINK CONNECTOR copy TO postgresql WITH ({to}, "source" = 'shop', "hold_records" = TRUE);"#
            ),
            "CREATE STREAM events;",
            "CREATE TABLE stock (id BIGINT PRIMARY KEY, n INT);",
            "CREATE VIEW halves AS SELECT id % 2 AS half, SUM(n) AS n FROM stock GROUP BY 1;",
            "CREATE VIEW total AS SELECT SUM(n)::BIGINT AS n FROM halves WITH (STRICT = TRUE);",
        ] {
            run(&client, sql).await;
        }
        let holding = SubscriptionOptions::new().offset(StartFrom::Earliest).hold_records(true);
        client.create_subscription("archive", "events", holding).await.unwrap();
        let queue = QueueOptions::new().order_by_key(true).idempotency_window_secs(3600);
        client.create_queue("jobs", queue).await.unwrap();
        enqueue_round(&client, 0).await;
        let mut service = Service { source, mirror, rounds: 0 };
        service.round(port).await;
        service
    }

    async fn round(&mut self, port: u16) {
        let client = client_of(port).await;
        self.finish_jobs(&client).await;
        self.rounds += 1;
        let round = self.rounds;
        assert_eq!(enqueue_round(&client, round).await, [false; 3]);

        for sql in [
            &format!("INSERT INTO stock VALUES ({round}, 0);"),
            "UPDATE stock SET n = n + 1 WITH (WAIT = TRUE);",
            "INSERT INTO events (n) VALUES (1);",
        ] {
            run(&client, sql).await;
        }
        assert_eq!(view(&client, "total").await, [json!({"n": round * (round + 1) / 2})]);
        let refusal = client.trim_stream("events", Offset::Latest).await.unwrap_err().to_string();
        assert!(refusal.contains(&format!("archive ({round} unprocessed)")), "{refusal}");

        self.source.query(&format!("INSERT INTO orders VALUES ({round}, 0); UPDATE orders SET n = n + 1"));
        let is_equal = async || (self.mirror.query(ORDERS) == self.source.query(ORDERS)).then_some(());
        eventually("the mirror equals its source", DEADLINE, is_equal).await;
    }

    async fn finish_jobs(&self, client: &Client) {
        assert_eq!(enqueue_round(client, self.rounds).await, [true; 3]);
        let worker = client.consumer("jobs").start().await.unwrap();
        let mut jobs = Vec::new();
        while jobs.len() < 2 {
            let batch = tokio::time::timeout(DEADLINE, worker.next_batch()).await.unwrap().unwrap().unwrap();
            jobs.extend(batch.decoded().unwrap().iter().map(|job| job.payload.clone()));
            worker.ack_batch(&batch).unwrap();
        }
        assert_eq!(jobs, ["first", "second"].map(|name| format!("{name} {}", self.rounds)));
        assert_eq!(client.subscription_status("jobs").await.unwrap().scheduled_records, self.rounds + 1);
        assert!(worker.stop(DEADLINE).await.unwrap().clean);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by dev/upgrade.sh"]
async fn they_survive_upgrade_and_rollback_of_a_data_directory() {
    let old = preceding_server();
    let (new, folder) = (server_binary(), tempfile::tempdir().unwrap());
    let mut server = start(&old, folder.path(), Store::Embedded);
    let mut service = Service::start(server.port()).await;
    for next in [&new, &old, &new] {
        server.kill().unwrap();
        server = start(next, folder.path(), Store::Embedded);
        service.round(server.port()).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by dev/upgrade.sh"]
async fn they_survive_a_rolling_upgrade_and_rollback() {
    let (old, new) = (preceding_server(), server_binary());
    let (nats, logs) = (Nats::start(NatsOptions::for_nodes()).unwrap(), tempfile::tempdir().unwrap());
    let mut seats = cluster_with_connectors(&nats, logs.path(), &old).await;
    // The preceding release creates everything while it reads the capabilities of a newer node.
    tokio::task::block_in_place(|| seats[0].replace(&new));
    until_all_run(&seats).await;
    let mut service = Service::start(seats[1].options.port).await;
    for (replaced, release, called) in [(1, &new, 2), (2, &new, 1), (1, &old, 1), (0, &old, 2)] {
        tokio::task::block_in_place(|| seats[replaced].replace(release));
        until_all_run(&seats).await;
        service.round(seats[called].options.port).await;
    }
}
