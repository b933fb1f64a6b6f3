//! Tests of batching and routing.

use super::{
    super::{flow::FlowControl, outcome},
    *,
};
use crate::{
    allocations,
    record::{Record, RecordId},
};
use futures::poll;
use hstreamdb_proto::{api, partition::even_range};
use prost::Message as _;
use std::{pin::pin, sync::LazyLock, time::Duration};

fn intake(settings: ProducerSettings, shards: u32) -> Intake {
    let shards: Vec<_> = (0..shards)
        .map(|index| {
            let (start, end) = even_range(index, shards);
            api::Shard {
                stream_name: "s".into(),
                shard_id: u64::from(index) + 1,
                start_hash_range_key: start.to_string(),
                end_hash_range_key: end.to_string(),
                epoch: 0,
                is_active: true,
            }
        })
        .collect();
    Intake::new(Arc::new(settings), None, ShardMap::from_wire("s", &shards).unwrap())
}

fn push_all(intake: &mut Intake, records: &RecordBatch) -> (Vec<(usize, Error)>, outcome::ManyReceipt) {
    static FLOW: LazyLock<Arc<FlowControl>> = LazyLock::new(|| FlowControl::new(1 << 30, 1 << 30));
    let permit = FLOW.try_acquire(records.len(), records.flow_bytes()).unwrap();
    let (done, receipt) = outcome::many_receipt(records.len());
    let call = Call::new(records.len(), records.tag(), done);
    (intake.push_many("s", records, 0, permit, &call, &mut Vec::new()), receipt)
}

fn ready(intake: &mut Intake, shard_id: u64) -> Vec<Batch> {
    let now = Instant::now();
    std::iter::from_fn(|| match intake.next(shard_id, InFlight::Batches, now) {
        Next::Batch(batch) => Some(batch),
        _ => None,
    })
    .collect()
}

#[tokio::test]
async fn single_appends_allocate_per_batch_and_not_per_record() {
    let mut intake = intake(ProducerSettings::default(), 4);
    let mut permit = FlowControl::new(1 << 30, 1 << 30).try_acquire(1 << 20, 1 << 29).unwrap();
    let keys: Vec<String> = (0..1000).map(|number| format!("user-{number}")).collect();
    let mut round = |payload: &[u8]| {
        let ((), allocations) = allocations::count(|| {
            for key in &keys {
                let view = RecordView::raw(key, payload);
                drop(intake.push(&view, RecordLayout::of(&view), &mut permit, &mut Vec::new()).unwrap());
            }
        });
        (1..=4).for_each(|shard| drop(intake.drain(shard)));
        allocations
    };
    round(&[0; 100]);
    // For each shard: the buffer, the list of waiters and the shared result.
    assert_eq!(round(&[0; 105]), 4 * 3);
}

#[tokio::test]
async fn calls_of_one_record_allocate_nothing_in_an_open_batch() {
    let mut intake = intake(ProducerSettings::default(), 300);
    let flow = FlowControl::new(1 << 30, 1 << 30);
    let records = [RecordView::raw("key", b"payload")];
    let push = |intake: &mut Intake| {
        let (permit, call) = (flow.try_acquire(1, 10).unwrap(), Call::new(1, 0, Box::new(drop)));
        allocations::count(|| intake.push_many("s", &records[..], 0, permit, &call, &mut Vec::new())).1
    };
    (0..100).for_each(|_| _ = push(&mut intake));
    drop(intake.flush());
    push(&mut intake);
    assert_eq!((0..100).map(|_| push(&mut intake)).sum::<usize>(), 0);
}

#[tokio::test]
async fn a_batch_splits_between_records_and_keeps_their_ids() {
    let mut intake = intake(ProducerSettings::default(), 1);
    let records: RecordBatch =
        [10, 10, 300, 10, 10].map(|bytes| Record::raw(vec![7; bytes])).iter().collect();
    let receipts = [push_all(&mut intake, &records).1, push_all(&mut intake, &records).1];
    let mut rest = intake.drain(1).pop_front();
    let (mut sizes, mut expected) = (Vec::new(), Vec::new());
    while let Some(mut batch) = rest {
        rest = batch.split_off(60);
        let encoded = std::mem::take(&mut batch.encoder).finish(api::CompressionType::None, None).unwrap();
        let decoded = api::BatchHStreamRecords::decode(encoded.payload).unwrap();
        sizes.push(decoded.records.iter().map(|record| record.payload.len()).collect::<Vec<_>>());
        let id = |batch_index| RecordId { shard_id: 1, batch_id: sizes.len() as u64, batch_index };
        let ids: Vec<_> = (0..batch.records as u32).map(id).collect();
        batch.resolve(Ok(&ids));
        expected.extend(ids);
    }
    assert_eq!(sizes, [&[10, 10][..], &[300], &[10, 10, 10], &[10], &[300], &[10, 10]]);
    let outcomes = futures::future::join_all(receipts).await;
    assert_eq!(
        outcomes.into_iter().flat_map(|outcome| outcome.into_result().unwrap()).collect::<Vec<_>>(),
        expected
    );
}

