//! Tests of clusters whose nodes differ in their default SQL dialect, or in their release.

use crate::cluster::support::{DEADLINE, Wire, cluster, wire};
use hstream_query::WithDefaultDialect;
use hstream_query::engine::{
    Action, Binding, Context, Dialect, Engine, FeatureNames, Operator, Query, Release, SqlError,
};
use hstream_server::local_cluster::TestCluster;
use hstream_sql::Sql;
use hstream_testkit::eventually;
use hstreamdb_proto::api::{CommandQuery, CreateQueryRequest, GetQueryRequest};
use hstreamdb_proto::structure::Object;
use serde_json::{Value, json};
use std::sync::Arc;

const NEXT: Release = Release::new(Release::CURRENT.major + 1, 0);
const FEATURE: &str = "a faster maximum";

/// The SQL engine as the next release. It claims that `ABS` is new, and that it has a [`FEATURE`] for `MAX`.
#[derive(Debug)]
struct NextRelease;

impl Engine for NextRelease {
    fn version(&self) -> String {
        Sql.version()
    }

    fn dialect(&self) -> Dialect {
        Sql.dialect()
    }

    fn parse(&self, text: &str, context: &Context) -> Result<Action, SqlError> {
        Sql.parse(text, context)
    }

    fn plan(&self, query: &Query, context: &Context) -> Result<Box<dyn Operator>, SqlError> {
        Sql.plan(query, context)
    }

    fn describe_plan(&self, query: &Query, context: &Context) -> Result<String, SqlError> {
        Sql.describe_plan(query, context)
    }

    fn release(&self) -> Release {
        NEXT
    }

    fn features(&self) -> FeatureNames {
        [FEATURE.to_owned()].into()
    }

    fn bind(&self, query: &Query, context: &Context) -> Result<Binding, SqlError> {
        let newest = Sql.bind(query, context)?.newest_function;
        Ok(Binding {
            features: if query.text.contains("MAX") { context.features.clone() } else { FeatureNames::new() },
            newest_function: newest.map(|(name, since)| (name, if name == "ABS" { NEXT } else { since })),
            ..Binding::default()
        })
    }
}

fn with_flag() -> Arc<dyn Engine> {
    WithDefaultDialect::wrap(Arc::new(Sql), Dialect::FIRST)
}

async fn restart_with(cluster: &TestCluster, node: u32, engine: Arc<dyn Engine>) -> Wire {
    cluster.stop(node).await.unwrap();
    cluster.reconfigure(node, |config| config.sql = engine).unwrap();
    cluster.restart(node).await.unwrap();
    wire(cluster, node).await
}

/// Returns the first row of the response.
async fn execute(node: &Wire, sql: &str) -> Result<Value, String> {
    let answer = node.clone().execute_query(CommandQuery { stmt_text: sql.to_owned() }).await;
    let rows = answer.map_err(|status| status.message().to_owned())?.into_inner().result_set;
    Ok(rows.first().map_or(Value::Null, |row| json!(Object(row))))
}

/// Repeats a statement until the cluster accepts it after a restart.
async fn accepted(node: &Wire, sql: &str) -> Value {
    eventually(sql, DEADLINE, async || execute(node, sql).await.ok()).await
}

async fn owner_of(node: &Wire, query: &str) -> Option<u32> {
    let found = node.clone().get_query(GetQueryRequest { id: query.to_owned() }).await;
    found.ok().map(|query| query.into_inner().node_id)
}

/// Creates a view. The called node becomes its owner.
async fn create_view(node: &Wire, name: &str, option: &str) {
    accepted(
        node,
        &format!("CREATE OR REPLACE VIEW {name} AS SELECT e, COUNT(*) AS n FROM s GROUP BY e {option};"),
    )
    .await;
}

async fn dialect_of(node: &Wire, query: &str) -> Option<f64> {
    accepted(node, &format!("DESCRIBE QUERY {query};")).await["description"]["settings"]["dialect"].as_f64()
}

#[tokio::test]
async fn forwarded_statements_keep_the_dialect_of_the_called_node() {
    let cluster = cluster(2).await;
    let nodes = [restart_with(&cluster, 1, with_flag()).await, wire(&cluster, 2).await];
    accepted(&nodes[0], "CREATE STREAM s;").await;
    let views = ["v1", "v2"];
    for (node, (owner, view)) in nodes.iter().zip((1..).zip(views)) {
        create_view(node, view, "WITH (DIALECT = 1)").await;
        assert_eq!(owner_of(node, view).await, Some(owner));
    }
    accepted(&nodes[0], "INSERT INTO s (e) VALUES (['a', 'b', 'c', 'd']);").await;
    let slices = [json!(["a", "b"]), json!(["a", "b", "c"])];
    for (node, (dialect, slice)) in nodes.iter().zip((1..).zip(slices)) {
        for view in views {
            let row = accepted(node, &format!("SELECT e[0:2] AS e FROM {view};")).await;
            assert_eq!(row["SELECTVIEW"]["e"], slice, "{view}");
            let select = format!("SELECT e, COUNT(*) AS n, {dialect} AS d FROM s GROUP BY e");
            accepted(node, &format!("CREATE OR REPLACE VIEW {view} AS {select};")).await;
            let has_dialect = async || (dialect_of(node, view).await == Some(dialect.into())).then_some(());
            eventually("the view has the dialect of the called node", DEADLINE, has_dialect).await;
        }
        // Some of these names belong to the other node.
        for number in 0..8 {
            let name = format!("q{dialect}_{number}");
            let request = CreateQueryRequest {
                sql: format!("CREATE STREAM {name} AS SELECT e FROM s;"),
                query_name: name.clone(),
            };
            node.clone().create_query(request).await.unwrap();
            assert_eq!(dialect_of(node, &name).await, Some(dialect.into()), "{name}");
        }
    }
    cluster.shutdown().await;
}

