//! Retries, rejected records and failed runs.

use super::{
    receiver::{Post, Receiver, answer},
    sink, users, with_states,
};
use crate::support::{Setup, state};
use axum::{body::Body, response::Response};
use serde_json::{Value, json};
use std::{convert::Infallible, time::Duration};

/// Returns a sink whose runtime has an error stream.
fn skipping(url: &str, more: Value) -> Setup {
    let mut setup = sink(url, more);
    setup.notes_rejected = true;
    setup
}

/// Answers `status` to every request that has the record 1.
fn refusing(status: u16) -> Receiver {
    Receiver::with_status(move |post: &Post| if post.text().contains(r#""n":1"#) { status } else { 200 })
}

#[test]
fn retries_keep_the_key_and_wait_for_retry_after() {
    let receiver = Receiver::start(async |post| match post.number {
        0 => Response::builder().status(503).header("retry-after", "1").body(Body::empty()).unwrap(),
        1 => answer(429),
        _ => answer(200),
    });
    let outcome = sink(&receiver.url(), json!({})).write_all(&users(), &with_states(0..2));
    let posts = receiver.posts();
    let keys: Vec<&str> = posts.iter().map(|post| post.header("idempotency-key")).collect();
    assert_eq!(keys, ["7-1-0", "7-1-0", "7-1-0", "7-1-1"]);
    assert!(posts[1].at - posts[0].at >= Duration::from_secs(1));
    let waits = "answered 503 Service Unavailable to the record 7-1-0; attempt 1 of 15, the next is in 1.0 s, as Retry-After";
    assert!(outcome.text.contains(waits), "{}", outcome.text);
    let reported =
        outcome.messages.iter().filter_map(|one| one["log"]["hstream"]["failed_attempts"].as_u64());
    assert_eq!(reported.collect::<Vec<_>>(), [1, 2, 0]);
    assert_eq!(outcome.states(), [state(0), state(1)]);
}

#[test]
fn missing_answer_times_out_and_is_retried() {
    let receiver = Receiver::start(async |post| match post.number {
        0 => std::future::pending().await,
        _ => answer(200),
    });
    let outcome = sink(&receiver.url(), json!({"timeout": "1s"})).write_all(&users(), &with_states(0..1));
    assert!(outcome.text.contains("timed out") && !outcome.text.contains("T0KEN"), "{}", outcome.text);
    assert_eq!(outcome.states(), [state(0)]);
}

#[test]
fn failing_record_is_skipped_only_with_an_error_stream() {
    for (status, attempts, kind) in [(422, 1, "config_error"), (500, 3, "transient_error")] {
        let (receiver, settings) = (refusing(status), json!({"max_attempts": 3}));
        let outcome = sink(&receiver.url(), settings.clone()).write(&users(), &with_states(0..3));
        assert!(outcome.failure().0.contains("error_stream"), "{}", outcome.text);
        assert_eq!((outcome.failure().1, receiver.posts().len()), (kind, 1 + attempts));
        assert_eq!(outcome.states(), [state(0)]);

        let outcome = skipping(&receiver.url(), settings).write_all(&users(), &with_states(0..3));
        assert_eq!(outcome.rejected(), ["7-1-1"]);
        assert!(outcome.text.find("REJECTED") < outcome.text.find(&state(1)), "{}", outcome.text);
        assert_eq!(outcome.states().len(), 3);
    }
}

#[test]
fn refused_batch_is_split_and_the_other_records_keep_their_order() {
    let receiver = refusing(400);
    let setup = skipping(&receiver.url(), json!({"batch_size": 8, "batch_wait": "1m"}));
    assert_eq!(setup.write_all(&users(), &with_states(0..8)).rejected(), ["7-1-1"]);
    let accepted = receiver.bodies().into_iter().filter(|body| !body.contains(r#""n":1"#));
    let records = accepted.flat_map(|body| serde_json::from_str::<Vec<Value>>(&body).unwrap());
    assert_eq!(records.map(|record| record["n"].clone()).collect::<Vec<_>>(), [0, 2, 3, 4, 5, 6, 7]);
}

#[test]
fn wrong_address_or_credentials_reject_no_record_and_reveal_no_secret() {
    let elsewhere = Receiver::with_status(|_| 200);
    for status in [301, 307, 401, 403, 404] {
        let location = elsewhere.url();
        let receiver = Receiver::start(move |post| {
            let text = format!("cannot POST {} with {}", post.uri, post.header("x-key"));
            std::future::ready(
                Response::builder().status(status).header("location", &location).body(text.into()).unwrap(),
            )
        });
        let setup = skipping(&receiver.url(), json!({"headers": {"x-key": "T0KEN"}}));
        let outcome = setup.write(&users(), &with_states(0..3));
        let (message, kind) = outcome.failure();
        assert!(
            message.contains("cannot POST /hooks/*** with ***") && !outcome.text.contains("T0KEN"),
            "{message}"
        );
        assert_eq!((kind, outcome.messages.len(), receiver.posts().len()), ("config_error", 1, 1));
    }
    assert_eq!(elsewhere.posts().len(), 0);
}

#[test]
fn unreachable_receiver_rejects_no_record() {
    // A socket that is bound and does not listen refuses connections.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let setup = skipping(
        &format!("http://u:T0KEN@{}/T0KEN", socket.local_addr().unwrap()),
        json!({"max_attempts": 2}),
    );
    assert!(setup.check().unwrap().starts_with("cannot connect to http://127.0.0.1:"));
    let outcome = setup.write(&users(), &with_states(0..2));
    assert_eq!(
        (outcome.failure().1, outcome.rejected().len(), outcome.states().len()),
        ("transient_error", 0, 0)
    );
    assert!(!outcome.text.contains("T0KEN"), "{}", outcome.text);
}

#[test]
fn receiver_that_refuses_everything_does_not_drain_the_stream() {
    let receiver = Receiver::with_status(|post| if post.number == 2 { 200 } else { 400 });
    let outcome = skipping(&receiver.url(), json!({"max_rejections": 2})).write(&users(), &with_states(0..9));
    assert!(outcome.failure().0.contains("max_rejections"), "{}", outcome.text);
    assert_eq!(outcome.rejected(), ["7-1-0", "7-1-1", "7-1-3", "7-1-4"]);
}

#[test]
fn endless_response_is_not_read_to_its_end() {
    let receiver = Receiver::start(async |_| {
        Response::new(Body::from_stream(futures::stream::repeat(Ok::<_, Infallible>(&[b'x'; 4096][..]))))
    });
    let setup = sink(&receiver.url(), json!({}));
    assert_eq!(setup.write_all(&users(), &with_states(0..2)).states().len(), 2);
}