#[tokio::test]
async fn batches_close_by_count() {
    let mut intake = intake(ProducerSettings { batch_max_records: 3, ..Default::default() }, 1);
    let records: RecordBatch = vec![Record::raw("x"); 8].iter().collect();
    let _receipt = push_all(&mut intake, &records);
    let sizes: Vec<_> = ready(&mut intake, 1).iter().map(|batch| batch.records).collect();
    assert_eq!(sizes, [3, 3]);
    let _flush = intake.flush();
    assert_eq!(ready(&mut intake, 1).iter().map(|batch| batch.records).collect::<Vec<_>>(), [2]);
}

#[tokio::test]
async fn batches_never_exceed_their_bytes_unless_one_record_does_alone() {
    let limit = 1000;
    let settings = ProducerSettings { batch_max_bytes: limit, batch_max_records: 1000, ..Default::default() };
    let mut intake = intake(settings, 1);
    let sizes = [0, 1, 100, 300, 700, 950, 970, 980, 990, 995, 2000, 5, 999, 1, 1, 400, 400, 400];
    let records: Vec<_> = sizes.iter().map(|size| Record::raw(vec![7; *size])).collect();
    let _receipt = push_all(&mut intake, &records.iter().collect());
    let _flush = intake.flush();
    let mut seen = 0;
    for mut batch in ready(&mut intake, 1) {
        seen += batch.records;
        let single = batch.records == 1;
        let encoder = std::mem::take(&mut batch.encoder);
        let encoded = encoder.finish(api::CompressionType::None, None).unwrap().encoded_len();
        assert!(encoded <= limit || single, "{encoded} bytes");
    }
    assert_eq!(seen, sizes.len());
}

#[tokio::test]
async fn a_record_above_the_servers_limit_fails_alone() {
    let mut intake = intake(ProducerSettings::default(), 1);
    let records = [Record::raw("a"), Record::raw(vec![0; 1 << 20]), Record::raw("b")];
    let (refused, _receipt) = push_all(&mut intake, &records.iter().collect());
    assert_eq!(refused.len(), 1);
    assert_eq!(refused[0].0, 1);
    assert_eq!(refused[0].1.kind(), ErrorKind::InvalidArgument);
    assert_eq!(refused[0].1.code(), Some(207));
    // The record fits within the limit together with its enclosing fields.
    let fits = [Record::raw(vec![0; (1 << 20) - 26])];
    assert!(push_all(&mut intake, &fits.iter().collect()).0.is_empty());
}

#[tokio::test(start_paused = true)]
async fn batches_close_by_the_age_of_their_first_record() {
    let age = Duration::from_millis(100);
    let mut intake = intake(ProducerSettings { batch_max_age: Some(age), ..Default::default() }, 1);
    let start = Instant::now();
    let _first = push_all(&mut intake, &[Record::raw("a")].iter().collect());
    tokio::time::advance(Duration::from_millis(60)).await;
    let _second = push_all(&mut intake, &[Record::raw("b")].iter().collect());
    let due = start + age;
    for in_flight in [InFlight::Nothing, InFlight::JustStarted, InFlight::Batches] {
        assert!(matches!(intake.next(1, in_flight, Instant::now()), Next::At(at) if at == due));
    }
    assert!(matches!(intake.next(1, InFlight::Nothing, due), Next::Batch(batch) if batch.records == 2));
    assert!(matches!(intake.next(1, InFlight::Nothing, due), Next::Idle));
}

#[tokio::test]
async fn without_max_age_a_batch_stays_open_while_others_are_in_flight() {
    let mut intake = intake(ProducerSettings::default(), 1);
    let now = Instant::now();
    for in_flight in [InFlight::Nothing, InFlight::JustStarted] {
        let _receipt = push_all(&mut intake, &[Record::raw("a")].iter().collect());
        assert!(matches!(intake.next(1, InFlight::Batches, now), Next::Idle));
        assert!(matches!(intake.next(1, in_flight, now), Next::Batch(batch) if batch.records == 1));
    }
}

#[tokio::test]
async fn waiting_append_overrides_the_batch_max_age() {
    let settings = ProducerSettings { batch_max_age: Some(Duration::MAX), ..Default::default() };
    let mut intake = intake(settings, 1);
    let _receipt = push_all(&mut intake, &[Record::raw("a")].iter().collect());
    let now = Instant::now();
    assert!(matches!(intake.next(1, InFlight::Nothing, now), Next::Idle));
    intake.want_room(true);
    assert!(
        matches!(intake.next(1, InFlight::Batches, now), Next::At(due) if due <= now + MAX_AGE_WHEN_FULL)
    );
    assert!(matches!(intake.next(1, InFlight::Nothing, now), Next::Batch(_)));
}

