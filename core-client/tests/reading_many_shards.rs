//! Tests that multiplexed reads of many shards behave like one call per shard.

use crate::members::{Member, Script};
use crate::node_under_test::{connect_to, soon};
use hstream_testkit::{Ending, simulated_test};
use hstreamdb::{Client, DeleteStreamOptions, ErrorKind, Reader, RecordBatch, StreamOptions};
use std::collections::HashSet;

const SHARDS: u32 = 300;
const RECORDS: usize = 2000;

/// Appends records of many keys.
async fn append(client: &Client, round: usize) {
    let producer = soon(client.producer("s").build()).await.unwrap();
    let mut batch = RecordBatch::default();
    (0..RECORDS).for_each(|key| batch.push(&key.to_string(), format!("{round} {key}").as_bytes()));
    soon(soon(producer.append_many(batch)).await.unwrap()).await.into_result().unwrap();
}

/// Checks that the reader returns exactly the records of this round.
async fn check(reader: &Reader, round: usize) {
    let mut missing: HashSet<String> = (0..RECORDS).map(|key| format!("{round} {key}")).collect();
    while !missing.is_empty() {
        for record in soon(reader.next_batch()).await.unwrap().unwrap().decoded().unwrap().iter() {
            let text = std::str::from_utf8(&record.payload).unwrap();
            assert!(missing.remove(text), "{text:?} came twice, or too early");
        }
    }
}

async fn start(script: &Script) -> (Member, Client) {
    let member = Member::start(1, script).await;
    // Otherwise calls would bypass the gateway that counts them.
    script.running(&[&member]);
    script.owner(&member);
    let client = soon(connect_to(&format!("hstream://{}", member.address()))).await.unwrap();
    soon(client.create_stream("s", StreamOptions::new().shard_count(SHARDS))).await.unwrap();
    (member, client)
}

#[simulated_test]
async fn reader_resumes_all_shards_after_a_lost_connection() {
    let (member, client) = start(&Script::default()).await;
    append(&client, 0).await;
    let reader = soon(client.stream_reader("s").open()).await.unwrap();
    check(&reader, 0).await;
    let calls = member.calls("ReadShards");
    assert!((1..100).contains(&calls), "{calls} calls for {SHARDS} shards");
    for round in 1..4 {
        member.link.cut(Ending::Close);
        append(&client, round).await;
        check(&reader, round).await;
    }
    assert_eq!(member.calls("ReadShardStream"), 0);
}

#[simulated_test]
async fn reader_of_a_deleted_stream_fails_with_not_found() {
    let (_member, client) = start(&Script::default()).await;
    append(&client, 0).await;
    let reader = soon(client.stream_reader("s").open()).await.unwrap();
    check(&reader, 0).await;
    soon(client.delete_stream("s", DeleteStreamOptions::new().force(true))).await.unwrap();
    let error = soon(reader.next_batch()).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::NotFound, "{error}");
}

#[simulated_test]
async fn reader_falls_back_to_one_call_per_shard() {
    let script = Script::default();
    script.known_calls_only();
    let (member, client) = start(&script).await;
    let reader = soon(client.stream_reader("s").open()).await.unwrap();
    append(&client, 0).await;
    check(&reader, 0).await;
    assert_eq!(member.calls("ReadShardStream"), u64::from(SHARDS));
    assert_eq!(client.metrics().get("reader_reconnects"), Some(0));
}
