//! Tests of the append queue.

use super::super::lsn::{EMPTY_TAIL, lsn};
use super::*;
use bytes::Bytes;
use futures::FutureExt as _;
use hstream_store::contract::{stamped, unused_after};
use std::sync::Arc;
use tokio::sync::Semaphore;

fn writer() -> Writer {
    let mut writer = Writer::default();
    writer.gather();
    assert!(writer.load(ProducerTable::default()));
    writer
}

fn offer(writer: &mut Writer, producer: u128, sequence: u64) -> Result<Admission> {
    let room = Arc::new(Semaphore::new(1)).try_acquire_owned().unwrap();
    let stamp = (producer > 0).then_some(ProducerStamp { id: producer, epoch: 0, sequence });
    let batch = NewBatch { bytes: Bytes::from_static(b"x"), records: 1, producer: stamp };
    writer.accept(
        Submitted { batch, condition: AppendCondition::default(), crc: 0, room },
        &RecentKeys::after(EMPTY_TAIL),
        &ProducerLimits::default(),
        5,
    )
}

fn wait(writer: &mut Writer, producer: u128, sequence: u64) -> oneshot::Receiver<Result<Appended>> {
    match offer(writer, producer, sequence).unwrap() {
        Admission::Queued(answer) => answer,
        Admission::Known(known) => panic!("stored already: {known:?}"),
    }
}

fn start_frame(writer: &mut Writer, id: u128) -> Option<FrameBatches> {
    writer.start_frame(id, 1 << 20, &ProducerLimits::default(), 5)
}

fn frame(id: u128, load: FrameBatches) -> FrameHeader {
    let (prev, batches) = (EMPTY_TAIL, load.batches);
    FrameHeader::Frame(Frame {
        id,
        first: false,
        prev,
        prev_ms: 0,
        time_ms: 5,
        stamped: 0,
        batches,
        totals: None,
        keys: Default::default(),
    })
}

fn answer(waiting: oneshot::Receiver<Result<Appended>>) -> Option<Result<(Lsn, bool)>> {
    let outcome = waiting.now_or_never()?.expect("an answer");
    Some(outcome.map(|appended| (appended.lsn, appended.repeat)))
}

#[test]
fn stored_frame_answers_its_appends_and_later_ones_go_in_the_next() {
    let mut writer = writer();
    let (first, second) = (wait(&mut writer, 1, 0), wait(&mut writer, 0, 0));
    let load = start_frame(&mut writer, 7).unwrap();
    assert_eq!(load.batches.len(), 2);
    let (repeat, third) = (wait(&mut writer, 1, 0), wait(&mut writer, 1, 1));
    writer.observe(3, Some(&frame(7, load)), false, false);
    assert_eq!(answer(first), Some(Ok((lsn(3, 0), false))));
    assert_eq!(answer(repeat), Some(Ok((lsn(3, 0), true))));
    assert_eq!(answer(second), Some(Ok((lsn(3, 1), false))));
    assert!(!writer.is_in_flight() && !writer.is_idle());
    assert!(matches!(offer(&mut writer, 1, 0), Ok(Admission::Known(known)) if known.lsn == lsn(3, 0)));
    let load = start_frame(&mut writer, 8).unwrap();
    writer.observe(9, Some(&frame(8, load)), false, false);
    assert_eq!(answer(third), Some(Ok((lsn(9, 0), false))));
    assert!(writer.is_idle() && start_frame(&mut writer, 9).is_none());
}

#[test]
fn batch_stored_by_another_node_is_not_sent_again() {
    for batches_in_flight in [false, true] {
        let mut writer = writer();
        let (waiting, plain) = (wait(&mut writer, 1, 0), wait(&mut writer, 0, 0));
        let load = start_frame(&mut writer, 7).unwrap();
        if !batches_in_flight {
            writer.requeue(&ProducerLimits::default(), 5);
        }
        // The same batch, through another node.
        let theirs = FrameBatches { batches: load.batches[..1].to_vec(), ..load };
        writer.observe(4, Some(&frame(99, theirs)), false, false);
        if batches_in_flight {
            writer.requeue(&ProducerLimits::default(), 5);
        }
        let load = start_frame(&mut writer, 8).unwrap();
        assert_eq!((load.batches.len(), load.batches[0].stamp), (1, None));
        assert_eq!(answer(waiting), Some(Ok((lsn(4, 0), true))));
        writer.observe(5, Some(&frame(8, load)), false, false);
        assert_eq!(answer(plain), Some(Ok((lsn(5, 0), false))));
    }
}

