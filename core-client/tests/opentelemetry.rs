//! Tests of OpenTelemetry spans, with the SDK and an in-memory exporter.
//!
//! The tracer provider is global, so each test uses its own names for its stream and its subscription.

use crate::node_under_test::{TestNode, client_builder, soon};
use hstream_testkit::{HANG_TIMEOUT, eventually};
use hstreamdb::{
    Client, Error, FailureAction, Offset, ReceivedRecord, Record, RecordBatch, RunOptions, Serde,
    SubscriptionOptions,
};
use opentelemetry::{
    Context,
    context::FutureExt as _,
    global,
    trace::{SpanContext, SpanId, SpanKind, Status, TraceContextExt as _, TraceFlags, Tracer as _},
};
use opentelemetry_sdk::trace::{InMemorySpanExporter, SdkTracerProvider, SpanData};
use serde_json::{Value, json};
use std::sync::LazyLock;

static EXPORTER: LazyLock<InMemorySpanExporter> = LazyLock::new(|| {
    let exporter = InMemorySpanExporter::default();
    global::set_tracer_provider(SdkTracerProvider::builder().with_simple_exporter(exporter.clone()).build());
    exporter
});

/// Starts a node with a stream and a subscription of this name, and connects with tracing.
async fn traced(name: &str) -> (TestNode, Client) {
    LazyLock::force(&EXPORTER);
    let mut node = TestNode::start().await;
    node.stream(name, 1).await;
    node.subscription(name, name).await;
    let client = client_builder().url(format!("hstream://{}", node.address())).tracing(true);
    (node, client.connect().await.unwrap())
}

fn finished(name: &str) -> Vec<SpanData> {
    EXPORTER.get_finished_spans().unwrap().into_iter().filter(|span| span.name == name).collect()
}

async fn wait_for(name: &str, count: usize) -> Vec<SpanData> {
    eventually(name, HANG_TIMEOUT, || async { Some(finished(name)).filter(|spans| spans.len() >= count) })
        .await
}

fn attributes(span: &SpanData) -> Value {
    span.attributes.iter().map(|pair| (pair.key.as_str(), pair.value.to_string())).collect()
}

fn links(span: &SpanData) -> Vec<SpanId> {
    span.links.iter().map(|link| link.span_context.span_id()).collect()
}

fn traceparent(span: &SpanContext) -> String {
    format!("00-{}-{}-{:02x}", span.trace_id(), span.span_id(), span.trace_flags())
}

async fn stored(client: &Client, stream: &str) -> Vec<ReceivedRecord> {
    let reader = client.stream_reader(stream).until(Offset::Latest).open().await.unwrap();
    let mut records = Vec::new();
    while let Some(batch) = soon(reader.next_batch()).await.unwrap() {
        records.extend(batch.records().unwrap());
    }
    records
}

fn remote(flags: TraceFlags) -> Context {
    let span = SpanContext::new(7.into(), 8.into(), flags, true, "shop=1".parse().unwrap());
    Context::new().with_remote_span_context(span)
}

