//! Tests of calls that reach another node than the one that must serve them, as behind a load balancer.

use crate::cluster::lookups::{another, clients, owner, subscribe};
use crate::cluster::node_status::command;
use crate::cluster::support::{append, cluster, steady_cluster};
use crate::support::consumer::Consumer;
use crate::support::management::{alteration, manage, policy_of, rewind, shard_lag};
use crate::support::{create, payloads, poll, refusal, special};
use hstream_server::local_cluster::TestCluster;
use hstreamdb::admin::{
    AlterSubscriptionOptions, CancelOutcome, JobState, JobStatus, ListJobsOptions, Stat, TaskState,
};
use hstreamdb::{Client, ErrorKind, Offset, SubscriptionOptions};
use hstreamdb_proto::api::*;
use hstreamdb_proto::management::{AlterSubscriptionRequest, QueueSettings, RedeliveryPolicy};
use hstreamdb_proto::metadata::{NODE_ID, OWNER_UNREACHABLE};
use serde_json::json;
use tonic::{Code, Request};

/// Connects a client that reaches only `entrance`, whatever address it calls.
async fn through(cluster: &TestCluster, entrance: u32) -> Client {
    let to = cluster.address(entrance).unwrap().to_string();
    let mut builder = Client::builder().url(format!("hstream://{to}"));
    for from in cluster.addresses() {
        builder = builder.host_mapping(from.to_string(), &to);
    }
    builder.connect().await.unwrap()
}

#[tokio::test]
async fn subscription_calls_work_through_every_node() {
    let cluster = steady_cluster(3).await;
    let mut wires = clients(&cluster).await;
    let shard = create(&mut wires[0], "s", 1).await[0];
    create(&mut wires[0], "dead", 1).await;
    let first = append(&mut wires[0], shard, "a").await;
    append(&mut wires[0], shard, "b").await;
    for entrance in cluster.nodes() {
        let client = through(&cluster, entrance).await;
        let options = SubscriptionOptions::new().dead_letter("dead", 3);
        client.create_subscription("sub", "s", options).await.unwrap();
        let next = client.seek_subscription("sub", Offset::Earliest, false).await.unwrap();
        assert!(next.len() == 1 && next[0] <= first.into(), "{next:?}");
        assert_eq!(client.redrive_subscription("sub").await.unwrap(), 0);

        let owner = owner(&mut wires[0], "sub").await;
        let mut consumer = Consumer::attach(&wires[owner as usize - 1], "sub", "c").await.unwrap();
        consumer.next().await;
        // Only the owner knows the records in flight.
        poll("both records are delivered", async || {
            let lag = client.subscription_lag("sub").await.unwrap();
            (lag.records, lag.unacked_records) == (2, 2)
        })
        .await;
        assert_eq!(client.list_consumers("sub").await.unwrap().len(), 1);
        assert_eq!(client.get_subscription("sub").await.unwrap().1.len(), 1);
        let busy = client.seek_subscription("sub", Offset::Latest, false).await.unwrap_err();
        assert_eq!((busy.kind(), busy.may_have_been_applied()), (ErrorKind::FailedPrecondition, false));
        let running =
            client.list_jobs("sub", ListJobsOptions::new().state(JobState::Running)).await.unwrap().jobs;
        assert_eq!(client.get_job("sub", running[0].id).await.unwrap().state, JobStatus::Running);
        assert_eq!(client.cancel_job("sub", running[0].id).await.unwrap(), CancelOutcome::Delivered);
        assert_eq!(client.retry_job("sub", running[1].id).await.unwrap_err().kind(), ErrorKind::NotFound);
        consumer.finish().await;
        client.delete_subscription("sub", false).await.unwrap();
        assert_eq!(client.get_subscription("sub").await.unwrap_err().kind(), ErrorKind::NotFound);
    }
    cluster.shutdown().await;
}

#[tokio::test]
async fn management_calls_and_admin_commands_work_through_every_node() {
    let cluster = steady_cluster(3).await;
    let mut wires = clients(&cluster).await;
    create(&mut wires[0], "s", 1).await;
    for (id, wire) in (1..).zip(&mut wires) {
        let node = cluster.address(id).unwrap();
        // These names are placed on three different nodes. A node with more would hand one over, and refuse a call
        // that has just been forwarded to it.
        for id in ["a", "c", "g"] {
            subscribe(wire, id, "s").await;
            // A seek makes the owner claim the subscription.
            rewind(node, id, false).await;
        }
        let redelivery = Some(RedeliveryPolicy { redeliver_on_disconnect: true, ..Default::default() });
        let change = AlterSubscriptionRequest { redeliver_on_disconnect: Some(true), ..alteration("a") };
        assert_eq!(manage(node, change).await.unwrap().policy.unwrap().redelivery, redelivery);
        manage(node, AlterSubscriptionRequest { backoff_base_ms: Some(5), ..alteration("a") }).await.unwrap();
        let policy = policy_of(node, "a").await;
        let QueueSettings { backoff_base_ms, backoff_max_ms, strict_order, shared, .. } =
            policy.queue.unwrap();
        assert_eq!((policy.redelivery, policy.hold_records), (redelivery, false));
        assert_eq!((backoff_base_ms, backoff_max_ms, strict_order, shared), (5, 0, false, false));
        assert_eq!(command(wire, "server sub delete a").await["content"], "OK");
        assert_eq!(command(wire, "server sub deleteall").await["content"], "OK");
        poll("all are deleted", async || {
            command(wire, "server sub list").await["content"]["rows"] == json!([])
        })
        .await;
    }
    cluster.shutdown().await;
}