#[test]
fn key_stored_by_another_node_fails_its_batch_and_the_producers_later_ones() {
    let (mut writer, mut recent_keys) = (writer(), RecentKeys::after(EMPTY_TAIL));
    let limits = ProducerLimits::default();
    let [_before, same, after] = [0, 1, 2].map(|sequence: u32| {
        let room = Arc::new(Semaphore::new(1)).try_acquire_owned().unwrap();
        let (batch, condition) = (stamped("x", 1, 0, sequence.into()), unused_after(EMPTY_TAIL, &[sequence]));
        match writer.accept(Submitted { batch, condition, crc: 0, room }, &recent_keys, &limits, 5) {
            Ok(Admission::Queued(answer)) => answer,
            other => panic!("{other:?}"),
        }
    });
    start_frame(&mut writer, 7).unwrap();
    recent_keys.push(lsn(4, 0)..=lsn(4, 0), &[1].into());
    writer.observe(4, None, false, false);
    writer.requeue(&limits, 5);
    writer.reject_conflicts(&recent_keys, &limits, 5);
    assert_eq!(start_frame(&mut writer, 8).unwrap().keys, FrameKeys::Listed([0].into()));
    assert!(matches!(answer(same), Some(Err(StoreError::Conflict { .. }))));
    assert_eq!(answer(after), Some(Err(StampError::Gap { expected: 1, got: 2 }.into())));
}

#[test]
fn stamps_stored_by_other_nodes_apply_at_once() {
    let mut writer = writer();
    let _waiting = wait(&mut writer, 0, 0);
    assert!(offer(&mut writer, 1, 1).is_err());
    let stamp = Some(ProducerStamp { id: 1, epoch: 0, sequence: 0 });
    let batch = frame_header::Batch { len: 1, crc: 0, records: 1, stamp };
    let theirs = FrameBatches {
        batches: vec![batch],
        bodies: vec![],
        keys: FrameKeys::None,
        priority: Priority::Normal,
        since: Instant::now(),
    };
    writer.observe(4, Some(&frame(99, theirs)), false, false);
    let _next = wait(&mut writer, 1, 1);
    assert!(matches!(offer(&mut writer, 1, 0), Ok(Admission::Known(known)) if known.lsn == lsn(4, 0)));
}

#[test]
fn failure_answers_all_appends_and_discards_their_stamps() {
    let mut writer = writer();
    let (first, repeat) = (wait(&mut writer, 1, 0), wait(&mut writer, 1, 0));
    start_frame(&mut writer, 7).unwrap();
    let behind = wait(&mut writer, 1, 1);
    writer.fail(&StoreError::Closed);
    for waiting in [first, repeat, behind] {
        assert_eq!(answer(waiting), Some(Err(StoreError::Closed)));
    }
    assert!(offer(&mut writer, 1, 1).is_err());
    let _again = wait(&mut writer, 1, 0);
}

#[test]
fn unstamped_batch_with_an_unknown_outcome_is_not_resent() {
    let mut writer = writer();
    let (plain, exact) = (wait(&mut writer, 0, 0), wait(&mut writer, 1, 0));
    start_frame(&mut writer, 7).unwrap();
    let behind = wait(&mut writer, 0, 0);
    let batch = frame_header::Batch { len: 1, crc: 0, records: 1, stamp: None };
    let theirs = FrameBatches {
        batches: vec![batch],
        bodies: vec![],
        keys: FrameKeys::None,
        priority: Priority::Normal,
        since: Instant::now(),
    };
    writer.observe(9, Some(&frame(99, theirs)), false, true);
    writer.requeue(&ProducerLimits::default(), 5);
    assert!(matches!(answer(plain), Some(Err(StoreError::Unreachable(_)))));
    assert_eq!((answer(exact), answer(behind)), (None, None));
    assert_eq!(start_frame(&mut writer, 8).unwrap().batches.len(), 2);
}

