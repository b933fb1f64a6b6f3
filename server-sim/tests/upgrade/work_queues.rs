//! Tests of work queues with nodes of a release that lacks them, or that stores them differently.

use crate::release::{Feature, old_server_that};
use crate::seats;
use crate::support::fetch::subscription;
use crate::support::worker::{Worker, create_with, table};
use crate::support::{append, append_request, batch, connect, create, poll, record};
use hstream_testkit::nats::{Nats, NatsOptions};
use hstream_testkit::{ServerOptions, ServerProcess, Store, server_binary};
use hstreamdb_proto::api::{LookupSubscriptionRequest, RecordId, Subscription};
use hstreamdb_proto::directives::Directive;
use hstreamdb_proto::id_runs;
use hstreamdb_proto::metadata::{BACKOFF_BASE_MS, DELIVERY_REPORTS, MAX_DELIVERIES, STRICT_ORDER};
use std::time::{Duration, Instant};
use tonic::Code;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by dev/upgrade.sh"]
async fn the_earlier_release_rewrites_a_subscription_and_its_queue_settings_remain() {
    let old = old_server_that(&[Feature::Sql], &[Feature::WorkQueues]).await;
    let dir = tempfile::tempdir().unwrap();
    let mut options = ServerOptions::new(dir.path());
    options.store = Store::Embedded;
    let mut start = async |binary| {
        options.binary = binary;
        let server = ServerProcess::start(&options).unwrap();
        (connect(server.port()).await, server)
    };
    // The earlier release creates the data directory, so that it has a format that both can open.
    let (mut client, server) = start(old.clone()).await;
    create(&mut client, "s", 1).await;
    server.stop().unwrap();
    let (mut client, server) = start(server_binary()).await;
    let keys = [(BACKOFF_BASE_MS, "5"), (STRICT_ORDER, "true")];
    create_with(&mut client, subscription("sub", "s", 600), &keys, None).await.unwrap();
    server.stop().unwrap();

    let (mut client, server) = start(old).await;
    table(&mut client, "server sub seek sub --to earliest").await;
    table(&mut client, "server sub policy sub --redeliver-on-disconnect true").await;
    let worker = Worker::attach(&client, "sub").await.unwrap();
    assert_eq!((worker.keys.get(DELIVERY_REPORTS), worker.keys.get(STRICT_ORDER)), (None, None));
    worker.finish().await;
    server.stop().unwrap();

    let (mut client, _server) = start(server_binary()).await;
    assert_eq!(table(&mut client, "server sub queue sub").await, [["sub", "5", "0", "true", "false"]]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by dev/upgrade.sh"]
async fn a_node_of_the_earlier_release_relays_nacks_and_prevents_strict_order() {
    let old = old_server_that(&[Feature::Sql], &[Feature::WorkQueues]).await;
    let new = server_binary();
    let (nats, logs) = (Nats::start(NatsOptions::for_nodes()).unwrap(), tempfile::tempdir().unwrap());
    let mut seats = seats(&nats, logs.path());
    std::thread::scope(|scope| {
        for (seat, release) in seats.iter_mut().zip([&old, &new, &new]) {
            scope.spawn(move || seat.start(release));
        }
    });
    let (mut relay, mut client) =
        (connect(seats[0].options.port).await, connect(seats[1].options.port).await);
    for node in [&mut relay, &mut client] {
        poll("the node sees three", async || {
            node.describe_cluster(()).await.is_ok_and(|seen| seen.into_inner().server_nodes.len() == 3)
        })
        .await;
    }
    let shard = create(&mut client, "s", 1).await[0];
    create(&mut client, "dead", 1).await;
    let strict =
        create_with(&mut client, subscription("strict", "s", 600), &[(STRICT_ORDER, "true")], None).await;
    let status = strict.unwrap_err();
    assert!(status.code() == Code::Unimplemented && status.message().contains("node 1"), "{status}");

    let mut names = (0..).map(|number| format!("sub{number}"));
    let id = loop {
        let id = names.next().unwrap();
        create_with(&mut client, subscription(&id, "s", 600), &[(MAX_DELIVERIES, "5")], Some(b"dead"))
            .await
            .unwrap();
        let lookup = LookupSubscriptionRequest { subscription_id: id.clone() };
        if client.lookup_subscription(lookup).await.unwrap().into_inner().server_node.unwrap().id != 1 {
            break id;
        }
    };
    let record = append(&mut client, shard, "x").await;
    let mut worker = None;
    poll("the old node relays the consumer", async || {
        worker = Worker::attach(&relay, &id).await.ok();
        worker.is_some()
    })
    .await;
    let mut worker = worker.unwrap();
    worker.expect(&["x"], 1).await;
    worker.report(Directive::Nack(Some(10)), record, "").await;
    worker.expect(&["x"], 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by dev/upgrade.sh"]
async fn delays_and_acknowledgements_outlast_an_upgrade_and_the_first_page_outlasts_a_downgrade() {
    const NACK_FOR_AN_HOUR: Directive = Directive::Nack(Some(3_600_000));
    // Releases with tables read all pages.
    let old = old_server_that(&[Feature::WorkQueues], &[Feature::Tables]).await;
    let dir = tempfile::tempdir().unwrap();
    let mut options = ServerOptions::new(dir.path());
    options.store = Store::Embedded;
    let mut start = async |binary| {
        options.binary = binary;
        let server = ServerProcess::start(&options).unwrap();
        (connect(server.port()).await, server)
    };
    let (mut client, server) = start(old.clone()).await;
    let shard = create(&mut client, "s", 1).await[0];
    let roomy = Subscription { max_unacked_records: 10_000, ..subscription("sub", "s", 600) };
    client.create_subscription(roomy).await.unwrap();
    let records = ["later", "done", "soon"].map(|payload| record("", payload));
    client.append(append_request(shard, batch(records.into()))).await.unwrap();
    let mut worker = Worker::attach(&client, "sub").await.unwrap();
    let ids = worker.expect(&["later", "done", "soon"], 1).await;
    let nacked = Instant::now();
    worker.report(NACK_FOR_AN_HOUR, ids[0], "").await;
    worker.consumer.ack(vec![ids[1]]).await;
    worker.report(Directive::Nack(Some(2000)), ids[2], "").await;
    worker.finish().await;
    server.stop().unwrap();

    let (mut client, server) = start(server_binary()).await;
    assert_eq!(table(&mut client, "server sub lag sub").await[0][6], "2");
    let mut worker = Worker::attach(&client, "sub").await.unwrap();
    worker.expect(&["soon"], 2).await;
    assert!(nacked.elapsed() >= Duration::from_millis(1990), "{:?}", nacked.elapsed());
    worker.consumer.ack(vec![ids[2]]).await;
    // With "later", the first page has the delays of the first 999 of these 1,500 records.
    client.append(append_request(shard, batch(vec![record("", "x"); 3000]))).await.unwrap();
    let ids = worker.expect(&["x"; 3000], 1).await;
    let (delayed, done): (Vec<RecordId>, _) = ids.iter().copied().partition(|id| id.batch_index % 2 == 0);
    worker.consumer.ack([done, vec![NACK_FOR_AN_HOUR.entry()], delayed].concat()).await;
    worker.finish().await;
    server.stop().unwrap();

    let (client, _server) = start(old).await;
    let mut worker = Worker::attach(&client, "sub").await.unwrap();
    let mut repeated = Vec::new();
    while repeated.last() != ids.last() {
        repeated.extend(id_runs::expanded(worker.consumer.next().await.record_ids));
    }
    assert_eq!(repeated, ids[1998..]);
}
