//! Tests of batch limits that depend on the server.

use super::queue::{Queue, limit};
use super::{connect_to, soon};
use hstream_testkit::{Fault, RpcProxy, simulated_test};
use hstreamdb::bindings::CancelSafe;
use hstreamdb::{FailureAction, ReceivedBatch, RunOptions, SubscriptionOptions};
use std::sync::{Arc, Mutex};
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);

#[simulated_test]
async fn only_the_bad_record_of_a_merged_batch_becomes_a_dead_letter() {
    for (batches, records) in [(32, 1), (1, 32)] {
        let mut queue = Queue::new(1, limit(3).ack_timeout_secs(600)).await;
        let ids = queue.append(batches, records).await;
        let (consumer, bad, sizes) = (queue.consumer(0).await, ids[9], Arc::new(Mutex::new(Vec::new())));
        let options = RunOptions::new().batch_max_records(32).batch_max_wait(SECOND);
        let seen = Arc::clone(&sizes);
        let handler = move |batch: ReceivedBatch, _| {
            seen.lock().unwrap().push(batch.len());
            std::future::ready(if batch.ids().contains(&bad) { Err("bad") } else { Ok(()) })
        };
        tokio::select! {
            ended = consumer.run_with(options.on_error(FailureAction::Nack(None)), handler) => panic!("{ended:?}"),
            dead = queue.dead_letters(&ids) => assert_eq!(dead, [bad]),
        }
        let mut sizes = sizes.lock().unwrap().clone();
        sizes.sort_unstable();
        assert_eq!(sizes, [&[1; 4][..], &[4; 8], &[32]].concat());
    }
}

#[simulated_test]
async fn an_upstream_server_fills_batches_and_a_timeout_ends_the_wait_for_the_last() {
    let mut queue = Queue::new(1, SubscriptionOptions::new()).await;
    let ids = [queue.append(120, 1).await, queue.append(1, 200).await].concat();
    let proxy = RpcProxy::start_broken(queue.node.address().port(), Fault::Published).await.unwrap();
    let client = connect_to(&proxy.url()).await.unwrap();
    let consumer = client.consumer("sub").batch_max_records(150).batch_max_wait(300 * SECOND);
    let reader = client.stream_reader("s").batch_max_records(150).batch_max_wait(300 * SECOND);
    let consumer = CancelSafe::new(consumer.start().await.unwrap());
    let reader = CancelSafe::new(reader.open().await.unwrap());
    for expected in ids.chunks(150) {
        for next in [soon(consumer.next_within(SECOND)).await, soon(reader.next_within(SECOND)).await] {
            assert_eq!(next.unwrap().take().unwrap()[0].ids(), expected);
        }
    }
    assert!(consumer.next_within(SECOND).await.is_none());
}
