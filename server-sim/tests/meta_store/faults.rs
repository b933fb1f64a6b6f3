//! Tests of a node with a faulty network, and of corrupted data.

use crate::meta_store::engines::{DEADLINE, all, namespace, nats, open, options, value};
use crate::support::subscribing::subscribe;
use async_nats::HeaderMap;
use bytes::Bytes;
use futures::StreamExt as _;
use hstream_server::store::jetstream::JetStreamStore;
use hstream_server::store::{
    Expect, FIRST_LSN, Guard, LogStore, MetaMirror, MetaStore, NewBatch, ReadLimits, ShardSpec, StoreError,
    Versioned, WatchEvent, Written,
};
use hstream_testkit::nats::{Nats, NatsOptions};
use hstream_testkit::{Ending, Flow, Link, Way, eventually, sample};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Two nodes: one behind a faulty link and one with a reliable connection.
struct Pair {
    name: String,
    link: Arc<Link>,
    far: Arc<dyn MetaStore>,
    near: Arc<dyn MetaStore>,
    stores: [JetStreamStore; 2],
}

impl Pair {
    async fn start(timeout: Duration) -> Pair {
        let name = namespace();
        let link = Link::start(nats().port(0), 1).await.unwrap();
        let mut far = options(nats(), &name);
        far.url = format!("nats://{}/{name}", link.address()).parse().unwrap();
        far.timeout = timeout;
        let far = JetStreamStore::open(far).await.unwrap();
        let near = open(nats(), &name).await;
        Pair { name, link: Arc::new(link), far: far.meta(), near: near.meta(), stores: [far, near] }
    }

    async fn works_again(&self) {
        eventually("an answer", DEADLINE, || async { self.far.get("k").await.ok() }).await;
    }
}

async fn client() -> async_nats::Client {
    async_nats::connect(nats().urls()).await.unwrap()
}

fn unreachable<T: std::fmt::Debug>(result: Result<T, StoreError>) -> String {
    let Err(StoreError::Unreachable(text)) = result else { panic!("{result:?}") };
    text
}

/// Spawns a task that breaks connections at random moments until it is aborted.
fn saboteur(link: Arc<Link>, mut rng: StdRng) -> tokio::task::JoinHandle<()> {
    tokio::spawn(async move {
        loop {
            // Cut in the middle of a response or a request.
            let way = if rng.random_bool(0.7) { Way::ToClient } else { Way::ToServer };
            let after = rng.random_range(0..1200);
            link.set(way, Flow { ends_after: Some((after, Ending::Reset)), ..Flow::default() });
            tokio::time::sleep(Duration::from_millis(rng.random_range(1..40))).await;
            link.resume();
            // On a busy machine, a node needs most of this time to reconnect.
            tokio::time::sleep(Duration::from_millis(rng.random_range(1..200))).await;
        }
    })
}

/// A late renewal loses the lease, so other traffic must not delay renewals.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lease_renewal_is_not_delayed_by_record_traffic() {
    const SHARDS: u64 = 16;
    const BATCH: usize = 60 << 10;
    let pair = Pair::start(DEADLINE).await;
    let mut patient = options(nats(), &pair.name);
    patient.timeout = DEADLINE;
    let filling = JetStreamStore::open(patient).await.unwrap();
    let (far, near) = (pair.stores[0].log(), filling.log());
    let specs = (1..=SHARDS).map(|shard| ShardSpec { shard, retention_secs: 0, replicas: 1 });
    near.create_shards(&specs.collect::<Vec<_>>()).await.unwrap();
    let full = NewBatch { bytes: Bytes::from(vec![1; BATCH]), records: 1, producer: None };
    let append = |log: &Arc<dyn LogStore>, batches: usize| {
        let all = (1..=SHARDS).flat_map(|shard| std::iter::repeat_n(shard, batches));
        let all = all.map(|shard| {
            let (log, full) = (Arc::clone(log), full.clone());
            async move { log.append(shard, full).await }
        });
        futures::future::join_all(all.collect::<Vec<_>>())
    };
    assert!(append(&near, 16).await.iter().all(Result::is_ok));
    eventually("the shards at the other node", DEADLINE, || async {
        far.catch_up(&(1..=SHARDS).collect::<Vec<_>>())
            .await
            .ok()
            .filter(|()| far.shards().len() == SHARDS as usize)
    })
    .await;
    // At this bandwidth, the following traffic takes seconds in each direction.
    for way in [Way::ToClient, Way::ToServer] {
        pair.link.set(way, Flow { bytes_per_second: Some(2 << 20), ..Flow::default() });
    }
    let limits = ReadLimits { max_batches: 100, max_bytes: 1 << 20 };
    let reads = (1..=SHARDS).map(|shard| {
        let far = Arc::clone(&far);
        tokio::spawn(async move { far.read(shard, FIRST_LSN, limits).await.unwrap().batches.len() })
    });
    let reads: Vec<_> = reads.collect();
    let appends = tokio::spawn(append(&far, 8));
    for beat in 0..20 {
        pair.far.put("lease/1", value(&beat.to_string()), Expect::Any).await.unwrap();
    }
    assert!(!appends.is_finished() && reads.iter().any(|read| !read.is_finished()), "it was first");
    pair.link.resume();
    assert!(appends.await.unwrap().iter().all(Result::is_ok));
    for read in reads {
        assert!(read.await.unwrap() > 0);
    }
}