#[test]
fn reloaded_stamps_deduplicate_waiting_batches() {
    let mut writer = writer();
    let waiting = wait(&mut writer, 1, 0);
    let load = start_frame(&mut writer, 7).unwrap();
    let stamp = load.batches[0].stamp.unwrap();
    // The frame was stored and trimmed, and another node's message followed.
    writer.observe(9, None, true, true);
    writer.requeue(&ProducerLimits::default(), 5);
    assert!(writer.waits_for_stamps());
    writer.gather();
    let mut table = ProducerTable::default();
    table.record(&stamp, lsn(7, 0), 1, 5);
    assert!(writer.load(table));
    assert!(start_frame(&mut writer, 8).is_none());
    assert_eq!(answer(waiting), Some(Ok((lsn(7, 0), true))));
}

#[test]
fn late_acknowledgement_counts_after_newer_messages() {
    let mut writer = writer();
    let (plain, exact) = (wait(&mut writer, 0, 0), wait(&mut writer, 1, 0));
    let load = start_frame(&mut writer, 7).unwrap();
    let behind = wait(&mut writer, 0, 0);
    writer.observe(9, None, false, true);
    let FrameHeader::Frame(frame) = frame(7, load) else { unreachable!() };
    writer.stored_earlier(8, &frame);
    assert_eq!(answer(plain), Some(Ok((lsn(8, 0), false))));
    assert_eq!(answer(exact), Some(Ok((lsn(8, 1), false))));
    assert_eq!((writer.is_in_flight(), writer.landed(7), answer(behind)), (false, Some(8), None));
    assert!(!writer.is_loaded());
    writer.stored_earlier(8, &frame);
    assert_eq!(start_frame(&mut writer, 8).unwrap().batches.len(), 1);
}

#[test]
fn missed_stamps_force_a_reload() {
    let mut writer = writer();
    let _waiting = wait(&mut writer, 1, 0);
    writer.observe(4, None, true, false);
    assert!(!writer.is_loaded() && writer.waits_for_stamps());
    writer.gather();
    writer.observe(5, None, true, false);
    assert!(!writer.load(ProducerTable::default()), "missed while they were read back");
}

#[test]
fn frame_respects_its_batch_and_byte_limits() {
    let mut writer = writer();
    let waiting: Vec<_> = (0..MAX_FRAME_BATCHES + 10).map(|_| wait(&mut writer, 0, 0)).collect();
    assert_eq!(start_frame(&mut writer, 7).unwrap().batches.len(), MAX_FRAME_BATCHES);
    assert_eq!(
        writer
            .start_frame(7, 10 * (1 + MAX_BATCH_HEADER_BYTES), &ProducerLimits::default(), 5)
            .unwrap()
            .batches
            .len(),
        10
    );
    assert_eq!(writer.start_frame(7, 0, &ProducerLimits::default(), 5).unwrap().batches.len(), 1);
    drop(waiting);
}

/// The queue never drains in this test.
#[test]
fn idle_producers_are_evicted_even_if_the_queue_never_drains() {
    // 32 producers are active at any time.
    let limits = ProducerLimits { producers: 64, forgotten: 256, retention_ms: 640 };
    let mut writer = writer();
    let add = |writer: &mut Writer, id: u64| {
        let room = Arc::new(Semaphore::new(1)).try_acquire_owned().unwrap();
        let stamp = Some(ProducerStamp { id: u128::from(id), epoch: 0, sequence: 0 });
        let batch = NewBatch { bytes: Bytes::from_static(b"x"), records: 1, producer: stamp };
        writer
            .accept(
                Submitted { batch, condition: AppendCondition::default(), crc: 0, room },
                &RecentKeys::after(EMPTY_TAIL),
                &limits,
                id * 20,
            )
            .unwrap();
    };
    add(&mut writer, 1);
    for id in 2..1_000 {
        let load = start_frame(&mut writer, u128::from(id)).unwrap();
        add(&mut writer, id);
        let FrameHeader::Frame(frame) = frame(u128::from(id), load) else { unreachable!() };
        let frame_header = FrameHeader::Frame(Frame { time_ms: id * 20, ..frame });
        writer.observe(id, Some(&frame_header), false, false);
        writer.shrink(&limits, id * 20);
    }
    let accepted = writer.accepted.as_ref().map_or(0, ProducerTable::len);
    assert!(accepted < 100, "{accepted} are remembered");
}
