//! Tests of the per-call time limits that bindings set. A timeout error names the resource and the cause.

use crate::node_under_test::{TestNode, soon};
use hstreamdb::{
    Client, Error, ErrorKind, Record, Result, StartFrom, StreamOptions, SubscriptionOptions,
    bindings::{CancelSafe, CancelToken, Runtime, RuntimeOptions},
};
use std::time::Duration;
use tokio::sync::oneshot;

const LIMIT: Duration = Duration::from_millis(600);

/// Returns the error of a call with a time limit, as a binding receives it.
async fn failure<T: Send + 'static>(
    runtime: &Runtime,
    call: impl Future<Output = Result<T>> + Send + 'static,
) -> Error {
    let (sender, receiver) = oneshot::channel();
    runtime.spawn_within(Some(LIMIT), &CancelToken::new(), call, |outcome| drop(sender.send(outcome.err())));
    soon(receiver).await.unwrap().expect("it cannot succeed")
}

/// Runs a future on the runtime, as a binding does.
async fn on<T: Send + 'static>(
    runtime: &Runtime,
    call: impl Future<Output = Result<T>> + Send + 'static,
) -> T {
    let (sender, receiver) = oneshot::channel();
    runtime.spawn(&CancelToken::new(), call, |outcome| drop(sender.send(outcome)));
    soon(receiver).await.unwrap().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_that_runs_out_of_time_names_its_subject_and_the_reason() {
    let mut node = TestNode::start().await;
    let runtime = Runtime::start(RuntimeOptions::default()).unwrap();
    let url = format!("hstream://{}", node.address());
    let client = on(&runtime, async move { Client::connect(&url).await }).await;
    let preparing = client.clone();
    let (consumer, reader, producer) = on(&runtime, async move {
        preparing.create_stream("s", StreamOptions::new()).await?;
        preparing.create_stream("other", StreamOptions::new()).await?;
        preparing.append_batch("s", [Record::raw("x")].iter().collect()).await?;
        let options = SubscriptionOptions::new().offset(StartFrom::Latest);
        preparing.create_subscription("sub", "s", options).await?;
        let consumer = preparing.consumer("sub").start().await?;
        let reader = preparing.stream_reader("other").open().await?;
        Ok((consumer, reader, preparing.producer("s").build().await?))
    })
    .await;
    node.stop().await;

    // One of the streams has had no appends yet.
    for stream in ["s", "other"] {
        let client = client.clone();
        let append = async move {
            let batch = [Record::raw("x")].iter().collect();
            client.append_batch(stream, batch).await?.into_result()
        };
        let error = failure(&runtime, append).await;
        check(&error, stream);
    }
    let calling = client.clone();
    check(&failure(&runtime, async move { calling.get_stream("s").await }).await, "s");
    let calling = client.clone();
    check(&failure(&runtime, async move { calling.consumer("sub").start().await }).await, "sub");
    let calling = client.clone();
    check(&failure(&runtime, async move { calling.stream_reader("s").open().await }).await, "s");
    let consumer = CancelSafe::new(consumer);
    let waiting = consumer.clone();
    let error = failure(&runtime, async move { waiting.next().await.take() }).await;
    check(&error, "sub");
    assert_eq!(error.kind(), ErrorKind::Timeout);
    check(&failure(&runtime, async move { reader.next_batch().await }).await, "other");
    let flushing = producer.clone();
    let flush = async move {
        let _receipt = flushing.append(Record::raw("later")).await?;
        flushing.flush().await
    };
    check(&failure(&runtime, flush).await, "s");

    node.start_again().await;
    // The rejected records are not stored later, and the consumer continues.
    on(&runtime, async move { producer.flush().await }).await;
    let batch = on(&runtime, async move { consumer.next().await.take() }).await;
    let payloads: Vec<_> = batch[0].decoded().unwrap().iter().map(|record| record.payload.clone()).collect();
    assert_eq!(payloads, ["later"]);
}

#[track_caller]
fn check(error: &Error, subject: &str) {
    let text = error.to_string();
    assert!(text.contains(&format!("{subject:?}")), "{text}");
    assert!(text.contains("refused") || text.contains("reset"), "{text}");
    assert!(!error.may_have_been_applied(), "{text}");
    assert!(matches!(error.kind(), ErrorKind::Timeout | ErrorKind::Unavailable), "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unsent_append_is_withdrawn_when_it_is_cancelled_or_runs_out_of_time() {
    let mut node = TestNode::start().await;
    node.stream("s", 16).await;
    let (runtime, client) = (Runtime::start(RuntimeOptions::default()).unwrap(), node.client().await);
    let append = |payload: &'static str| {
        let records: Vec<_> = (0..100).map(|key| Record::raw(payload).with_key(key.to_string())).collect();
        let client = client.clone();
        async move { client.append_batch("s", records.iter().collect()).await?.into_result() }
    };
    append("before").await.unwrap();
    node.stop().await;
    // Afterwards, the client knows that its connection is lost.
    let calling = client.clone();
    failure(&runtime, async move { calling.get_stream("s").await }).await;

    let (cancel, (sender, cancelled)) = (CancelToken::new(), oneshot::channel());
    runtime.spawn(&cancel, append("cancelled"), |outcome| drop(sender.send(outcome)));
    let timed_out = failure(&runtime, append("timed out")).await;
    cancel.cancel();
    for error in [timed_out, soon(cancelled).await.unwrap().unwrap_err()] {
        assert!(!error.may_have_been_applied(), "{error}");
    }
    node.start_again().await;
    soon(append("after")).await.unwrap();
    assert_eq!(client.metrics().get("append_records"), Some(200));
}
