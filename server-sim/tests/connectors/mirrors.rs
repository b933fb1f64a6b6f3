//! Tests of the database sinks of a capture source. The source has the schema `public`, and its copy is in `copy`.

use super::io_node::{IoNode, TIMEOUT, counted, select};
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
        Shop::start_with(&[]).await
    }

    async fn start_with(settings: &[(&str, &str)]) -> Shop {
        let postgres = Postgres::start_with(|_| Ok(vec!["wal_level=logical".to_owned()])).unwrap();
        postgres.query(&format!(
            "{TABLES}; INSERT INTO parents SELECT generate_series(1, 9), 'a'; INSERT INTO children VALUES (1, 1);
             CREATE SCHEMA copy; SET search_path = copy; {TABLES}"
        ));
        let (node, mut config) = (IoNode::start().await, postgres.config());
        settings.iter().for_each(|(name, value)| config[name] = json!(value));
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

    async fn until_ledger(&self, expected: &str) {
        let sql = "SELECT string_agg(concat_ws(' ', table_name, state, last_commit <= now()), ', ' ORDER BY table_name) FROM copy._hstream_tables";
        eventually(expected, TIMEOUT, async || match self.postgres.ask(sql) {
            Ok(rows) if rows == [[expected]] => Ok(()),
            other => Err(format!("{other:?}")),
        })
        .await;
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_mirror_starts_at_the_newest_snapshot_and_reports_the_tables_that_come_and_go() {
    let shop = Shop::start_with(&[("purpose", "copy")]).await;
    shop.node.until("shop", "the snapshots", |now| counted(now) == 10).await;
    shop.node.library().await.reset_connector_stream("shop", "parents").await.unwrap();
    // Each of the three shards gets a truncate record.
    shop.node.until("shop", "another snapshot", |now| counted(now) == 22).await;
    shop.postgres.query("ALTER TABLE parents ADD tags int[] DEFAULT '{1}'; CREATE TABLE keyless (n int)");
    shop.node.until("shop", "a warning", |now| now.docker_status.contains("keyless")).await;
    shop.sink(json!({"source": "shop"})).await;
    shop.until_equal("parents").await;
    shop.node.until("out", "only the newest snapshots", |now| counted(now) == 13).await;
    shop.until_ledger("children in_sync t, keyless failed, parents in_sync t").await;
    shop.until_status("keyless has failed", true).await;
    shop.postgres.query("DROP TABLE keyless, children");
    shop.until_ledger("children dropped t, parents in_sync t").await;
    shop.until_status("has failed", false).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn create_tables_outlives_its_node_and_its_tables_warn_without_their_source() {
    let mut shop = Shop::start().await;
    shop.postgres
        .query(&String::from_iter((10..22).map(|n| format!("CREATE TABLE t{n} (id int PRIMARY KEY);"))));
    let client = shop.node.library().await;
    eventually("the last stream", TIMEOUT, async || client.get_stream("t21").await.ok()).await;
    let first = eventually("the first table", TIMEOUT, async || {
        select(&client, "SELECT id FROM x_children;").await.ok()
    });
    tokio::select! {
        created = client.execute("CREATE TABLES FROM CONNECTOR shop WITH (PREFIX = 'x_');", ()) => drop(created.unwrap()),
        _ = first => {}
    }
    shop.node.kill_and_start().await;
    let client = shop.node.library().await;
    let until_warnings = async |expected: &[&str]| {
        eventually("the last table", TIMEOUT, async || {
            let mut rows = client.select("SELECT id FROM x_t21;", &Default::default()).await.ok()?;
            while rows.next().await.ok()?.is_some() {}
            rows.warnings()
                .iter()
                .map(|warning| warning.reason.as_str())
                .eq(expected.iter().copied())
                .then_some(())
        })
        .await;
    };
    until_warnings(&[]).await;
    shop.node.delete("shop").await;
    until_warnings(&["no source"]).await;
}