#[tokio::test]
async fn a_query_needs_its_functions_on_all_nodes_and_avoids_nodes_that_lose_them() {
    let cluster = cluster(3).await;
    let first = restart_with(&cluster, 1, Arc::new(NextRelease)).await;
    let second = restart_with(&cluster, 2, Arc::new(NextRelease)).await;
    let create =
        |name: &str, call: &str| format!("CREATE OR REPLACE STREAM {name} AS SELECT {call} AS b FROM s;");
    let is_refused = async |node: &Wire| {
        let expected =
            format!("ABS needs release {NEXT}; upgrade these nodes, which run an earlier release: 3");
        execute(node, &create("probe", "ABS(a)"))
            .await
            .is_err_and(|why| why.contains(&expected))
            .then_some(())
    };
    accepted(&first, "CREATE STREAM s;").await;
    accepted(&first, &create("old", "SQRT(a)")).await;
    eventually("the error names the node", DEADLINE, async || is_refused(&first).await).await;

    restart_with(&cluster, 3, Arc::new(NextRelease)).await;
    let names: Vec<String> = (0..8).map(|number| format!("new{number}")).collect();
    for name in &names {
        accepted(&first, &create(name, "ABS(a)")).await;
    }
    restart_with(&cluster, 3, Arc::new(Sql)).await;
    eventually("node 2 knows of the rollback", DEADLINE, async || is_refused(&second).await).await;
    cluster.stop(1).await.unwrap();
    for name in &names {
        let moved = async || owner_of(&second, name).await.filter(|owner| *owner > 1);
        assert_eq!(eventually("the query has a new owner", DEADLINE, moved).await, 2, "{name}");
    }
    cluster.shutdown().await;
}

#[tokio::test]
async fn a_query_with_a_feature_waits_unchanged_for_a_node_that_has_it() {
    let cluster = cluster(2).await;
    let view = |name: &str| format!("CREATE OR REPLACE VIEW {name} AS SELECT MAX(a) AS top FROM s;");
    let top = async |node: &Wire, view: &str| {
        accepted(node, &format!("SELECT top FROM {view};")).await["SELECTVIEW"]["top"].clone()
    };
    let newer = restart_with(&cluster, 1, Arc::new(NextRelease)).await;
    accepted(&newer, "CREATE STREAM s;").await;
    let create = async || newer.clone().execute_query(CommandQuery { stmt_text: view("plain") }).await.ok();
    let rows = eventually("the view is created", DEADLINE, create).await.into_inner().result_set;
    let created = json!(Vec::from_iter(rows.iter().map(Object))).to_string();
    assert!(created.contains(&format!("planned without {FEATURE}")), "{created}");

    let other = restart_with(&cluster, 2, Arc::new(NextRelease)).await;
    accepted(&other, &view("fast")).await;
    accepted(&other, "INSERT INTO s (a) VALUES ('x');").await;
    let older = restart_with(&cluster, 2, Arc::new(Sql)).await;
    assert_eq!(top(&newer, "fast").await, "x");
    let reader = "CREATE OR REPLACE VIEW reader AS SELECT MIN(top) AS top FROM fast;";
    let is_refused = async || execute(&newer, reader).await.err().filter(|why| why.contains(FEATURE));
    let refusal = eventually("a copy needs the feature too", DEADLINE, is_refused).await;
    assert!(refusal.contains("earlier release: 2"), "{refusal}");
    accepted(&newer, &view("fast")).await;

    cluster.stop(1).await.unwrap();
    let is_explained =
        async || accepted(&older, "SHOW QUERIES;").await.to_string().contains(FEATURE).then_some(());
    eventually("the status names the feature", DEADLINE, is_explained).await;
    let refusal = execute(&older, &view("fast")).await.unwrap_err();
    assert!(refusal.contains(FEATURE), "{refusal}");
    assert_eq!(top(&older, "plain").await, "x");

    cluster.restart(1).await.unwrap();
    accepted(&older, "INSERT INTO s (a) VALUES ('y');").await;
    let has_continued = async || (top(&older, "fast").await == "y").then_some(());
    eventually("the query continues", DEADLINE, has_continued).await;
    cluster.shutdown().await;
}
