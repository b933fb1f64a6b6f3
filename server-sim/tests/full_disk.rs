//! Tests of a node whose disk is full.

use hstream_server::node::{Node, NodeConfig};
use hstream_server::store::disk::FaultDisk;
use hstream_server::store::embedded::EmbeddedOptions;
use hstream_testkit::eventually;
use hstreamdb::{AdminAnswer, Client, Row};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;

const TIMEOUT: Duration = hstream_testkit::HANG_TIMEOUT;

/// A node on a simulated disk.
struct Machine {
    _folder: tempfile::TempDir,
    node: Node,
    client: Client,
}

impl Machine {
    async fn start(disk: &FaultDisk) -> Machine {
        let folder = tempfile::tempdir().unwrap();
        let config = NodeConfig { port: 0, data_dir: folder.path().to_owned(), ..NodeConfig::default() };
        let node = Node::start_on(config, |_| Ok(Arc::new(disk.clone()))).await.unwrap();
        let client = Client::connect(&node.url()).await.unwrap();
        Machine { _folder: folder, node, client }
    }

    async fn stop(self) {
        self.client.close(TIMEOUT).await.unwrap();
        self.node.shutdown(Duration::from_secs(2)).await;
    }

    /// Returns the resource and the notice of each problem.
    async fn problems(&self) -> Vec<String> {
        let answer = self.client.admin_command("server check").await.unwrap().parse().unwrap();
        let AdminAnswer::Table { rows, .. } = answer else { panic!("{answer:?}") };
        rows.iter().map(|row| format!("{}: {}", row[0], row[1])).collect()
    }

    /// Returns the rows of the view `v`, and the reasons of the warnings.
    async fn view(&self) -> (Value, Vec<String>) {
        let mut rows = self.client.query("SELECT * FROM v").await.unwrap();
        let mut all: Vec<Row> = Vec::new();
        while let Some(row) = rows.next().await.unwrap() {
            all.push(row);
        }
        (json!(all), rows.warnings().into_iter().map(|warning| warning.reason).collect())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_disk_is_reported_and_a_view_stays_readable_across_a_restart() {
    const INSERT: &str = "INSERT INTO s (k) VALUES ('a')";
    let disk = FaultDisk::new();
    let reserve = EmbeddedOptions::default().reserve_bytes;
    let machine = Machine::start(&disk).await;
    for sql in ["CREATE STREAM s", "CREATE VIEW v AS SELECT k, COUNT(*) AS n FROM s GROUP BY k", INSERT] {
        machine.client.execute_query(sql).await.unwrap();
    }
    assert_eq!(machine.view().await, (json!([{"k": "a", "n": 1}]), vec![]));
    assert_eq!(machine.problems().await, [""; 0]);
    disk.set_capacity(Some(disk.used() + reserve + (21 << 19)));
    assert_eq!(machine.problems().await, ["disk: the disk is almost full: 10 MiB are left for records"]);
    disk.set_capacity(Some(disk.used() + reserve / 2));
    machine.stop().await;

    let machine = Machine::start(&disk).await;
    assert_eq!(machine.problems().await, ["disk: the disk is full, so appends fail and queries wait"]);
    assert_eq!(machine.view().await, (json!([{"k": "a", "n": 1}]), vec!["stalled".to_owned()]));

    disk.set_capacity(None);
    assert_eq!(machine.problems().await, [""; 0]);
    machine.client.execute_query(INSERT).await.unwrap();
    let is_current = async || (machine.view().await == (json!([{"k": "a", "n": 2}]), vec![])).then_some(());
    eventually("the view continues", TIMEOUT, is_current).await;
    machine.stop().await;
}
