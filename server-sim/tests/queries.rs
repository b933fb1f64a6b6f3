//! Tests of queries on one node: the RPC responses, and that a query reads all appends after its creation.

use crate::support::*;
use hstream_query::engine::{self, Engine, Operator, Rows, SqlError, Step};
use hstream_query::test_engine::{TestEngine, check};
use hstream_server::node::NodeConfig;
use hstreamdb_proto::api::*;
use prost::Message as _;
use serde_json::json;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use tempfile::TempDir;
use tonic::{Code, Status};

async fn start(data_dir: &Path) -> TestNode {
    let (data_dir, sql) = (data_dir.to_owned(), Arc::new(TestEngine));
    TestNode::start_with(NodeConfig { port: 0, data_dir, sql, ..NodeConfig::default() }).await
}

async fn make(client: &mut Client, id: &str, sql: &str) -> Result<Query, Status> {
    let request = CreateQueryRequest { sql: sql.into(), query_name: id.into() };
    client.create_query(request).await.map(|answer| answer.into_inner())
}

async fn get(client: &mut Client, id: &str) -> Result<Query, Status> {
    client.get_query(GetQueryRequest { id: id.into() }).await.map(|answer| answer.into_inner())
}

async fn terminate(client: &mut Client, id: &str) -> Result<(), Status> {
    client.terminate_query(TerminateQueryRequest { query_id: id.into() }).await.map(drop)
}

async fn resume(client: &mut Client, id: &str) -> Result<(), Status> {
    client.resume_query(ResumeQueryRequest { id: id.into() }).await.map(drop)
}

async fn delete(client: &mut Client, id: &str) -> Result<(), Status> {
    client.delete_query(DeleteQueryRequest { id: id.into() }).await.map(drop)
}

async fn texts(client: &mut Client, stream: &str) -> Vec<String> {
    let mut all = Vec::new();
    for shard in shards(client, stream).await {
        all.extend(payloads(&read_all(client, shard).await));
    }
    all
}

/// Waits until a stream contains the results for these rows, and checks them.
async fn results(client: &mut Client, stream: &str, rows: &[&str]) {
    let rows: Vec<String> = rows.iter().map(|row| (*row).to_owned()).collect();
    poll("all results are there", async || texts(client, stream).await.len() >= rows.len()).await;
    check(&texts(client, stream).await, &rows, stream);
}

#[tokio::test]
async fn records_appended_after_query_creation_are_processed_once() {
    let folder = TempDir::new().unwrap();
    let mut node = start(folder.path()).await;
    let shard = create(&mut node.client, "rows", 1).await[0];
    append(&mut node.client, shard, "a before").await;
    let sql = "CREATE STREAM numbered AS SELECT * FROM rows;";
    let query = make(&mut node.client, "q", sql).await.unwrap();
    append(&mut node.client, shard, "a first").await;
    assert_eq!((query.id.as_str(), query.query_text.as_str()), ("q", sql));
    assert_eq!(
        (query.sources, query.result_name, query.node_id),
        (vec!["rows".into()], "numbered".into(), 1)
    );
    assert_eq!(query.status, TaskStatusPb::TaskRunning as i32);
    results(&mut node.client, "numbered", &["a first"]).await;
    // A query reads from the beginning on request.
    let sql = "CREATE STREAM whole AS SELECT * FROM rows WITH (START = EARLIEST);";
    make(&mut node.client, "whole", sql).await.unwrap();
    results(&mut node.client, "whole", &["a before", "a first"]).await;
    // The query resumes after a restart.
    node.stop().await;
    let mut node = start(folder.path()).await;
    append(&mut node.client, shard, "a second").await;
    results(&mut node.client, "numbered", &["a first", "a second"]).await;
    let listed = node.client.list_queries(ListQueriesRequest {}).await.unwrap().into_inner().queries;
    assert_eq!(listed.iter().map(|query| query.id.as_str()).collect::<Vec<_>>(), ["q", "whole"]);
    node.stop().await;
}

