//! Tests of queries in a cluster: failover with exactly-once results, and the status that each node reports.

use crate::cluster::subscriptions::texts;
use crate::cluster::support::{DEADLINE, Wire, append, cluster, steady_cluster, wires};
use crate::support::{create, on_chosen_store, poll};
use hstream_query::test_engine::{TestEngine, check};
use hstream_server::local_cluster::TestCluster;
use hstream_server::node::NodeConfig;
use hstreamdb::admin::ResourceKind;
use hstreamdb::{Client, Offset, Record, StreamOptions};
use hstreamdb_proto::api::{self as api, TaskStatusPb, stat_type::Stat};
use prost_types::value::Kind;
use std::sync::Arc;
use tempfile::TempDir;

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
        let (data_dir, sql) = (folder.path().to_owned(), Arc::new(TestEngine));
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
        let results = hstream_testkit::eventually(about, DEADLINE, async || {
            let reader = self.client.stream_reader("numbered").until(Offset::Latest).open().await.unwrap();
            let mut results = Vec::new();
            while let Some(batch) = reader.next_batch().await.unwrap() {
                results.extend(texts(&batch));
            }
            if results.len() >= self.rows.len() {
                Ok(results)
            } else {
                Err(format!("{} of {} results", results.len(), self.rows.len()))
            }
        })
        .await;
        check(&results, &self.rows, about);
    }
}

#[tokio::test]
async fn results_are_written_once_across_every_kind_of_owner_failure() {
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
    scene.client.close(DEADLINE).await.unwrap();
    scene.cluster.shutdown().await;
}

async fn execute(node: &mut Wire, sql: &str) -> Vec<prost_types::Struct> {
    let answer = node.execute_query(api::CommandQuery { stmt_text: sql.to_owned() }).await;
    answer.unwrap_or_else(|status| panic!("{sql}: {status}")).into_inner().result_set
}

/// Returns a numeric field of the only query in this node's `SHOW QUERIES`.
async fn shown(node: &mut Wire, field: &str) -> f64 {
    let answer = execute(node, "SHOW QUERIES;").await;
    let Some(Kind::ListValue(queries)) = &answer[0].fields["queries"].kind else { panic!("{answer:?}") };
    let [prost_types::Value { kind: Some(Kind::StructValue(query)) }] = &queries.values[..] else {
        panic!("{answer:?}")
    };
    let Some(Kind::NumberValue(number)) = query.fields[field].kind else { panic!("{query:?}") };
    number
}

