//! Point 12, discovery: the node list, suspect nodes and their recovery, and failover from dead nodes.

use crate::members::{Member, Script};
use crate::node_under_test::{WAIT_TIMEOUT, client_builder, closed_address, soon};
use futures::future::join_all;
use hstream_testkit::{Ending, eventually, net, simulated_test};
use hstreamdb::{Client, ClientBuilder, ClientEvent, ErrorKind, Events, NodeState};
use hstreamdb_proto::api;
use std::{net::SocketAddr, time::Duration};

/// Configures a client that makes no background calls unless something fails.
fn quiet(url: impl Into<String>) -> ClientBuilder {
    client_builder()
        .url(url)
        .discovery_interval(Duration::from_secs(86_400))
        .unwrap()
        .retry_backoff(Duration::from_millis(10), Duration::from_millis(50))
        .unwrap()
}

/// Like `quiet`, for tests with unresponsive nodes.
fn impatient(url: impl Into<String>) -> ClientBuilder {
    quiet(url).request_timeout(Duration::from_millis(500)).unwrap()
}

fn url(addresses: &[SocketAddr]) -> String {
    let addresses: Vec<_> = addresses.iter().map(ToString::to_string).collect();
    format!("hstream://{}", addresses.join(","))
}

async fn until<T>(events: &mut Events, mut wanted: impl FnMut(&ClientEvent) -> Option<T>) -> T {
    soon(async {
        loop {
            let event = events.next().await.expect("the client is gone");
            if let Some(found) = wanted(&event) {
                return found;
            }
        }
    })
    .await
}

fn is_at(address: &hstreamdb::NodeAddress, member: &Member) -> bool {
    address.to_string() == member.address().to_string()
}

#[simulated_test]
async fn p12_bootstrap_addresses_are_kept_when_the_cluster_names_others() {
    let script = Script::default();
    let (known, other) = (Member::start(1, &script).await, Member::start(2, &script).await);
    script.running(&[&other]);
    let client = soon(quiet(url(&[known.address()])).connect()).await.unwrap();
    assert!(client.nodes().iter().all(|node| is_at(&node.address, &other)));
    // The discovered address is unreachable, but the configured one works.
    other.link.go_down().await;
    for _ in 0..20 {
        soon(client.list_streams()).await.unwrap();
    }
    let nodes = soon(client.refresh_nodes()).await.unwrap();
    assert_eq!(nodes.len(), 1);
    // The reverse: the configured address fails and the discovered one works. The configured one is used again once it
    // recovers.
    other.link.come_back().await;
    known.link.go_down().await;
    soon(client.list_streams()).await.unwrap();
    other.link.go_down().await;
    known.link.come_back().await;
    soon(client.list_streams()).await.unwrap();
}

#[simulated_test]
async fn p12_the_list_is_refreshed_in_the_background_and_never_on_the_way_of_a_call() {
    let script = Script::default();
    let (one, two) = (Member::start(1, &script).await, Member::start(2, &script).await);
    script.running(&[&one]);
    let client = quiet(url(&[one.address()]))
        .discovery_interval(Duration::from_millis(10))
        .unwrap()
        .request_timeout(Duration::from_secs(600))
        .unwrap()
        .total_timeout(Duration::from_secs(600))
        .unwrap();
    let client = soon(client.connect()).await.unwrap();
    let mut events = client.events();
    script.running(&[&one, &two]);
    let added = until(&mut events, |event| match event {
        ClientEvent::NodeAdded(node) => Some(node.clone()),
        _ => None,
    });
    assert!(is_at(&added.await.address, &two));
    // Refreshes now take ten minutes, so a call must not wait for one.
    script.silent_about_the_cluster(true);
    let asked = one.calls("DescribeCluster");
    eventually("a refresh", WAIT_TIMEOUT, || async { (one.calls("DescribeCluster") > asked).then_some(()) })
        .await;
    for _ in 0..50 {
        soon(client.list_streams()).await.unwrap();
    }
}

#[simulated_test]
async fn p12_failover_skips_nodes_that_are_not_running() {
    let script = Script::default();
    let members =
        [Member::start(1, &script).await, Member::start(2, &script).await, Member::start(3, &script).await];
    let states = [api::NodeState::Running, api::NodeState::Starting, api::NodeState::Running];
    script.nodes(&[(&members[0], states[0]), (&members[1], states[1]), (&members[2], states[2])]);
    // A client picks its next node at random, so use many clients.
    let clients = join_all((0..30).map(|_| quiet(url(&[members[0].address()])).connect()));
    let clients: Vec<Client> = soon(clients).await.into_iter().map(Result::unwrap).collect();
    members[0].link.go_down().await;
    for answer in soon(join_all(clients.iter().map(|client| client.echo("x")))).await {
        answer.unwrap();
    }
    assert_eq!(members[1].calls("Echo"), 0);
    assert_eq!(members[2].calls("Echo"), 30);
}

