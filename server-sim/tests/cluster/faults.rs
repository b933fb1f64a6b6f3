//! Tests of node failures, and of how the other nodes detect them.

use crate::cluster::support::{DEADLINE, cluster};
use hstream_server::cluster::MemberState;
use hstream_server::local_cluster::{NodeStatus, TestClusterError};
use std::time::Duration;

#[tokio::test]
async fn three_nodes_find_each_other_and_serve() {
    let begun = std::time::Instant::now();
    let cluster = cluster(3).await;
    eprintln!("ready after {:?}", begun.elapsed());
    for node in 1..=3 {
        let members = cluster.members(node).await.unwrap().expect("it runs");
        assert_eq!(members.takers().map(|member| member.id.0).collect::<Vec<_>>(), [1, 2, 3]);
    }
    cluster.shutdown().await;
}

#[tokio::test]
async fn killed_node_is_declared_dead_and_rejoins_with_a_new_generation() {
    let cluster = cluster(3).await;
    let generation = |members: &hstream_server::cluster::Members| {
        members.get(hstream_server::cluster::NodeId(2)).map(|member| member.generation)
    };
    let before = cluster.members(1).await.unwrap().expect("it runs");
    let address = cluster.address(2).unwrap();
    cluster.kill(2).await.unwrap();
    assert_eq!(cluster.status(2).await.unwrap(), NodeStatus::Killed);
    cluster.await_seen(2, MemberState::Down, DEADLINE).await.unwrap();
    cluster.restart(2).await.unwrap();
    cluster.await_ready(DEADLINE).await.unwrap();
    let after = cluster.members(1).await.unwrap().expect("it runs");
    assert!(generation(&after) > generation(&before));
    assert_eq!(cluster.address(2).unwrap(), address);
}

#[tokio::test]
async fn paused_node_is_declared_dead_and_refutes_it_on_resume() {
    let cluster = cluster(3).await;
    cluster.pause(3).await.unwrap();
    assert_eq!(cluster.members(3).await.unwrap().map(|_| ()), None, "what stands still sees nothing");
    cluster.await_seen(3, MemberState::Down, DEADLINE).await.unwrap();
    cluster.resume(3).await.unwrap();
    cluster.await_ready(DEADLINE).await.unwrap();
}

#[tokio::test]
async fn stopped_node_is_seen_as_left() {
    let cluster = cluster(3).await;
    cluster.stop(1).await.unwrap();
    cluster.await_seen(1, MemberState::Left, DEADLINE).await.unwrap();
    let error = cluster.pause(1).await.unwrap_err();
    assert_eq!(error.to_string(), "cannot pause node 1, which is stopped: restart it first");
    cluster.restart(1).await.unwrap();
    cluster.await_ready(DEADLINE).await.unwrap();
}

#[tokio::test]
async fn stopped_node_keeps_its_ports_reserved_for_its_restart() {
    let cluster = cluster(1).await;
    let address = cluster.address(1).unwrap();
    cluster.stop(1).await.unwrap();
    let stranger = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None).unwrap();
    let refused = stranger.bind(&address.into()).unwrap_err();
    assert_eq!(refused.kind(), std::io::ErrorKind::AddrInUse, "the port stays reserved");
    let refused = tokio::net::TcpStream::connect(address).await.unwrap_err();
    assert_eq!(refused.kind(), std::io::ErrorKind::ConnectionRefused);
    // The restart waits if another process holds the port briefly, as a newly spawned process can.
    let moment = std::net::TcpListener::bind(address).unwrap();
    let mut restart = std::pin::pin!(cluster.restart(1));
    let early = tokio::time::timeout(Duration::from_millis(100), &mut restart).await;
    assert!(early.is_err(), "{early:?}");
    drop(moment);
    restart.await.unwrap();
    cluster.await_ready(DEADLINE).await.unwrap();
    assert_eq!(cluster.address(1).unwrap(), address);
}

#[tokio::test]
async fn partitioned_nodes_declare_each_other_dead_and_rejoin_after_healing() {
    let cluster = cluster(3).await;
    cluster.partition(1).await.unwrap();
    cluster.await_seen(1, MemberState::Down, DEADLINE).await.unwrap();
    for other in [2, 3] {
        cluster.await_seen_by(&[1], other, MemberState::Down, DEADLINE).await.unwrap();
    }
    cluster.await_seen_by(&[2], 3, MemberState::Alive, DEADLINE).await.unwrap();
    cluster.heal().await.unwrap();
    cluster.await_ready(DEADLINE).await.unwrap();
}

#[tokio::test]
async fn invalid_test_cluster_operations_are_refused() {
    let cluster = cluster(1).await;
    let error = cluster.kill(7).await.unwrap_err();
    assert_eq!(error.to_string(), "there is no node 7; this cluster has the nodes 1 to 1");
    assert!(matches!(cluster.resume(1).await, Err(TestClusterError::Status { .. })));
    cluster.kill(1).await.unwrap();
    assert!(matches!(cluster.kill(1).await, Err(TestClusterError::Status { .. })));
    cluster.restart(1).await.unwrap();
    cluster.await_ready(DEADLINE).await.unwrap();
    cluster.pause(1).await.unwrap();
    assert!(matches!(cluster.restart(1).await, Err(TestClusterError::Status { .. })));
}
