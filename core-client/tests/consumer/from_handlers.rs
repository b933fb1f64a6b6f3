//! Tests of handlers that stop their consumer or close the client.

use super::{GRACE, TestNode, receive, soon};
use hstream_testkit::simulated_test;
use hstreamdb::{Client, Consumer, HandlerContext, Result};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::Instant;

/// Handlers get three quarters of this timeout. A call that waited for its own handler would block for that long.
const TIMEOUT: Duration = Duration::from_secs(600);

#[derive(Clone, Copy, Debug)]
enum Call {
    Stop,
    StopInItsOwnTask,
    Close,
}

async fn called(call: Call, client: Client, consumer: Consumer, context: HandlerContext) -> Result<()> {
    let stopped_at_once = |report: hstreamdb::StopReport| {
        assert_eq!((report.clean, report.unfinished_handlers), (false, 1), "{call:?}");
    };
    match call {
        Call::Stop => stopped_at_once(consumer.stop(TIMEOUT).await?),
        Call::StopInItsOwnTask => {
            let stop = async move { consumer.stop(TIMEOUT).await };
            stopped_at_once(tokio::spawn(context.scope(stop)).await.unwrap()?);
        }
        Call::Close => client.close(TIMEOUT).await?,
    }
    assert!(context.is_stopping() || matches!(call, Call::Close));
    Ok(())
}

#[simulated_test]
async fn a_handler_stops_its_consumer_or_client_without_waiting_for_itself() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    node.subscription("sub", "s").await;
    let ids = node.append_batches("s", shard, 4, 1).await;
    let handled = Arc::new(Mutex::new(Vec::new()));
    for call in [Call::Stop, Call::StopInItsOwnTask, Call::Close] {
        let client = node.client().await;
        // Neither the count nor the age limit is reached, so leaving must flush the acknowledgements.
        let builder =
            client.consumer("sub").ack_max_records(1_000_000).ack_max_age(Duration::from_secs(3600));
        let consumer = builder.start().await.unwrap();
        let (seen, its_client, itself) = (handled.clone(), client.clone(), consumer.clone());
        let run = consumer.run_records(move |record, context| {
            seen.lock().unwrap().push(record.id);
            called(call, its_client.clone(), itself.clone(), context)
        });
        let began = Instant::now();
        soon(run).await.unwrap();
        assert!(began.elapsed() < GRACE, "{call:?} waited for its own handler");
        assert_eq!(client.is_closed(), matches!(call, Call::Close));
        // The consumer has already left and flushed its acknowledgements.
        let report = soon(consumer.stop(TIMEOUT)).await.unwrap();
        assert_eq!((report.clean, report.unsent_acks, report.unfinished_handlers), (true, 0, 0), "{call:?}");
    }
    assert_eq!(*handled.lock().unwrap(), ids[..3], "each was handled once");
    let next = node.client().await.consumer("sub").start().await.unwrap();
    assert_eq!(receive(&next, 1).await, ids[3..]);
}

/// A handler's context may outlive the handler. A call in that context then waits like any other call.
#[simulated_test]
async fn stop_in_the_scope_of_a_finished_handler_waits_as_usual() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    node.subscription("sub", "s").await;
    node.append_batches("s", shard, 1, 1).await;
    let consumer = node.client().await.consumer("sub").start().await.unwrap();
    let (contexts, mut context) = tokio::sync::mpsc::unbounded_channel();
    let run = tokio::spawn({
        let consumer = consumer.clone();
        async move { consumer.run(move |_, context| std::future::ready(contexts.send(context))).await }
    });
    let context = soon(context.recv()).await.unwrap();
    hstream_testkit::eventually("the end of the handler", GRACE, || async {
        (consumer.stats().running_handlers == 0).then_some(())
    })
    .await;
    let report = soon(context.scope(consumer.stop(GRACE))).await.unwrap();
    assert!(report.clean, "{report:?}");
    soon(run).await.unwrap().unwrap();
}

#[simulated_test]
async fn stop_and_close_take_effect_before_their_futures_are_polled() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    node.subscription("sub", "s").await;
    let ids = node.append_batches("s", shard, 2, 3).await;
    let handled = Arc::new(Mutex::new(Vec::new()));
    for closes in [false, true, false, true] {
        let client = node.client().await;
        let consumer = client.consumer("sub").start().await.unwrap();
        let (seen, its_client, itself) = (handled.clone(), client.clone(), consumer.clone());
        let run = consumer.run_records(move |record, _| {
            seen.lock().unwrap().push(record.id);
            if closes {
                drop(its_client.close(TIMEOUT))
            } else {
                drop(itself.stop(TIMEOUT))
            }
            std::future::ready(Result::<()>::Ok(()))
        });
        soon(run).await.unwrap();
        client.close(GRACE).await.unwrap();
    }
    assert_eq!(*handled.lock().unwrap(), ids[..4]);
}
