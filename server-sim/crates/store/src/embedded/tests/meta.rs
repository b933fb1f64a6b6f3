//! Tests of the metadata store: versions, durability and corruption.

use super::*;
use crate::{Expect, Guard, MetaChange, MetaStore, WatchEvent};

fn value(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

async fn value_of(meta: &Arc<dyn MetaStore>, key: &str) -> Option<Bytes> {
    meta.get(key).await.unwrap().map(|found| found.value)
}

#[tokio::test]
async fn a_write_happens_only_if_its_expectation_holds() {
    let store = open(&FaultDisk::new()).await;
    let meta = store.meta();
    let conflict = Err(StoreError::Conflict { key: "k".into() });
    let first = meta.put("k", value("a"), Expect::Absent).await.unwrap();
    assert_eq!(meta.put("k", value("b"), Expect::Absent).await, conflict);
    let second = meta.put("k", value("b"), Expect::Version(first)).await.unwrap();
    assert!(second > first);
    assert_eq!(meta.put("k", value("c"), Expect::Version(first)).await, conflict);
    assert_eq!(meta.delete("k", Expect::Version(first)).await, conflict.map(|_| ()));
    assert_eq!(value_of(&meta, "k").await, Some(value("b")));
    meta.delete("k", Expect::Version(second)).await.unwrap();
    meta.delete("k", Expect::Any).await.unwrap();
    // A recreated key never reuses a version.
    assert!(meta.put("k", value("d"), Expect::Absent).await.unwrap() > second);
}

#[tokio::test]
async fn keys_are_listed_by_prefix_in_order() {
    let store = open(&FaultDisk::new()).await;
    let meta = store.meta();
    let keys = ["b/2", "a/1", "b/1", "b0", "c"];
    meta.put_many(keys.iter().map(|key| ((*key).to_owned(), value(key))).collect(), None).await.unwrap();
    let listed: Vec<String> = meta.list("b/").await.unwrap().into_iter().map(|(key, _)| key).collect();
    assert_eq!(listed, ["b/1", "b/2"]);
    assert_eq!(meta.list("").await.unwrap().len(), 5);
}

#[tokio::test]
async fn changes_survive_a_power_loss_once_they_are_answered() {
    let disk = FaultDisk::new();
    let store = open(&disk).await;
    let meta = store.meta();
    for n in 0..20 {
        meta.put(&format!("key/{n}"), value(&n.to_string()), Expect::Absent).await.unwrap();
    }
    meta.delete("key/7", Expect::Any).await.unwrap();
    let store = open(&disk.crash()).await;
    let meta = store.meta();
    assert_eq!(meta.list("key/").await.unwrap().len(), 19);
    assert_eq!(value_of(&meta, "key/19").await, Some(value("19")));
    assert_eq!(value_of(&meta, "key/7").await, None);
}

#[tokio::test]
async fn changes_made_together_share_a_sync() {
    let disk = FaultDisk::new();
    let store = open(&disk).await;
    let meta = store.meta();
    let before = disk.syncs();
    disk.hold_syncs();
    let mut puts = Vec::new();
    for n in 0..200 {
        let meta = Arc::clone(&meta);
        let mut put = Box::pin(async move { meta.put(&format!("key/{n}"), value("v"), Expect::Any).await });
        // Yield to reset the cooperative budget, so that one poll enqueues the write.
        tokio::task::yield_now().await;
        assert!(futures::poll!(&mut put).is_pending());
        puts.push(put);
    }
    disk.release_syncs();
    for version in futures::future::join_all(puts).await {
        version.unwrap();
    }
    assert!(disk.syncs() - before < 20, "{} syncs", disk.syncs() - before);
}

#[tokio::test]
async fn after_a_failed_sync_changes_are_refused() {
    let disk = FaultDisk::new();
    let store = open(&disk).await;
    let meta = store.meta();
    meta.put("k", value("a"), Expect::Any).await.unwrap();
    disk.fail_sync(0);
    assert!(matches!(meta.put("k", value("b"), Expect::Any).await, Err(StoreError::Poisoned(_))));
    assert!(matches!(meta.put("k", value("c"), Expect::Any).await, Err(StoreError::Poisoned(_))));
    let store = open(&disk.crash()).await;
    assert_eq!(value_of(&store.meta(), "k").await, Some(value("a")));
}

#[tokio::test]
async fn a_full_disk_refuses_changes_until_it_has_room_again() {
    let (mut refused, mut stored) = (0, 0);
    // Try a full disk at each write, with none, part or all of it written.
    for (n, bytes) in (0..12).flat_map(|n| [(n, 0), (n, 1000), (n, usize::MAX)]) {
        let disk = FaultDisk::new();
        let store = open(&disk).await;
        let meta = store.meta();
        let before = meta.put("k", value("a"), Expect::Any).await.unwrap();
        let mut watch = meta.watch("");
        disk.fail_write_as_full(n, bytes);
        let kept = match meta.put("k", value("b"), Expect::Version(before)).await {
            Ok(version) => {
                stored += 1;
                assert_eq!(watch.try_next(), change("k", Some("b"), version));
                "b"
            }
            Err(StoreError::DiskFull(_)) => {
                refused += 1;
                "a"
            }
            Err(error) => panic!("{error}"),
        };
        assert_eq!(watch.try_next(), None);
        assert_eq!(value_of(&meta, "k").await, Some(value(kept)), "write {n}, {bytes} bytes");
        disk.fail_write_as_full(u64::MAX / 2, 0);
        meta.put("l", value("c"), Expect::Absent).await.unwrap();
        let meta = open(&disk.crash()).await.meta();
        assert_eq!(
            (value_of(&meta, "k").await, value_of(&meta, "l").await),
            (Some(value(kept)), Some(value("c")))
        );
    }
    assert!(refused > 0 && stored > 0, "{refused} refused, {stored} stored");
}

#[tokio::test]
async fn damaged_values_are_never_served() {
    let disk = FaultDisk::new();
    let store = open(&disk).await;
    store.meta().put("streams/s", value("precious text"), Expect::Any).await.unwrap();
    store.close().await;
    let content = disk.content("meta.redb").unwrap();
    let mut damages = 0;
    for (at, _) in content.windows(8).enumerate().filter(|(_, window)| *window == b"precious") {
        let mut damaged = content.clone();
        damaged[at + 2] ^= 4;
        let copy = disk.copy();
        copy.replace("meta.redb", damaged);
        damages += 1;
        match open_with(&copy, options()).await {
            Err(StoreError::Corrupt(_)) => {}
            Err(error) => panic!("{error}"),
            Ok(store) => match store.meta().get("streams/s").await {
                Err(StoreError::Corrupt(_)) => {}
                // The damage hit an old copy of the page.
                Ok(Some(found)) => assert_eq!(found.value, value("precious text")),
                other => panic!("{other:?}"),
            },
        }
    }
    assert!(damages > 0);
}

fn change(key: &str, text: Option<&str>, version: u64) -> Option<WatchEvent> {
    Some(WatchEvent::Change(MetaChange { key: key.into(), value: text.map(value), version }))
}

#[tokio::test]
async fn a_watch_shows_the_changes_of_its_prefix_in_order_and_with_their_versions() {
    let store = open(&FaultDisk::new()).await;
    let meta = store.meta();
    meta.put("a/1", value("before"), Expect::Any).await.unwrap();
    let mut watch = meta.watch("a/");
    let mut others = meta.watch("b");
    let first = meta.put("a/1", value("x"), Expect::Any).await.unwrap();
    let b = meta.put("b", value("y"), Expect::Any).await.unwrap();
    meta.delete("a/1", Expect::Version(first)).await.unwrap();
    meta.delete("a/absent", Expect::Any).await.unwrap();
    let last = meta.put("a/1", value("z"), Expect::Absent).await.unwrap();
    assert_eq!(watch.try_next(), change("a/1", Some("x"), first));
    let Some(WatchEvent::Change(deleted)) = watch.try_next() else { panic!("no deletion") };
    assert_eq!((deleted.key.as_str(), &deleted.value), ("a/1", &None));
    assert!(first < deleted.version && deleted.version < last, "{deleted:?}");
    assert_eq!(watch.next().await, change("a/1", Some("z"), last));
    assert_eq!(watch.try_next(), None);
    assert_eq!(others.try_next(), change("b", Some("y"), b));
    assert_eq!(others.try_next(), None);
    // A watch reports the same versions as a read.
    assert_eq!(meta.get("a/1").await.unwrap().unwrap().version, last);
}

#[tokio::test]
async fn a_change_is_in_every_watch_before_its_write_is_answered() {
    let store = open(&FaultDisk::new()).await;
    let meta = store.meta();
    let mut watches = [meta.watch("k/"), meta.watch("k/"), meta.watch("")];
    assert!(meta.settle().await.unwrap());
    for n in 0..50 {
        // Write from another task, so that only the engine provides the ordering.
        let writer = Arc::clone(&meta);
        let key = format!("k/{n}");
        tokio::spawn(async move { writer.put(&key, value("v"), Expect::Absent).await })
            .await
            .unwrap()
            .unwrap();
        for watch in &mut watches {
            assert!(watch.has_pending());
            assert!(
                matches!(watch.try_next(), Some(WatchEvent::Change(change)) if change.key == format!("k/{n}"))
            );
            assert_eq!(watch.try_next(), None);
            assert!(!watch.has_pending());
        }
    }
}

#[tokio::test]
async fn a_change_that_was_refused_or_failed_is_not_shown() {
    let disk = FaultDisk::new();
    let store = open(&disk).await;
    let meta = store.meta();
    let mut watch = meta.watch("");
    meta.put("k", value("a"), Expect::Version(7)).await.unwrap_err();
    meta.delete("k", Expect::Version(7)).await.unwrap_err();
    disk.fail_sync(0);
    meta.put("k", value("a"), Expect::Any).await.unwrap_err();
    assert_eq!(watch.try_next(), None);
}

#[tokio::test]
async fn lagging_watch_reports_missed_changes_and_delivers_the_rest() {
    let store = open(&FaultDisk::new()).await;
    let meta = store.meta();
    let mut watch = meta.watch("k/");
    let mut others = meta.watch("other/");
    let many = (0..3000).map(|n| (format!("k/{n}"), value("v"))).collect();
    meta.put_many(many, None).await.unwrap();
    let last = meta.put("k/last", value("v"), Expect::Any).await.unwrap();
    assert_eq!(watch.next().await, Some(WatchEvent::Missed));
    let mut seen = Vec::new();
    while let Some(WatchEvent::Change(change)) = watch.try_next() {
        seen.push(change);
    }
    assert!(seen.windows(2).all(|pair| pair[0].version < pair[1].version));
    assert_eq!(seen.last().map(|change| (change.key.as_str(), change.version)), Some(("k/last", last)));
    // Writes to other prefixes do not make a watch lag.
    assert_eq!(others.try_next(), None);
    meta.put("other/1", value("v"), Expect::Any).await.unwrap();
    assert!(matches!(others.try_next(), Some(WatchEvent::Change(_))));
}

#[tokio::test]
async fn values_written_under_a_guard_are_written_together_or_not_at_all() {
    let store = open(&FaultDisk::new()).await;
    let meta = store.meta();
    let held = meta.put("owner", value("me"), Expect::Absent).await.unwrap();
    let values = |text: &str| vec![("a".to_owned(), value(text)), ("b".to_owned(), value(text))];
    let guard = |version| Some(Guard { key: "owner".into(), version });
    meta.put_many(values("1"), guard(held)).await.unwrap();
    // A guard does not change its key's version.
    meta.put_many(values("2"), guard(held)).await.unwrap();
    let mut watch = meta.watch("");
    let fenced = Err(StoreError::Conflict { key: "owner".into() });
    assert_eq!(meta.put_many(values("3"), guard(held + 1)).await, fenced);
    let other = meta.put("owner", value("you"), Expect::Version(held)).await.unwrap();
    assert_eq!(meta.put_many(values("3"), guard(held)).await, fenced);
    assert_eq!(
        (value_of(&meta, "a").await, value_of(&meta, "b").await),
        (Some(value("2")), Some(value("2")))
    );
    meta.delete("owner", Expect::Version(other)).await.unwrap();
    for version in [held, other] {
        assert_eq!(meta.put_many(values("3"), guard(version)).await, fenced);
    }
    assert_eq!(value_of(&meta, "a").await, Some(value("2")));
    assert_eq!(watch.try_next(), change("owner", Some("you"), other));
    assert!(matches!(watch.try_next(), Some(WatchEvent::Change(MetaChange { value: None, .. }))));
    assert_eq!(watch.try_next(), None);
}

#[tokio::test]
async fn closed_metadata_say_so() {
    let store = open(&FaultDisk::new()).await;
    let meta = store.meta();
    let mut watch = meta.watch("");
    store.close().await;
    assert_eq!(watch.next().await, None);
    assert_eq!(meta.watch("").next().await, None);
    assert_eq!(meta.settle().await, Err(StoreError::Closed));
    assert_eq!(meta.get("k").await, Err(StoreError::Closed));
    assert_eq!(meta.put("k", value("v"), Expect::Any).await, Err(StoreError::Closed));
}

#[tokio::test]
async fn restart_after_a_failed_sync_relies_only_on_durable_data() {
    let disk = FaultDisk::new();
    let store = open(&disk).await;
    let key = |n: u32| format!("k/{n:02}");
    // Write enough data to span many pages.
    let many = (0..40).map(|n| (key(n), value(&"1".repeat(3000)))).collect();
    store.meta().put_many(many, None).await.unwrap();
    disk.fail_sync_and_forget(0);
    store.meta().put(&key(30), value(&"2".repeat(3000)), Expect::Any).await.unwrap_err();
    store.close().await;
    // Another process on the same machine changes something else.
    let store = open(&disk).await;
    store.meta().put(&key(3), value(&"3".repeat(3000)), Expect::Any).await.unwrap();
    let seen = store.meta().list("k/").await.unwrap();
    assert_eq!(seen.len(), 40);
    let after = open(&disk.crash()).await;
    assert_eq!(after.meta().list("k/").await.unwrap(), seen);
}
