//! Tests what clients see while one NATS peer has damaged files. The crate `hstream-jetstream` checks each kind of
//! damage.

use crate::jetstream::moving::start;
use crate::support::*;
use hstream_testkit::nats::{BlockDamage, Nats, NatsOptions};
use hstream_testkit::{ServerOptions, Store, eventually};
use hstreamdb_proto::api::*;

/// A node's consumers land on the damaged peer in a third of its starts.
const STARTS: usize = 4;

/// Runs the scrub, and returns the code and the subject of each finding.
async fn scrub(client: &hstreamdb::Client) -> Vec<(String, String)> {
    let complete_pass = async || {
        client.start_scrub().await.ok()?;
        let ended = async || client.scrub_status().await.ok().filter(|status| status.running.is_none());
        let status = eventually("the scrub ends", DEADLINE, ended).await;
        status.last?.unchecked.is_empty().then_some(status.damage)
    };
    let damage = eventually("the scrub checks everything", DEADLINE, complete_pass).await;
    damage.into_iter().map(|finding| (finding.code, finding.subject)).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn streams_subscriptions_and_tables_outlast_a_damaged_peer_which_a_finding_names() {
    let dir = tempfile::tempdir().unwrap();
    let sync_interval = Some("always".to_owned());
    let nats = Nats::start(NatsOptions { peers: 3, sync_interval, ..NatsOptions::for_nodes() }).unwrap();
    let options =
        ServerOptions { store: Store::At(nats.store_url("damage")), ..ServerOptions::new(dir.path()) };
    let (server, client) = start(&options).await;
    let mut raw = connect(server.port()).await;
    create(&mut raw, "first-stream", 1).await;
    let shard = create(&mut raw, "orders", 1).await[0];
    let subscription = Subscription {
        subscription_id: "sub".into(),
        stream_name: "orders".into(),
        ack_timeout_seconds: 600,
        max_unacked_records: 1000,
        offset: SpecialOffset::Earliest as i32,
        ..Default::default()
    };
    raw.create_subscription(subscription).await.unwrap();
    client.execute("CREATE TABLE prices (id INTEGER PRIMARY KEY)", ()).await.unwrap();
    client.execute("INSERT INTO prices VALUES (1), (2)", ()).await.unwrap();
    let records = ["oldest record", "newest record"];
    for payload in records {
        append(&mut raw, shard, payload).await;
    }
    assert_eq!(scrub(&client).await, []);
    server.stop().unwrap();

    nats.stop(0).unwrap();
    nats.damage(0, "KV_damage_meta", "first-stream", BlockDamage::Truncate).unwrap();
    nats.damage(0, &format!("damage_log_r3_{}", shard % 8), records[1], BlockDamage::Flip).unwrap();
    nats.restart(0).unwrap();
    nats.ready().await.unwrap();

    for _ in 0..STARTS {
        let (server, client) = start(&options).await;
        let mut raw = connect(server.port()).await;
        assert_eq!(payloads(&read_all(&mut raw, shard).await), records);
        let mut consumer = consumer::Consumer::attach(&raw, "sub", "c").await.unwrap();
        assert_eq!(payloads(&[consumer.next().await, consumer.next().await]), records);
        let select = async || client.execute("SELECT id FROM prices", ()).await?.all().await;
        assert_eq!(eventually("the table is loaded", DEADLINE, select).await.len(), 2);
        drop(consumer);
        server.stop().unwrap();
    }

    let (_server, client) = start(&options).await;
    assert_eq!(scrub(&client).await, [("replica_damaged".to_owned(), "peer-0".to_owned())]);
    nats.replace(0).unwrap();
    nats.ready().await.unwrap();
    assert_eq!(scrub(&client).await, []);
}
