//! Tests with a release that is too old to share a cluster with this one.

use crate::support::consumer::Consumer;
use crate::support::fetch::subscription;
use crate::support::worker::{create_with, table};
use crate::support::{append, connect, create, payloads, poll, read_all};
use crate::upgrade::queries::until_all_run;
use crate::upgrade::release::{old_version, too_old_server};
use crate::upgrade::{DEADLINE, NodeSlot, seats};
use hstream_server::store::jetstream::{JetStreamOptions, JetStreamStore};
use hstream_testkit::nats::{Nats, NatsOptions};
use hstream_testkit::{ServerOptions, ServerProcess, eventually, server_binary};
use hstreamdb_proto::api::{AdminCommandRequest, LookupSubscriptionRequest};
use hstreamdb_proto::metadata::SHARED;
use std::path::Path;
use tonic::Code;

async fn start_all(seats: &mut [NodeSlot], binary: &Path) {
    std::thread::scope(|scope| seats.iter_mut().for_each(|seat| drop(scope.spawn(|| seat.start(binary)))));
    until_all_run(seats).await;
}

/// Returns the keys and versions of all metadata, except the leases of the nodes 1 and 2.
async fn metadata(nats: &Nats) -> Vec<(String, u64)> {
    let options = JetStreamOptions::new(nats.store_url("upgrade").parse().unwrap());
    let store = JetStreamStore::open(options).await.unwrap();
    let all = store.meta().list("").await.unwrap();
    store.close().await;
    let settled = all.into_iter().filter(|(key, _)| !["lease/1", "lease/2"].contains(&key.as_str()));
    settled.map(|(key, found)| (key, found.version)).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by dev/upgrade.sh"]
async fn node_refuses_to_join_older_nodes_and_continues_their_work_after_a_stop() {
    let (old, new) = (too_old_server(), server_binary());
    let (nats, logs) = (Nats::start(NatsOptions::for_nodes()).unwrap(), tempfile::tempdir().unwrap());
    let mut seats = seats(&nats, logs.path());
    start_all(&mut seats, &old).await;
    seats[2].process.take().unwrap().stop().unwrap();
    let before = metadata(&nats).await;
    let options = ServerOptions { binary: new.clone(), ..seats[2].options.clone() };
    let Err(refused) = ServerProcess::start(&options) else { panic!("the node has started") };
    // The leases of 0.1 look like those of 0.6.
    let version = format!("version {}", old_version().replace("0.1.0", "0.6.0"));
    for part in ["node 1 at", &version, "to 0.9.0 first", "stop all older nodes"] {
        assert!(refused.to_string().contains(part), "{refused}");
    }
    assert_eq!(metadata(&nats).await, before);

    let mut client = connect(seats[0].options.port).await;
    let shard = create(&mut client, "s", 1).await[0];
    client.create_subscription(subscription("sub", "s", 600)).await.unwrap();
    append(&mut client, shard, "done").await;
    let mut consumer = Consumer::attach(&client, "sub", "c").await.unwrap();
    assert_eq!(consumer.take().await, ["done"]);
    consumer.finish().await;
    append(&mut client, shard, "waiting").await;
    seats[0].process.take().unwrap().stop().unwrap();
    seats[1].process.take().unwrap().kill().unwrap();

    start_all(&mut seats, &new).await;
    let mut client = connect(seats[2].options.port).await;
    let attach = async || Consumer::attach(&client, "sub", "c").await.ok();
    assert_eq!(eventually("the subscription is served", DEADLINE, attach).await.take().await, ["waiting"]);
    append(&mut client, shard, "new").await;
    assert_eq!(payloads(&read_all(&mut client, shard).await), ["done", "waiting", "new"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by dev/upgrade.sh"]
async fn older_node_that_joins_later_is_reported_and_gets_no_work() {
    let (old, new) = (too_old_server(), server_binary());
    let (nats, logs) = (Nats::start(NatsOptions::for_nodes()).unwrap(), tempfile::tempdir().unwrap());
    let mut seats = seats(&nats, logs.path());
    start_all(&mut seats, &new).await;
    let mut client = connect(seats[0].options.port).await;
    let shard = create(&mut client, "s", 1).await[0];
    table(&mut client, "server stream alter s -b 600").await;
    append(&mut client, shard, "a").await;

    seats[2].replace(&old);
    let checked = client.clone();
    let is_reported = async || {
        let problems = table(&mut checked.clone(), "server check").await;
        problems.iter().any(|row| row[0] == "release" && row[1].starts_with("node 3 at"))
    };
    poll("the node is reported", &is_reported).await;
    let log = || std::fs::read_to_string(seats[0].options.log.as_ref().unwrap()).unwrap();
    poll("the node is logged", async || log().contains("stop that node and upgrade it")).await;
    let offered = client.describe_cluster(()).await.unwrap().into_inner().server_nodes;
    assert!(offered.iter().all(|node| node.id != 3), "{offered:?}");
    for subscription_id in (0..20).map(|number| format!("sub{number}")) {
        let found = client.lookup_subscription(LookupSubscriptionRequest { subscription_id }).await;
        assert_ne!(found.unwrap().into_inner().server_node.unwrap().id, 3);
    }
    let longer = AdminCommandRequest { command: "server stream alter s -b 6000".into() };
    for refused in [
        client.send_admin_command(longer.clone()).await.unwrap_err(),
        create_with(&mut client, subscription("sub", "s", 600), &[(SHARED, "true")], None).await.unwrap_err(),
    ] {
        assert!(refused.code() == Code::Unimplemented && refused.message().contains("node 3"), "{refused}");
    }
    append(&mut client, shard, "b").await;

    seats[2].replace(&new);
    poll("the report ends", async || !is_reported().await).await;
    client.send_admin_command(longer).await.unwrap();
    assert_eq!(payloads(&read_all(&mut client, shard).await), ["a", "b"]);
}
