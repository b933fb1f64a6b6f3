//! Tests of management calls that ask every node.

use crate::support::poll;
use crate::upgrade::queries::until_all_run;
use crate::upgrade::{preceding_server, seats};
use hstream_testkit::nats::{Nats, NatsOptions};
use hstream_testkit::{RpcProxy, server_binary};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by dev/upgrade.sh"]
async fn the_findings_cover_a_node_of_the_preceding_release() {
    let (old, new) = (preceding_server(), server_binary());
    let (nats, logs) = (Nats::start(NatsOptions::for_nodes()).unwrap(), tempfile::tempdir().unwrap());
    let mut seats = seats(&nats, logs.path());
    std::thread::scope(|scope| {
        for (seat, release) in seats.iter_mut().zip([&old, &new, &new]) {
            scope.spawn(move || seat.start(release));
        }
    });
    until_all_run(&seats).await;
    let proxy = RpcProxy::start(seats[1].options.port).await.unwrap();
    let client = hstreamdb::Client::connect(&proxy.url()).await.unwrap();
    poll("all three nodes are checked", async || {
        let found = client.list_findings().await.unwrap();
        found.iter().all(|one| one.code != "check_incomplete")
    })
    .await;
}
