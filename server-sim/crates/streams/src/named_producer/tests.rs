//! Tests of named producers on the embedded store.

use super::*;
use bytes::Bytes;
use hstream_store::disk::LocalDisk;
use hstream_store::embedded::{EmbeddedOptions, EmbeddedStore};
use hstream_store::{NewBatch, ShardSpec};
use std::collections::HashSet;
use std::path::Path;

const STREAM: u64 = 9;
const SHARDS: [ShardId; 2] = [1, 2];

fn in_days<const DAYS: u64>() -> u64 {
    now_ms() + DAYS * 86_400_000
}

/// Opens the store with the clock, for a stream that has room for two names.
async fn start(path: &Path, clock: fn() -> u64) -> (EmbeddedStore, NamedProducers) {
    let options = EmbeddedOptions { clock: Arc::new(clock), ..EmbeddedOptions::default() };
    let store = EmbeddedStore::open(Arc::new(LocalDisk::open(path).unwrap()), options).await.unwrap();
    if store.log().shards().is_empty() {
        let specs = SHARDS.map(|shard| ShardSpec { shard, retention_secs: 0, replicas: 1 });
        store.log().create_shards(&specs).await.unwrap();
    }
    let producers = NamedProducers { max_names: 2, clock, ..NamedProducers::new(store.log(), store.meta()) };
    (store, producers)
}

async fn open(producers: &NamedProducers, name: &str) -> Result<Instance> {
    producers.open(STREAM, &SHARDS, name, rand::random()).await
}

/// Appends the instance's first batch in a shard, which ends with the sequence number `last`.
async fn append(producers: &NamedProducers, instance: &Instance, shard: ShardId, last: u64) -> Result<()> {
    let stamp = ProducerStamp { id: instance.id | u128::from(last), epoch: instance.epoch, sequence: 0 };
    producers.admit(shard, &stamp, || Ok(STREAM)).await?;
    let batch = NewBatch { bytes: Bytes::from_static(b"batch"), records: 1, producer: Some(stamp) };
    Ok(producers.log.append(shard, batch).await.map(drop)?)
}

#[tokio::test]
async fn an_earlier_instance_stays_fenced_after_a_restart_of_the_store() {
    let dir = tempfile::tempdir().unwrap();
    let (store, producers) = start(dir.path(), now_ms).await;
    let earlier = open(&producers, "job").await.unwrap();
    append(&producers, &earlier, 1, 0).await.unwrap();
    let later = open(&producers, "job").await.unwrap();
    assert_eq!(later.shards, [(1, Some(0)), (2, None)]);
    store.close().await;
    drop((store, producers));

    let (_store, producers) = start(dir.path(), now_ms).await;
    assert_eq!(append(&producers, &earlier, 2, 5).await.unwrap_err().class(), Some(Class::ProducerFenced));
    append(&producers, &later, 2, 7).await.unwrap();
    assert_eq!(open(&producers, "job").await.unwrap().shards, [(1, Some(0)), (2, Some(7))]);
}

#[tokio::test]
async fn a_repeated_open_does_not_fence_its_own_instance() {
    let dir = tempfile::tempdir().unwrap();
    let (_store, producers) = start(dir.path(), now_ms).await;
    let first = producers.open(STREAM, &SHARDS, "job", 77).await.unwrap();
    assert_eq!(producers.open(STREAM, &SHARDS, "job", 77).await.unwrap(), first);
    append(&producers, &first, 1, 3).await.unwrap();
}

#[tokio::test]
async fn a_name_expires_only_if_it_is_idle_and_its_slot_is_needed() {
    let dir = tempfile::tempdir().unwrap();
    let (store, producers) = start(dir.path(), now_ms).await;
    let (busy, idle) = (open(&producers, "busy").await.unwrap(), open(&producers, "idle").await.unwrap());
    append(&producers, &idle, 1, 500).await.unwrap();
    store.close().await;
    drop((store, producers));

    let (store, producers) = start(dir.path(), in_days::<6>).await;
    append(&producers, &busy, 2, 8).await.unwrap();
    let full = open(&producers, "new").await.unwrap_err();
    assert!(full.to_string().contains("2 producer names that were used in the last 7 days"), "{full}");
    store.close().await;
    drop((store, producers));

    let (_store, producers) = start(dir.path(), in_days::<8>).await;
    let new = open(&producers, "new").await.unwrap();
    assert_eq!((new.id, &new.shards[..]), (idle.id, &[(1, None), (2, None)][..]));
    assert_eq!(append(&producers, &idle, 2, 501).await.unwrap_err().class(), Some(Class::ProducerFenced));
    assert_eq!(open(&producers, "idle").await.unwrap_err().class(), Some(Class::ProducerExpired));
    append(&producers, &new, 1, 3).await.unwrap();
    assert_eq!(open(&producers, "new").await.unwrap().shards, [(1, Some(3)), (2, None)]);
    assert_eq!(open(&producers, "busy").await.unwrap().shards, [(1, None), (2, Some(8))]);
}

#[tokio::test]
async fn names_that_open_concurrently_on_two_nodes_get_their_own_slots() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = start(dir.path(), now_ms).await;
    let nodes = [(); 2].map(|()| NamedProducers::new(store.log(), store.meta()));
    let names: Vec<String> = (0..20).map(|number| format!("job-{number}")).collect();
    let opens = names.iter().zip(nodes.iter().cycle()).map(|(name, node)| open(node, name));
    let instances = futures::future::try_join_all(opens).await.unwrap();
    assert_eq!(instances.iter().map(|instance| instance.id).collect::<HashSet<_>>().len(), names.len());
}

