//! Tests of unary calls to a node that falls silent.

use super::{World, client_builder};
use crate::node_under_test::{TestNode, soon};
use hstream_testkit::{RpcProxy, simulated_test};
use hstreamdb::{ErrorKind, StreamOptions};
use std::time::Duration;
use tokio::time::sleep;

#[simulated_test]
async fn read_only_calls_fail_over_from_a_silent_node() {
    let world = World::start().await;
    world.silence();
    soon(world.client.list_streams()).await.unwrap();
    soon(world.client.list_shards("s")).await.unwrap();
    soon(world.client.refresh_nodes()).await.unwrap();
    assert_eq!(world.count("node_suspects"), 1);
}

#[simulated_test]
async fn a_call_of_two_requests_fails_over_between_them() {
    let node = TestNode::start().await;
    let unavailable = tonic::Code::Unavailable as i32;
    let first = RpcProxy::start(node.address().port()).await.unwrap();
    let second = RpcProxy::start(node.address().port()).await.unwrap();
    // The client prefers the first node, and does not know the capabilities of the second.
    second.answer("DescribeCluster", unavailable, "starting");
    let connect = || async { client_builder().url(first.url()).url(second.url()).await.unwrap() };
    let (creating, producing) = (connect().await, connect().await);

    second.answer("Echo", unavailable, "replaces the answer above");
    first.answer("CreateLimitedStream", unavailable, "stopping");
    let options = StreamOptions::new().idempotency_window_secs(60).if_not_exists(true);
    soon(creating.create_stream("s", options)).await.unwrap();

    first.answer("ListShards", unavailable, "stopping");
    second.answer("DescribeCluster", unavailable, "stopping");
    soon(producing.producer("s").build()).await.unwrap();
}

#[simulated_test]
async fn a_call_that_must_not_be_repeated_waits_for_its_answer() {
    let world = World::start().await;
    let called = |method| world.members.iter().map(|member| member.calls(method)).sum::<u64>();
    let before = called("CreateStream");
    world.silence();
    let creation = world.client.create_stream("t", StreamOptions::new());
    let pause = async {
        sleep(Duration::from_millis(1500)).await;
        world.resume();
    };
    let (created, ()) = soon(async { tokio::join!(creation, pause) }).await;
    created.unwrap();
    assert_eq!(called("CreateStream") - before, 1);
}

#[simulated_test]
async fn a_call_for_the_owner_waits_until_the_cluster_names_another() {
    let world = World::start().await;
    world.silence();
    let question = world.client.get_query("q");
    let failover = async {
        // Longer than all attempts of a call, including back-off.
        sleep(Duration::from_secs(4)).await;
        world.script.owner(&world.members[1]);
    };
    let (answer, ()) = soon(async { tokio::join!(question, failover) }).await;
    // The new owner responds that the query does not exist.
    assert!(!answer.unwrap_err().is_retryable());
    assert_eq!(world.members[1].calls("GetQuery"), 1);
}

#[simulated_test]
async fn appends_avoid_a_node_reported_as_unavailable() {
    use hstreamdb_proto::api::NodeState;
    let world = World::start().await;
    let producer = soon(world.client.producer("s").build()).await.unwrap();
    let states = [NodeState::Unavailable, NodeState::Running, NodeState::Running];
    let members: Vec<_> = world.members.iter().zip(states).collect();
    world.script.nodes(&members);
    soon(world.client.refresh_nodes()).await.unwrap();
    let before = world.members[0].calls("Append");
    soon(soon(producer.append(hstreamdb::Record::raw("x"))).await.unwrap()).await.unwrap();
    assert_eq!(world.members[0].calls("Append"), before);
}

#[simulated_test]
async fn a_long_statement_ends_after_the_request_timeout_on_a_silent_node() {
    let world = World::start().await;
    let builder = client_builder().set("statement_timeout_ms", 3_600_000).unwrap();
    let client = builder.url(format!("hstream://{}", world.members[0].address())).connect().await.unwrap();
    world.silence();
    let started = tokio::time::Instant::now();
    let error = client.execute("TRUNCATE t", ()).await.unwrap_err();
    assert_eq!((error.kind(), started.elapsed().as_secs()), (ErrorKind::OutcomeUnknown, 5), "{error}");
}
