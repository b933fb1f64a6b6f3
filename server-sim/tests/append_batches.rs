//! Tests of `AppendBatches`, which appends to several shards in one call.

use crate::support::*;
use bytes::Bytes;
use hstreamdb_proto::annotations::{BatchAnnotations, digest};
use hstreamdb_proto::api::BatchedRecord;
use hstreamdb_proto::extension::{
    APPEND_BATCHES, AppendBatchesRequest, AppendBatchesResponse, AppendOutcome, MAX_BATCHES, ShardBatch,
};
use prost::Message as _;
use tonic::{Code, Status, Streaming};

async fn call(node: &TestNode, batches: Vec<ShardBatch>) -> Result<Streaming<AppendBatchesResponse>, Status> {
    node.extension(APPEND_BATCHES, AppendBatchesRequest { batches }).await
}

async fn outcomes(mut answer: Streaming<AppendBatchesResponse>) -> Vec<AppendOutcome> {
    let mut all = Vec::new();
    while let Some(message) = answer.message().await.unwrap() {
        all.extend(message.outcomes);
    }
    all.sort_by_key(|outcome| outcome.batch);
    all
}

fn one(shard_id: u64, sequence: Option<u64>, records: &BatchedRecord) -> ShardBatch {
    let producer_id = sequence.map_or(Bytes::new(), |_| Bytes::from(vec![7; 16]));
    let records = records.encode_to_vec().into();
    ShardBatch { shard_id, records, producer_id, epoch: 0, sequence: sequence.unwrap_or_default() }
}

#[tokio::test]
async fn each_batch_has_an_outcome_of_its_own() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::start(dir.path()).await;
    let shards = create(&mut node.client, "s", 3).await;
    let two = batch(vec![record("", "a"), record("", "b")]);
    let half = ShardBatch { producer_id: vec![7; 3].into(), ..one(shards[2], None, &two) };
    let batches = vec![
        one(shards[0], Some(0), &two),
        one(12345, None, &two),
        one(shards[1], None, &two),
        one(shards[0], Some(0), &two),
        one(shards[2], None, &BatchedRecord::default()),
        half,
    ];
    let all = outcomes(call(&node, batches).await.unwrap()).await;
    let codes: Vec<_> = all.iter().map(|outcome| (outcome.batch, Code::from(outcome.code))).collect();
    let expected =
        [Code::Ok, Code::Unavailable, Code::Ok, Code::Ok, Code::InvalidArgument, Code::InvalidArgument];
    assert_eq!(codes, (0..).zip(expected).collect::<Vec<_>>());
    // Two batches have the same stamp. The one that the server handles second is a duplicate.
    assert_eq!((all[0].batch_id, all[0].records), (all[3].batch_id, 2));
    assert_ne!(all[0].is_repeat, all[3].is_repeat);
    assert!(all[1].message.contains("shard 12345 is not found"), "{}", all[1].message);
    for (shard, outcome) in [(shards[0], &all[0]), (shards[1], &all[2])] {
        let stored = read_all(&mut node.client, shard).await;
        assert_eq!(payloads(&stored), ["a", "b"]);
        assert_eq!(stored[0].record_ids[0].batch_id, outcome.batch_id);
    }
    assert!(read_all(&mut node.client, shards[2]).await.is_empty());
    node.stop().await;
}

#[tokio::test]
async fn batch_waiting_for_its_predecessor_does_not_block_other_shards() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::start(dir.path()).await;
    let shards = create(&mut node.client, "s", 2).await;
    let small = batch(vec![record("", "x")]);
    outcomes(call(&node, vec![one(shards[0], Some(0), &small)]).await.unwrap()).await;
    let ahead = vec![one(shards[0], Some(2), &small), one(shards[1], Some(0), &small)];
    let mut answer = call(&node, ahead).await.unwrap();
    let first = answer.message().await.unwrap().unwrap().outcomes;
    assert_eq!(first.iter().map(|outcome| (outcome.batch, outcome.code)).collect::<Vec<_>>(), [(1, 0)]);
    outcomes(call(&node, vec![one(shards[0], Some(1), &small)]).await.unwrap()).await;
    let rest = outcomes(answer).await;
    assert_eq!(rest.iter().map(|outcome| (outcome.batch, outcome.code)).collect::<Vec<_>>(), [(0, 0)]);
    node.stop().await;
}

#[tokio::test]
async fn call_with_too_many_batches_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::start(dir.path()).await;
    let shard = create(&mut node.client, "s", 1).await[0];
    let small = batch(vec![record("", "x")]);
    let most: Vec<_> = (0..MAX_BATCHES as u64).map(|at| one(shard, Some(at), &small)).collect();
    let all = outcomes(call(&node, most.clone()).await.unwrap()).await;
    assert_eq!(all.iter().filter(|outcome| outcome.code == 0).count(), MAX_BATCHES);
    let more = most.into_iter().chain([one(shard, None, &small)]).collect();
    assert_eq!(call(&node, more).await.unwrap_err().code(), Code::InvalidArgument);
    assert_eq!(read_all(&mut node.client, shard).await.len(), MAX_BATCHES);
    node.stop().await;
}

#[tokio::test]
async fn annotations_are_refused_by_a_call_that_would_not_check_them() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::start(dir.path()).await;
    let shard_id = create(&mut node.client, "s", 1).await[0];
    let mut records = batch(vec![record("", "a")]).encode_to_vec();
    BatchAnnotations { key_digests: digest("", "a").to_vec().into(), due_ms: vec![] }
        .encode_raw(&mut records);
    let batches = vec![ShardBatch { shard_id, records: records.into(), ..Default::default() }];
    let all = outcomes(call(&node, batches).await.unwrap()).await;
    assert!(all[0].message.contains("needs the call AppendAnnotated"), "{all:?}");
    node.stop().await;
}