#[tokio::test]
async fn polled_reader_continues_through_every_node() {
    let cluster = steady_cluster(3).await;
    let mut wires = clients(&cluster).await;
    let shard_id = create(&mut wires[0], "s", 1).await[0];
    for payload in ["1", "2", "3"] {
        append(&mut wires[0], shard_id, payload).await;
    }
    for deleter in 0..3 {
        let shard_offset = special(SpecialOffset::Earliest);
        let (stream_name, reader_id) = ("s".into(), "r".into());
        let reader =
            CreateShardReaderRequest { stream_name, shard_id, shard_offset, reader_id, timeout: 60_000 };
        wires[0].create_shard_reader(reader).await.unwrap();
        let mut read = Vec::new();
        for wire in &mut wires {
            let response = wire.read_shard(ReadShardRequest { reader_id: "r".into(), max_records: 1 }).await;
            read.extend(payloads(&response.unwrap().into_inner().received_records));
        }
        assert_eq!(read, ["1", "2", "3"]);
        wires[deleter].delete_shard_reader(DeleteShardReaderRequest { reader_id: "r".into() }).await.unwrap();
    }
    cluster.shutdown().await;
}

#[tokio::test]
async fn query_calls_work_through_every_node() {
    let cluster = steady_cluster(3).await;
    create(&mut clients(&cluster).await[0], "s", 1).await;
    for entrance in cluster.nodes() {
        let client = through(&cluster, entrance).await;
        let sql = format!("CREATE STREAM copy{entrance} AS SELECT * FROM s;");
        client.create_query("q", &sql).await.unwrap();
        client.pause_query("q").await.unwrap();
        client.resume_query("q").await.unwrap();
        poll("the query runs", async || client.get_query("q").await.unwrap().state == TaskState::Running)
            .await;
        client.terminate_query("q").await.unwrap();
        client.delete_query("q").await.unwrap();
    }
    cluster.shutdown().await;
}

#[tokio::test]
async fn statistics_count_each_node_once_behind_one_address() {
    let cluster = steady_cluster(3).await;
    let mut wires = clients(&cluster).await;
    let shard = create(&mut wires[0], "s", 1).await[0];
    for (wire, appends) in wires.iter_mut().zip([1, 2, 4]) {
        for _ in 0..appends {
            append(wire, shard, "a").await;
        }
    }
    let stats = through(&cluster, 1).await.get_stats_all_nodes(&[Stat::StreamAppendTotal]).await.unwrap();
    assert_eq!((stats.totals[0].values["s"], stats.is_complete()), (7, true));
    for (node, code) in [("9", Code::Unavailable), ("two", Code::InvalidArgument)] {
        let mut request = Request::new(AdminCommandRequest { command: "server ready".into() });
        request.metadata_mut().insert(NODE_ID, node.parse().unwrap());
        assert_eq!(refusal(wires[0].send_admin_command(request).await).0, code);
    }
    cluster.shutdown().await;
}

#[tokio::test]
async fn call_for_a_frozen_owner_is_refused_unsent_and_its_lag_is_estimated() {
    let cluster = cluster(3).await;
    let mut wires = clients(&cluster).await;
    let shard = create(&mut wires[0], "s", 1).await[0];
    append(&mut wires[0], shard, "a").await;
    subscribe(&mut wires[0], "sub", "s").await;
    rewind(cluster.address(1).unwrap(), "sub", false).await;
    let owner = owner(&mut wires[0], "sub").await;
    let mut entrance = wires[another(owner, 3) as usize - 1].clone();
    let for_lag = cluster.address(another(owner, 3)).unwrap();
    cluster.pause(owner).await.unwrap();
    let delete = DeleteSubscriptionRequest { subscription_id: "sub".into(), force: true };
    let (deleted, lag) = tokio::join!(entrance.delete_subscription(delete), shard_lag(for_lag, "sub"));
    assert!(deleted.as_ref().unwrap_err().metadata().contains_key(OWNER_UNREACHABLE));
    let (code, body) = refusal(deleted);
    let (error, _, detail) = body.unwrap();
    assert_eq!((code, error), (Code::FailedPrecondition, ErrorCode::WrongServer as i32));
    assert!(detail.to_string().contains(&format!("node {owner}, which serves it")), "{detail}");
    assert_eq!((lag.records, lag.is_estimate), (1, true), "{lag:?}");
    cluster.resume(owner).await.unwrap();
    poll("the subscription is intact", async || {
        entrance.get_subscription(GetSubscriptionRequest { id: "sub".into() }).await.is_ok()
    })
    .await;
    cluster.shutdown().await;
}

#[tokio::test]
async fn client_behind_one_address_waits_for_the_next_owner() {
    let cluster = cluster(3).await;
    let mut wires = clients(&cluster).await;
    create(&mut wires[0], "s", 1).await;
    subscribe(&mut wires[0], "sub", "s").await;
    rewind(cluster.address(1).unwrap(), "sub", false).await;
    let owner = owner(&mut wires[0], "sub").await;
    let client = through(&cluster, another(owner, 3)).await;
    cluster.kill(owner).await.unwrap();
    let (sought, altered) = tokio::join!(
        client.seek_subscription("sub", Offset::Latest, false),
        client.alter_subscription("sub", AlterSubscriptionOptions::new().redeliver_on_disconnect(true))
    );
    assert_eq!(sought.unwrap().len(), 1);
    altered.unwrap();
    assert!(client.subscription_policy("sub").await.unwrap().redeliver_on_disconnect);
    cluster.shutdown().await;
}
