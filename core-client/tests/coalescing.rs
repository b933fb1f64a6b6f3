//! Tests that coalesced batches behave like batches sent in separate calls.

use crate::members::{Member, Script};
use crate::node_under_test::{connect_to, soon};
use hstream_testkit::simulated_test;
use hstreamdb::{Client, Offset, RecordBatch, RecordId, StreamOptions};
use std::collections::HashMap;

const SHARDS: u32 = 200;
const KEYS: usize = 1000;

/// Appends records with many keys in several rounds. Checks that each is stored exactly once, in order, under its
/// reported id.
async fn append_and_check(member: &Member, script: &Script, shards: u32) -> Client {
    // Otherwise calls would bypass the gateway that counts them.
    script.running(&[member]);
    script.owner(member);
    let client = soon(connect_to(&format!("hstream://{}", member.address()))).await.unwrap();
    soon(client.create_stream("s", StreamOptions::new().shard_count(shards))).await.unwrap();
    let producer = soon(client.producer("s").build()).await.unwrap();
    let mut reported: HashMap<RecordId, String> = HashMap::new();
    for round in 0..5 {
        let mut batch = RecordBatch::with_capacity(KEYS, 0);
        let payloads: Vec<String> = (0..KEYS).map(|key| format!("{key} {round}")).collect();
        payloads.iter().enumerate().for_each(|(key, text)| batch.push(&key.to_string(), text.as_bytes()));
        let receipt = soon(producer.append_many(batch)).await.unwrap();
        reported.extend(soon(receipt).await.into_result().unwrap().into_iter().zip(payloads));
    }
    assert_eq!(reported.len(), 5 * KEYS);
    let reader = soon(client.stream_reader("s").until(Offset::Latest).open()).await.unwrap();
    let mut rounds: HashMap<String, Vec<String>> = HashMap::new();
    while let Some(batch) = soon(reader.next_batch()).await.unwrap() {
        for record in batch.decoded().unwrap().iter() {
            let text = String::from_utf8(record.payload.to_vec()).unwrap();
            assert_eq!(reported.remove(&record.id).as_ref(), Some(&text));
            let (key, round) = text.split_once(' ').unwrap();
            rounds.entry(key.to_owned()).or_default().push(round.to_owned());
        }
    }
    assert!(reported.is_empty(), "{} records are missing", reported.len());
    assert!(rounds.values().all(|rounds| rounds == &["0", "1", "2", "3", "4"]));
    client
}

#[simulated_test]
async fn batches_of_many_shards_share_calls() {
    let script = Script::default();
    let member = Member::start(1, &script).await;
    let client = append_and_check(&member, &script, SHARDS).await;
    let batches = client.metrics().get("append_batches").unwrap();
    let (alone, together) = (member.calls("Append"), member.calls("AppendBatches"));
    assert!(
        together > 0 && alone + together < batches / 2,
        "{batches} batches in {alone} + {together} calls"
    );
}

#[simulated_test]
async fn coalescing_falls_back_to_single_appends() {
    let script = Script::default();
    script.known_calls_only();
    let member = Member::start(1, &script).await;
    // With one call per batch, many shards would cause timeouts on a busy machine.
    let client = append_and_check(&member, &script, 20).await;
    assert_eq!(member.calls("Append"), client.metrics().get("append_batches").unwrap());
    assert_eq!(client.metrics().get("append_retries"), Some(0));
}
