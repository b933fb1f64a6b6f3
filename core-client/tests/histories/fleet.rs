//! Worker processes consume, transform and produce exactly once, while they and the server are killed.

use super::{plan::ServerKind, reading::everything, server::Server};
use futures::{FutureExt as _, future::join_all};
use hstream_testkit::{
    HANG_TIMEOUT, RpcProxy, ServerProcess, announce_ready, eventually,
    history::{payload, record_of},
};
use hstreamdb::{Client, Record, StartFrom, StreamOptions, SubscriptionOptions};
use std::{process::Command, time::Duration};
use tokio::task::spawn_blocking;

/// The environment variable that passes the server's URL to a worker process.
pub const URL: &str = "HSTREAM_FLEET_URL";
const INPUTS: u64 = 400;
const WORKERS: usize = 3;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn workers_produce_each_result_once_through_kills() {
    let mut server = Server::new(ServerKind::Process, 0);
    let proxy = RpcProxy::start(server.start().await).await.unwrap();
    let url = format!("hstream://127.0.0.1:{}", proxy.port());
    let client = connect(&url).await;
    for stream in ["inputs", "results"] {
        client.create_stream(stream, StreamOptions::new().shard_count(3)).await.unwrap();
    }
    let options =
        SubscriptionOptions::new().offset(StartFrom::Earliest).shared(true).redeliver_on_disconnect(true);
    client.create_subscription("workers", "inputs", options.ack_timeout_secs(1)).await.unwrap();
    let inputs: Vec<_> =
        (0..INPUTS).map(|input| Record::raw(payload(input, 8)).with_key(input.to_string())).collect();
    client.append_batch("inputs", inputs.iter().collect()).await.unwrap().into_result().unwrap();

    run_and_kill_workers(&url).await;
    server.kill().await;
    proxy.point_at(server.start().await).unwrap();
    run_and_kill_workers(&url).await;

    let is_done = || async { client.subscription_lag("workers").await.ok().filter(|lag| lag.records == 0) };
    tokio::select! {
        () = work(&client, None) => panic!("the last worker has stopped"),
        _ = eventually("the acknowledgement of all inputs", HANG_TIMEOUT, is_done) => {}
    }
    let mut results: Vec<u64> =
        everything(&client, "results").await.into_iter().map(|(_, result)| result).collect();
    results.sort_unstable();
    assert_eq!(results, Vec::from_iter(0..2 * INPUTS));
    assert!(client.metrics().get("append_duplicates") > Some(0), "no input was processed twice");
}

/// Kills each worker when it has stored the results of a batch, and has not acknowledged that batch.
async fn run_and_kill_workers(url: &str) {
    let workers = (0..WORKERS).map(|_| {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command
            .args(["histories::helper::work_until_killed", "--exact", "--ignored", "--nocapture"])
            .env(URL, url);
        spawn_blocking(move || ServerProcess::start_command(command).unwrap().kill())
    });
    assert!(join_all(workers).await.iter().all(Result::is_ok));
}

pub async fn connect(url: &str) -> Client {
    eventually("a client", HANG_TIMEOUT, || Client::connect(url).map(Result::ok)).await
}

/// Turns each input into two results. In `last_batch`, it tells the parent process to kill it.
pub async fn work(client: &Client, last_batch: Option<u32>) {
    let producer = client.producer("results").await.unwrap();
    let consumer =
        client.consumer("workers").batch_max_records(10).lease(Duration::from_secs(1)).await.unwrap();
    for number in 1.. {
        let batch = consumer.next_batch().await.unwrap().unwrap();
        for input in batch.decoded().unwrap() {
            for part in 0..2 {
                let result = 2 * record_of(&input.payload).unwrap() + part;
                let record = Record::raw(payload(result, 8)).with_key((result % 7).to_string());
                drop(
                    producer
                        .append(record.with_idempotency_key(format!("{}/{part}", input.id)))
                        .await
                        .unwrap(),
                );
            }
        }
        producer.flush().await.unwrap();
        if last_batch == Some(number) {
            announce_ready(1);
            return tokio::time::sleep(HANG_TIMEOUT).await;
        }
        consumer.ack_batch(&batch).unwrap();
    }
}
