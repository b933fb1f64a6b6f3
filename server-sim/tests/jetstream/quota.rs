//! Tests with a NATS account that is almost full.

use crate::support::*;
use hstream_server::node::NodeConfig;
use hstream_server::store::jetstream::JetStreamOptions;
use hstream_testkit::eventually;
use hstream_testkit::nats::{Nats, NatsOptions};
use hstreamdb_proto::api::*;
use std::time::Duration;
use tonic::Code;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_quota_refuses_only_appends_until_a_trim() {
    const LIMIT: usize = 24_000_000;
    const RECORD: usize = 250_000;
    let account = "jetstream: { max_file: 24MB, max_mem: 24MB }, users: [{ user: a, password: b }]";
    let further = format!("accounts {{ A {{ {account} }} }}");
    let nats = Nats::start(NatsOptions { further, ..NatsOptions::for_nodes() }).unwrap();
    let url = format!("nats://a:b@127.0.0.1:{}/x", nats.port(0));
    let store = Some(JetStreamOptions::new(url.parse().unwrap()));
    let mut config = NodeConfig { port: 0, store, ..NodeConfig::default() };
    config.cluster.lease = Duration::from_secs(2);
    let mut node = TestNode::start_with(config).await;
    let term = node.node.members().nodes.values().next().unwrap().generation;
    let shard = create(&mut node.client, "s", 1).await[0];
    let payload = "x".repeat(RECORD);
    let mut stored = 0;
    let refused = loop {
        match node.client.append(append_request(shard, batch(vec![record("", &payload)]))).await {
            Ok(_) => stored += RECORD,
            Err(refused) => break refused,
        }
        assert!(stored < LIMIT, "an account of {LIMIT} bytes has taken {stored}");
    };
    assert_eq!(refused.code(), Code::ResourceExhausted, "{refused:?}");
    assert!(refused.message().contains("trim or delete"), "{refused:?}");
    assert!(stored > LIMIT * 3 / 4, "an account of {LIMIT} bytes was full with {stored}");
    // Rejected appends were not stored.
    assert_eq!(read_all(&mut node.client, shard).await.len(), stored / RECORD);
    // Everything except appends still works, including small metadata writes and trims.
    for n in 0..20 {
        create(&mut node.client, &format!("s{n}"), 1).await;
    }
    let trim_point = special(SpecialOffset::Latest);
    node.client
        .trim_shard(TrimShardRequest { shard_id: shard, trim_point, ..Default::default() })
        .await
        .unwrap();
    eventually("there is room again", DEADLINE, || {
        let mut client = node.client.clone();
        async move { client.append(append_request(shard, batch(vec![record("", "more")]))).await.ok() }
    })
    .await;
    assert_eq!(payloads(&read_all(&mut node.client, shard).await), ["more"]);
    let now = node.node.members().nodes.values().next().unwrap().generation;
    assert_eq!(now, term, "the lease was never lost");
    node.stop().await;
}
