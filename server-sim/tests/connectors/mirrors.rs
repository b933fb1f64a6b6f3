//! Tests of the database sinks of a capture source. The source has the schema `public`, and its copy is in `copy`.

use super::io_node::{IoNode, TIMEOUT};
use super::sink_resets::trim_changes;
use hstream_testkit::{Postgres, eventually};
use serde_json::{Value, json};

const TABLES: &str = "CREATE TABLE parents (id int PRIMARY KEY, name text);
    CREATE TABLE children (id int PRIMARY KEY, parent int REFERENCES parents ON DELETE CASCADE)";

struct Shop {
    postgres: Postgres,
    node: IoNode,
}

impl Shop {
    async fn start() -> Shop {
        let postgres = Postgres::start_with(|_| Ok(vec!["wal_level=logical".to_owned()])).unwrap();
        postgres.query(&format!(
            "{TABLES}; INSERT INTO parents SELECT generate_series(1, 9), 'a'; INSERT INTO children VALUES (1, 1);
             CREATE SCHEMA copy; SET search_path = copy; {TABLES}"
        ));
        let (node, mut config) = (IoNode::start().await, postgres.config());
        config["table_pattern"] = json!("public.*");
        let settings = json!({"config": config, "prefix": "", "shards": 3});
        node.create("shop", "SOURCE", "postgresql", &settings).await.unwrap();
        Shop { postgres, node }
    }

    async fn sink(&self, mut settings: Value) {
        settings["config"] = self.postgres.config();
        settings["config"]["schema"] = json!("copy");
        self.node.create("out", "SINK", "postgresql", &settings).await.unwrap();
    }

    async fn until_equal(&self, table: &str) {
        let rows = |schema| self.postgres.ask(&format!("SELECT * FROM {schema}.{table} ORDER BY 1")).ok();
        eventually("an equal copy", TIMEOUT, async || match rows("copy") {
            copy if copy == rows("public") => Ok(()),
            copy => Err(format!("{table}: {copy:?}; {}", self.node.logs("out").await)),
        })
        .await;
    }

    async fn until_status(&self, text: &str, is_shown: bool) {
        self.node.until("out", text, |now| now.docker_status.contains(text) == is_shown).await;
    }

    /// Deletes a row while the sink is paused, and removes that change from the stream.
    async fn lose_deletion(&self) {
        self.node.pause("out").await;
        let before = self.node.stored("parents").await.len();
        self.postgres.query("DELETE FROM parents WHERE id = 9");
        trim_changes(&self.node, "parents", before + 1).await;
        self.node.resume("out").await;
        self.until_status("parents is stale: records were removed", true).await;
    }

    async fn repair(&self) {
        self.node.library().await.reset_connector_stream("shop", "parents").await.unwrap();
        self.until_equal("parents").await;
        self.until_status("parents is", false).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mirror_repairs_or_reports_each_table_while_the_others_continue() {
    let shop = Shop::start().await;
    shop.sink(json!({"source": "shop"})).await;
    shop.until_equal("children").await;
    shop.postgres.query(
        "CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE insufficient_privilege; END';
         CREATE TRIGGER refuse BEFORE INSERT ON copy.children EXECUTE FUNCTION refuse();
         ALTER TABLE copy.children ENABLE ALWAYS TRIGGER refuse;
         INSERT INTO children VALUES (2, 2); UPDATE parents SET name = 'b'",
    );
    shop.until_status("children has failed", true).await;
    shop.until_equal("parents").await;
    shop.postgres.query("DROP TRIGGER refuse ON copy.children");
    shop.lose_deletion().await;
    shop.repair().await;
    shop.until_equal("children").await;

    shop.postgres.query("DELETE FROM copy.children; INSERT INTO copy.children VALUES (7, 7)");
    shop.node.library().await.reset_connector_stream("out", "children").await.unwrap();
    shop.until_equal("children").await;

    shop.node.delete("shop").await;
    shop.until_status("source shop was deleted", true).await;
    let states = || shop.postgres.query("SELECT DISTINCT state FROM copy._hstream_tables");
    eventually("failed tables", TIMEOUT, async || (states() == [["failed"]]).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_of_several_shards_removes_only_the_missing_rows() {
    let shop = Shop::start().await;
    shop.sink(json!({"stream": "parents"})).await;
    shop.until_equal("parents").await;
    shop.postgres.query("INSERT INTO copy.children VALUES (1, 1)");
    shop.lose_deletion().await;
    shop.repair().await;
    assert_eq!(shop.postgres.query("SELECT id FROM copy.children"), [["1"]]);
    shop.postgres.query("TRUNCATE parents CASCADE; INSERT INTO parents SELECT generate_series(5, 20), 'c'");
    shop.until_equal("parents").await;
}
