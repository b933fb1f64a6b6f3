//! Queries that the cluster moves between nodes with different memory limits.

use super::{Cap, Server, TIMEOUT, WIDE_PER_MIB, wide_view};
use hstream_testkit::nats::{Nats, NatsOptions};
use hstream_testkit::{Port, Store, eventually};
use hstreamdb::admin::TaskState;
use tempfile::TempDir;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_view_that_a_restart_moves_to_a_small_node_returns_to_a_large_one() {
    const GROUPS: u64 = 64 * WIDE_PER_MIB;
    let (nats, folder) = (Nats::start(NatsOptions::for_nodes()).unwrap(), TempDir::new().unwrap());
    let (store, ports) = (Store::At(nats.store_url("moves")), [Port::keep(), Port::keep()]);
    let start = async |node: usize, seed: usize, mib: u64| {
        let flags = format!(
            "--server-id {} --internal-port {} --seed-nodes 127.0.0.1:{}",
            node + 1,
            ports[node].number(),
            ports[seed].number(),
        );
        Server::start_on(&store, &folder, Cap::Flag(mib), &Vec::from_iter(flags.split(' '))).await
    };
    let large = start(0, 0, 2048).await;
    large.run("CREATE STREAM big").await;
    large.run(&wide_view()).await;
    large.append(0..GROUPS, 0).await;
    large.wait_for_groups(GROUPS).await;
    let small = start(1, 0, 128).await;
    large.process.stop().unwrap();
    let aborted = async || {
        Some(small.http("GET /v1/queries HTTP/1.0\r\n\r\n").await).filter(|all| all.contains("ABORTED"))
    };
    let queries = eventually("the view lacks memory", TIMEOUT, aborted).await;
    assert!(queries.contains("the query resumes when a node has room"), "{queries}");

    let large = start(0, 1, 2048).await;
    large.wait_for_state("v", TaskState::Running).await;
    large.append(GROUPS..GROUPS + 1, 0).await;
    large.wait_for_groups(GROUPS + 1).await;
}
