//! Tests that a producer reports the failed appends that the program has not seen, and no others.

use crate::node_under_test::{TestNode, connect_to, soon};
use hstream_testkit::{HANG_TIMEOUT, simulated_test};
use hstreamdb::{
    DeleteStreamOptions, ErrorKind, Producer, Record, RecordBatch,
    bindings::{close_unlogged, unseen_failures},
};

/// Set in the child process: the server's URL.
const PROGRAM_URL: &str = "HSTREAM_TEST_UNSEEN_URL";

/// Three records, of which the second is too large.
fn with_oversized() -> RecordBatch {
    RecordBatch::from_iter(&[Record::raw("a"), Record::raw(vec![b'x'; 2_000_000]), Record::raw("c")])
}

/// Closes the producer, and returns the number of failed records and the summary of the unseen ones.
async fn close(producer: &Producer) -> (u64, Option<hstreamdb::Error>) {
    (close_unlogged(producer, HANG_TIMEOUT).await.failed, unseen_failures(producer).take())
}

#[simulated_test]
async fn receipts_callbacks_and_flushes_show_a_failure() {
    let mut node = TestNode::start().await;
    node.stream("s", 1).await;
    let client = node.client().await;
    let producer = client.producer("s").build().await.unwrap();
    drop(producer.append_many(with_oversized()).await.unwrap());
    producer.flush().await.unwrap_err();
    drop(producer.append_many(with_oversized()).await.unwrap());
    producer.flush_key("").await.unwrap_err();
    producer.append_many(with_oversized()).await.unwrap().await.into_result().unwrap_err();
    producer.post(with_oversized(), Box::new(drop));
    let (failed, unseen) = close(&producer).await;
    assert!(failed == 4 && unseen.is_none(), "{failed} {unseen:?}");

    let observed = client.producer("s").on_batch(|_| {}).build().await.unwrap();
    let unobserved = client.producer("s").build().await.unwrap();
    client.delete_stream("s", DeleteStreamOptions::new()).await.unwrap();
    drop(observed.append(Record::raw("a")).await.unwrap());
    drop(observed.append_many(with_oversized().with_tag(1)).await.unwrap());
    let (failed, unseen) = close(&observed).await;
    assert!(failed == 4 && unseen.is_none(), "{failed} {unseen:?}");

    let mut receipts: Vec<_> = (0..100).map(|_| unobserved.try_append(Record::raw("a")).unwrap()).collect();
    soon(receipts.remove(0)).await.unwrap_err();
    let (failed, unseen) = close(&unobserved).await;
    let unseen = unseen.unwrap();
    assert_eq!((failed, unseen.kind()), (100, ErrorKind::NotFound));
    assert!(unseen.message().starts_with("99 records failed"), "{unseen}");
}

/// Ignores one failure in each way of ending a producer.
async fn program(url: &str) {
    let client = connect_to(url).await.unwrap();
    let mut producers = Vec::new();
    for stream in ["closed", "dropped", "left-open"] {
        let producer = client.producer(stream).build().await.unwrap();
        drop(producer.append_many(with_oversized()).await.unwrap());
        producers.push(producer);
    }
    producers[0].close(HANG_TIMEOUT).await.unwrap();
    drop(producers.remove(1));
    client.close(HANG_TIMEOUT).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_close_and_a_drop_log_an_unseen_failure_once() {
    if let Ok(url) = std::env::var(PROGRAM_URL) {
        return program(&url).await;
    }
    let mut node = TestNode::start().await;
    for stream in ["closed", "dropped", "left-open"] {
        node.stream(stream, 1).await;
    }
    let mut child = std::process::Command::new(std::env::current_exe().unwrap());
    child.args(["--exact", "unseen_failures::a_close_and_a_drop_log_an_unseen_failure_once"]);
    child.env(PROGRAM_URL, format!("hstream://{}", node.address()));
    let output = tokio::task::spawn_blocking(move || child.output()).await.unwrap().unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{stderr}");
    for stream in ["closed", "dropped", "left-open"] {
        let is_report = |line: &&str| line.contains(stream) && line.contains("1 record failed");
        assert_eq!(stderr.lines().filter(is_report).count(), 1, "{stream}: {stderr}");
    }
}
