//! Tests of view reads that have many pages, are forwarded, stall or meet a failover.

use crate::sql::TIMEOUT;
use crate::sql::results::all;
use crate::sql::unary_calls::{UnaryCalls, plain};
use crate::sql::with_tokens::{ADMIN, Server};
use hstream_server::limits::Limits;
use hstream_server::local_cluster::TestCluster;
use hstream_server::node::NodeConfig;
use hstream_testkit::eventually;
use hstreamdb::admin::ResourceKind;
use hstreamdb::{Client, Error, ErrorKind, Record, RecordBatch, Rows};
use serde_json::{Value, json};
use std::time::Duration;
use tempfile::TempDir;
use tonic::Code;

const SELECT: &str = "SELECT * FROM v;";
/// With keys of [`WIDE`] bytes, this many groups exceed both the client's prefetch buffer and a unary response.
const GROUPS: usize = 8000;
const WIDE: usize = 4096;

/// Creates the view `v` with one group per number, whose keys have `width` bytes.
async fn fill(client: &Client, groups: usize, width: usize) {
    client.execute("CREATE STREAM s;", ()).await.unwrap();
    client
        .execute("CREATE VIEW v AS SELECT k, COUNT(*) AS c, SUM(n) AS n FROM s GROUP BY k;", ())
        .await
        .unwrap();
    let producer = client.producer("s").build().await.unwrap();
    for first in (0..groups).step_by(1000) {
        let mut batch = RecordBatch::with_capacity(1000, 0);
        for n in first..groups.min(first + 1000) {
            batch.push_record(&Record::raw(format!(r#"{{"k":"{n:0width$}","n":{n}}}"#)));
        }
        producer.append_many(batch).await.unwrap().await.into_result().unwrap();
    }
    // A read waits only 20 s for the view to catch up.
    let has_caught_up = async || client.query("SELECT n FROM v WHERE n = 0;").await.ok();
    eventually("the view has caught up", 10 * TIMEOUT, has_caught_up).await;
}

/// Reads to the end, and returns the sorted numbers of the groups.
async fn numbers(rows: &mut Rows) -> Result<Vec<u64>, Error> {
    let mut numbers = Vec::new();
    while let Some(batch) = rows.next_batch().await? {
        numbers.extend(batch.iter().map(|row| row["n"].as_u64().unwrap()));
    }
    numbers.sort_unstable();
    Ok(numbers)
}

async fn assert_whole(client: &Client, groups: usize) {
    assert!(
        numbers(&mut client.query(SELECT).await.unwrap()).await.unwrap().into_iter().eq(0..groups as u64)
    );
}

async fn view_memory(server: &Server) -> u64 {
    let metrics = server.http(ADMIN, "GET /metrics", "").await.rest().await;
    let used =
        metrics.lines().find_map(|line| line.strip_prefix(r#"hstream_limit_used{limit="view_memory"} "#));
    used.unwrap().parse().unwrap()
}

pub async fn start_cluster(folder: &TempDir, limits: Limits) -> TestCluster {
    let data_dir = folder.path().to_owned();
    let config = NodeConfig { port: 0, internal_port: 0, data_dir, limits, ..NodeConfig::default() };
    TestCluster::builder().config(config).auto_init(true).nodes(3).start().await.unwrap()
}

/// Returns the view's owner, and a client that sends all calls to another node.
pub async fn through_another_node(cluster: &TestCluster, client: &Client) -> (u32, Client) {
    let owner = client.lookup_resource(ResourceKind::View, "v").await.unwrap().id;
    let other = cluster.address(owner % 3 + 1).unwrap().to_string();
    let builder = Client::builder().url(format!("hstream://{other}"));
    let builder = cluster
        .addresses()
        .iter()
        .fold(builder, |builder, from| builder.host_mapping(from.to_string(), &other));
    (owner, builder.connect().await.unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_view_result_streams_and_is_released_on_drop_or_revocation() {
    let server = Server::start("board read:s\n");
    let client = server.client(ADMIN).await;
    fill(&client, GROUPS, WIDE).await;
    assert_whole(&client, GROUPS).await;
    let text = server.http(ADMIN, "POST /v1/sql", SELECT).await.rest().await;
    assert_eq!(serde_json::from_str::<Vec<Value>>(&text).unwrap().len(), GROUPS);
    let unary = UnaryCalls::connect(&server.url()).await;
    for refused in
        [unary.execute_view_query(SELECT).await.unwrap_err(), unary.execute_query(SELECT).await.unwrap_err()]
    {
        assert!(
            refused.code() == Code::ResourceExhausted && refused.message().contains("client.select"),
            "{refused}"
        );
    }
    assert_eq!(unary.execute_view_query("SELECT * FROM v WHERE n < 500;").await.unwrap().len(), 500);

    let is_released = async || (view_memory(&server).await == 0).then_some(());
    let unread = client.query(SELECT).await.unwrap();
    assert!(view_memory(&server).await > (GROUPS * WIDE) as u64);
    // The unread result shares its connection with this call.
    assert_whole(&client, GROUPS).await;
    drop(unread);
    eventually("the dropped result is released", TIMEOUT, is_released).await;

    let mut rows = server.client("board").await.query(SELECT).await.unwrap();
    server.set_tokens("board read:elsewhere\n");
    eventually("the forbidden result is released", TIMEOUT, is_released).await;
    assert_eq!(numbers(&mut rows).await.unwrap_err().kind(), ErrorKind::PermissionDenied);
}

mod system {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn forwarded_result_fails_explicitly_on_a_stall_or_owner_loss() {
        let folder = TempDir::new().unwrap();
        let limits = Limits { response_memory: 48 << 20, stall: Duration::from_secs(2), ..Limits::default() };
        let cluster = start_cluster(&folder, limits).await;
        let client = Client::connect(&cluster.url()).await.unwrap();
        fill(&client, GROUPS, WIDE).await;
        let (owner, forwarded) = through_another_node(&cluster, &client).await;

        let mut stalled = forwarded.query(SELECT).await.unwrap();
        assert_whole(&forwarded, GROUPS).await;
        let error = numbers(&mut stalled).await.unwrap_err();
        assert!(
            error.kind() == ErrorKind::Overloaded && error.to_string().contains("took no rows"),
            "{error}"
        );

        let mut cut = forwarded.query(SELECT).await.unwrap();
        cluster.kill(owner).await.unwrap();
        let error = numbers(&mut cut).await.unwrap_err();
        assert!(
            error.kind() == ErrorKind::Unavailable && error.to_string().contains("incomplete"),
            "{error}"
        );
        assert!(!error.may_have_been_applied() && cut.next().await.is_err());
        cluster.shutdown().await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn every_call_that_reads_a_view_waits_for_its_next_owner() {
        let folder = TempDir::new().unwrap();
        let cluster = start_cluster(&folder, Limits::default()).await;
        let client = Client::connect(&cluster.url()).await.unwrap();
        fill(&client, 1, 1).await;
        let (owner, forwarded) = through_another_node(&cluster, &client).await;
        cluster.kill(owner).await.unwrap();
        let expected = json!({"k": "0", "c": 1, "n": 0});
        let read = async |client: &Client| {
            assert_eq!(all(&mut client.query(SELECT).await.unwrap()).await, json!([expected]));
        };
        let unary =
            UnaryCalls::connect(&format!("hstream://{}", cluster.address(owner % 3 + 1).unwrap())).await;
        let ((), (), statement, view) = tokio::join!(
            read(&client),
            read(&forwarded),
            unary.execute_query(SELECT),
            unary.execute_view_query(SELECT)
        );
        assert_eq!(plain(statement.unwrap()), json!([{"SELECTVIEW": expected}]));
        assert_eq!(plain(view.unwrap()), json!([expected]));
        cluster.shutdown().await;
    }
}

#[cfg(target_os = "linux")]
mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "takes minutes"]
    async fn a_million_groups_are_read_within_the_memory_budget() {
        const MILLION: usize = 1_000_000;
        let server = Server::start("");
        let client = server.client(ADMIN).await;
        fill(&client, MILLION, 10).await;
        let mebibytes = |name: &str| {
            let status = std::fs::read_to_string(format!("/proc/{}/status", server.id())).unwrap();
            let line = status.lines().find_map(|line| line.strip_prefix(name)).unwrap();
            line.trim_end_matches("kB").trim().parse::<usize>().unwrap() >> 10
        };
        // This resets the peak to the current size.
        std::fs::write(format!("/proc/{}/clear_refs", server.id()), "5").unwrap();
        let before = mebibytes("VmRSS:");
        // In a debug build on a busy machine, a snapshot can take longer than a read waits.
        let mut rows =
            eventually("the result opens", 10 * TIMEOUT, async || client.query(SELECT).await.ok()).await;
        println!("snapshot: {} MiB", view_memory(&server).await >> 20);
        assert!(numbers(&mut rows).await.unwrap().into_iter().eq(0..MILLION as u64));
        let after_grpc = mebibytes("VmHWM:");
        let post = async || server.try_http(ADMIN, "POST /v1/sql", SELECT).await.ok();
        let text = eventually("the response starts", 10 * TIMEOUT, post).await.rest().await;
        assert_eq!(text.matches(r#""c":1,"#).count(), MILLION);
        let peak = mebibytes("VmHWM:");
        println!(
            "resident: {before} MiB before; peak {after_grpc} MiB with client.query, {peak} MiB with REST as well"
        );
        assert!(peak - before <= Limits::default().response_memory >> 20);
    }
}