#[tokio::test]
async fn invalid_names_and_unknown_instances_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let (_store, producers) = start(dir.path(), now_ms).await;
    for name in ["", "a\nb", &"x".repeat(129)] {
        assert_eq!(open(&producers, name).await.unwrap_err().to_wire().0, Code::InvalidArgument, "{name:?}");
    }
    let unknown = Instance { id: id_of(0), epoch: 1, shards: Vec::new() };
    assert_eq!(append(&producers, &unknown, 1, 0).await.unwrap_err().class(), Some(Class::ProducerExpired));
    let known = open(&producers, "job").await.unwrap();
    append(&producers, &known, 1, 0).await.unwrap();
    let invented = Instance { epoch: u32::MAX, ..known };
    assert_eq!(append(&producers, &invented, 1, 1).await.unwrap_err().class(), Some(Class::ProducerExpired));
    assert_eq!(open(&producers, "job").await.unwrap().shards, [(1, Some(0)), (2, None)]);
}

async fn listed(producers: &NamedProducers) -> Vec<(String, Option<u64>)> {
    let names = producers.list(STREAM, &SHARDS).await.unwrap();
    names.into_iter().map(|name| (name.name, name.last_sequence)).collect()
}

#[tokio::test]
async fn a_deleted_name_is_fenced_frees_its_slot_and_starts_again_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let (store, producers) = start(dir.path(), now_ms).await;
    let (job, other) = (open(&producers, "job").await.unwrap(), open(&producers, "a").await.unwrap());
    append(&producers, &job, 1, u64::MAX).await.unwrap();
    append(&producers, &other, 1, 9).await.unwrap();
    append(&producers, &other, 2, 4).await.unwrap();
    assert_eq!(listed(&producers).await, [("a".into(), Some(9)), ("job".into(), Some(u64::MAX))]);

    producers.delete(STREAM, &SHARDS, "job").await.unwrap();
    assert_eq!(append(&producers, &job, 2, 1).await.unwrap_err().class(), Some(Class::ProducerFenced));
    let again = producers.delete(STREAM, &SHARDS, "job").await.unwrap_err();
    assert_eq!(again.class(), Some(Class::ProducerNameNotFound));
    assert_eq!(producers.delete(STREAM, &SHARDS, "").await.unwrap_err().to_wire().0, Code::InvalidArgument);
    store.close().await;
    drop((store, producers));

    let (_store, producers) = start(dir.path(), now_ms).await;
    assert_eq!(listed(&producers).await, [("a".into(), Some(9))]);
    assert_eq!(append(&producers, &job, 2, 1).await.unwrap_err().class(), Some(Class::ProducerFenced));
    let new = open(&producers, "job").await.unwrap();
    assert_eq!((new.id, &new.shards[..]), (job.id, &[(1, None), (2, None)][..]));
    assert_eq!(listed(&producers).await, [("a".into(), Some(9)), ("job".into(), None)]);
    append(&producers, &new, 1, 0).await.unwrap();
    assert_eq!(open(&producers, "job").await.unwrap().shards, [(1, Some(0)), (2, None)]);
}

#[tokio::test]
async fn deleting_an_expired_name_makes_it_usable_again() {
    let dir = tempfile::tempdir().unwrap();
    let (store, producers) = start(dir.path(), now_ms).await;
    let idle = open(&producers, "idle").await.unwrap();
    append(&producers, &idle, 1, 500).await.unwrap();
    let later = NamedProducers {
        max_names: 1,
        clock: in_days::<8>,
        ..NamedProducers::new(store.log(), store.meta())
    };
    open(&later, "new").await.unwrap();
    assert_eq!(open(&later, "idle").await.unwrap_err().class(), Some(Class::ProducerExpired));
    for name in ["idle", "new"] {
        later.delete(STREAM, &SHARDS, name).await.unwrap();
    }
    assert_eq!(open(&later, "idle").await.unwrap().shards, [(1, None), (2, None)]);
}

#[tokio::test]
async fn an_instance_that_opens_during_a_deletion_is_fenced_or_starts_from_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let (store, producers) = start(dir.path(), now_ms).await;
    let other_node = NamedProducers::new(store.log(), store.meta());
    for yields in 0..20 {
        append(&producers, &open(&producers, "job").await.unwrap(), 1, 70).await.unwrap();
        let late_open = async {
            for _ in 0..yields {
                producers.meta.put("delay", Bytes::new(), Expect::Any).await.unwrap();
            }
            open(&other_node, "job").await
        };
        let (deleted, opened) = tokio::join!(producers.delete(STREAM, &SHARDS, "job"), late_open);
        deleted.unwrap();
        match opened {
            Ok(opened) if opened.shards == [(1, None), (2, None)] => {}
            Ok(opened) => {
                assert_eq!(
                    append(&other_node, &opened, 2, 71).await.unwrap_err().class(),
                    Some(Class::ProducerFenced)
                );
            }
            Err(error) => assert_eq!(error.class(), Some(Class::ProducerFenced)),
        }
    }
}
