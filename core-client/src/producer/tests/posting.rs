//! Tests of non-blocking appends.

use super::{
    CallOutcome, check,
    model::{Faults, Model, producer, producer_with_map, small_batches},
};
use crate::{
    allocations,
    error::ErrorKind,
    producer::{
        AppendOutcome, Posted, Producer, WhenFull,
        settings::{OnBatch, ProducerSettings},
    },
    record::{Record, RecordBatch, RecordView},
    routing::ShardMap,
};
use futures::{
    FutureExt as _,
    future::{BoxFuture, ready},
    poll,
};
use rand::{Rng as _, SeedableRng as _, rngs::StdRng};
use std::{
    ops::Range,
    pin::pin,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering::SeqCst},
        mpsc,
    },
    task::Poll,
    thread,
    time::Duration,
};
use tokio::{
    task::JoinHandle,
    time::{sleep, timeout},
};

fn numbered(numbers: Range<usize>) -> RecordBatch {
    let mut batch = RecordBatch::default();
    for number in numbers {
        batch.push(&format!("key{}", number % 5), number.to_string().as_bytes());
    }
    batch
}

/// Collects the outcomes of posts. Each must arrive exactly once, and not from inside the call.
#[derive(Clone, Default)]
struct Outcomes {
    reported: Arc<Mutex<Vec<Option<AppendOutcome>>>>,
    in_call: Arc<AtomicBool>,
}

impl Outcomes {
    fn post(&self, producer: &Producer, batch: RecordBatch) -> (usize, Posted) {
        let index = self.reported.lock().unwrap().len();
        self.reported.lock().unwrap().push(None);
        let outcomes = self.clone();
        self.in_call.store(true, SeqCst);
        let done = Box::new(move |outcome| {
            assert!(!outcomes.in_call.load(SeqCst), "a completion ran inside the call");
            let reported = outcomes.reported.lock().unwrap()[index].replace(outcome);
            assert!(reported.is_none(), "a completion ran twice");
        });
        // Borrowed records behave like a batch, which may have a tag.
        let posted = if index % 2 == 1 && batch.tag() == 0 {
            producer.post_in_place(&batch.views().collect::<Vec<_>>(), crate::producer::outcome::seeing(done))
        } else {
            producer.post(batch, done)
        };
        self.in_call.store(false, SeqCst);
        (index, posted)
    }

    fn of(&self, index: usize) -> Option<AppendOutcome> {
        self.reported.lock().unwrap()[index].clone()
    }

    fn kinds(&self, index: usize) -> Vec<(Range<usize>, ErrorKind)> {
        let errors = self.of(index).expect("the post is resolved").errors;
        errors.into_iter().map(|(range, error)| (range, error.kind())).collect()
    }
}

fn payloads(model: &Model) -> Vec<String> {
    model.shards.lock().unwrap()[&1].records.iter().map(|(payload, _)| payload.clone()).collect()
}

/// Starts an append that is awaited from its first poll.
async fn begin(producer: &Producer, batch: RecordBatch) -> JoinHandle<Option<AppendOutcome>> {
    let producer = producer.clone();
    let mut append: BoxFuture<'static, _> = async move { producer.append_many(batch).await }.boxed();
    let accepted = match poll!(&mut append) {
        Poll::Ready(accepted) => ready(accepted).boxed(),
        Poll::Pending => append,
    };
    tokio::spawn(async move {
        match accepted.await {
            Ok(receipt) => Some(receipt.await),
            Err(_) => None,
        }
    })
}