#[tokio::test]
async fn query_keeps_its_position_across_pause_terminate_and_replace() {
    let folder = TempDir::new().unwrap();
    let mut node = start(folder.path()).await;
    let client = &mut node.client;
    let shard = create(client, "rows", 1).await[0];
    make(client, "q", "CREATE STREAM numbered AS SELECT * FROM rows;").await.unwrap();
    append(client, shard, "a1").await;
    results(client, "numbered", &["a1"]).await;

    client.pause_query(PauseQueryRequest { id: "q".into() }).await.unwrap();
    assert_eq!(get(client, "q").await.unwrap().status, TaskStatusPb::TaskPaused as i32);
    append(client, shard, "a2").await;
    resume(client, "q").await.unwrap();
    results(client, "numbered", &["a1", "a2"]).await;

    assert_eq!(refusal(delete(client, "q").await).1.unwrap().0, 407);
    terminate(client, "q").await.unwrap();
    assert_eq!(get(client, "q").await.unwrap().status, TaskStatusPb::TaskTerminated as i32);
    assert_eq!(
        refusal(terminate(client, "q").await),
        (Code::Aborted, Some((406, "QueryNotRunning".into(), json!("q"))))
    );
    append(client, shard, "a3").await;
    resume(client, "q").await.unwrap();
    results(client, "numbered", &["a1", "a2", "a3"]).await;

    // Replacing the statement under another query name keeps the original id.
    let other = create(client, "others", 1).await[0];
    let sql = "CREATE OR REPLACE STREAM numbered AS SELECT * FROM rows, others;";
    assert_eq!(make(client, "r", sql).await.unwrap().id, "q");
    append(client, other, "b1").await;
    append(client, shard, "a4").await;
    results(client, "numbered", &["a1", "a2", "a3", "a4", "b1"]).await;

    terminate(client, "q").await.unwrap();
    delete(client, "q").await.unwrap();
    assert_eq!(
        refusal(get(client, "q").await),
        (Code::NotFound, Some((400, "QueryNotFound".into(), json!("q"))))
    );
    assert_eq!(texts(client, "numbered").await.len(), 5, "what it wrote stays");
    node.stop().await;
}

#[tokio::test]
async fn invalid_queries_are_refused_with_upstream_error_codes() {
    let folder = TempDir::new().unwrap();
    let mut node = start(folder.path()).await;
    let client = &mut node.client;
    create(client, "rows", 1).await;
    create(client, "others", 1).await;
    make(client, "q", "CREATE STREAM numbered AS SELECT * FROM rows;").await.unwrap();
    for (id, sql, code, number) in [
        ("1q", "CREATE STREAM b AS SELECT * FROM rows;", Code::InvalidArgument, 404),
        ("r", " ", Code::InvalidArgument, 402),
        ("q", "CREATE STREAM b AS SELECT * FROM rows;", Code::AlreadyExists, 401),
        ("r", "CREATE", Code::InvalidArgument, 402),
        ("r", "SELECT * FROM rows EMIT CHANGES;", Code::FailedPrecondition, 0),
        ("r", "CREATE STREAM b AS SELECT * FROM nowhere;", Code::NotFound, 200),
        ("r", "CREATE STREAM numbered AS SELECT * FROM others;", Code::AlreadyExists, 201),
        ("r", "INSERT INTO nowhere SELECT * FROM rows;", Code::NotFound, 200),
        ("r", "INSERT INTO rows SELECT * FROM rows;", Code::InvalidArgument, 402),
        ("r", "INSERT INTO rows SELECT * FROM numbered;", Code::InvalidArgument, 402),
    ] {
        let refused = refusal(make(client, id, sql).await);
        assert_eq!((refused.0, refused.1.map(|body| body.0)), (code, Some(number)), "{id}: {sql}");
    }
    // The rejected statements left nothing behind.
    let listed = client.list_streams(ListStreamsRequest {}).await.unwrap().into_inner().streams;
    assert_eq!(
        listed.iter().map(|stream| stream.stream_name.as_str()).collect::<Vec<_>>(),
        ["numbered", "others", "rows"]
    );
    assert_eq!(client.list_queries(ListQueriesRequest {}).await.unwrap().into_inner().queries.len(), 1);
    // The namespace is a prefix of the names.
    create(client, "team_rows", 1).await;
    let (sql, namespace) = ("CREATE STREAM b AS SELECT * FROM rows;".into(), "team_".into());
    let request = CreateQueryWithNamespaceRequest { sql, query_name: "r".into(), namespace };
    let made = client.create_query_with_namespace(request).await.unwrap().into_inner();
    assert_eq!((made.sources, made.result_name), (vec!["team_rows".into()], "team_b".into()));
    node.stop().await;
}

