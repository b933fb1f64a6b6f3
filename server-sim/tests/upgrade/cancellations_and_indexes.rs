//! Tests that cancelled jobs, indexes and replaced views continue with the state that another release has stored.

use crate::upgrade::queries::until_all_run;
use crate::upgrade::stored_state::{client_of, start, view};
use crate::upgrade::tables::cluster_with_connectors;
use crate::upgrade::{DEADLINE, preceding_server, run};
use hstream_testkit::nats::{Nats, NatsOptions};
use hstream_testkit::{Store, eventually, server_binary};
use hstreamdb::{Client, Offset, QueueOptions, Record};
use serde_json::json;

/// Runs in rounds. Each checks what the one before has left.
struct Service {
    rounds: u64,
}

/// The view `scaled` has another factor in each round.
fn scaled_view(factor: u64) -> String {
    format!(
        "CREATE OR REPLACE VIEW scaled AS SELECT id % 2 AS half, SUM(n * {factor})::BIGINT AS n FROM stock \
         GROUP BY 1 WITH (ONLINE = TRUE);"
    )
}

impl Service {
    async fn start(port: u16) -> Service {
        let client = client_of(port).await;
        for sql in [
            "CREATE TABLE stock (id BIGINT PRIMARY KEY, n BIGINT);",
            "CREATE INDEX by_n ON stock (n);",
            &scaled_view(0),
            "CREATE VIEW total AS SELECT COALESCE(SUM(n), 0)::BIGINT AS n FROM scaled;",
            "CREATE STREAM events (doc JSONB);",
            // It needs a feature that its definition stores.
            "CREATE VIEW flags AS SELECT doc->>'on' AS k, COUNT(*) AS n FROM events GROUP BY 1;",
        ] {
            run(&client, sql).await;
        }
        client.create_queue("jobs", QueueOptions::new().order_by_key(true)).await.unwrap();
        let mut service = Service { rounds: 0 };
        service.leave_jobs(&client).await;
        service.round(port).await;
        service
    }

    async fn round(&mut self, port: u16) {
        let client = client_of(port).await;
        self.finish_jobs(&client).await;
        self.rounds += 1;
        self.leave_jobs(&client).await;
        self.continue_views(&client).await;
        self.read_by_index(&client).await;
    }

    /// Leaves three jobs of one key, and cancels the second.
    async fn leave_jobs(&self, client: &Client) {
        for name in ["first", "cancelled", "last"] {
            let job = Record::raw(format!("{name} {}", self.rounds)).with_key("customer");
            let id = client.append("jobs", job).await.unwrap();
            if name == "cancelled" {
                client.cancel_job("jobs", id).await.unwrap();
            }
        }
    }

    async fn finish_jobs(&self, client: &Client) {
        let worker = client.consumer("jobs").start().await.unwrap();
        let mut jobs = Vec::new();
        while jobs.len() < 2 {
            let batch = tokio::time::timeout(DEADLINE, worker.next_batch()).await.unwrap().unwrap().unwrap();
            jobs.extend(batch.decoded().unwrap().iter().map(|job| job.payload.clone()));
            worker.ack_batch(&batch).unwrap();
        }
        assert_eq!(jobs, ["first", "last"].map(|name| format!("{name} {}", self.rounds)));
        assert!(worker.stop(DEADLINE).await.unwrap().clean);
    }

    /// Reads the view that the last round has replaced, and replaces it again.
    async fn continue_views(&self, client: &Client) {
        let round = self.rounds;
        let sum = round * (round + 1) / 2;
        run(client, &format!("INSERT INTO stock VALUES ({round}, {round}) WITH (WAIT = TRUE);")).await;
        assert_eq!(view(client, "total").await, [json!({"n": sum * (round - 1)})]);
        run(client, &scaled_view(round)).await;
        let is_replaced = async || (view(client, "total").await == [json!({"n": sum * round})]).then_some(());
        eventually("the reader has the new definition", DEADLINE, is_replaced).await;

        run(client, r#"INSERT INTO events VALUES ('{"on": true}');"#).await;
        assert_eq!(view(client, "flags").await, [json!({"k": "true", "n": round})]);
        // The count can now come only from the stored state.
        client.trim_stream("events", Offset::Latest).await.unwrap();
    }

    async fn read_by_index(&self, client: &Client) {
        let select = format!("SELECT id FROM stock WHERE n = {};", self.rounds);
        let plan = json!(run(client, &format!("EXPLAIN {select}")).await).to_string();
        assert!(plan.contains("by_n"), "{plan}");
        assert_eq!(json!(run(client, &select).await), json!([{"id": self.rounds}]));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by dev/upgrade.sh"]
async fn they_survive_upgrade_and_rollback_with_a_stop_on_both_stores() {
    let old = preceding_server();
    let new = server_binary();
    let folder = tempfile::tempdir().unwrap();
    let nats = Nats::start(NatsOptions::for_nodes()).unwrap();
    for store in [Store::Embedded, Store::At(nats.store_url("stopped"))] {
        let mut server = start(&old, folder.path(), store.clone());
        let mut service = Service::start(server.port()).await;
        for next in [&new, &old, &new] {
            server.kill().unwrap();
            server = start(next, folder.path(), store.clone());
            service.round(server.port()).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by dev/upgrade.sh"]
async fn they_survive_a_rolling_upgrade_and_rollback() {
    let old = preceding_server();
    let new = server_binary();
    let nats = Nats::start(NatsOptions::for_nodes()).unwrap();
    let logs = tempfile::tempdir().unwrap();
    let mut seats = cluster_with_connectors(&nats, logs.path(), &old).await;
    let mut service = Service::start(seats[0].options.port).await;
    // Nodes of each release check the features of the other one.
    for (replaced, release, called) in [(0, &new, 0), (1, &new, 2), (2, &new, 1), (1, &old, 1)] {
        tokio::task::block_in_place(|| seats[replaced].replace(release));
        until_all_run(&seats).await;
        service.round(seats[called].options.port).await;
    }
}