#[simulated_test]
async fn p12_node_state_changes_emit_events() {
    let script = Script::default();
    let (one, two) = (Member::start(1, &script).await, Member::start(2, &script).await);
    script.nodes(&[(&one, api::NodeState::Running), (&two, api::NodeState::Starting)]);
    let client = soon(quiet(url(&[one.address()])).connect()).await.unwrap();
    let mut events = client.events();
    script.nodes(&[(&one, api::NodeState::Unavailable), (&two, api::NodeState::Running)]);
    soon(client.refresh_nodes()).await.unwrap();
    let mut reported = Vec::new();
    for _ in 0..4 {
        reported.push(
            until(&mut events, |event| match event {
                ClientEvent::NodeStateChanged { node, before } => Some((node.id, *before, Some(node.state))),
                ClientEvent::NodeAdded(node) => Some((node.id, NodeState::Running, None)),
                ClientEvent::NodeRemoved(node) => Some((node.id, NodeState::Dead, None)),
                _ => None,
            })
            .await,
        );
    }
    assert_eq!(
        reported,
        [
            (1, NodeState::Running, Some(NodeState::Unavailable)),
            (2, NodeState::Starting, Some(NodeState::Running)),
            (1, NodeState::Dead, None),
            (2, NodeState::Running, None),
        ]
    );
}

#[simulated_test]
async fn p12_a_suspect_node_is_probed_and_trusted_again_without_any_call() {
    let script = Script::default();
    let (one, two) = (Member::start(1, &script).await, Member::start(2, &script).await);
    script.running(&[&one]);
    let client = soon(impatient(url(&[one.address()])).connect()).await.unwrap();
    script.running(&[&one, &two]);
    soon(client.refresh_nodes()).await.unwrap();
    let mut events = client.events();
    for is_silent in [false, true] {
        if is_silent {
            one.link.freeze();
        } else {
            one.link.go_down().await;
        }
        // The client fails over to the other node.
        soon(client.echo("x")).await.unwrap();
        let suspect = until(&mut events, |event| match event {
            ClientEvent::NodeSuspect { address, error } => Some((address.clone(), error.clone())),
            _ => None,
        });
        let (address, error) = suspect.await;
        assert!(is_at(&address, &one) && error.is_retryable(), "{error}");
        let (probes, calls) = (client.metrics().get("node_probes"), client.metrics().get("calls"));
        eventually("a probe in vain", WAIT_TIMEOUT, || async {
            (client.metrics().get("node_probes") > probes).then_some(())
        })
        .await;
        one.link.come_back().await;
        let trusted = until(&mut events, |event| match event {
            ClientEvent::NodeTrusted { address } => Some(address.clone()),
            _ => None,
        });
        assert!(is_at(&trusted.await, &one));
        assert_eq!(client.metrics().get("calls"), calls, "no call found it out");
        // Move the client back to the first node for the second round.
        two.link.go_down().await;
        soon(client.echo("x")).await.unwrap();
        two.link.come_back().await;
        until(&mut events, |event| match event {
            ClientEvent::NodeTrusted { address } => is_at(address, &two).then_some(()),
            _ => None,
        })
        .await;
    }
}

#[simulated_test]
async fn p12_probing_ends_when_the_cluster_declares_the_node_dead() {
    let script = Script::default();
    let (one, two) = (Member::start(1, &script).await, Member::start(2, &script).await);
    script.running(&[&two, &one]);
    let client = soon(quiet(url(&[two.address()])).connect()).await.unwrap();
    let mut events = client.events();
    one.link.go_down().await;
    let address = client.nodes().into_iter().find(|node| is_at(&node.address, &one)).unwrap().address;
    soon(client.admin_command_at(&address, "server status")).await.unwrap_err();
    until(&mut events, |event| match event {
        ClientEvent::NodeSuspect { address, .. } => is_at(address, &one).then_some(()),
        _ => None,
    })
    .await;
    // A failure triggers an early refresh of the node list.
    script.nodes(&[(&two, api::NodeState::Running), (&one, api::NodeState::Dead)]);
    until(&mut events, |event| match event {
        ClientEvent::NodeRemoved(node) => is_at(&node.address, &one).then_some(()),
        _ => None,
    })
    .await;
    // The client follows the node state that the cluster reports, so it has no suspicion to clear when the node
    // returns.
    one.link.come_back().await;
    script.running(&[&two, &one]);
    soon(client.refresh_nodes()).await.unwrap();
    soon(client.admin_command_at(&address, "server status")).await.unwrap();
    assert_eq!(client.metrics().get("node_trusts"), Some(0));
}

