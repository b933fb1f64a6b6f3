//! Tests of delivery reports through a relaying node of the earlier release.

use crate::support::{connect, poll};
use crate::upgrade::{DEADLINE, preceding_server, seats};
use hstream_testkit::nats::{Nats, NatsOptions};
use hstream_testkit::{RpcProxy, server_binary};
use hstreamdb::{Client, ReceivedBatch, Record, StartFrom, StreamOptions, SubscriptionOptions};

async fn next(batch: impl Future<Output = hstreamdb::Result<Option<ReceivedBatch>>>) -> ReceivedBatch {
    tokio::time::timeout(DEADLINE, batch).await.expect("a batch comes").unwrap().expect("it goes on")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by dev/upgrade.sh"]
async fn delivery_reports_pass_through_a_node_of_the_earlier_release() {
    let old = preceding_server();
    let new = server_binary();
    let (nats, logs) = (Nats::start(NatsOptions::for_nodes()).unwrap(), tempfile::tempdir().unwrap());
    let mut seats = seats(&nats, logs.path());
    std::thread::scope(|scope| {
        for (seat, release) in seats.iter_mut().zip([&old, &new, &new]) {
            scope.spawn(move || seat.start(release));
        }
    });
    for seat in &seats {
        let mut node = connect(seat.options.port).await;
        poll("every node sees three", async || {
            node.describe_cluster(()).await.is_ok_and(|seen| seen.into_inner().server_nodes.len() == 3)
        })
        .await;
    }
    let (old_port, new_port) = (seats[0].options.port, seats[1].options.port);
    let direct = Client::connect(&format!("hstream://127.0.0.1:{new_port}")).await.unwrap();
    for stream in ["s", "dead"] {
        direct.create_stream(stream, StreamOptions::new()).await.unwrap();
    }
    let mut names = (0..).map(|number| format!("sub{number}"));
    let id = loop {
        let id = names.next().unwrap();
        let options = SubscriptionOptions::new().offset(StartFrom::Earliest).dead_letter("dead", 1);
        direct.create_subscription(&id, "s", options).await.unwrap();
        if direct.lookup_subscription(&id).await.unwrap().address.port() != old_port {
            break id;
        }
    };
    direct.append_batch("s", ["bad", "a", "b"].map(Record::raw).iter().collect()).await.unwrap();

    // Through the proxy, all calls go to the old node.
    let proxy = RpcProxy::start(old_port).await.unwrap();
    let client = Client::connect(&proxy.url()).await.unwrap();
    poll("the old node knows the subscription", async || client.subscription_exists(&id).await.unwrap())
        .await;
    // Three records that fail together are suspects. The first one then fails alone.
    for records in [3, 1] {
        let consumer = client.consumer(&id).start().await.unwrap();
        assert_eq!(next(consumer.next_batch()).await.len(), records);
        assert!(consumer.stop(DEADLINE).await.unwrap().clean);
    }
    let consumer = client.consumer(&id).start().await.unwrap();
    for payload in ["a", "b"] {
        let batch = next(consumer.next_batch()).await;
        assert_eq!(batch.decoded().unwrap()[0].payload, payload);
        consumer.ack_batch(&batch).unwrap();
    }
    let dead = direct.stream_reader("dead").open().await.unwrap();
    let dead = next(dead.next_batch()).await;
    assert_eq!((dead.len(), &dead.decoded().unwrap()[0].payload[..]), (1, &b"bad"[..]));
}
