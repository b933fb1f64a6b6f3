//! Tests of changed retention with nodes of an earlier release.

use crate::support::{append, connect, create, payloads, poll, read_all};
use crate::upgrade::stored_state::client_of;
use crate::upgrade::{preceding_server, seats};
use hstream_testkit::nats::{Nats, NatsOptions};
use hstream_testkit::{ServerOptions, ServerProcess, Store, server_binary};
use hstreamdb::admin::AlterStreamOptions;
use hstreamdb_proto::api::GetStreamRequest;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by dev/upgrade.sh"]
async fn the_earlier_release_opens_a_data_directory_with_a_changed_retention() {
    let old = preceding_server();
    let dir = tempfile::tempdir().unwrap();
    let mut options = ServerOptions::new(dir.path());
    options.store = Store::Embedded;
    let mut start = async |binary| {
        options.binary = binary;
        let server = ServerProcess::start(&options).unwrap();
        (connect(server.port()).await, server)
    };
    let (mut client, server) = start(old.clone()).await;
    let shard = create(&mut client, "s", 1).await[0];
    append(&mut client, shard, "a").await;
    server.stop().unwrap();
    let (_, server) = start(server_binary()).await;
    let limits = AlterStreamOptions::new().backlog_duration_secs(6000).retention_bytes(1000);
    client_of(server.port()).await.alter_stream("s", limits).await.unwrap();
    server.kill().unwrap();

    let (mut client, _server) = start(old).await;
    let stream = client.get_stream(GetStreamRequest { name: "s".into() }).await.unwrap().into_inner().stream;
    assert_eq!(stream.unwrap().backlog_duration, 6000);
    assert_eq!(payloads(&read_all(&mut client, shard).await), ["a"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by dev/upgrade.sh"]
async fn node_of_the_preceding_release_serves_an_altered_stream() {
    let old = preceding_server();
    let new = server_binary();
    let (nats, logs) = (Nats::start(NatsOptions::for_nodes()).unwrap(), tempfile::tempdir().unwrap());
    let mut seats = seats(&nats, logs.path());
    std::thread::scope(|scope| {
        for (seat, release) in seats.iter_mut().zip([&old, &new, &new]) {
            scope.spawn(move || seat.start(release));
        }
    });
    let (mut earlier, mut client) =
        (connect(seats[0].options.port).await, connect(seats[1].options.port).await);
    for node in [&mut earlier, &mut client] {
        poll("the node sees three", async || {
            node.describe_cluster(()).await.is_ok_and(|seen| seen.into_inner().server_nodes.len() == 3)
        })
        .await;
    }
    let shard = create(&mut earlier, "s", 1).await[0];
    append(&mut earlier, shard, "a").await;
    let client = client_of(seats[1].options.port).await;
    let limits = AlterStreamOptions::new().backlog_duration_secs(600).retention_bytes(100_000);
    client.alter_stream("s", limits).await.unwrap();
    append(&mut earlier, shard, "b").await;
    assert_eq!(payloads(&read_all(&mut earlier, shard).await), ["a", "b"]);
    assert_eq!(client.stream_storage("s").await.unwrap().records, 2);

    client.alter_stream("s", AlterStreamOptions::new().backlog_duration_secs(6000)).await.unwrap();

    seats[0].replace(&old);
    let mut earlier = connect(seats[0].options.port).await;
    append(&mut earlier, shard, "c").await;
    assert_eq!(payloads(&read_all(&mut earlier, shard).await), ["a", "b", "c"]);
}