/// NATS keeps only the latest change of a key, so a slow node never receives a value that was overwritten first.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reads_are_never_stale_on_a_lagging_node() {
    let pair = Pair::start(DEADLINE).await;
    pair.near.put("n", value("0"), Expect::Absent).await.unwrap();
    pair.link.set(Way::ToClient, Flow { bytes_per_second: Some(4 << 20), ..Flow::default() });
    let written = AtomicU64::new(0);
    for round in 0..6 {
        let burst = async {
            for n in round * 10 + 1..=(round + 1) * 10 {
                // Exceed the link's bandwidth.
                let bulk = (0..8).map(|at| (format!("bulk{at}"), Bytes::from(vec![0; 60 << 10]))).collect();
                pair.near.put_many(bulk, None).await.unwrap();
                pair.near.put("n", value(&n.to_string()), Expect::Any).await.unwrap();
                written.store(n, Ordering::SeqCst);
            }
        };
        let reads = async {
            for _ in 0..3 {
                let least = written.load(Ordering::SeqCst);
                let found = pair.far.get("n").await.unwrap().unwrap();
                let found: u64 = std::str::from_utf8(&found.value).unwrap().parse().unwrap();
                assert!(found >= least, "read {found} after {least} was answered");
            }
        };
        tokio::join!(burst, reads);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn write_outcome_is_correct_or_unknown_under_connection_faults() {
    let pair = Pair::start(Duration::from_secs(5)).await;
    let seed = sample::seed();
    let mut rng = StdRng::seed_from_u64(seed);
    let saboteur = saboteur(pair.link.clone(), StdRng::seed_from_u64(seed ^ 1));
    // This key has one writer, so a conflict could only come from the node's own write.
    let mut held: Option<Versioned> = None;
    let (mut open, mut done) = (0, 0);
    for n in (0..).take_while(|n| *n < 400 || pair.link.stats().broken <= 10) {
        let expect = held.as_ref().map_or(Expect::Absent, |held| Expect::Version(held.version));
        let expect = if rng.random_bool(0.2) { Expect::Any } else { expect };
        let next = (held.is_none() || rng.random_bool(0.8)).then(|| value(&n.to_string()));
        let outcome = match &next {
            Some(text) => pair.far.put("k", text.clone(), expect).await.map(Some),
            None => pair.far.delete("k", expect).await.map(|()| None),
        };
        let after = match outcome {
            Ok(version) => {
                done += 1;
                next.zip(version).map(|(value, version)| Versioned { value, version })
            }
            Err(StoreError::Unreachable(text)) => {
                open += 1;
                let found = pair.near.get("k").await.unwrap();
                if text.ends_with("nothing was changed") {
                    assert_eq!(found, held, "{text}");
                } else {
                    assert!(text.ends_with("not known"), "{text}");
                    let written = found.as_ref().map(|found| &found.value) == next.as_ref();
                    assert!(written || found == held, "{found:?}");
                }
                // A duplicate of the write may still be in flight. Changing the version fences it off.
                let version = pair.near.put("k", value("settled"), Expect::Any).await.unwrap();
                Some(Versioned { value: value("settled"), version })
            }
            Err(error) => panic!("write {n}, {done} done, {open} open: {error}"),
        };
        if n % 10 == 0 {
            assert_eq!(pair.near.get("k").await.unwrap(), after, "write {n}");
        }
        held = after;
    }
    saboteur.abort();
    println!("{done} done, {open} open, {:?}", pair.link.stats());
    assert!(done > 3 * open, "{done} done, {:?}", pair.link.stats());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn contended_writes_apply_exactly_as_reported_under_connection_faults() {
    let pair = Pair::start(Duration::from_secs(5)).await;
    let seed = sample::seed();
    let saboteur = saboteur(pair.link.clone(), StdRng::seed_from_u64(seed));
    // Two nodes increment a counter. Each acknowledged increment applies exactly once, and no rejected increment
    // applies.
    let (mut sure, mut open) = (0, 0);
    let (near, stop) = (pair.near.clone(), Arc::new(AtomicBool::new(false)));
    let stopped = stop.clone();
    let other = tokio::spawn(async move {
        let mut counted = 0;
        while !stopped.load(Ordering::SeqCst) {
            let found = near.get("n").await.unwrap();
            let expect = found.as_ref().map_or(Expect::Absent, |found| Expect::Version(found.version));
            counted += u64::from(near.put("n", next_of(found.as_ref()), expect).await.is_ok());
            tokio::time::sleep(Duration::from_millis(3)).await;
        }
        counted
    });
    let began = Instant::now();
    while (sure < 60 || pair.link.stats().broken < 20) && began.elapsed() < DEADLINE {
        let Ok(found) = pair.far.get("n").await else { continue };
        let expect = found.as_ref().map_or(Expect::Absent, |found| Expect::Version(found.version));
        match pair.far.put("n", next_of(found.as_ref()), expect).await {
            Ok(_) => sure += 1,
            Err(StoreError::Conflict { .. }) => {}
            Err(StoreError::Unreachable(_)) => open += 1,
            Err(error) => panic!("{error}"),
        }
    }
    saboteur.abort();
    stop.store(true, Ordering::SeqCst);
    let counted = other.await.unwrap();
    let count = pair.near.get("n").await.unwrap().unwrap();
    let count: u64 = std::str::from_utf8(&count.value).unwrap().parse().unwrap();
    println!("{count}: {counted} and {sure} sure, {open} open, {:?}", pair.link.stats());
    assert!(
        (counted + sure..=counted + sure + open).contains(&count),
        "{count}: {counted} and {sure}, {open} open"
    );
    assert!(sure >= 60, "{sure} sure, {:?}", pair.link.stats());
}

fn next_of(found: Option<&Versioned>) -> Bytes {
    let count: u64 = found.map_or(0, |found| std::str::from_utf8(&found.value).unwrap().parse().unwrap());
    value(&(count + 1).to_string())
}

/// A frozen former leader rejects a write based on stale state, while the new leader stores the same message.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejection_by_a_stale_leader_is_not_reported_as_a_conflict() {
    // Syncing makes the new leader reply later than the former leader.
    let options_of = NatsOptions { sync_interval: Some("always".into()), ..NatsOptions::for_nodes() };
    let nats = Nats::start(options_of).unwrap();
    let name = namespace();
    let store = open(&nats, &name).await;
    let meta = store.meta();
    let client = async_nats::connect(nats.urls()).await.unwrap();
    let mut asked = subscribe(&client, format!("$KV.{name}_meta.k")).await;
    let before = tokio::spawn(async move {
        while let Some(message) = asked.next().await {
            let refusal = r#"{"error":{"code":400,"err_code":10071,"description":"wrong last sequence: 1"}}"#;
            client.publish(message.reply.unwrap(), refusal.into()).await.unwrap();
        }
    });
    let mut version = meta.put("k", value("0"), Expect::Absent).await.unwrap();
    for n in 1..20 {
        version = meta.put("k", value(&n.to_string()), Expect::Version(version)).await.unwrap();
    }
    assert_eq!(meta.get("k").await.unwrap(), Some(Versioned { value: value("19"), version }));
    meta.delete("k", Expect::Version(version)).await.unwrap();
    before.abort();
}

#[tokio::test]
async fn calls_time_out_during_a_store_outage_and_succeed_afterwards() {
    const TIMEOUT: Duration = Duration::from_secs(7);
    let pair = Pair::start(TIMEOUT).await;
    let version = pair.far.put("k", value("a"), Expect::Absent).await.unwrap();
    let break_it: [fn(&Link); 2] = [Link::freeze, |link: &Link| {
        link.refuse();
        link.cut(Ending::Reset);
    }];
    for break_it in break_it {
        break_it(&pair.link);
        // No response can arrive, so only timers end the calls.
        tokio::time::pause();
        let began = tokio::time::Instant::now();
        let guard = Some(Guard { key: "k".into(), version });
        let values = (0..200).map(|n| (format!("v/{n}"), value("x"))).collect();
        let far = &pair.far;
        let (get, list, put, many, delete, settle) = tokio::join!(
            far.get("k"),
            far.list(""),
            far.put("other", value("b"), Expect::Any),
            far.put_many(values, guard),
            far.delete("other2", Expect::Version(version)),
            far.settle(),
        );
        let took = began.elapsed();
        tokio::time::resume();
        for text in [unreachable(get), unreachable(list), unreachable(settle)] {
            assert!(text.ends_with("nothing was changed") && text.contains("7s"), "{text}");
        }
        for text in [unreachable(put), unreachable(many), unreachable(delete)] {
            assert!(text.contains("nothing was changed") || text.contains("not known"), "{text}");
        }
        assert!(took < TIMEOUT * 3, "{took:?}");
        pair.link.resume();
        pair.works_again().await;
        assert_eq!(pair.far.get("k").await.unwrap().unwrap().version, version);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_refused_while_disconnected_are_not_sent_later() {
    let pair = Pair::start(Duration::from_secs(3)).await;
    pair.link.refuse();
    pair.link.cut(Ending::Reset);
    // Wait until the client has detected the disconnect.
    eventually("a loss that is noticed", DEADLINE, || async {
        let text = unreachable(pair.far.put("k", value("late"), Expect::Absent).await);
        text.ends_with("nothing was changed").then_some(())
    })
    .await;
    // The outcome for "k" may be unknown, because a write was in flight when the connection broke.
    futures::future::join_all((0..20).map(async |n| {
        let text = unreachable(pair.far.put(&format!("late/{n}"), value("late"), Expect::Any).await);
        assert!(text.ends_with("nothing was changed"), "{text}");
    }))
    .await;
    pair.link.resume();
    pair.works_again().await;
    assert!(pair.far.settle().await.unwrap());
    assert_eq!(pair.near.list("late/").await.unwrap(), []);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watches_and_mirrors_catch_up_after_a_disconnect() {
    let pair = Pair::start(DEADLINE).await;
    let near = &pair.near;
    for key in ["k/same", "k/changed", "k/removed", "k/purged", "k/back"] {
        near.put(key, value("before"), Expect::Absent).await.unwrap();
    }
    let copy =
        MetaMirror::open(pair.far.clone(), &["k/"], BTreeMap::<String, Versioned>::new()).await.unwrap();
    let mut watch = pair.far.watch("k/");
    assert_eq!(copy.read().len(), 5);
    pair.link.refuse();
    pair.link.cut(Ending::Reset);
    near.put("k/changed", value("after"), Expect::Any).await.unwrap();
    near.put("k/new", value("after"), Expect::Any).await.unwrap();
    near.delete("k/removed", Expect::Any).await.unwrap();
    near.delete("k/back", Expect::Any).await.unwrap();
    near.put("k/back", value("after"), Expect::Absent).await.unwrap();
    // Simulate a deletion so old that NATS has dropped its tombstone.
    near.delete("k/purged", Expect::Any).await.unwrap();
    let subject = format!("$KV.{0}_meta.k/purged", pair.name);
    let purge = format!("$JS.API.STREAM.PURGE.KV_{}_meta", pair.name);
    let answer = client().await.request(purge, format!("{{\"filter\":{subject:?}}}").into()).await.unwrap();
    assert!(std::str::from_utf8(&answer.payload).unwrap().contains("\"success\":true"), "{answer:?}");
    assert!(copy.read().contains_key("k/removed"), "it cannot know yet");
    pair.link.resume();
    // The changes must arrive through the watch alone, without any read.
    let mut seen = BTreeMap::new();
    while seen.len() < 5 {
        match tokio::time::timeout(DEADLINE, watch.next()).await.expect("changes come") {
            Some(WatchEvent::Change(change)) => {
                let before = seen.insert(change.key.clone(), (change.version, change.value));
                assert!(before.is_none_or(|(version, _)| version < change.version));
            }
            other => panic!("{other:?}"),
        }
    }
    let after = |key: &str| seen[key].1.clone();
    assert_eq!(after("k/changed"), Some(value("after")));
    assert_eq!(after("k/new"), Some(value("after")));
    assert_eq!(after("k/back"), Some(value("after")));
    assert_eq!((after("k/removed"), after("k/purged")), (None, None));
    eventually("a copy that is up to date", DEADLINE, || async {
        let keys: Vec<String> = copy.read().keys().cloned().collect();
        (keys == ["k/back", "k/changed", "k/new", "k/same"]).then_some(())
    })
    .await;
    assert_eq!(pair.far.list("k/").await.unwrap(), near.list("k/").await.unwrap());
    // A purged key can be created again.
    pair.far.put("k/purged", value("again"), Expect::Absent).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn corrupt_value_is_refused_and_externally_written_value_is_served() {
    let pair = Pair::start(DEADLINE).await;
    pair.near.put("k", value("right"), Expect::Absent).await.unwrap();
    let client = client().await;
    let subject = |key: &str| format!("$KV.{}_meta.{key}", pair.name);
    let mut headers = HeaderMap::new();
    headers.insert("Hstream-Crc32c", "00000001");
    let sent = client.request_with_headers(subject("k"), headers, "damaged".into()).await.unwrap();
    assert!(std::str::from_utf8(&sent.payload).unwrap().contains("\"seq\""));
    for meta in [&pair.far, &pair.near] {
        assert!(matches!(meta.get("k").await, Err(StoreError::Corrupt(_))));
        assert!(matches!(meta.list("").await, Err(StoreError::Corrupt(_))));
    }
    client.request(subject("k"), "by hand".into()).await.unwrap();
    let found = pair.far.get("k").await.unwrap().unwrap();
    assert_eq!(found.value, value("by hand"));
    pair.far.put("k", value("again"), Expect::Version(found.version)).await.unwrap();
    // The store ignores keys that are not in its own format.
    client.request(subject("no=key"), "x".into()).await.unwrap();
    assert_eq!(all(&pair.near).await.len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn oversized_value_is_refused_without_affecting_other_writes() {
    let pair = Pair::start(DEADLINE).await;
    let big = Bytes::from(vec![0; 8 << 20]);
    let error = pair.far.put("big", big, Expect::Any).await.unwrap_err().to_string();
    assert!(error.contains("\"big\"") && error.contains("max_payload"), "{error}");
    let error = pair.far.put("", value("x"), Expect::Any).await.unwrap_err().to_string();
    assert!(error.contains("empty or too long"), "{error}");
    pair.far.put("k", value("x"), Expect::Any).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deleted_key_leaves_one_expiring_tombstone() {
    let pair = Pair::start(DEADLINE).await;
    for n in 0..20 {
        pair.far.put("same", value(&n.to_string()), Expect::Any).await.unwrap();
    }
    pair.far.delete("same", Expect::Any).await.unwrap();
    let client = client().await;
    let stored = async |key: &str| {
        let body = format!("{{\"last_by_subj\":\"$KV.{}_meta.{key}\"}}", pair.name);
        let subject = format!("$JS.API.STREAM.MSG.GET.KV_{}_meta", pair.name);
        let answer = client.request(subject, body.into()).await.unwrap();
        let answer: serde_json::Value = serde_json::from_slice(&answer.payload).unwrap();
        let headers = answer["message"]["hdrs"].as_str().unwrap_or_default().to_owned();
        use base64::Engine as _;
        String::from_utf8(base64::engine::general_purpose::STANDARD.decode(headers).unwrap()).unwrap()
    };
    let marker = stored("same").await;
    assert!(marker.contains("KV-Operation: DEL") && marker.contains("Nats-TTL: 600s"), "{marker}");
    let subject = format!("$JS.API.STREAM.INFO.KV_{}_meta", pair.name);
    let filter = format!("{{\"subjects_filter\":\"$KV.{}_meta.same\"}}", pair.name);
    let info = client.request(subject, filter.into()).await.unwrap();
    let info: serde_json::Value = serde_json::from_slice(&info.payload).unwrap();
    let messages: Vec<_> = info["state"]["subjects"].as_object().unwrap().values().collect();
    assert_eq!(messages, [1], "{info}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_ahead_of_a_restored_store_asks_for_a_restart() {
    let nats = Nats::start(NatsOptions::for_nodes()).unwrap();
    let name = namespace();
    let with_patience = |timeout| {
        let mut options = options(&nats, &name);
        options.timeout = timeout;
        JetStreamStore::open(options)
    };
    let store = with_patience(Duration::from_secs(3)).await.unwrap();
    let meta = store.meta();
    meta.put("k", value("kept"), Expect::Absent).await.unwrap();
    let backup = nats.back_up(0).unwrap();
    nats.ready().await.unwrap();
    eventually("an answer", DEADLINE, || async { meta.settle().await.ok() }).await;
    for n in 0..50 {
        meta.put("k", value(&format!("lost {n}")), Expect::Any).await.unwrap();
    }
    nats.put_back(0, &backup).unwrap();
    nats.ready().await.unwrap();
    eventually("it says so", DEADLINE, || async {
        let Err(StoreError::Unreachable(text)) = meta.settle().await else { return None };
        text.contains("start this node again").then_some(())
    })
    .await;
    let new = with_patience(DEADLINE).await.unwrap().meta();
    let kept = new.get("k").await.unwrap().expect("what is left");
    assert_eq!(kept.value, value("kept"));
    new.put("k", value("new"), Expect::Version(kept.version)).await.unwrap();
}

/// NATS detects a duplicate by comparing it with stored messages, and keeps only the last message per key. After a
/// restart, the duplicate would therefore undo the next write if the guard were unchanged.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn resent_guarded_write_is_reported_as_possibly_repeated() {
    let nats = Nats::start(NatsOptions::for_nodes()).unwrap();
    let name = namespace();
    let link = Link::start(nats.port(0), 1).await.unwrap();
    let mut far = options(&nats, &name);
    far.url = format!("nats://{}/{name}", link.address()).parse().unwrap();
    far.timeout = DEADLINE;
    let far = JetStreamStore::open(far).await.unwrap();
    let meta = far.meta();
    let held = meta.put("owner", value("1"), Expect::Absent).await.unwrap();
    let guard = |version| Some(Guard { key: "owner".into(), version });
    let checkpoint = |text| vec![("checkpoint".to_owned(), value(text))];
    assert_eq!(meta.put_many(checkpoint("1"), guard(held)).await, Ok(Written::Once));

    let client = async_nats::connect(nats.urls()).await.unwrap();
    let mut sent = subscribe(&client, format!("$KV.{name}_meta.checkpoint")).await;
    // The response is in flight when the connection ends.
    link.set(Way::ToClient, Flow { latency: DEADLINE, ..Flow::default() });
    let writing = tokio::spawn({
        let (meta, values, guard) = (meta.clone(), checkpoint("2"), guard(held));
        async move { meta.put_many(values, guard).await }
    });
    let copy = tokio::time::timeout(DEADLINE, sent.next()).await.unwrap().unwrap();
    link.cut(Ending::Reset);
    link.resume();
    assert_eq!(writing.await.unwrap(), Ok(Written::PerhapsAgain));
    let renewed = meta.put("owner", value("2"), Expect::Version(held)).await.unwrap();
    assert_eq!(meta.put_many(checkpoint("3"), guard(renewed)).await, Ok(Written::Once));

    nats.kill(0).unwrap();
    nats.restart(0).unwrap();
    nats.ready().await.unwrap();
    eventually("an answer", DEADLINE, || async { meta.settle().await.ok() }).await;
    let client = async_nats::connect(nats.urls()).await.unwrap();
    let answer =
        client.request_with_headers(copy.subject, copy.headers.unwrap(), copy.payload).await.unwrap();
    assert!(std::str::from_utf8(&answer.payload).unwrap().contains("\"error\""), "{answer:?}");
    assert_eq!(meta.get("checkpoint").await.unwrap().unwrap().value, value("3"));
}
