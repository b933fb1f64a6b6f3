//! History tests: producers, consumers and readers run while connections, responses, disks and servers fail
//! on a seeded schedule. The recorded history is then checked against the delivery contract
//! (`hstream_testkit::history`).
//!
//! `HSTREAM_HISTORY_ROUNDS=100` runs that many rounds of each test, with consecutive seeds from `HSTREAM_TEST_SEED`. A
//! failure prints its seed and schedule. Only the schedule is deterministic, so a rare failure may need several runs.
//!
//! `HSTREAM_HISTORY_DUMP=<file>` writes the events of a failed round as JSON lines.
//! `RUST_LOG=hstreamdb=debug` shows the client and server logs.

mod consuming;
mod fleet;
mod plan;
mod producing;
mod reading;
mod round;
mod server;
mod world;

use hstream_server::node::{Node, NodeConfig};
use plan::ServerKind;
use round::rounds;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn histories_hold_on_disks_that_fail_and_lose_power() {
    rounds(ServerKind::Disk, true).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn histories_hold_when_server_processes_are_killed() {
    rounds(ServerKind::Process, true).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn histories_hold_without_capabilities_on_disks_that_fail_and_lose_power() {
    rounds(ServerKind::Disk, false).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn histories_hold_without_capabilities_when_server_processes_are_killed() {
    rounds(ServerKind::Process, false).await;
}

mod helper {
    use super::*;

    /// The body of a worker process, not a real test.
    #[tokio::test]
    #[ignore = "run by workers_produce_each_result_once_through_kills"]
    async fn work_until_killed() {
        let client = fleet::connect(&std::env::var(fleet::URL).expect("the parent passes a URL")).await;
        // The limit ends the process if the parent test is killed.
        let _ = tokio::time::timeout(hstream_testkit::HANG_TIMEOUT, fleet::work(&client, Some(3))).await;
    }

    /// The body of the server process, not a real test.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "run by histories_hold_when_server_processes_are_killed"]
    async fn serve_until_killed() {
        let data_dir = std::env::var_os(server::DIRECTORY).expect("the parent passes a directory");
        let config = NodeConfig { port: 0, data_dir: data_dir.into(), ..NodeConfig::default() };
        let node = Node::start(config).await.unwrap();
        hstream_testkit::announce_ready(node.address().port());
        // Exit if the parent test is killed.
        let parent = std::os::unix::process::parent_id();
        while std::os::unix::process::parent_id() == parent {
            tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        }
    }
}
