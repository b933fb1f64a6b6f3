//! Tests of last attempts, and of calls that outlast a stop. The consumer histories cover the other workers.

use super::job_queues::work;
use super::queue::{Queue, limit};
use super::soon;
use hstream_testkit::simulated_test;
use hstreamdb::bindings::handlers::with_lasting_calls;
use hstreamdb::{FailureAction, RunOptions};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);

#[simulated_test]
async fn a_handler_knows_its_last_attempt() {
    let mut queue = Queue::new(1, limit(3)).await;
    let ids = queue.append(1, 1).await;
    let mut calls = work(queue.consumer(0).await, RunOptions::new());
    for expected in [false, false, true] {
        assert_eq!(soon(calls.recv()).await.unwrap().context.is_last_attempt(), expected);
    }
    assert_eq!(queue.dead_letters(&ids).await, ids);
}

#[simulated_test]
async fn a_stop_returns_after_a_lasting_call_only_on_request() {
    for (blocks_run, waits, closes, call_timeout, expected) in [
        (false, false, false, 0, (3, false)),
        (true, false, false, 0, (3, true)),
        (true, false, true, 0, (3, false)),
        (false, true, false, 0, (20, true)),
        (false, true, true, 0, (20, true)),
        (false, true, false, 10, (10, false)),
    ] {
        let mut queue = Queue::new(1, limit(1)).await;
        let (ids, client) = (queue.append(1, 1).await, queue.node.client().await);
        let consumer = client.consumer("sub").await.unwrap();
        let options =
            RunOptions::new().call_timeout(call_timeout * SECOND).set("stop_waits_for_calls", waits);
        let mut calls = work(consumer.clone(), with_lasting_calls(options.unwrap(), blocks_run));
        let (call, began) = (soon(calls.recv()).await.unwrap(), Instant::now());
        let stop = async {
            match closes {
                true => client.close(4 * SECOND).await.unwrap(),
                false => assert_eq!(
                    consumer.stop(4 * SECOND).await.unwrap().unfinished_handlers,
                    u64::from(!waits)
                ),
            }
            began.elapsed().as_secs()
        };
        let (seconds, _) = tokio::join!(stop, async {
            sleep(20 * SECOND).await;
            call.succeed.send(())
        });
        // The next worker rejects the record if it gets it.
        drop(work(queue.consumer(0).await, RunOptions::new().on_error(FailureAction::Reject)));
        let is_acknowledged = queue.dead_letters(&ids).await.is_empty();
        assert_eq!((seconds, is_acknowledged), expected, "{blocks_run} {waits} {closes}");
    }
}
