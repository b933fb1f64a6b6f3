//! Tests of the management RPCs with nodes of a release that has only the admin commands.

use crate::release::{Feature, old_server_that};
use crate::seats;
use crate::support::fetch::subscription;
use crate::support::worker::create_with;
use crate::support::{append, connect, create, poll};
use hstream_testkit::nats::{Nats, NatsOptions};
use hstream_testkit::server_binary;
use hstreamdb::{AlterStreamOptions, Client, Offset};
use hstreamdb_proto::api::{
    AdminCommandRequest, DeleteSubscriptionRequest, LookupSubscriptionRequest, RecordId, SpecialOffset,
};
use hstreamdb_proto::extension::extensions_client::ExtensionsClient;
use hstreamdb_proto::management::{self as wire, seek_subscription_request::To};
use hstreamdb_proto::metadata::SHARED;
use tonic::Code;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by dev/upgrade.sh"]
async fn node_and_client_fall_back_to_admin_commands_for_an_earlier_owner() {
    // Releases with tables have the management RPCs.
    let old = old_server_that(&[Feature::WorkQueues], &[Feature::Tables]).await;
    let new = server_binary();
    let (nats, logs) = (Nats::start(NatsOptions::for_nodes()).unwrap(), tempfile::tempdir().unwrap());
    let mut seats = seats(&nats, logs.path());
    std::thread::scope(|scope| {
        for (seat, release) in seats.iter_mut().zip([&old, &old, &new]) {
            scope.spawn(move || seat.start(release));
        }
    });
    let ports: Vec<u16> = seats.iter().map(|seat| seat.options.port).collect();
    for port in &ports {
        let mut node = connect(*port).await;
        poll("the node sees three", async || {
            node.describe_cluster(()).await.is_ok_and(|seen| seen.into_inner().server_nodes.len() == 3)
        })
        .await;
    }
    let mut entrance = connect(ports[2]).await;
    let shard = create(&mut entrance, "s", 1).await[0];
    create(&mut entrance, "dead", 1).await;
    append(&mut entrance, shard, "a").await;
    let second: RecordId = append(&mut entrance, shard, "b").await;
    let mut ids = (0..).map(|number| format!("sub{number}"));
    let id = loop {
        let subscription_id = ids.next().unwrap();
        let found = entrance.lookup_subscription(LookupSubscriptionRequest { subscription_id }).await;
        let found = found.unwrap().into_inner();
        if found.server_node.unwrap().id == 1 {
            break found.subscription_id;
        }
    };
    connect(ports[0]).await.create_subscription(subscription(&id, "s", 600)).await.unwrap();

    // Generated stubs on the new node, which forwards the calls.
    let mut stubs = ExtensionsClient::connect(format!("http://127.0.0.1:{}", ports[2])).await.unwrap();
    let lag = wire::GetSubscriptionLagRequest { subscription_id: id.clone() };
    for (to, records) in [(To::SpecialOffset(SpecialOffset::Latest.into()), 0), (To::RecordId(second), 1)] {
        let seek = wire::SeekSubscriptionRequest { subscription_id: id.clone(), to: Some(to), force: true };
        assert_eq!(stubs.seek_subscription(seek).await.unwrap().into_inner().next.len(), 1);
        let lag = stubs.get_subscription_lag(lag.clone()).await.unwrap().into_inner();
        assert_eq!(
            (lag.records, lag.is_estimate, lag.shards[0].tail_batch_id),
            (records, false, second.batch_id)
        );
    }
    let change = wire::AlterSubscriptionRequest {
        subscription_id: id.clone(),
        ack_timeout_secs: Some(5),
        ..Default::default()
    };
    let refused = stubs.alter_subscription(change).await.unwrap_err();
    assert!(refused.code() == Code::Unimplemented && refused.message().contains("0.7"), "{refused}");
    let status =
        stubs.get_subscription_status(wire::GetSubscriptionStatusRequest { subscription_id: id.clone() });
    let status = status.await.unwrap().into_inner();
    assert_eq!((status.waiting_records, status.is_estimate), (1, true));
    for change in [
        format!("policy {id} --max-deliveries 3 --dead-letter-stream dead"),
        format!("queue {id} --backoff-base-ms 5 --backoff-max-ms 50"),
    ] {
        entrance
            .send_admin_command(AdminCommandRequest { command: format!("server sub {change}") })
            .await
            .unwrap();
    }
    let shared =
        create_with(&mut entrance, subscription("shared", "s", 600), &[(SHARED, "true")], None).await;
    assert_eq!(shared.unwrap_err().code(), Code::Unimplemented);

    // A client that reaches only the earlier node.
    let to = format!("127.0.0.1:{}", ports[0]);
    let builder = Client::builder().url(format!("hstream://{to}"));
    let builder =
        ports.iter().fold(builder, |builder, port| builder.host_mapping(format!("127.0.0.1:{port}"), &to));
    let client = builder.connect().await.unwrap();
    client.seek_subscription(&id, Offset::Earliest, false).await.unwrap();
    assert_eq!(client.subscription_lag(&id).await.unwrap().records, 2);
    assert_eq!(client.redrive_subscription(&id).await.unwrap(), 0);
    assert_eq!(client.subscription_policy(&id).await.unwrap().backoff_max_ms, 50);
    let listed = serde_json::Value::from(client.call("list_subscriptions", []).await.unwrap());
    assert_eq!(listed[0]["policy"]["max_deliveries"], 3);
    let limited = client.alter_stream("s", AlterStreamOptions::new().retention_bytes(1 << 30)).await.unwrap();
    let storage = client.stream_storage("s").await.unwrap();
    assert_eq!((limited.retention_bytes, storage.retention_bytes, storage.records), (1 << 30, 1 << 30, 2));
    assert_eq!(client.raise_replicas(None, None).await.unwrap(), []);
    assert_eq!(client.replica_notices().await.unwrap(), [""; 0]);

    entrance
        .delete_subscription(DeleteSubscriptionRequest { subscription_id: id, force: false })
        .await
        .unwrap();
}
