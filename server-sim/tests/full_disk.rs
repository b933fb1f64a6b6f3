//! Tests of a node whose disk is full.

use hstream_server::node::{Node, NodeConfig};
use hstream_server::store::condition::Priority;
use hstream_server::store::disk::FaultDisk;
use hstream_server::store::embedded::EmbeddedOptions;
use hstream_testkit::eventually;
use hstreamdb::admin::AdminAnswer;
use hstreamdb::{Client, Row};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;

const TIMEOUT: Duration = hstream_testkit::HANG_TIMEOUT;

/// Returns a statement with 4 kB of random text in each row.
fn inserts(ids: std::ops::Range<u64>) -> String {
    let mut chance = StdRng::seed_from_u64(ids.end);
    let mut note = || String::from_iter((0..125).map(|_| format!("{:032x}", chance.random::<u128>())));
    format!(
        "INSERT INTO t VALUES {}",
        Vec::from_iter(ids.map(|id| format!("({id}, '{}')", note()))).join(", ")
    )
}

/// Leaves this many bytes to the appends of a priority.
fn leave(disk: &FaultDisk, priority: Priority, bytes: u64) {
    let reserve = EmbeddedOptions::default().reserve_bytes;
    disk.set_capacity(Some(disk.used() + reserve - priority.share_of(reserve) + bytes));
}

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

    async fn run(&self, sql: &str) {
        self.client.execute(sql, ()).await.unwrap();
    }

    async fn refusal(&self, sql: &str) -> String {
        let error = self.client.execute(sql, ()).await.unwrap_err();
        assert!(!error.may_have_been_applied(), "{error}");
        error.to_string()
    }

    /// Starts a node with the table `t`, and perhaps a view that counts its rows.
    async fn with_table(disk: &FaultDisk, has_view: bool) -> Machine {
        let machine = Machine::start(disk).await;
        machine.run("CREATE TABLE t (id INT PRIMARY KEY, note TEXT)").await;
        if has_view {
            machine.run("CREATE VIEW v AS SELECT COUNT(*) AS n FROM t").await;
        }
        machine.run(&inserts(0..100)).await;
        assert_eq!(machine.count().await, 100);
        machine
    }

    async fn count(&self) -> Value {
        let mut rows = self.client.query("SELECT COUNT(*) AS n FROM t").await.unwrap();
        json!(rows.next().await.unwrap())["n"].clone()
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
        machine.run(sql).await;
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
    let found = machine.client.list_findings().await.unwrap();
    assert!(found.iter().any(|one| one.code == "query_lacks_space" && one.subject == "v"), "{found:?}");

    disk.set_capacity(None);
    assert_eq!(machine.problems().await, [""; 0]);
    machine.run(INSERT).await;
    let is_current = async || (machine.view().await == (json!([{"k": "a", "n": 2}]), vec![])).then_some(());
    eventually("the view continues", TIMEOUT, is_current).await;
    machine.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deletions_and_followers_continue_on_a_full_disk_and_growth_is_refused() {
    let disk = FaultDisk::new();
    let machine = Machine::with_table(&disk, true).await;
    assert_eq!(machine.view().await.0, json!([{"n": 100}]));
    leave(&disk, Priority::Backlog, 0);
    assert!(machine.refusal("UPDATE t SET note = 'a'").await.contains("the store is too full"));
    for (sql, left) in
        [("DELETE FROM t WHERE id = 0", 99), ("DELETE FROM t WHERE id < 10", 90), ("TRUNCATE t", 0)]
    {
        machine.run(sql).await;
        assert_eq!(machine.view().await, (json!([{"n": left}]), vec![]), "{sql}");
    }
    machine.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_truncation_passes_the_changes_that_wait_for_space() {
    let disk = FaultDisk::new();
    let machine = Machine::with_table(&disk, false).await;
    let query = machine.client.list_queries().await.unwrap().remove(0).id;
    machine.client.pause_query(&query).await.unwrap();
    machine.run(&format!("{} WITH (WAIT = FALSE)", inserts(100..110))).await;
    leave(&disk, Priority::Freeing, 200 << 10);
    machine.client.resume_query(&query).await.unwrap();
    // The table's refusal shows that it has read the changes.
    let waits = async || {
        machine.refusal("DELETE FROM t WHERE id > 0").await.contains("earlier changes").then_some(())
    };
    eventually("the changes wait", TIMEOUT, waits).await;
    assert_eq!(machine.count().await, 100);
    machine.run("TRUNCATE t").await;
    machine.stop().await;

    disk.set_capacity(None);
    let machine = Machine::start(&disk).await;
    assert_eq!(machine.count().await, 0);
    machine.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_truncation_whose_old_rows_do_not_fit_names_the_followers() {
    let disk = FaultDisk::new();
    let machine = Machine::with_table(&disk, true).await;
    leave(&disk, Priority::Freeing, 1 << 20);
    let refusal = machine.refusal("TRUNCATE t").await;
    assert!(refusal.contains("that follow the table (view v)"), "{refusal}");
    assert!(refusal.contains("delete in parts"), "{refusal}");
    assert_eq!(machine.count().await, 100);
    machine.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deleted_rows_free_their_space_although_the_others_do_not_fit_twice() {
    let disk = FaultDisk::new();
    let machine = Machine::with_table(&disk, false).await;
    for first in (100..1000).step_by(100) {
        machine.run(&inserts(first..first + 100)).await;
        assert_eq!(machine.count().await, first + 100);
    }
    machine.run("DELETE FROM t WHERE id >= 600").await;
    let rows = machine.client.execute("SELECT * FROM t", ()).await.unwrap().all().await.unwrap();
    machine.stop().await;

    let before = disk.used();
    leave(&disk, Priority::Freeing, 1500 << 10);
    let machine = Machine::start(&disk).await;
    eventually("the space returns", TIMEOUT, async || (disk.used() + (800 << 10) < before).then_some(()))
        .await;
    machine.stop().await;

    let machine = Machine::start(&disk).await;
    assert!(
        rows.len() == 600
            && machine.client.execute("SELECT * FROM t", ()).await.unwrap().all().await.unwrap() == rows
    );
    machine.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_state_that_does_not_fit_is_refused_and_the_old_one_stays() {
    const CHANGES: [&str; 2] = [
        "ALTER TABLE t ADD COLUMN tag TEXT",
        "CREATE OR REPLACE VIEW v AS SELECT COUNT(*) AS n, MAX(id) AS m FROM t",
    ];
    let disk = FaultDisk::new();
    let machine = Machine::with_table(&disk, true).await;
    assert_eq!(machine.view().await.0, json!([{"n": 100}]));
    leave(&disk, Priority::Backlog, 4 << 20);
    for sql in CHANGES {
        assert!(machine.refusal(sql).await.contains("the store is too full"), "{sql}");
    }
    machine.run("DELETE FROM t WHERE id = 0").await;
    assert_eq!(machine.view().await, (json!([{"n": 99}]), vec![]));
    disk.set_capacity(None);
    for sql in CHANGES {
        machine.run(sql).await;
    }
    machine.stop().await;
}