#[tokio::test]
async fn every_node_shows_a_new_query_as_running_with_the_same_lag() {
    let cluster = steady_cluster(3).await;
    let mut nodes = wires(&cluster).await;
    let shard = create(&mut nodes[0], "s", 1).await[0];
    execute(&mut nodes[0], "CREATE VIEW v AS SELECT COUNT(*) AS n FROM s;").await;
    for node in &mut nodes {
        poll("the node knows the query", async || {
            let listed = node.list_queries(api::ListQueriesRequest {}).await.unwrap().into_inner().queries;
            assert!(
                listed.iter().all(|query| query.status == TaskStatusPb::TaskRunning as i32),
                "{listed:?}"
            );
            !listed.is_empty()
        })
        .await;
    }
    for round in 1..=3 {
        append(&mut nodes[0], shard, r#"{"a": 1}"#).await;
        // The read returns once the view has processed the row.
        execute(&mut nodes[0], "SELECT * FROM v;").await;
        for node in &mut nodes {
            assert_eq!(
                (shown(node, "rowsRead").await, shown(node, "rowsBehind").await),
                (f64::from(round), 0.0)
            );
        }
    }
    for stat in [Stat::QueryStat(api::QueryStats::TotalInputRecords as i32), Stat::ViewStat(0)] {
        let mut values = Vec::new();
        for node in &mut nodes {
            let request = api::GetStatsRequest { stats: vec![api::StatType { stat: Some(stat) }] };
            values.extend(
                node.get_stats(request).await.unwrap().into_inner().stats_values.remove(0).stat_values,
            );
        }
        assert_eq!(values, [("v".to_owned(), 3)], "{stat:?}");
    }
    cluster.shutdown().await;
}

#[tokio::test]
async fn running_and_paused_views_are_read_during_a_failover() {
    let cluster = cluster(3).await;
    let client = Client::connect(&cluster.url()).await.unwrap();
    let mut nodes = wires(&cluster).await;
    execute(&mut nodes[0], "CREATE STREAM s;").await;
    for view in ["running", "paused"] {
        execute(&mut nodes[0], &format!("CREATE VIEW {view} AS SELECT COUNT(*) AS n FROM s;")).await;
    }
    let count = async |view: &str| {
        let rows = client.execute(&format!("SELECT n FROM {view};"), ()).await.unwrap();
        rows.all().await.unwrap()[0]["n"].clone()
    };
    execute(&mut nodes[0], "INSERT INTO s (a) VALUES (1);").await;
    assert_eq!(count("paused").await, 1);
    execute(&mut nodes[0], "PAUSE QUERY paused;").await;
    execute(&mut nodes[0], "INSERT INTO s (a) VALUES (2);").await;
    let owner = client.lookup_resource(ResourceKind::Query, "running").await.unwrap().id;
    assert_eq!(client.lookup_resource(ResourceKind::Query, "paused").await.unwrap().id, owner);
    cluster.kill(owner).await.unwrap();
    // A raw call is not retried, so the node itself waits for the next owner.
    assert_eq!(execute(&mut nodes[owner as usize % 3], "SELECT n FROM running;").await.len(), 1);
    assert_eq!((count("running").await, count("paused").await), (2.into(), 1.into()));
    client.close(DEADLINE).await.unwrap();
    cluster.shutdown().await;
}

#[tokio::test]
async fn stream_recreated_through_another_node_reuses_its_query_name() {
    let cluster = steady_cluster(3).await;
    let mut nodes = wires(&cluster).await;
    execute(&mut nodes[0], "CREATE STREAM s;").await;
    for node in &mut nodes {
        let created = execute(node, "CREATE STREAM r AS SELECT * FROM s;").await;
        assert_eq!(created[0].fields["stream_query_id"].kind, Some(Kind::StringValue("r".into())));
        execute(node, "TERMINATE QUERY r;").await;
        execute(node, "DROP STREAM r;").await;
    }
    execute(&mut nodes[0], "DROP STREAM s;").await;
    cluster.shutdown().await;
}

#[tokio::test]
async fn a_client_learns_the_owner_of_a_table_from_its_first_change() {
    let folder = TempDir::new().unwrap();
    let config =
        NodeConfig { port: 0, internal_port: 0, data_dir: folder.path().to_owned(), ..NodeConfig::default() };
    let cluster = TestCluster::builder()
        .config(on_chosen_store(config))
        .auto_init(true)
        .nodes(2)
        .start()
        .await
        .unwrap();
    let creator = Client::connect(&cluster.url()).await.unwrap();
    creator.execute("CREATE TABLE t (k INT PRIMARY KEY, n INT)", ()).await.unwrap();
    for node in creator.nodes() {
        let client = Client::connect(&format!("hstream://{}", node.address)).await.unwrap();
        // The table may still move to another node.
        poll("the client calls the owner", async || {
            let inserted = client.execute("INSERT INTO t VALUES (1, 0) ON CONFLICT DO NOTHING", ()).await;
            let error = client.execute("UPDATE public.t SET n = 1 / n", ()).await.unwrap_err();
            let owner = creator.lookup_resource(ResourceKind::Query, "t").await.unwrap().address;
            inserted.is_ok() && error.node() == Some(&*owner.to_string())
        })
        .await;
    }
}