#[tokio::test]
async fn query_protects_its_source_and_aborts_if_a_stream_is_deleted() {
    let folder = TempDir::new().unwrap();
    let mut node = start(folder.path()).await;
    let client = &mut node.client;
    let shard = create(client, "rows", 1).await[0];
    make(client, "q", "CREATE STREAM numbered AS SELECT * FROM rows;").await.unwrap();
    let drop_it =
        |name: &str, force| DeleteStreamRequest { stream_name: name.into(), force, ignore_non_exist: false };
    let refused = refusal(client.delete_stream(drop_it("rows", false)).await).1.unwrap();
    let advice = "query q reads it; run TERMINATE QUERY q first, or use DROP STREAM … CASCADE";
    assert_eq!((refused.0, refused.2), (202, json!(advice)));

    client.delete_stream(drop_it("numbered", false)).await.unwrap();
    append(client, shard, "a1").await;
    poll("the query has ended", async || {
        get(client, "q").await.unwrap().status == TaskStatusPb::TaskAborted as i32
    })
    .await;
    resume(client, "q").await.unwrap();
    append(client, shard, "a2").await;
    // The first result was deleted with the old stream.
    poll("it goes on", async || texts(client, "numbered").await == ["a2 2"]).await;

    // A forced deletion frees the name, and the query reads the remaining records.
    append(client, shard, "a3").await;
    client.delete_stream(drop_it("rows", true)).await.unwrap();
    poll("it reads on", async || texts(client, "numbered").await == ["a2 2", "a3 3"]).await;
    let is_aborted = async || get(client, "q").await.unwrap().status == TaskStatusPb::TaskAborted as i32;
    poll("the end of its source aborts the query", is_aborted).await;
    terminate(client, "q").await.unwrap();
    let gone = async || append_is_refused(&mut client.clone(), shard).await;
    poll("the data of the deleted stream goes with its last reader", gone).await;
    node.stop().await;
}