#[tokio::test]
async fn a_trace_continues_from_the_append_into_the_handler() {
    let (mut node, client) = traced("one").await;
    node.subscription("reading-one", "one").await;
    let producer = client.producer("one").build().await.unwrap();
    let append = producer.append(Record::raw("abc").with_key("k")).with_context(remote(TraceFlags::SAMPLED));
    let id = append.await.unwrap().await.unwrap();
    // The span has ended by the time that the receipt resolves.
    let [send] = &finished("send one")[..] else { panic!("not one span") };

    let consumer = client.consumer("reading-one").start().await.unwrap();
    let handle = consumer.clone();
    let run = consumer.run_records(move |_, _| {
        handle.drain(HANG_TIMEOUT);
        async {
            tokio::task::yield_now().await;
            drop(global::tracer("application").start("work of one"));
            Ok::<_, Error>(())
        }
    });
    soon(run).await.unwrap();
    let [process] = &finished("process one")[..] else { panic!("not one span") };

    assert_eq!((&send.span_kind, &process.span_kind), (&SpanKind::Producer, &SpanKind::Consumer));
    assert_eq!((send.parent_span_id, links(send)), (8.into(), vec![]));
    let sent = send.span_context.span_id();
    assert_eq!((process.parent_span_id, links(process)), (sent, vec![sent]));
    assert_eq!(finished("work of one")[0].parent_span_id, process.span_context.span_id());
    for (span, operation) in [(send, "send"), (process, "process")] {
        let mut expected = json!({
            "messaging.system": "hstreamdb",
            "messaging.operation.name": operation,
            "messaging.operation.type": operation,
            "messaging.destination.name": "one",
            "messaging.destination.partition.id": id.shard_id.to_string(),
            "messaging.message.id": id.to_string(),
            "messaging.message.body.size": "3",
            "messaging.hstreamdb.message.key": "k",
        });
        if operation == "process" {
            expected["messaging.destination.subscription.name"] = "reading-one".into();
            expected["server.address"] = "127.0.0.1".into();
            expected["server.port"] = node.address().port().to_string().into();
        }
        assert_eq!(attributes(span), expected);
        assert_eq!((span.span_context.trace_id(), &span.status), (7.into(), &Status::Unset));
        assert_eq!(span.span_context.trace_state().header(), "shop=1");
        assert_eq!(span.instrumentation_scope.name(), "hstreamdb");
    }
}

#[tokio::test]
async fn every_way_to_append_has_one_span_whose_context_is_in_its_records() {
    let (_node, client) = traced("ways").await;
    let producer = client.producer("ways").build().await.unwrap();
    let two =
        || [Record::raw("a"), Record::raw("b").with_attribute("x", "y")].iter().collect::<RecordBatch>();
    client.append("ways", Record::raw("a")).await.unwrap();
    producer.try_append(Record::raw("a")).unwrap().await.unwrap();
    client.append_batch("ways", two()).await.unwrap();
    producer.append_many(two()).await.unwrap().await.into_result().unwrap();
    let _posted = producer.post(two(), Box::new(drop));

    let spans = wait_for("send ways", 5).await;
    let counts: Value =
        spans.iter().map(|span| attributes(span)["messaging.batch.message_count"].take()).collect();
    assert_eq!(counts, json!([null, null, "2", "2", "2"]));
    let records = stored(&client, "ways").await;
    let parents: Vec<_> = records.iter().map(|record| record.attribute("traceparent").unwrap()).collect();
    assert_eq!(parents, [0, 1, 2, 2, 3, 3, 4, 4].map(|call| traceparent(&spans[call].span_context)));
    assert_eq!((records[7].attribute("x"), records[7].attribute("tracestate")), (Some("y"), None));
}

#[tokio::test]
async fn forwarded_records_keep_their_context_and_a_batch_handler_links_to_each() {
    let (mut node, client) = traced("links").await;
    node.stream("origin", 1).await;
    client.append("origin", Record::raw("a")).await.unwrap();
    let forwarded = Record::from(stored(&client, "origin").await.remove(0));
    let invalid = Record::raw("b").with_attribute("traceparent", "nonsense");
    client.append_batch("links", [&forwarded, &invalid, &forwarded].into_iter().collect()).await.unwrap();

    let consumer = client.consumer("links").start().await.unwrap();
    let handle = consumer.clone();
    let run = consumer.run(move |_, _| {
        handle.drain(HANG_TIMEOUT);
        async { Ok::<_, Error>(()) }
    });
    soon(run).await.unwrap();
    let [origin, send, process] =
        ["send origin", "send links", "process links"].map(|name| finished(name).remove(0));
    assert_eq!(links(&send), [origin.span_context.span_id()]);
    assert_eq!(links(&process), [origin.span_context.span_id(), send.span_context.span_id()]);
    assert_eq!(process.parent_span_id, SpanId::INVALID);
    assert_eq!(attributes(&process)["messaging.batch.message_count"], "3");
}

