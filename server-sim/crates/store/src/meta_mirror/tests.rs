//! Tests of `MetaMirror` under interleavings with other writers.

use super::*;
use crate::FaultLink;
use crate::disk::{Disk, FaultDisk};
use crate::embedded::{EmbeddedOptions, EmbeddedStore};
use crate::failpoints::{Call, FailpointStore, When};
use hstream_testkit::{HANG_TIMEOUT, eventually};

type Plain = BTreeMap<String, Versioned>;

async fn open() -> EmbeddedStore {
    let disk = Arc::new(FaultDisk::new()) as Arc<dyn Disk>;
    let options = EmbeddedOptions { reserve_bytes: 0, ..EmbeddedOptions::default() };
    EmbeddedStore::open(disk, options).await.unwrap()
}

fn value(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

async fn put(meta: &Arc<dyn MetaStore>, key: &str, text: &str) -> u64 {
    meta.put(key, value(text), Expect::Any).await.unwrap()
}

async fn follow(meta: Arc<dyn MetaStore>) -> Arc<MetaMirror<Plain>> {
    MetaMirror::open(meta, &["k/"], Plain::new()).await.unwrap()
}

fn texts(follower: &MetaMirror<Plain>) -> Vec<String> {
    let copy = follower.read();
    copy.iter().map(|(key, found)| format!("{key}={}", String::from_utf8_lossy(&found.value))).collect()
}

/// Returns the amount of bookkeeping kept for removed keys and pending requests.
fn remembered<M: MirrorState>(follower: &MetaMirror<M>) -> usize {
    let state = follower.state.read();
    state.known.values().filter(|known| !known.present).count() + state.removed.len() + state.asked.len()
}

#[tokio::test]
async fn acknowledged_writes_of_other_callers_are_in_the_mirror() {
    let store = open().await;
    let meta = store.meta();
    put(&meta, "k/1", "before").await;
    put(&meta, "other", "x").await;
    let follower = follow(Arc::clone(&meta)).await;
    assert_eq!(texts(&follower), ["k/1=before"]);
    for round in 0..50 {
        let text = round.to_string();
        put(&meta, "k/2", &text).await;
        assert_eq!(texts(&follower), ["k/1=before".to_owned(), format!("k/2={text}")]);
        meta.delete("k/2", Expect::Any).await.unwrap();
        assert_eq!(texts(&follower), ["k/1=before"]);
    }
    assert_eq!(remembered(&follower), 0);
}

#[tokio::test]
async fn own_writes_are_in_the_mirror_before_the_watch_delivers_the_change() {
    let store = open().await;
    let follower = MetaMirror::open(store.meta(), &["k/"], Plain::new()).await.unwrap();
    let slow = MetaMirror::open(FailpointStore::silent(store.meta()), &["k/"], Plain::new()).await.unwrap();
    let version = slow.put("k/1", value("a"), Expect::Absent).await.unwrap();
    slow.put("k/2", value("b"), Expect::Absent).await.unwrap();
    assert_eq!(texts(&slow), ["k/1=a", "k/2=b"]);
    slow.delete("k/1", Expect::Version(version)).await.unwrap();
    assert_eq!(texts(&slow), ["k/2=b"]);
    // A fetch also updates the mirror.
    put(&store.meta(), "k/3", "c").await;
    assert_eq!(slow.fetch("k/3").await.unwrap().unwrap().value, value("c"));
    assert_eq!(texts(&slow), ["k/2=b", "k/3=c"]);
    assert_eq!(texts(&follower), ["k/2=b", "k/3=c"]);
}

#[tokio::test]
async fn stale_response_does_not_restore_a_deleted_key() {
    let store = open().await;
    let direct = store.meta();
    let staged = FailpointStore::over(store.meta());
    let follower = follow(staged.clone()).await;
    put(&direct, "k/1", "a").await;
    let mut stop = staged.stop(When::After, Call::Get, "k/");
    let fetch = tokio::spawn({
        let follower = follower.clone();
        async move { follower.fetch("k/1").await }
    });
    stop.reached().await;
    direct.delete("k/1", Expect::Any).await.unwrap();
    assert_eq!(texts(&follower), [""; 0]);
    stop.go();
    assert_eq!(fetch.await.unwrap().unwrap().unwrap().value, value("a"));
    assert_eq!(texts(&follower), [""; 0]);
    assert_eq!(remembered(&follower), 0);
    // The same applies to the response to a write.
    let mut stop = staged.stop(When::After, Call::Put, "k/");
    let write = tokio::spawn({
        let follower = follower.clone();
        async move { follower.put("k/1", value("b"), Expect::Absent).await }
    });
    stop.reached().await;
    direct.delete("k/1", Expect::Any).await.unwrap();
    assert_eq!(texts(&follower), [""; 0]);
    stop.go();
    write.await.unwrap().unwrap();
    assert_eq!(texts(&follower), [""; 0]);
    assert_eq!(remembered(&follower), 0);
}

#[tokio::test]
async fn stale_response_does_not_hide_a_newer_write() {
    let store = open().await;
    let direct = store.meta();
    let staged = FailpointStore::over(store.meta());
    let follower = follow(staged.clone()).await;
    let mut stop = staged.stop(When::After, Call::Get, "k/");
    let fetch = tokio::spawn({
        let follower = follower.clone();
        async move { follower.fetch("k/1").await }
    });
    stop.reached().await;
    put(&direct, "k/1", "a").await;
    assert_eq!(texts(&follower), ["k/1=a"]);
    stop.go();
    assert_eq!(fetch.await.unwrap().unwrap(), None);
    assert_eq!(texts(&follower), ["k/1=a"]);
}

#[tokio::test]
async fn listing_does_not_override_concurrent_changes() {
    let store = open().await;
    let direct = store.meta();
    let staged = FailpointStore::unsettled(store.meta());
    let follower = follow(staged.clone()).await;
    put(&direct, "k/stays", "a").await;
    put(&direct, "k/goes", "a").await;
    put(&direct, "k/changes", "a").await;
    let mut stop = staged.stop(When::After, Call::List, "k/");
    let fresh = tokio::spawn({
        let follower = follower.clone();
        async move { follower.catch_up().await }
    });
    stop.reached().await;
    direct.delete("k/goes", Expect::Any).await.unwrap();
    put(&direct, "k/changes", "b").await;
    put(&direct, "k/new", "a").await;
    let expected = ["k/changes=b", "k/new=a", "k/stays=a"];
    assert_eq!(texts(&follower), expected);
    stop.go();
    fresh.await.unwrap().unwrap();
    assert_eq!(texts(&follower), expected);
    assert_eq!(remembered(&follower), 0);
}

#[tokio::test]
async fn missed_changes_are_recovered_by_a_listing() {
    let store = open().await;
    let direct = store.meta();
    let link = FaultLink::new(store.log(), store.meta(), Some(Duration::from_millis(20)));
    let follower = follow(link.meta()).await;
    put(&direct, "k/1", "a").await;
    put(&direct, "k/2", "a").await;
    assert_eq!(texts(&follower).len(), 2);
    link.cut();
    direct.delete("k/1", Expect::Any).await.unwrap();
    put(&direct, "k/2", "b").await;
    put(&direct, "k/3", "c").await;
    // The mirror is stale and detects it.
    assert_eq!(texts(&follower), ["k/1=a", "k/2=a"]);
    assert!(matches!(follower.catch_up().await, Err(StoreError::Unreachable(_))));
    link.heal();
    follower.catch_up().await.unwrap();
    assert_eq!(texts(&follower), ["k/2=b", "k/3=c"]);
    // It also resynchronises on its own.
    link.cut();
    put(&direct, "k/4", "d").await;
    link.heal();
    eventually("the copy has listed again", HANG_TIMEOUT, async || texts(&follower).len() == 3).await;
    // One more listing may be in flight.
    eventually("nothing is remembered", HANG_TIMEOUT, async || remembered(&follower) == 0).await;
}

#[tokio::test]
async fn a_list_that_fails_is_tried_again() {
    let store = open().await;
    let direct = store.meta();
    let link = FaultLink::new(store.log(), store.meta(), Some(Duration::from_millis(1)));
    let staged = FailpointStore::over(link.meta());
    let follower = follow(staged.clone()).await;
    let mut stop = staged.stop(When::Before, Call::List, "k/");
    link.cut();
    put(&direct, "k/1", "a").await;
    link.heal();
    stop.reached().await;
    link.cut();
    let mut again = staged.stop(When::Before, Call::List, "k/");
    stop.go();
    put(&direct, "k/2", "a").await;
    // The first listing has failed once the second starts.
    again.reached().await;
    link.heal();
    again.go();
    eventually("the copy has listed again", HANG_TIMEOUT, async || texts(&follower).len() == 2).await;
}

#[tokio::test]
async fn lagging_mirror_lists_again() {
    let store = open().await;
    let direct = store.meta();
    let follower = follow(Arc::clone(&direct)).await;
    let many = (0..5000).map(|n| (format!("k/{n}"), value("a"))).collect();
    direct.put_many(many, None).await.unwrap();
    follower.catch_up().await.unwrap();
    assert_eq!(follower.read().len(), 5000);
}

#[tokio::test]
async fn prefixes_are_applied_in_their_given_order() {
    // An entry moves between prefixes: it is written under the new one, then deleted under the old one.
    let store = open().await;
    let meta = store.meta();
    let follower = MetaMirror::open(Arc::clone(&meta), &["from/", "to/"], Plain::new()).await.unwrap();
    let stop = CancellationToken::new();
    let reader = std::thread::spawn({
        let (follower, stop) = (follower.clone(), stop.clone());
        move || {
            let mut entries = 0;
            while !stop.is_cancelled() {
                let copy = follower.read();
                let there = |n: usize| {
                    copy.contains_key(&format!("from/{n}")) || copy.contains_key(&format!("to/{n}"))
                };
                assert!((0..entries).all(there), "one of {entries} entries is nowhere: {:?}", *copy);
                entries += usize::from(there(entries));
            }
            entries
        }
    });
    for n in 0..100 {
        put(&meta, &format!("from/{n}"), "x").await;
        put(&meta, &format!("to/{n}"), "x").await;
        meta.delete(&format!("from/{n}"), Expect::Any).await.unwrap();
    }
    stop.cancel();
    assert!(reader.join().unwrap() > 0);
}

#[tokio::test]
async fn malformed_entry_fails_the_open_and_is_ignored_by_an_open_mirror() {
    #[derive(Debug, Default)]
    struct Numbers {
        by_key: BTreeMap<String, u32>,
    }
    impl MirrorState for Numbers {
        type Error = StoreError;
        fn apply(&mut self, key: &str, value: Option<&Versioned>) -> Result<()> {
            let Some(found) = value else {
                self.by_key.remove(key);
                return Ok(());
            };
            let number = std::str::from_utf8(&found.value).ok().and_then(|text| text.parse().ok());
            let number = number.ok_or_else(|| StoreError::Corrupt(key.to_owned()))?;
            self.by_key.insert(key.to_owned(), number);
            Ok(())
        }
    }
    let store = open().await;
    let meta = store.meta();
    put(&meta, "k/1", "1").await;
    let follower = MetaMirror::open(Arc::clone(&meta), &["k/"], Numbers::default()).await.unwrap();
    put(&meta, "k/1", "x").await;
    put(&meta, "k/2", "2").await;
    assert_eq!(follower.read().by_key, BTreeMap::from([("k/1".to_owned(), 1), ("k/2".to_owned(), 2)]));
    let again = MetaMirror::open(meta, &["k/"], Numbers::default()).await;
    assert_eq!(again.err(), Some(StoreError::Corrupt("k/1".into())));
}

#[tokio::test]
async fn change_notification_comes_after_the_change_is_readable() {
    let store = open().await;
    let meta = store.meta();
    let follower = follow(Arc::clone(&meta)).await;
    let mut changes = follower.changes();
    let waits = tokio::spawn({
        let follower = follower.clone();
        async move {
            changes.changed().await.unwrap();
            texts(&follower)
        }
    });
    tokio::task::yield_now().await;
    put(&meta, "k/1", "a").await;
    assert_eq!(waits.await.unwrap(), ["k/1=a"]);
}