#[tokio::test(start_paused = true)]
async fn random_posts_and_cancels_keep_order_and_resolve_once() {
    let (mut waited, mut taken_back, mut given_up) = (0, 0, 0);
    for seed in 0..60 {
        let context = format!("seed {seed}");
        let mut random = StdRng::seed_from_u64(seed);
        let faults =
            Faults { connect_fails: 5, request_lost: 5, answer_lost: 5, slow: 50, ..Faults::default() };
        let model = Model::new(seed, 3, faults, true);
        let settings = ProducerSettings {
            flow_control_records: random.random_range(1..20),
            when_full: match seed % 4 {
                0 => WhenFull::WaitTimeout(Duration::from_millis(200)),
                1 => WhenFull::Fail,
                _ => WhenFull::Wait,
            },
            ..small_batches()
        };
        let producer = producer(&model, settings);
        let outcomes = Outcomes::default();
        let (mut posts, mut appends, mut next) = (Vec::new(), Vec::new(), 0);
        for _ in 0..150 {
            match random.random_range(0..20) {
                0..9 => {
                    let records = next..next + random.random_range(0..6);
                    next = records.end;
                    let (index, posted) = outcomes.post(&producer, numbered(records.clone()));
                    waited += usize::from(posted.accepted().is_none());
                    posts.push((index, records, posted));
                }
                9 => {
                    // Usually more than flow control admits at once.
                    let records = next..next + 30;
                    next = records.end;
                    let (index, posted) = outcomes.post(&producer, numbered(records.clone()));
                    posts.push((index, records, posted));
                }
                10..14 => {
                    let records = next..next + 1;
                    next = records.end;
                    appends.push((records.start, begin(&producer, numbered(records)).await));
                }
                14 if !posts.is_empty() => posts[random.random_range(0..posts.len())].2.cancel(),
                15 if !appends.is_empty() => appends[random.random_range(0..appends.len())].1.abort(),
                16 => {
                    // Ignore the result: a flush reports the error of any batch.
                    let _ = producer.flush().await;
                    for (index, records, _) in &posts {
                        assert!(
                            outcomes.of(*index).is_some(),
                            "{context}: {records:?} came before the flush"
                        );
                    }
                }
                _ => sleep(Duration::from_millis(random.random_range(0..40))).await,
            }
        }
        let limit = Duration::from_millis(random.random_range(0..2000));
        let report = producer.close(limit).await.unwrap();
        assert_eq!(producer.pending().records, 0, "{context}");
        sleep(Duration::from_secs(10)).await;
        let mut reported = Vec::new();
        for (index, records, posted) in posts {
            let outcome =
                outcomes.of(index).unwrap_or_else(|| panic!("{context}: {records:?} is not resolved"));
            let accepted = posted.accepted().expect("it is resolved");
            if let Err(error) = accepted {
                taken_back += usize::from(error.kind() == ErrorKind::Cancelled);
                given_up += usize::from(error.kind() == ErrorKind::Closed);
                assert_eq!(outcome.errors.is_empty(), records.is_empty(), "{context}: {records:?}");
            }
            reported.push(CallOutcome { first: records.start, outcome });
        }
        for (first, append) in appends {
            // An aborted append may or may not have been accepted.
            if let Ok(Some(outcome)) = append.await {
                reported.push(CallOutcome { first, outcome });
            }
        }
        let stored =
            reported.iter().map(|reported| reported.outcome.ids.iter().flatten().count() as u64).sum::<u64>();
        assert!(report.acknowledged >= stored, "{context}: {report:?}");
        check(&model, &reported, true, &context);
    }
    assert!(waited > 500 && taken_back > 50 && given_up > 5, "{waited}, {taken_back}, {given_up}");
}

#[tokio::test(start_paused = true)]
async fn no_kind_of_append_overtakes_another() {
    let model = Model::new(1, 1, Faults { slow: 100, ..Faults::default() }, true);
    let producer = producer(&model, ProducerSettings { flow_control_records: 1, ..small_batches() });
    let outcomes = Outcomes::default();
    let mut appends = Vec::new();
    for number in 0..30 {
        // Interleave runs of posts with other appends. Empty records need no byte capacity.
        match number % 5 {
            0 => appends.push(begin(&producer, numbered(number..number + 1)).await),
            _ => drop(outcomes.post(&producer, numbered(number..number + 1))),
        }
        assert_eq!(producer.try_append(Record::raw("")).unwrap_err().kind(), ErrorKind::Overloaded);
    }
    producer.wait_for_posts().await;
    for append in appends {
        append.await.unwrap().unwrap().into_result().unwrap();
    }
    producer.flush().await.unwrap();
    assert_eq!(payloads(&model), (0..30).map(|number| number.to_string()).collect::<Vec<_>>());
    assert_eq!(producer.pending(), Default::default());
}