#[tokio::test]
async fn keys_go_to_their_shards_in_order() {
    let mut intake = intake(ProducerSettings::default(), 16);
    let keys = ["", "a", "key1", "hello", "demo-key", "中文", "a", "a"];
    let records: Vec<_> = keys.iter().map(|key| Record::raw("x").with_key(*key)).collect();
    let _receipt = push_all(&mut intake, &records.iter().collect());
    let _flush = intake.flush();
    for (shard, count) in [(14, 1), (1, 3), (13, 1), (6, 1), (9, 1), (11, 1), (2, 0)] {
        let batches = ready(&mut intake, shard);
        assert_eq!(batches.iter().map(|batch| batch.records).sum::<usize>(), count, "shard {shard}");
    }
}

#[tokio::test]
async fn flush_waits_for_earlier_records_and_reports_their_error() {
    let mut intake = intake(ProducerSettings::default(), 1);
    let _one = push_all(&mut intake, &[Record::raw("a")].iter().collect());
    let first = intake.flush();
    let _two = push_all(&mut intake, &[Record::raw("b")].iter().collect());
    let mut batches = ready(&mut intake, 1).into_iter();
    let failed = Error::new(ErrorKind::OutcomeUnknown, "append");
    assert!(poll!(pin!(intake.flush().wait())).is_pending());
    batches.next().unwrap().resolve(Err(&failed));
    assert_eq!(first.wait().await.unwrap_err().kind(), ErrorKind::OutcomeUnknown);
    let second = intake.flush();
    let _three = push_all(&mut intake, &[Record::raw("c")].iter().collect());
    ready(&mut intake, 1).remove(0).resolve(Ok(&[RecordId::default()]));
    assert!(second.wait().await.is_ok(), "the error was reported to those who asked before");
}

#[tokio::test]
async fn rerouting_returns_the_batches_of_removed_shards() {
    let mut intake = intake(ProducerSettings::default(), 2);
    let records = [Record::raw("x").with_key("a"), Record::raw("y")];
    let (_, receipt) = push_all(&mut intake, &records.iter().collect());
    let shard = api::Shard {
        shard_id: 1,
        start_hash_range_key: "0".into(),
        end_hash_range_key: u128::MAX.to_string(),
        ..Default::default()
    };
    let map = Arc::new(ShardMap::from_wire("s", &[shard]).unwrap());
    let gone = intake.route_by(Fetched { asked: Instant::now(), map });
    assert_eq!(gone.iter().map(|batch| batch.records).collect::<Vec<_>>(), [1]);
    assert!(matches!(intake.next(2, InFlight::Nothing, Instant::now()), Next::Finished));
    drop(gone);
    drop(intake);
    let outcome = receipt.await;
    assert_eq!(outcome.errors.len(), 2, "one error per batch: {outcome:?}");
}

#[tokio::test]
async fn flush_reports_failures_of_a_removed_shard() {
    let mut intake = intake(ProducerSettings::default(), 2);
    let records = [Record::raw("x").with_key("a"), Record::raw("y")];
    let _receipt = push_all(&mut intake, &records.iter().collect());
    let map = Arc::new(ShardMap::new([(1, 0..=u128::MAX)]).unwrap());
    drop(intake.route_by(Fetched { asked: Instant::now(), map }));
    let flush = intake.flush();
    ready(&mut intake, 1).remove(0).resolve(Ok(&[RecordId::default()]));
    assert_eq!(flush.wait().await.unwrap_err().kind(), ErrorKind::Closed);
    intake.flush().wait().await.unwrap();
}

#[test]
fn returning_shard_keeps_its_pipeline_while_batches_are_in_flight() {
    let mut intake = intake(ProducerSettings::default(), 1);
    let first = intake.shards.map.clone();
    let other = Arc::new(ShardMap::new([(50, 0..=u128::MAX)]).unwrap());
    let records = [Record::raw("x")].iter().collect();
    for under_way in [false, true, false] {
        drop(intake.route_by(Fetched { asked: Instant::now(), map: other.clone() }));
        let in_flight = if under_way { InFlight::Batches } else { InFlight::Nothing };
        let next = intake.next(1, in_flight, Instant::now());
        assert!(matches!(next, Next::Idle) == under_way, "{next:?}");
        drop(intake.route_by(Fetched { asked: Instant::now(), map: first.clone() }));
        assert_eq!(intake.queues[0].served, under_way);
        let _receipt = push_all(&mut intake, &records);
    }
}
