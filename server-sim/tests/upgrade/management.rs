//! Tests of the client's management calls with a server that lacks some of them.

use crate::support::fetch::subscription;
use crate::support::{append, connect, create, poll};
use crate::upgrade::queries::until_all_run;
use crate::upgrade::release::{Feature, old_server_that, preceding_server};
use crate::upgrade::seats;
use crate::upgrade::stored_state::{client_of, start};
use hstream_testkit::nats::{Nats, NatsOptions};
use hstream_testkit::{RpcProxy, Store, server_binary};
use hstreamdb::{AlterStreamOptions, Offset};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by dev/upgrade.sh"]
async fn client_falls_back_to_admin_commands() {
    // Releases with tables have the management RPCs.
    let old = old_server_that(&[Feature::WorkQueues], &[Feature::Tables]).await;
    let (nats, folder) = (Nats::start(NatsOptions::for_nodes()).unwrap(), tempfile::tempdir().unwrap());
    let server = start(&old, folder.path(), Store::At(nats.store_url("older")));
    let (mut wire, client) = (connect(server.port()).await, client_of(server.port()).await);
    let shard = create(&mut wire, "s", 1).await[0];
    create(&mut wire, "dead", 1).await;
    append(&mut wire, shard, "a").await;
    append(&mut wire, shard, "b").await;
    wire.create_subscription(subscription("sub", "s", 600)).await.unwrap();
    for change in [
        "policy sub --max-deliveries 3 --dead-letter-stream dead",
        "queue sub --backoff-base-ms 5 --backoff-max-ms 50",
    ] {
        client.admin_command(&format!("server sub {change}")).await.unwrap();
    }

    client.seek_subscription("sub", Offset::Latest, false).await.unwrap();
    assert_eq!(client.subscription_lag("sub").await.unwrap().records, 0);
    client.seek_subscription("sub", Offset::Earliest, false).await.unwrap();
    assert_eq!(client.subscription_lag("sub").await.unwrap().records, 2);
    assert_eq!(client.redrive_subscription("sub").await.unwrap(), 0);
    assert_eq!(client.subscription_policy("sub").await.unwrap().backoff_max_ms, 50);
    let listed = serde_json::Value::from(client.call("list_subscriptions", []).await.unwrap());
    assert_eq!(listed[0]["policy"]["max_deliveries"], 3);
    let limited = client.alter_stream("s", AlterStreamOptions::new().retention_bytes(1 << 30)).await.unwrap();
    let storage = client.stream_storage("s").await.unwrap();
    assert_eq!((limited.retention_bytes, storage.retention_bytes, storage.records), (1 << 30, 1 << 30, 2));
    assert_eq!(client.raise_replicas(None, None).await.unwrap(), []);
    assert_eq!(client.replica_notices().await.unwrap(), [""; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by dev/upgrade.sh"]
async fn the_findings_cover_a_node_of_the_preceding_release() {
    let (old, new) = (preceding_server(), server_binary());
    let (nats, logs) = (Nats::start(NatsOptions::for_nodes()).unwrap(), tempfile::tempdir().unwrap());
    let mut seats = seats(&nats, logs.path());
    std::thread::scope(|scope| {
        for (seat, release) in seats.iter_mut().zip([&old, &new, &new]) {
            scope.spawn(move || seat.start(release));
        }
    });
    until_all_run(&seats).await;
    let proxy = RpcProxy::start(seats[1].options.port).await.unwrap();
    let client = hstreamdb::Client::connect(&proxy.url()).await.unwrap();
    poll("all three nodes are checked", async || {
        let found = client.list_findings().await.unwrap();
        found.iter().all(|one| one.code != "check_incomplete")
    })
    .await;
}
