//! Tests of view reads while the cluster has nodes of an earlier release.

use crate::upgrade::{DEADLINE, preceding_server, run, seats, try_run};
use hstream_testkit::nats::{Nats, NatsOptions};
use hstream_testkit::{eventually, server_binary};
use hstreamdb::admin::ResourceKind;
use hstreamdb::{Client, Parameters};
use serde_json::json;

const WITH_PARAMETER: &str = "SELECT * FROM v0 WHERE k = $1";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by dev/upgrade.sh"]
async fn query_reads_a_view_across_releases_with_either_as_owner() {
    let old = preceding_server();
    let new = server_binary();
    let (nats, logs) = (Nats::start(NatsOptions::for_nodes()).unwrap(), tempfile::tempdir().unwrap());
    let mut seats = seats(&nats, logs.path());
    std::thread::scope(|scope| {
        for (seat, release) in seats.iter_mut().zip([&new, &old, &new]) {
            scope.spawn(move || seat.start(release));
        }
    });
    let addresses: Vec<_> = seats.iter().map(|seat| format!("127.0.0.1:{}", seat.options.port)).collect();
    // The first client sends all calls to a new node. The second chooses its nodes freely.
    let builder = Client::builder().url(format!("hstream://{}", addresses[0]));
    let builder = addresses.iter().fold(builder, |builder, from| builder.host_mapping(from, &addresses[0]));
    let at_old_node = Client::connect(&format!("hstream://{}", addresses[1])).await.unwrap();
    let clients = [builder.connect().await.unwrap(), at_old_node];
    let admin = Client::connect(&format!("hstream://{}", addresses.join(","))).await.unwrap();
    eventually("the cluster serves", DEADLINE, async || try_run(&admin, "CREATE STREAM s;").await.ok()).await;
    run(&admin, "INSERT INTO s (k) VALUES ('a');").await;

    // Create views until nodes of both releases have owned one.
    let mut unseen = vec![true, false];
    for view in (0..40).map(|number| format!("v{number}")) {
        let sql = format!(
            "CREATE VIEW {view} AS SELECT k, COUNT(*) AS n FROM s GROUP BY k WITH (START = EARLIEST);"
        );
        eventually("the view is created", DEADLINE, async || admin.create_query(&view, &sql).await.ok())
            .await;
        let is_old = admin.lookup_resource(ResourceKind::Query, &view).await.unwrap().id == 2;
        unseen.retain(|other| *other != is_old);
        for client in &clients {
            let mut rows = client.query(&format!("SELECT * FROM {view}")).await.unwrap();
            assert_eq!(
                json!(rows.next_batch().await.unwrap()),
                json!([{"k": "a", "n": 1}]),
                "old owner: {is_old}"
            );
        }
        if unseen.is_empty() {
            break;
        }
    }
    assert_eq!(unseen, [false; 0]);
    let bound = clients[0].query_with(WITH_PARAMETER, &Parameters::positional(["a"])).await;
    assert_eq!(json!(bound.unwrap().next_batch().await.unwrap()), json!([{"k": "a", "n": 1}]));
}