#[tokio::test]
async fn records_that_fail_go_to_the_dead_letter_stream_of_the_query() {
    let folder = TempDir::new().unwrap();
    let mut node = start(folder.path()).await;
    let client = &mut node.client;
    let shard = create(client, "rows", 1).await[0];
    let sql = "CREATE STREAM numbered AS SELECT * FROM rows WITH (DEAD_LETTER_STREAM = wrong);";
    assert_eq!(refusal(make(client, "q", sql).await).1.unwrap().0, 200);
    let dead_letters = create(client, "wrong", 1).await[0];
    make(client, "q", sql).await.unwrap();
    append(client, shard, "a1").await;
    let id = append(client, shard, "!x").await;
    append(client, shard, "a2").await;
    results(client, "numbered", &["a1", "a2"]).await;
    poll("the record is put aside", async || texts(client, "wrong").await == ["!x"]).await;
    let batch = read_all(client, dead_letters).await.remove(0).record.unwrap();
    let records = BatchHStreamRecords::decode(batch.payload).unwrap().records;
    let attributes = &records[0].header.as_ref().unwrap().attributes;
    let expected = [
        ("dead-letter-query", "q".to_owned()),
        ("dead-letter-reason", "wrong: it begins with an exclamation mark".to_owned()),
        ("dead-letter-record-id", format!("{shard}-{}-{}", id.batch_id, id.batch_index)),
    ];
    assert_eq!(*attributes, expected.map(|(name, value)| (name.to_owned(), value)).into());
    // Dead letters must not feed back into the query's input.
    let sql = "CREATE STREAM again AS SELECT * FROM rows WITH (DEAD_LETTER_STREAM = rows);";
    assert_eq!(refusal(make(client, "r", sql).await).1.unwrap().0, 402);
    let sql = "INSERT INTO rows SELECT * FROM wrong;";
    assert_eq!(refusal(make(client, "r", sql).await).1.unwrap().0, 402);

    let drop_it = DeleteStreamRequest { stream_name: "wrong".into(), ..Default::default() };
    let refused = client.delete_stream(drop_it.clone()).await.unwrap_err();
    assert!(refused.message().contains("it is the dead-letter stream of query q"), "{refused:?}");
    client.delete_stream(DeleteStreamRequest { force: true, ..drop_it }).await.unwrap();
    append(client, shard, "!y").await;
    let has_ended = async || get(client, "q").await.unwrap().status == TaskStatusPb::TaskAborted as i32;
    poll("the query has ended", has_ended).await;
    assert_eq!(refusal(resume(client, "q").await).1.unwrap().0, 200);
    create(client, "wrong", 1).await;
    resume(client, "q").await.unwrap();
    append(client, shard, "a3").await;
    results(client, "numbered", &["a1", "a2", "a3"]).await;
    node.stop().await;
}

async fn append_is_refused(client: &mut Client, shard: u64) -> bool {
    client.get_tail_record_id(GetTailRecordIdRequest { shard_id: shard, ..Default::default() }).await.is_err()
}

#[tokio::test]
async fn journal_shards_are_inaccessible_to_clients() {
    let folder = TempDir::new().unwrap();
    let mut node = start(folder.path()).await;
    let client = &mut node.client;
    let shard = create(client, "rows", 1).await[0];
    make(client, "q", "CREATE STREAM numbered AS SELECT * FROM rows;").await.unwrap();
    let result = shards(client, "numbered").await[0];
    // Shard ids are allocated sequentially.
    let hidden: Vec<u64> = (result + 1..result + 80).collect();
    for shard in hidden {
        let trimmed = client.trim_shard(TrimShardRequest { shard_id: shard, ..Default::default() }).await;
        assert!(trimmed.is_err(), "{shard}");
        assert!(
            client
                .get_tail_record_id(GetTailRecordIdRequest { shard_id: shard, ..Default::default() })
                .await
                .is_err(),
            "{shard}"
        );
        let request = append_request(shard, batch(vec![record("", "noise")]));
        assert!(client.append(request).await.is_err(), "{shard}");
    }
    append(client, shard, "a1").await;
    results(client, "numbered", &["a1"]).await;
    node.stop().await;
}

/// Returns the rows of a view as pairs of letter and number.
async fn select(client: &mut Client, view: &str) -> Result<Vec<(String, f64)>, Status> {
    let request = ExecuteViewQueryRequest { sql: format!("SELECT * FROM {view};") };
    let rows = client.execute_view_query(request).await?.into_inner().results;
    let number = |value: prost_types::Value| match value.kind {
        Some(prost_types::value::Kind::NumberValue(number)) => number,
        other => panic!("{other:?}"),
    };
    Ok(rows.into_iter().flat_map(|row| row.fields).map(|(name, value)| (name, number(value))).collect())
}

