//! Tests of work queues with a release that lacks them, or that stores them differently.

use crate::support::fetch::subscription;
use crate::support::worker::{Worker, create_with, table};
use crate::support::{append_request, batch, connect, create, record};
use crate::upgrade::release::{Feature, old_server_that};
use hstream_testkit::{ServerOptions, ServerProcess, Store, server_binary};
use hstreamdb_proto::api::{RecordId, Subscription};
use hstreamdb_proto::directives::Directive;
use hstreamdb_proto::id_runs;
use hstreamdb_proto::metadata::{BACKOFF_BASE_MS, DELIVERY_REPORTS, STRICT_ORDER};
use std::time::{Duration, Instant};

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
