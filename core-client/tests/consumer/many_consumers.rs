//! Tests of one client with many concurrent consumers and calls, against a server process.

use super::{GRACE, soon};
use futures::future::{join_all, try_join_all};
use hstream_testkit::{ServerOptions, ServerProcess};
use hstreamdb::{Client, Record, StreamOptions, SubscriptionOptions};
use std::time::Duration;

fn server() -> (ServerProcess, tempfile::TempDir) {
    let directory = tempfile::tempdir().unwrap();
    let server = ServerProcess::start(&ServerOptions::new(directory.path().join("data"))).unwrap();
    (server, directory)
}

/// If each creation takes a few milliseconds, the last ones queue for longer than the request timeout.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_streams_created_at_once_are_all_created() {
    let (server, _directory) = server();
    let builder = Client::builder().url(server.url()).request_timeout(Duration::from_secs(5)).unwrap();
    let client = soon(builder.connect()).await.unwrap();
    let names: Vec<String> = (0..600).map(|number| format!("s{number}")).collect();
    let created =
        soon(join_all(names.iter().map(|name| client.create_stream(name, StreamOptions::new())))).await;
    let failed: Vec<_> = created.into_iter().filter_map(Result::err).collect();
    assert!(failed.is_empty(), "{} of them: {}", failed.len(), failed[0]);
}

mod alone {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn many_consumers_opened_at_once_lose_no_session_and_hold_up_no_append() {
        const COUNT: usize = 300;
        let (server, _directory) = server();
        let client = Client::connect(&server.url()).await.unwrap();
        let names: Vec<String> = (0..COUNT).map(|number| format!("s{number}")).collect();
        soon(try_join_all(names.iter().map(|name| client.create_stream(name, StreamOptions::new()))))
            .await
            .unwrap();
        let subscriptions =
            names.iter().map(|name| client.create_subscription(name, name, SubscriptionOptions::new()));
        soon(try_join_all(subscriptions)).await.unwrap();
        let consumers =
            soon(try_join_all(names.iter().map(|name| client.consumer(name).start()))).await.unwrap();
        soon(try_join_all(names.iter().map(|name| client.append(name, Record::raw("x"))))).await.unwrap();
        let received = soon(join_all(consumers.iter().map(|consumer| consumer.next_batch()))).await;
        assert!(received.into_iter().all(|batch| batch.unwrap().unwrap().len() == 1));
        let metrics = client.metrics();
        let count = |name| metrics.get(name).unwrap();
        assert_eq!(
            (count("node_suspects"), count("consumer_reconnects"), count("append_retries")),
            (0, 0, 0)
        );
        // One connection for each consumer and one for the calls.
        assert_eq!(count("connects"), COUNT as u64 + 1);
        client.close(GRACE).await.unwrap();
    }
}