#[tokio::test]
async fn view_read_reflects_all_earlier_appends() {
    let folder = TempDir::new().unwrap();
    let mut node = start(folder.path()).await;
    let shard = create(&mut node.client, "rows", 1).await[0];
    let made = make(&mut node.client, "q", "CREATE VIEW numbers AS SELECT * FROM rows;").await.unwrap();
    assert_eq!((made.result_name.as_str(), made.r#type), ("numbers", QueryType::CreateViewAs as i32));
    for last in 1..30_u32 {
        append(&mut node.client, shard, "a").await;
        assert_eq!(select(&mut node.client, "numbers").await.unwrap(), [("a".into(), f64::from(last))]);
    }
    node.stop().await;
    // The view is available as soon as the node starts.
    let mut node = start(folder.path()).await;
    let client = &mut node.client;
    append(client, shard, "b").await;
    let both = [("a".to_owned(), 29.0), ("b".to_owned(), 1.0)];
    assert_eq!(select(client, "numbers").await.unwrap(), both);

    create(client, "others", 1).await;
    let taken = make(client, "r", "CREATE VIEW numbers AS SELECT * FROM others;").await;
    assert_eq!(refusal(taken), (Code::AlreadyExists, Some((501, "ViewExists".into(), json!("numbers")))));
    assert_eq!(refusal(select(client, "nothing").await).1.unwrap().0, 400);
    assert_eq!(refusal(delete(client, "q").await).1.unwrap().0, 403);
    let drop_it = DeleteViewRequest { view_id: "numbers".into(), ignore_non_exist: false };
    assert_eq!(refusal(client.delete_view(drop_it.clone()).await).1.unwrap().0, 407);
    terminate(client, "q").await.unwrap();
    let view = client.get_view(GetViewRequest { view_id: "numbers".into() }).await.unwrap().into_inner();
    assert_eq!((view.status, view.query_name.as_str()), (TaskStatusPb::TaskTerminated as i32, "q"));
    client.delete_view(drop_it.clone()).await.unwrap();
    assert!(client.list_views(ListViewsRequest {}).await.unwrap().into_inner().views.is_empty());
    assert_eq!(refusal(client.delete_view(drop_it).await).1.unwrap().0, 400);
    node.stop().await;
}

/// An engine whose steps take a while and then fail. It counts them.
#[derive(Debug, Clone, Default)]
struct Failing(Arc<AtomicU32>);

impl Engine for Failing {
    fn version(&self) -> String {
        TestEngine.version()
    }

    fn parse(&self, text: &str, context: &engine::Context) -> Result<engine::Action, SqlError> {
        TestEngine.parse(text, context)
    }

    fn plan(&self, _: &engine::Query, _: &engine::Context) -> Result<Box<dyn Operator>, SqlError> {
        Ok(Box::new(self.clone()))
    }

    fn describe_plan(&self, query: &engine::Query, context: &engine::Context) -> Result<String, SqlError> {
        TestEngine.describe_plan(query, context)
    }
}

impl Operator for Failing {
    fn restore(&mut self, _: &[u8], _: &[u8]) -> Result<bool, SqlError> {
        Ok(false)
    }

    fn step(&mut self, _: &[Rows<'_>], _: u64) -> Result<Step, SqlError> {
        self.0.fetch_add(1, Ordering::Relaxed);
        std::thread::sleep(Duration::from_millis(300));
        Err(SqlError { class: "Codegen", at: None, text: "too many groups".into() })
    }

    fn held_bytes(&self) -> usize {
        0
    }
}

#[tokio::test]
async fn failing_query_is_aborted_after_one_retry_and_not_shown_as_running() {
    let (folder, engine) = (TempDir::new().unwrap(), Failing::default());
    let (data_dir, sql) = (folder.path().to_owned(), Arc::new(engine.clone()));
    let mut node = TestNode::start_with(NodeConfig { port: 0, data_dir, sql, ..NodeConfig::default() }).await;
    let client = &mut node.client;
    let shard = create(client, "rows", 1).await[0];
    make(client, "q", "CREATE STREAM numbered AS SELECT * FROM rows;").await.unwrap();
    append(client, shard, "a").await;
    poll("the query is aborted", async || {
        let is_retry = engine.0.load(Ordering::Relaxed) > 1;
        let status = get(client, "q").await.unwrap().status;
        assert!(!is_retry || status != TaskStatusPb::TaskRunning as i32);
        status == TaskStatusPb::TaskAborted as i32
    })
    .await;
    assert_eq!(engine.0.load(Ordering::Relaxed), 2);
    node.stop().await;
}
