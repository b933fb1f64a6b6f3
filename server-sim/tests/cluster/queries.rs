//! Tests of query failover: another node continues, and each result is written exactly once.

use crate::subscriptions::texts;
use crate::support::DEADLINE;
use crate::wire::on_chosen_store;
use hstream_query::numbering::{Numbering, check};
use hstream_server::local_cluster::TestCluster;
use hstream_server::node::NodeConfig;
use hstreamdb::{Client, Offset, Record, ResourceKind, StreamOptions};
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use tokio::time::Instant;

/// A cluster with a query that numbers rows, and a client.
struct Fixture {
    _folder: TempDir,
    cluster: TestCluster,
    client: Client,
    rows: Vec<String>,
}

impl Fixture {
    async fn new() -> Fixture {
        let folder = TempDir::new().unwrap();
        let (data_dir, sql) = (folder.path().to_owned(), Some(Arc::new(Numbering) as _));
        let config = NodeConfig { port: 0, internal_port: 0, data_dir, sql, ..NodeConfig::default() };
        let config = on_chosen_store(config);
        let cluster = TestCluster::builder().config(config).auto_init(true).nodes(3).start().await;
        let cluster = cluster.unwrap_or_else(|error| panic!("a cluster starts: {error}"));
        let client = Client::connect(&cluster.url()).await.unwrap();
        client.create_stream("rows", StreamOptions::new().shard_count(2)).await.unwrap();
        client.create_query("q", "CREATE STREAM numbered AS SELECT * FROM rows;").await.unwrap();
        Fixture { _folder: folder, cluster, client, rows: Vec::new() }
    }

    async fn owner(&self) -> u32 {
        self.client.lookup_resource(ResourceKind::Query, "q").await.unwrap().id
    }

    /// Appends `rows` rows, one per batch.
    async fn append(&mut self, rows: usize) {
        let producer = self.client.producer("rows").build().await.unwrap();
        for _ in 0..rows {
            let row = format!("{}{}", ["a", "b", "c"][self.rows.len() % 3], self.rows.len());
            producer.append(Record::raw(row.clone()).with_key(&row)).await.unwrap().await.unwrap();
            self.rows.push(row);
        }
    }

    /// Waits until each row has its result, and checks them.
    async fn check(&self, about: &str) {
        let deadline = Instant::now() + DEADLINE;
        loop {
            let reader = self.client.stream_reader("numbered").until(Offset::Latest).open().await.unwrap();
            let mut results = Vec::new();
            while let Some(batch) = reader.next_batch().await.unwrap() {
                results.extend(texts(&batch));
            }
            if results.len() >= self.rows.len() {
                return check(&results, &self.rows, about);
            }
            assert!(Instant::now() < deadline, "{about}: {} of {} results", results.len(), self.rows.len());
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}

#[tokio::test]
async fn each_result_is_written_once_whatever_becomes_of_the_node_that_runs_the_query() {
    let mut scene = Fixture::new().await;
    scene.append(30).await;
    scene.check("at first").await;
    let owner = scene.owner().await;
    scene.cluster.kill(owner).await.unwrap();
    scene.append(30).await;
    scene.check("killed").await;
    scene.cluster.restart(owner).await.unwrap();

    let owner = scene.owner().await;
    scene.cluster.pause(owner).await.unwrap();
    scene.append(30).await;
    scene.check("paused").await;
    // The resumed node still believes that it owns the query.
    scene.cluster.resume(owner).await.unwrap();
    scene.append(30).await;
    scene.check("awake").await;

    let owner = scene.owner().await;
    scene.cluster.cut_off_store(owner).await.unwrap();
    scene.append(30).await;
    scene.check("cut off from the store").await;
    scene.cluster.heal_store(owner).await.unwrap();
    scene.append(30).await;
    scene.check("healed").await;

    let owner = scene.owner().await;
    scene.cluster.stop(owner).await.unwrap();
    scene.append(30).await;
    scene.check("stopped in order").await;
    scene.client.close(Duration::from_secs(10)).await.unwrap();
    scene.cluster.shutdown().await;
}
