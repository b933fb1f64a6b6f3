//! Tests of a cluster whose nodes are configured differently.

use crate::cluster::lookups::{owner, subscribe};
use crate::cluster::node_status::{client, describe, usable};
use crate::cluster::support::DEADLINE;
use crate::support::consumer::Consumer;
use crate::support::{append, connect, create, on_chosen_store, poll};
use hstream_server::cluster::gossip::GossipError;
use hstream_server::cluster::ownership::lease_holders;
use hstream_server::cluster::{ClusterConfig, MemberState, NodeId};
use hstream_server::listener::parse_listeners;
use hstream_server::local_cluster::{TestCluster, TestClusterError};
use hstream_server::net::Net;
use hstream_server::node::{Node, NodeConfig, StartError, Stores};
use hstream_server::store::disk::FaultDisk;
use hstream_server::store::embedded::{EmbeddedOptions, EmbeddedStore};
use hstream_testkit::free_port;
use hstreamdb_proto::api::*;
use std::path::Path;
use std::sync::Arc;

async fn start(config: NodeConfig, data_dir: &Path, nodes: u32) -> TestCluster {
    let config = on_chosen_store(NodeConfig { data_dir: data_dir.to_owned(), ..config });
    let builder = TestCluster::builder().config(config).auto_init(true).port(0);
    builder.nodes(nodes).start().await.unwrap()
}

#[tokio::test]
async fn listener_on_only_one_node_routes_all_resources_to_that_node() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = start(NodeConfig::default(), dir.path(), 2).await;
    for (node, listener) in [(1, "inside:hstream://one.test:0"), (2, "outside:hstream://two.test:0")] {
        cluster
            .reconfigure(node, |config| config.extra_listeners = parse_listeners(listener).unwrap())
            .unwrap();
        cluster.restart(node).await.unwrap();
        cluster.await_ready(DEADLINE).await.unwrap();
    }
    let mut main = client(&cluster, 2).await;
    poll("both nodes are there through the main listener", async || {
        usable(&describe(&mut main).await).len() == 2
    })
    .await;
    let members = cluster.members(1).await.unwrap().unwrap();
    let port = members.get(members.me).unwrap().advertised.through(Some("inside"))[0].port;
    let mut inside = connect(port).await;
    let reported = describe(&mut inside).await;
    let reported: Vec<_> =
        reported.server_nodes.iter().map(|node| (node.id, &*node.host, node.port)).collect();
    assert_eq!(reported, [(1, "one.test", u32::from(port))]);
    for shard_id in 0..20 {
        let found = inside.lookup_shard(LookupShardRequest { shard_id }).await.unwrap().into_inner();
        assert_eq!(found.server_node.unwrap().id, 1);
        let key = LookupKeyRequest { partition_key: shard_id.to_string() };
        assert_eq!(inside.lookup_key(key).await.unwrap().into_inner().id, 1);
    }

    // The subscription can be consumed although the other node owns it.
    let shard = create(&mut main, "s", 1).await[0];
    let mut number = 0;
    let id = loop {
        number += 1;
        let id = format!("sub-{number}");
        if owner(&mut main, &id).await == 2 {
            break id;
        }
    };
    subscribe(&mut main, &id, "s").await;
    assert_eq!(owner(&mut inside, &id).await, 1);
    let request =
        LookupResourceRequest { res_type: ResourceType::ResSubscription as i32, res_id: id.clone() };
    assert_eq!(inside.lookup_resource(request).await.unwrap().into_inner().id, 1);
    let mut consumer = Consumer::attach(&inside, &id, "c").await.unwrap();
    append(&mut main, shard, "x").await;
    assert_eq!(consumer.take().await, ["x"]);
    consumer.finish().await;
    assert_eq!(owner(&mut main, &id).await, 2);
    cluster.shutdown().await;
}

#[tokio::test]
async fn the_gossip_key_is_changed_while_the_cluster_runs() {
    let (old, new) = ("aa".repeat(16), "bb".repeat(16));
    let dir = tempfile::tempdir().unwrap();
    let gossip_key = Some(old.parse().unwrap());
    let config =
        NodeConfig { cluster: ClusterConfig { gossip_key, ..Default::default() }, ..Default::default() };
    let cluster = start(config, dir.path(), 3).await;
    let shard = create(&mut client(&cluster, 1).await, "s", 1).await[0];
    // Rotate the key as the manual describes: add the new key last, move it first, then remove the old key.
    for keys in [format!("{old}\n{new}"), format!("{new}\n{old}"), new] {
        for node in cluster.nodes() {
            cluster
                .reconfigure(node, |config| config.cluster.gossip_key = Some(keys.parse().unwrap()))
                .unwrap();
            cluster.stop(node).await.unwrap();
            // All nodes accept its leave message, whichever key authenticates it.
            cluster.await_seen(node, MemberState::Left, DEADLINE).await.unwrap();
            cluster.restart(node).await.unwrap();
            cluster.await_ready(DEADLINE).await.unwrap();
            append(&mut client(&cluster, node).await, shard, "x").await;
        }
    }
    // The old key is now rejected.
    cluster.reconfigure(3, |config| config.cluster.gossip_key = Some(old.parse().unwrap())).unwrap();
    let refused = cluster.restart(3).await.unwrap_err();
    let stranger = |source: &StartError| matches!(source, StartError::Gossip(GossipError::Stranger { .. }));
    assert!(matches!(&refused, TestClusterError::Start { source, .. } if stranger(source)), "{refused:?}");
    assert!(refused.to_string().contains("key"), "{refused}");
    cluster.shutdown().await;
}

#[tokio::test]
async fn failed_start_leaves_no_lease() {
    let store = EmbeddedStore::open(Arc::new(FaultDisk::new()), EmbeddedOptions::default()).await.unwrap();
    let start = async |server_id, cluster_name: &str| {
        let internal_port = free_port();
        let cluster = ClusterConfig {
            seed_nodes: vec![format!("127.0.0.1:{internal_port}")],
            cluster_name: cluster_name.to_owned(),
            ..ClusterConfig::default()
        };
        let config = NodeConfig { port: 0, internal_port, server_id, cluster, ..NodeConfig::default() };
        Node::start_over(config, Stores::of(&store), Net::new()).await
    };
    let green = start(1, "green").await.unwrap();
    poll("the cluster is founded", async || green.is_ready()).await;
    let refused = start(2, "blue").await.unwrap_err();
    assert!(matches!(refused, StartError::Bootstrap(_)), "{refused:?}");
    assert_eq!(lease_holders(&*store.meta()).await.unwrap(), [NodeId(1)]);
    green.shutdown(DEADLINE).await;
    assert_eq!(lease_holders(&*store.meta()).await.unwrap(), []);
}
