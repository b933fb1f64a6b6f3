//! Tests of sinks that export a view.

use super::io_node::{IoNode, TARGET, TIMEOUT, counted};
use hstream_testkit::{Postgres, Store, eventually};
use hstreamdb::{Client, ErrorKind, admin::ConnectorKind};
use serde_json::{Value, json};
use tonic::Status;

const VIEW: &str =
    "CREATE VIEW worst AS SELECT line, SUM(delay) AS delay FROM rides GROUP BY line HAVING SUM(delay) > 0;";

async fn sink(node: &IoNode, name: &str, mut config: Value) -> Result<(), Status> {
    config["config"] =
        json!({"notes": node.notes.folder(name), "file": node.folder().join(format!("{name}.jsonl"))});
    config["state_every"] = json!("100ms");
    node.create(name, "SINK", TARGET, &config).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sink_gets_the_rows_of_a_view_and_then_their_changes() {
    let mut node = IoNode::start().await;
    for sql in ["CREATE STREAM rides;", VIEW, "INSERT INTO rides (line, delay) VALUES ('U2', 5), ('U2', 2);"]
    {
        node.sql(sql).await;
    }
    node.sql("SELECT * FROM worst;").await;
    sink(&node, "lake", json!({"view": "worst"})).await.unwrap();
    node.until_delivered("lake", 1).await;
    node.sql("INSERT INTO rides (line, delay) VALUES ('U2', 1);").await;
    node.until_delivered("lake", 2).await;
    node.kill_and_start().await;
    node.sql("INSERT INTO rides (line, delay) VALUES ('U2', -8);").await;
    let mut delivered = node.until_delivered("lake", 3).await;
    // Unconfirmed records are sent again after the crash.
    delivered.sort_by(|one, other| one.members["_hstream_order"].cmp(&other.members["_hstream_order"]));
    delivered.dedup();
    let changes: Vec<_> = delivered
        .iter()
        .map(|row| &row.members)
        .map(|row| {
            (row["_hstream_change"].trim_matches('"'), &*row["delay"], row.contains_key("_ab_cdc_deleted_at"))
        })
        .collect();
    assert_eq!(changes, [("insert", "7", false), ("update", "8", false), ("delete", "8", true)]);
    let catalog = &node.notes.starts("lake", "write")[0]["catalog"]["streams"][0];
    assert_eq!((&catalog["stream"]["name"], &catalog["primary_key"]), (&json!("worst"), &json!([["line"]])));
    assert_eq!(catalog["destination_sync_mode"], "append_dedup");
    assert_eq!(node.notes.text("lake", "undeclared"), "");

    let refused = node.alter("lake", &json!({"config": {}, "view": "other"})).await.unwrap_err();
    assert!(refused.message().contains("cannot change"), "{refused}");
    node.delete("lake").await;
    let client = node.library().await;
    let streams: Vec<_> =
        client.list_streams().await.unwrap().into_iter().map(|stream| stream.name).collect();
    assert_eq!((streams, client.list_queries().await.unwrap().len()), (vec!["rides".to_owned()], 1));
    node.sql("DROP VIEW worst;").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sink_reports_that_it_no_longer_follows_its_view() {
    let node = IoNode::start().await;
    let client = node.library().await;
    for sql in ["CREATE STREAM rides;", VIEW] {
        node.sql(sql).await;
    }
    sink(&node, "lake", json!({"view": "worst"})).await.unwrap();
    let replacement = VIEW.replace("CREATE", "CREATE OR REPLACE").replace("> 0", "> 9");
    for (sql, says) in [
        ("PAUSE QUERY lake_changes;", Some("run RESUME QUERY lake_changes")),
        ("RESUME QUERY lake_changes;", None),
        (replacement.as_str(), Some("view worst was replaced")),
        ("TERMINATE QUERY lake_changes;", Some("view worst was replaced")),
        ("DROP VIEW worst;", Some("view worst was dropped")),
        (VIEW, Some("view worst was replaced")),
        ("DROP QUERY lake_changes;", Some("query lake_changes was dropped")),
    ] {
        node.sql(sql).await;
        let warnings = client.test_connector("lake").await.unwrap().warnings;
        let status = node.get("lake").await.docker_status;
        match says {
            Some(says) => {
                assert!(warnings.concat().contains(says) && status.contains(says), "{sql} {status}")
            }
            None => assert!(warnings.is_empty(), "{sql} {warnings:?}"),
        }
    }
    // Without its query, the stream may belong to a user.
    node.delete("lake").await;
    assert!(client.stream_exists("lake_changes").await.unwrap());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sink_reports_keys_that_differ_only_in_type() {
    const WARNING: &str =
        r#"key column "line" of view worst has had both numbers and strings that spell numbers"#;
    let mut node = IoNode::start().await;
    for sql in ["CREATE STREAM rides;", VIEW, "INSERT INTO rides (line, delay) VALUES (7, 1), ('U2', 1);"] {
        node.sql(sql).await;
    }
    node.sql("SELECT * FROM worst;").await;
    sink(&node, "lake", json!({"view": "worst"})).await.unwrap();
    sink(&node, "history", json!({"view": "worst", "primary_key": []})).await.unwrap();
    node.until("lake", "confirmed", |now| counted(now) == 2).await;
    assert!(!node.get("lake").await.docker_status.contains("key column"));
    node.kill_and_start().await;
    node.sql("INSERT INTO rides (line, delay) VALUES ('7', 2);").await;
    node.until("lake", "warned", |now| now.docker_status.contains(WARNING)).await;
    assert!(node.library().await.test_connector("lake").await.unwrap().warnings.concat().contains(WARNING));
    node.until_delivered("history", 3).await;
    assert!(!node.get("history").await.docker_status.contains("key column"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sink_deletes_the_row_of_a_key_that_an_update_changes() {
    let node = IoNode::start().await;
    for sql in [
        "CREATE TABLE users (id INT PRIMARY KEY, email TEXT, name TEXT);",
        "CREATE VIEW contacts AS SELECT email, name FROM users;",
        "INSERT INTO users VALUES (1, 'a', 'Ada');",
    ] {
        node.sql(sql).await;
    }
    sink(&node, "lake", json!({"view": "contacts", "primary_key": "email"})).await.unwrap();
    node.until_delivered("lake", 1).await;
    node.sql("UPDATE users SET email = 'b' WHERE id = 1;").await;
    let delivered = node.until_delivered("lake", 3).await;
    let changes = delivered
        .iter()
        .map(|row| ["_hstream_change", "email"].map(|name| row.members[name].trim_matches('"')));
    assert_eq!(changes.collect::<Vec<_>>(), [["insert", "a"], ["delete", "a"], ["insert", "b"]]);
    assert!(!node.get("lake").await.docker_status.contains("reset the sink"));
    node.alter("lake", &json!({"config": {}, "primary_key": "name"})).await.unwrap();
    node.until("lake", "warned", |now| now.docker_status.contains("reset the sink")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cascade_resets_the_sinks_that_replace_their_rows() {
    let node = IoNode::start().await;
    for sql in [
        "CREATE TABLE t (id INT PRIMARY KEY);",
        "INSERT INTO t VALUES (1);",
        "CREATE VIEW v AS SELECT * FROM t;",
    ] {
        node.sql(sql).await;
    }
    sink(&node, "lake", json!({"view": "v", "primary_key": "id"})).await.unwrap();
    sink(&node, "history", json!({"view": "t", "primary_key": []})).await.unwrap();
    node.until_delivered("lake", 1).await;
    let client = Client::builder().url(node.url()).connect().await.unwrap();
    let reply = client
        .execute("ALTER TABLE t ADD n INT DEFAULT 5 WITH (CASCADE = TRUE);", ())
        .await
        .unwrap()
        .warnings();
    assert!(format!("{reply:?}").contains("connector history exports the previous definition"), "{reply:?}");
    eventually("the sink has the new column", TIMEOUT, async || {
        node.until_delivered("lake", 1).await.iter().any(|row| row.members.contains_key("n")).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn widening_names_the_sinks_of_the_table_and_of_its_rebuilt_views() {
    let node = IoNode::start().await;
    for sql in ["CREATE TABLE t (id INT PRIMARY KEY, n INT);", "CREATE VIEW v AS SELECT id, n FROM t;"] {
        node.sql(sql).await;
    }
    for (name, view) in [("direct", "t"), ("derived", "v")] {
        sink(&node, name, json!({"view": view, "primary_key": "id"})).await.unwrap();
    }
    let reply =
        node.library().await.execute("ALTER TABLE t ALTER n TYPE BIGINT;", ()).await.unwrap().warnings();
    for name in ["direct", "derived"] {
        assert!(format!("{reply:?}").contains(&format!("(of sink {name}); reset each sink")), "{reply:?}");
    }
    assert!(node.get("direct").await.docker_status.contains("table t was altered"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn view_sink_needs_a_keyed_view_and_a_free_stream_name() {
    let node = IoNode::start().await;
    for sql in [
        "CREATE STREAM rides;",
        "CREATE STREAM taken_changes;",
        "CREATE VIEW unkeyed AS SELECT COUNT(*) AS n FROM rides GROUP BY line;",
        "CREATE VIEW total AS SELECT COUNT(*) AS n FROM rides;",
    ] {
        node.sql(sql).await;
    }
    for (name, view, says) in [
        ("a", "missing", "ViewNotFound"),
        ("a", "unkeyed", "does not select a key"),
        ("taken", "total", "name is taken"),
    ] {
        let refused = sink(&node, name, json!({"view": view})).await.unwrap_err();
        assert!(refused.message().contains(says), "{refused}");
    }
    let refused = sink(&node, "a", json!({"view": "total", "primary_key": "n"})).await.unwrap_err();
    assert!(refused.message().contains("is not in the key of view total"), "{refused}");
    let client = node.library().await;
    assert!(
        client.list_connectors().await.unwrap().is_empty()
            && client.stream_exists("taken_changes").await.unwrap()
    );
    assert_eq!(client.list_queries().await.unwrap().len(), 2);

    sink(&node, "single", json!({"view": "total"})).await.unwrap();
    sink(&node, "history", json!({"view": "total", "primary_key": []})).await.unwrap();
    for (name, key) in [("single", json!([["_hstream_row"]])), ("history", json!([]))] {
        assert_eq!(node.until_delivered(name, 1).await[0].members["n"], "0");
        assert_eq!(node.notes.starts(name, "write")[0]["catalog"]["streams"][0]["primary_key"], key);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sink_of_a_view_needs_rights_to_the_sources_and_to_its_stream() {
    let tokens = [
        "admin-token",
        "team-token name=team read:rides,worst_* write:worst_* manage:worst_*",
        "blind-token name=blind read:worst* write:worst* manage:worst*",
        "reader-token name=reader read:rides manage:other",
    ];
    let flags: Vec<String> =
        tokens.into_iter().flat_map(|token| ["--token", token]).map(str::to_owned).collect();
    let node = IoNode::start_with(Store::default(), &flags).await;
    let connect =
        async |token| Client::builder().url(node.url()).auth_token(token).unwrap().connect().await.unwrap();
    let admin = connect("admin-token").await;
    for sql in ["CREATE STREAM rides;", VIEW, "INSERT INTO rides (line, delay) VALUES ('U2', 5);"] {
        admin.execute(sql, ()).await.unwrap();
    }
    let own = json!({"notes": node.notes.folder("lake"), "file": node.folder().join("lake.jsonl")});
    let config = json!({"config": own, "view": "worst", "state_every": "100ms"}).to_string();
    for token in ["blind-token", "reader-token"] {
        let client = connect(token).await;
        let tested = client.test_connector_config(ConnectorKind::Sink, TARGET, &config).await;
        let created = client.create_connector("worst_lake", ConnectorKind::Sink, TARGET, &config).await;
        for refused in [tested.unwrap_err(), created.unwrap_err()] {
            assert_eq!(refused.kind(), ErrorKind::PermissionDenied, "{token}: {refused}");
        }
    }
    assert!(node.notes.starts("lake", "check").is_empty(), "a refused call starts no check");

    let (team, reader) = (connect("team-token").await, connect("reader-token").await);
    team.test_connector_config(ConnectorKind::Sink, TARGET, &config).await.unwrap();
    team.create_connector("worst_lake", ConnectorKind::Sink, TARGET, &config).await.unwrap();
    assert_eq!(node.until_delivered("lake", 1).await[0].members["delay"], "5");
    for refused in [
        reader.test_connector("worst_lake").await.unwrap_err(),
        reader.list_connector_streams("worst_lake").await.unwrap_err(),
        reader.run_connector("worst_lake").await.unwrap_err(),
        reader.reset_connector_stream("worst_lake", "worst").await.unwrap_err(),
    ] {
        assert_eq!(refused.kind(), ErrorKind::PermissionDenied, "{refused}");
    }
    team.delete_connector("worst_lake").await.unwrap();
    assert!(!admin.stream_exists("worst_lake_changes").await.unwrap());
}

mod system {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_table_follows_a_view() {
        let postgres = Postgres::start().expect("a PostgreSQL server");
        let flags = ["--io-connector".to_owned(), "sink postgresql hstream-destination".to_owned()];
        let node = IoNode::start_with(Store::default(), &flags).await;
        for sql in
            ["CREATE STREAM rides;", VIEW, "INSERT INTO rides (line, delay) VALUES ('U2', 5), ('S1', 2);"]
        {
            node.sql(sql).await;
        }
        let config = json!({"config": postgres.config(), "view": "worst", "state_every": "100ms"});
        node.create("table", "SINK", "postgresql", &config).await.expect("it is created");
        let until = async |expected: [[&str; 2]; 2]| {
            let exists = || !postgres.query("SELECT 1 FROM pg_tables WHERE tablename = 'worst'").is_empty();
            let is_there =
                || exists() && postgres.query("SELECT line, delay FROM worst ORDER BY line") == expected;
            eventually("the rows of the view", TIMEOUT, || async { is_there().then_some(()) }).await;
        };
        until([["S1", "2"], ["U2", "5"]]).await;
        node.sql("INSERT INTO rides (line, delay) VALUES ('U2', 1), ('S1', -2), ('U8', 3);").await;
        until([["U2", "6"], ["U8", "3"]]).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_online_cascade_checks_the_key_of_a_sink_first() {
    let node = IoNode::start().await;
    node.sql("CREATE TABLE t (id INT PRIMARY KEY, v INT);").await;
    node.sql("CREATE VIEW w AS SELECT id, v FROM t;").await;
    sink(&node, "implied", json!({"view": "w"})).await.unwrap();
    sink(&node, "named", json!({"view": "w", "primary_key": "id"})).await.unwrap();
    let client = node.library().await;
    for (columns, is_online, says) in [
        ("v", true, "nothing was changed, because connector implied cannot"),
        ("id AS k", true, "nothing was changed, because connector named cannot"),
        ("v", false, "once this is corrected: view w does not select a key"),
    ] {
        let options = format!("CASCADE = TRUE, ONLINE = {is_online}");
        let sql = format!("CREATE OR REPLACE VIEW w AS SELECT {columns} FROM t WITH ({options});");
        let refused = client.execute(&sql, ()).await.unwrap_err().to_string();
        assert!(refused.contains(says), "{refused}");
        assert_eq!(client.execute("SELECT id FROM w;", ()).await.is_ok(), is_online);
    }
}