#[tokio::test]
async fn each_failed_handler_call_has_a_span_with_its_error() {
    let (_node, client) = traced("failing").await;
    for payload in ["not JSON", "{}"] {
        client.append("failing", Record::raw(payload)).await.unwrap();
    }
    let consumer = client.consumer("failing").codec(Serde::<Value>::new()).start().await.unwrap();
    let options = RunOptions::new().retries(3).on_error(FailureAction::Acknowledge);
    let run = consumer.run_records_with(options, |_, context| {
        assert!(context.tries() != 1, "a panic before the future");
        async move {
            assert!(context.tries() != 2, "a panic in the future");
            if context.tries() == 3 { Err("the database is down") } else { Ok(()) }
        }
    });
    let spans = tokio::select! {
        ended = run => panic!("{ended:?}"),
        spans = wait_for("process failing", 5) => spans,
    };
    let types: Value = spans.iter().map(|span| attributes(span)["error.type"].take()).collect();
    assert_eq!(types, json!(["invalid", "panic", "panic", "error", null]));
    assert_eq!(spans[3].status, Status::error("the database is down"));
    assert_eq!(spans[3].events[0].name, "exception");
    assert_eq!(spans[4].status, Status::Unset);
}

#[tokio::test]
async fn a_rejection_fails_the_span_of_its_handler() {
    let (mut node, client) = traced("rejecting").await;
    node.stream("rejected", 1).await;
    let options = SubscriptionOptions::new().dead_letter("rejected", 3);
    client.create_subscription("strict", "rejecting", options).await.unwrap();
    client.append("rejecting", Record::raw("a")).await.unwrap();
    let consumer = client.consumer("strict").await.unwrap();
    let run = consumer.run_records(async |_, context| {
        global::tracer("application").in_span("validation", |_| context.reject("out of stock"))
    });
    let spans = tokio::select! {
        ended = run => panic!("{ended:?}"),
        spans = wait_for("process rejecting", 1) => spans,
    };
    assert_eq!(attributes(&spans[0])["error.type"], "rejected");
    assert_eq!(spans[0].status, Status::error("out of stock"));
    assert_eq!(finished("validation")[0].status, Status::Unset);
}

#[tokio::test]
async fn a_failed_append_has_the_kind_of_its_error() {
    let (_node, client) = traced("deleted").await;
    let producer = client.producer("deleted").build().await.unwrap();
    let one = || [Record::raw("a")].iter().collect::<RecordBatch>();
    client.delete_subscription("deleted", true).await.unwrap();
    client.delete_stream("deleted", Default::default()).await.unwrap();
    producer.append(Record::raw("a")).await.unwrap().await.unwrap_err();
    client.append("deleted", Record::raw("a")).await.unwrap_err();
    client.append_batch("deleted", one()).await.unwrap_err();
    producer.close(HANG_TIMEOUT).await.unwrap();
    producer.append(Record::raw("a")).await.unwrap_err();
    producer.append_many(one()).await.unwrap_err();
    let _posted = producer.post(one(), Box::new(drop));

    let spans = wait_for("send deleted", 6).await;
    let types: Value = spans.iter().map(|span| attributes(span)["error.type"].take()).collect();
    assert_eq!(types, json!(["not_found", "not_found", "not_found", "closed", "closed", "closed"]));
    assert!(spans.iter().all(|span| matches!(span.status, Status::Error { .. })));
}

#[tokio::test]
async fn nothing_is_exported_without_the_option_or_for_an_unsampled_trace() {
    let (node, client) = traced("quiet").await;
    let untraced = node.client().await;
    untraced.append("quiet", Record::raw("a")).with_context(remote(TraceFlags::SAMPLED)).await.unwrap();
    client.append("quiet", Record::raw("b")).with_context(remote(TraceFlags::NOT_SAMPLED)).await.unwrap();
    let records = stored(&client, "quiet").await;
    assert_eq!(records[0].attributes, []);
    assert!(records[1].attribute("traceparent").unwrap().ends_with("-00"));

    let consumer = untraced.consumer("quiet").start().await.unwrap();
    let stop = RunOptions::new().on_error(FailureAction::Stop);
    soon(consumer.run_records_with(stop, |_, _| async { Err::<(), _>("stop") })).await.unwrap_err();
    assert_eq!((finished("send quiet").len(), finished("process quiet").len()), (0, 0));
}