/// tokio's cooperative scheduling makes a long-running task yield even if its futures are ready.
#[tokio::test(start_paused = true)]
async fn a_task_that_has_run_for_long_keeps_its_order() {
    let model = Model::new(1, 1, Faults::default(), true);
    let producer = producer(&model, small_batches());
    let outcomes = Outcomes::default();
    for number in 0..1000 {
        match number % 2 {
            0 => drop(begin(&producer, numbered(number..number + 1)).await),
            _ => drop(outcomes.post(&producer, numbered(number..number + 1))),
        }
    }
    sleep(Duration::from_secs(1)).await;
    assert_eq!(payloads(&model), (0..1000).map(|number| number.to_string()).collect::<Vec<_>>());
}

#[tokio::test(start_paused = true)]
async fn posts_to_a_full_producer_follow_when_full() {
    for (when_full, waits) in [
        (WhenFull::Fail, Duration::ZERO),
        (WhenFull::WaitTimeout(Duration::from_millis(300)), Duration::from_millis(300)),
    ] {
        let model = Model::new(1, 1, Faults::default(), true);
        model.down.store(true, SeqCst);
        let settings = ProducerSettings { flow_control_records: 2, when_full, ..small_batches() };
        let producer = producer(&model, settings);
        let outcomes = Outcomes::default();
        assert!(outcomes.post(&producer, numbered(0..2)).1.accepted().unwrap().is_ok());
        let started = tokio::time::Instant::now();
        let late: Vec<_> =
            (2..5).map(|number| outcomes.post(&producer, numbered(number..number + 1))).collect();
        assert_eq!(producer.pending().records, if waits.is_zero() { 2 } else { 5 });
        for (index, posted) in late {
            let error = posted.wait().await.unwrap_err();
            assert_eq!((error.kind(), started.elapsed()), (ErrorKind::Overloaded, waits));
            assert!(error.to_string().contains("flow control allows 2"), "{error}");
            tokio::task::yield_now().await;
            tokio::task::yield_now().await;
            assert_eq!(outcomes.kinds(index), [(0..1, ErrorKind::Overloaded)]);
        }
        model.down.store(false, SeqCst);
        producer.flush().await.unwrap();
        assert_eq!(payloads(&model), ["0", "1"]);
    }
}

#[tokio::test(start_paused = true)]
async fn post_larger_than_flow_control_is_admitted_in_parts() {
    let model = Model::new(1, 1, Faults { slow: 100, ..Faults::default() }, true);
    let settings = ProducerSettings { flow_control_records: 7, flow_control_bytes: 100, ..small_batches() };
    let producer = producer(&model, settings);
    let outcomes = Outcomes::default();
    let mut batch = numbered(0..50);
    batch.push("", &[b'x'; 101]);
    batch.push("", b"51");
    let (index, posted) = outcomes.post(&producer, batch);
    posted.wait().await.unwrap();
    assert_eq!(producer.flush().await.unwrap_err().kind(), ErrorKind::InvalidArgument);
    let outcome = outcomes.of(index).unwrap();
    assert_eq!(outcome.ids.iter().flatten().count(), 51);
    assert_eq!(outcome.errors.len(), 1);
    assert_eq!(
        (outcome.errors[0].0.clone(), outcome.errors[0].1.kind()),
        (50..51, ErrorKind::InvalidArgument)
    );
    assert!(outcome.errors[0].1.to_string().contains("flow_control_bytes"), "{}", outcome.errors[0].1);
    assert_eq!(payloads(&model), (0..50).chain([51]).map(|number| number.to_string()).collect::<Vec<_>>());

    let (index, posted) = outcomes.post(&producer, [Record::raw(vec![0; 101])].iter().collect());
    assert_eq!(posted.accepted().unwrap().unwrap_err().kind(), ErrorKind::InvalidArgument);
    sleep(Duration::from_millis(1)).await;
    assert_eq!(outcomes.kinds(index), [(0..1, ErrorKind::InvalidArgument)]);
}