/// Creates listeners that accept connections and never respond.
fn silent_nodes(count: usize) -> (Vec<net::Listener>, Vec<SocketAddr>) {
    let mut listeners = Vec::new();
    for _ in 0..count {
        listeners.push(net::Listener::bind(0).unwrap());
    }
    let addresses = listeners.iter().map(|listener| listener.address()).collect();
    (listeners, addresses)
}

#[simulated_test]
async fn p12_connect_does_not_wait_for_silent_nodes() {
    let script = Script::default();
    let node = Member::start(1, &script).await;
    script.running(&[&node]);
    let (_listeners, mut addresses) = silent_nodes(40);
    addresses.push(node.address());
    // Trying the addresses sequentially, or sixteen at a time, would exceed the timeout.
    let client = impatient(url(&addresses)).connect_timeout(Duration::from_secs(15)).unwrap();
    let client = soon(client.connect()).await.unwrap();
    soon(client.echo("x")).await.unwrap();
    // The client drops its connection attempts to the other addresses.
    assert!(client.metrics().get("connects") >= Some(1));
    let nodes = client.nodes();
    assert_eq!(nodes.len(), 1);
}

#[simulated_test]
async fn p12_calls_to_a_dead_node_share_one_connection_attempt() {
    let script = Script::default();
    let node = Member::start(1, &script).await;
    script.running(&[&node]);
    let client = quiet(url(&[node.address()])).retry_max_attempts(1).unwrap();
    let client = soon(client.connect()).await.unwrap();
    let dead = hstreamdb::NodeAddress::new("127.0.0.1", closed_address().port());
    let calls = (0..20).map(|_| client.admin_command_at(&dead, "server status"));
    for result in soon(join_all(calls)).await {
        assert_eq!(result.unwrap_err().kind(), ErrorKind::Unavailable);
    }
    // All calls share one connection attempt. A probe may have added another.
    let probes = client.metrics().get("node_probes").unwrap();
    assert!(client.metrics().get("connect_failures").unwrap() <= 1 + probes);
}

#[simulated_test]
async fn p12_clients_that_were_given_one_address_spread_over_the_cluster() {
    let script = Script::default();
    let members =
        [Member::start(1, &script).await, Member::start(2, &script).await, Member::start(3, &script).await];
    script.running(&[&members[0], &members[1], &members[2]]);
    // With 40 clients, the chance that a node gets none is one in ten million.
    let clients = join_all((0..40).map(|_| quiet(url(&[members[0].address()])).connect()));
    let clients: Vec<Client> = soon(clients).await.into_iter().map(Result::unwrap).collect();
    eventually("calls at every node", WAIT_TIMEOUT, || async {
        for client in &clients {
            client.echo("x").await.unwrap();
        }
        members.iter().all(|member| member.calls("Echo") > 0).then_some(())
    })
    .await;
}

#[simulated_test]
async fn p12_a_client_stays_where_it_connected_when_the_named_nodes_cannot_be_reached() {
    let script = Script::default();
    let members =
        [Member::start(1, &script).await, Member::start(2, &script).await, Member::start(3, &script).await];
    script.running(&[&members[1], &members[2]]);
    for unreachable in &members[1..] {
        unreachable.link.go_down().await;
    }
    let client = soon(quiet(url(&[members[0].address()])).connect()).await.unwrap();
    let mut events = client.events();
    until(&mut events, |event| matches!(event, ClientEvent::NodeSuspect { .. }).then_some(())).await;
    for _ in 0..20 {
        soon(client.echo("x")).await.unwrap();
    }
    assert_eq!(client.metrics().get("call_retries"), Some(0));
    assert_eq!(members[0].calls("Echo"), 20);
}

#[simulated_test]
async fn p12_connects_and_disconnects_emit_events() {
    let script = Script::default();
    let node = Member::start(1, &script).await;
    script.running(&[&node]);
    let client = soon(impatient(url(&[node.address()])).connect()).await.unwrap();
    let mut events = client.events();
    let mut connection = |event: &ClientEvent| match event {
        ClientEvent::Connected { address, connections } => Some((true, is_at(address, &node), *connections)),
        ClientEvent::Disconnected { address, connections } => {
            Some((false, is_at(address, &node), *connections))
        }
        _ => None,
    };
    node.link.cut(Ending::Close);
    assert_eq!(until(&mut events, &mut connection).await, (false, true, 0));
    soon(client.echo("x")).await.unwrap();
    assert_eq!(until(&mut events, &mut connection).await, (true, true, 1));
    // The node does not respond, so there is no connection to report.
    node.link.freeze();
    node.link.cut(Ending::Close);
    assert_eq!(until(&mut events, &mut connection).await, (false, true, 0));
    client.echo("x").await.unwrap_err();
    soon(client.close(Duration::from_secs(5))).await.unwrap();
    let mut left = Vec::new();
    let closed = until(&mut events, |event| {
        left.extend(connection(event));
        matches!(event, ClientEvent::Closed).then_some(())
    });
    closed.await;
    assert_eq!(left, []);
}
