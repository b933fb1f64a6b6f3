//! Tests of named producers across an upgrade and a rollback.

use crate::upgrade::preceding_server;
use hstream_testkit::{ServerOptions, ServerProcess, Store, server_binary};
use hstreamdb::{Client, Record, StreamOptions, SubscriptionOptions};

/// Appends the numbers below `end` with a new instance, and returns which of them were duplicates.
async fn run(url: &str, end: u64) -> hstreamdb::Result<Vec<bool>> {
    let producer = Client::connect(url).await?.producer("s").name("job").build().await?;
    let mut duplicates = Vec::new();
    for number in 0..end {
        let id = producer.append_with_sequence(Record::raw(number.to_string()), number).await?.await?;
        duplicates.push(id.is_duplicate());
    }
    Ok(duplicates)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by dev/upgrade.sh"]
async fn earlier_release_keeps_a_deletion_and_the_limits_set_at_creation() {
    let old = preceding_server();
    let dir = tempfile::tempdir().unwrap();
    let mut options = ServerOptions { store: Store::Embedded, ..ServerOptions::new(dir.path()) };
    let mut start = async |binary| {
        options.binary = binary;
        let server = ServerProcess::start(&options).unwrap();
        (Client::connect(&server.url()).await.unwrap(), server)
    };
    let limited = StreamOptions::new().retention_bytes(1 << 30);
    let rejects = SubscriptionOptions::new().dead_letter("dead", 0);
    let (client, server) = start(server_binary()).await;
    client.create_stream("s", limited).await.unwrap();
    client.create_stream("dead", StreamOptions::new()).await.unwrap();
    client.create_subscription("sub", "s", rejects).await.unwrap();
    assert_eq!(run(&server.url(), 3).await.unwrap(), [false; 3]);
    client.delete_producer_name("s", "job").await.unwrap();
    server.kill().unwrap();

    let (client, server) = start(old).await;
    assert_eq!(run(&server.url(), 2).await.unwrap(), [false; 2]);
    for name in ["s", "new"] {
        client.create_stream(name, limited).await.unwrap();
        assert_eq!(client.stream_storage(name).await.unwrap().retention_bytes, 1 << 30);
    }
    let policy = client.subscription_policy("sub").await.unwrap();
    assert_eq!((policy.max_deliveries, policy.dead_letter_stream.as_deref()), (0, Some("dead")));
    server.stop().unwrap();
    let (client, server) = start(server_binary()).await;
    assert_eq!(run(&server.url(), 3).await.unwrap(), [true, true, false]);
    assert_eq!(client.list_producer_names("s").await.unwrap().len(), 1);
}