#[tokio::test(start_paused = true)]
async fn split_post_accepts_only_the_parts_that_fit() {
    for when_full in [WhenFull::Fail, WhenFull::WaitTimeout(Duration::from_millis(300))] {
        let model = Model::new(1, 1, Faults::default(), true);
        model.down.store(true, SeqCst);
        let settings = ProducerSettings { flow_control_records: 4, when_full, ..small_batches() };
        let producer = producer(&model, settings);
        let outcomes = Outcomes::default();
        let (index, posted) = outcomes.post(&producer, numbered(0..10));
        let error = posted.wait().await.unwrap_err();
        assert_eq!((error.kind(), error.may_have_been_applied()), (ErrorKind::Overloaded, true));
        model.down.store(false, SeqCst);
        assert_eq!(producer.flush().await.unwrap_err().kind(), ErrorKind::Overloaded);
        assert_eq!(payloads(&model), ["0", "1", "2", "3"]);
        let errors = outcomes.of(index).unwrap().errors;
        assert!(errors.iter().all(|(_, error)| !error.may_have_been_applied()), "{errors:?}");
        assert_eq!(outcomes.kinds(index), [(4..8, ErrorKind::Overloaded), (8..10, ErrorKind::Overloaded)]);
    }
}

#[tokio::test(start_paused = true)]
async fn refused_part_of_a_post_is_reported_by_on_batch_and_flush() {
    for when_full in [WhenFull::Fail, WhenFull::Wait, WhenFull::WaitTimeout(Duration::from_millis(300))] {
        let model = Model::new(1, 1, Faults::default(), true);
        let reported = Arc::new(Mutex::new(Vec::new()));
        let received_outcomes = reported.clone();
        let on_batch = OnBatch(Arc::new(move |report| {
            let parts = report.parts.iter().map(|part| (part.tag, part.positions.clone()));
            received_outcomes.lock().unwrap().extend(parts.map(|part| (part, report.result.is_ok())));
        }));
        let settings = ProducerSettings {
            flow_control_bytes: 100,
            flow_control_records: 4,
            when_full,
            on_batch: Some(on_batch),
            ..small_batches()
        };
        let producer = producer(&model, settings);
        let mut batch = numbered(0..2);
        batch.push("", &[b'x'; 101]);
        producer.post(batch.with_tag(7), Box::new(|_| {})).wait().await.unwrap();
        assert_eq!(producer.flush().await.unwrap_err().kind(), ErrorKind::InvalidArgument);
        let mut reported = std::mem::take(&mut *reported.lock().unwrap());
        reported.sort_by_key(|((_, positions), _)| positions.start);
        assert_eq!(reported, [((7, 0..2), true), ((7, 2..3), false)]);
        // A call that is rejected as a whole reports the error to its caller.
        let refused = producer.post([Record::raw(vec![0; 101])].iter().collect(), Box::new(|_| {}));
        assert!(refused.wait().await.is_err());
        producer.flush().await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn post_can_be_cancelled_during_a_shard_lookup() {
    let model = Model::new(1, 2, Faults::default(), true);
    // No shard covers the upper half of the hash range.
    let half = ShardMap::new([(1, 0..=u128::MAX / 2)]).unwrap();
    let settings = ProducerSettings { flow_control_records: 1, ..small_batches() };
    let producer = producer_with_map(&model, settings, half);
    let outcomes = Outcomes::default();
    let record = || Record::raw("x").with_key("a");
    let first = producer.try_append(record()).unwrap();
    let (index, posted) = outcomes.post(&producer, [record()].iter().collect());
    first.await.unwrap();
    while model.lookups.load(SeqCst) == 0 {
        tokio::task::yield_now().await;
    }
    posted.cancel();
    assert_eq!(posted.wait().await.unwrap_err().kind(), ErrorKind::Cancelled);
    producer.flush().await.unwrap();
    assert_eq!(outcomes.kinds(index), [(0..1, ErrorKind::Cancelled)]);
    assert_eq!(payloads(&model), ["x"]);
}

#[test]
fn runtime_shutdown_between_posts_leaves_no_pending_records() {
    let runtime =
        tokio::runtime::Builder::new_current_thread().event_interval(1).enable_all().build().unwrap();
    let producer = runtime.block_on(async {
        let model = Model::new(1, 1, Faults { slow: 100, ..Faults::default() }, true);
        let settings = ProducerSettings { flow_control_records: 300, ..ProducerSettings::default() };
        let producer = producer(&model, settings);
        let post = |numbers| producer.post(numbered(numbers), Box::new(|_| {}));
        drop(post(0..300));
        let posts: Vec<_> = (300..600).map(|number| post(number..number + 1)).collect();
        posts[100].wait().await.unwrap();
        assert!(posts[299].accepted().is_none(), "the runtime was to end in between");
        producer.clone()
    });
    drop(runtime);
    let other = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    other.block_on(async { timeout(Duration::from_secs(20), producer.wait_for_posts()).await.unwrap() });
    assert_eq!(producer.pending().records, 0);
}

#[tokio::test(start_paused = true)]
async fn post_queue_is_bounded_and_its_error_names_the_limit() {
    let model = Model::new(1, 1, Faults::default(), true);
    model.down.store(true, SeqCst);
    let settings =
        ProducerSettings { flow_control_records: 2_000_000, flow_control_bytes: 1, ..small_batches() };
    let producer = producer(&model, settings);
    let outcomes = Outcomes::default();
    let mut million = RecordBatch::default();
    (0..1_000_000).for_each(|_| million.push("", b""));
    let one = || [Record::raw("x")].iter().collect();
    assert!(outcomes.post(&producer, one()).1.accepted().unwrap().is_ok());
    assert!(outcomes.post(&producer, one()).1.accepted().is_none());
    let (index, posted) = outcomes.post(&producer, million);
    let error = posted.accepted().unwrap().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Overloaded);
    assert!(
        error.to_string().contains("1 records (1 bytes) wait for room already, at most 1000000"),
        "{error}"
    );
    sleep(Duration::from_millis(1)).await;
    assert_eq!(outcomes.kinds(index), [(0..1_000_000, ErrorKind::Overloaded)]);
    assert_eq!(producer.pending().records, 2);
}

#[tokio::test(start_paused = true)]
async fn close_waits_for_posts_within_its_time_and_reports_the_rest() {
    let model = Model::new(1, 1, Faults { slow: 100, ..Faults::default() }, true);
    let settings = || ProducerSettings { flow_control_records: 3, ..small_batches() };
    let producer_in_time = producer(&model, settings());
    let outcomes = Outcomes::default();
    for number in 0..20 {
        drop(outcomes.post(&producer_in_time, numbered(number..number + 1)));
    }
    let mut close = pin!(producer_in_time.close(Duration::from_secs(30)));
    assert!(poll!(&mut close).is_pending());
    // The second post exceeds the flow control limit.
    let late = [20..21, 20..30].map(|numbers| outcomes.post(&producer_in_time, numbered(numbers)));
    for (_, posted) in &late {
        assert_eq!(posted.accepted().unwrap().unwrap_err().kind(), ErrorKind::Closed);
    }
    let awaited = producer_in_time.append(Record::raw("20")).now_or_never().unwrap();
    assert_eq!(awaited.unwrap_err().kind(), ErrorKind::Closed);
    let report = close.await.unwrap();
    assert_eq!((report.acknowledged, report.failed, report.unresolved), (20, 0, 0));
    assert_eq!(outcomes.kinds(late[0].0), [(0..1, ErrorKind::Closed)]);
    assert!(outcomes.kinds(late[1].0).iter().all(|(_, kind)| *kind == ErrorKind::Closed));

    model.down.store(true, SeqCst);
    let producer = producer(&model, settings());
    let positions: Vec<_> =
        (0..20).map(|number| outcomes.post(&producer, numbered(number..number + 1)).0).collect();
    let report = producer.close(Duration::from_secs(1)).await.unwrap();
    assert_eq!((report.acknowledged, report.failed, report.unresolved), (0, 0, 20));
    assert_eq!((report.shards[0].may_be_stored, report.shards[0].not_stored), (0, 20));
    for index in positions {
        assert_eq!(outcomes.kinds(index), [(0..1, ErrorKind::Closed)]);
    }
}

#[tokio::test(start_paused = true)]
async fn dropped_producer_still_sends_waiting_posts() {
    let model = Model::new(1, 1, Faults { slow: 100, ..Faults::default() }, true);
    let producer = producer(&model, ProducerSettings { flow_control_records: 1, ..small_batches() });
    let outcomes = Outcomes::default();
    let posts: Vec<_> =
        (0..10).map(|number| outcomes.post(&producer, numbered(number..number + 1))).collect();
    drop(producer);
    for (_, posted) in &posts {
        posted.wait().await.unwrap();
    }
    sleep(Duration::from_secs(1)).await;
    assert!(posts.iter().all(|(index, _)| outcomes.kinds(*index).is_empty()));
    assert_eq!(payloads(&model).len(), 10);
}

#[test]
fn a_runtime_that_ends_resolves_posts_outside_of_the_call() {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let (sender, outcomes) = mpsc::channel();
    let post = |producer: &Producer| {
        let (sender, caller) = (sender.clone(), thread::current().id());
        let in_call = Arc::new(AtomicBool::new(true));
        let inside = in_call.clone();
        let done = move |outcome: AppendOutcome| {
            let inside = inside.load(SeqCst) && thread::current().id() == caller;
            sender.send((inside, outcome.errors.len())).unwrap();
        };
        let posted = producer.post(numbered(0..1), Box::new(done));
        in_call.store(false, SeqCst);
        posted
    };
    let (producer, untouched) = runtime.block_on(async {
        let model = Model::new(1, 1, Faults { hangs: 100, ..Faults::default() }, true);
        let settings = ProducerSettings { flow_control_records: 1, ..small_batches() };
        (producer(&model, settings), producer(&model, small_batches()))
    });
    let posts: Vec<_> = (0..5).map(|_| post(&producer)).collect();
    runtime.shutdown_timeout(hstream_testkit::HANG_TIMEOUT);
    let late = [post(&producer), post(&untouched), post(&untouched)];
    for _ in 0..8 {
        assert_eq!(outcomes.recv_timeout(hstream_testkit::HANG_TIMEOUT).unwrap(), (false, 1));
    }
    assert!(outcomes.try_recv().is_err());
    for posted in posts.iter().skip(1).chain(&late[..1]) {
        assert_eq!(posted.accepted().unwrap().unwrap_err().kind(), ErrorKind::Closed);
    }
}

#[tokio::test]
async fn borrowed_records_allocate_nothing_in_an_open_batch() {
    let model = Model::new(1, 1, Faults::default(), true);
    let producer = producer(&model, ProducerSettings::default());
    let append = || {
        let (receipt, allocations) =
            allocations::count(|| producer.try_append_view(&RecordView::raw("key", b"payload")));
        assert!(receipt.unwrap().result().is_none());
        allocations
    };
    (0..100).for_each(|_| _ = append());
    producer.flush().await.unwrap();
    append();
    assert_eq!((0..99).map(|_| append()).sum::<usize>(), 0);
}
