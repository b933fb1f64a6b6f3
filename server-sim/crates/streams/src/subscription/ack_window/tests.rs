//! Tests of the ack window, by example and against a reference model.

use super::*;
use std::collections::HashSet;
use std::time::Duration;

const A: Delivery = Delivery { consumer: ConsumerId(1), message: 0, reports: false };
const B: Delivery = Delivery { consumer: ConsumerId(2), message: 0, reports: false };

fn window(batches: &[(Lsn, u32)]) -> (AckWindow, Instant) {
    let now = Instant::now();
    let mut window = AckWindow::new(9, now);
    for (lsn, records) in batches {
        deliver(&mut window, *lsn, *records, A, now);
    }
    (window, now)
}

/// Delivers a whole batch.
fn deliver(window: &mut AckWindow, lsn: Lsn, records: u32, to: Delivery, deadline: Instant) {
    window.deliver(lsn, 0..records, to, deadline);
    window.pass(lsn);
}

fn whole(lsn: Lsn) -> Part {
    Part { lsn, first: 0 }
}

fn acked(window: &mut AckWindow, lsn: Lsn, index: u32) -> bool {
    window.ack(lsn, index).is_some()
}

#[test]
fn only_the_complete_prefix_is_committed() {
    let (mut window, _) = window(&[(10, 1), (15, 2), (20, 1)]);
    assert_eq!(window.committed(), 9);
    assert!(acked(&mut window, 20, 0) && acked(&mut window, 15, 0));
    assert_eq!(window.committed(), 9);
    assert!(acked(&mut window, 10, 0));
    assert_eq!(window.committed(), 10);
    assert!(acked(&mut window, 15, 1));
    assert_eq!(window.committed(), 20);
    assert_eq!((window.unacked(), window.parts()), (0, 0));
}

#[test]
fn repeated_and_unknown_ids_change_nothing() {
    let (mut window, _) = window(&[(10, 2), (15, 2)]);
    assert!(acked(&mut window, 10, 1));
    for (lsn, index) in [(10, 1), (10, 2), (10, u32::MAX), (11, 0), (9, 0), (u64::MAX, 0)] {
        assert!(!acked(&mut window, lsn, index), "{lsn} {index}");
    }
    assert_eq!(window.unacked(), 3);
}

#[test]
fn stuck_record_costs_one_entry_regardless_of_later_acks() {
    let (mut window, now) = window(&[(10, 1)]);
    for lsn in 11..100_000 {
        deliver(&mut window, lsn, 3, A, now);
        for index in 0..3 {
            assert!(acked(&mut window, lsn, index));
        }
    }
    assert_eq!((window.committed(), window.parts()), (9, 1));
    assert!(acked(&mut window, 10, 0));
    assert_eq!(window.committed(), 99_999);
}

#[test]
fn deadlines_expire_in_order_and_move_with_every_redelivery() {
    let (mut window, now) = window(&[(10, 1), (11, 1)]);
    let later = now + Duration::from_secs(5);
    assert_eq!(window.first_due(now), Some(whole(10)));
    window.redeliver(whole(10), B, later);
    assert_eq!(window.first_due(now), Some(whole(11)));
    assert_eq!(window.next_deadline(), Some(now));
    window.postpone(whole(11), later);
    assert_eq!(window.first_due(now), None);
    assert_eq!(window.first_due(later), Some(whole(10)));
    assert_eq!(window.holders().collect::<HashSet<_>>(), [A.consumer, B.consumer].into());
    window.ack(11, 0);
    assert_eq!(window.holders().collect::<Vec<_>>(), [B.consumer]);
}

#[test]
fn batches_that_never_left_are_due_at_once() {
    let now = Instant::now();
    let later = now + Duration::from_secs(600);
    let mut window = AckWindow::new(0, now);
    for lsn in 1..=4 {
        deliver(
            &mut window,
            lsn,
            1,
            Delivery { consumer: ConsumerId(1), message: lsn, reports: false },
            later,
        );
    }
    window.expire(ConsumerId(1), 3, now);
    assert_eq!(window.first_due(now), Some(whole(3)));
    window.drop_part(whole(3));
    assert_eq!(window.first_due(now), Some(whole(4)));
    window.drop_part(whole(4));
    assert_eq!(window.first_due(now), None);
    assert_eq!(window.unacked(), 2);
}

#[test]
fn gaps_count_as_acknowledged() {
    let (mut window, now) = window(&[(10, 1)]);
    window.pass(30);
    deliver(&mut window, 31, 1, A, now);
    assert_eq!(window.committed(), 9);
    assert_eq!(window.drop_part(whole(10)), Some((A.consumer, 1)));
    assert_eq!(window.committed(), 30);
    window.ack(31, 0);
    window.pass(40);
    assert_eq!(window.committed(), 40);
}

#[test]
fn a_slot_stays_small_and_a_drained_window_gives_its_memory_back() {
    assert!(size_of::<Slot>() <= 64);
    let now = Instant::now();
    let mut window = AckWindow::new(0, now);
    for lsn in 1..=100_000 {
        deliver(&mut window, lsn, 1, A, now + Duration::from_nanos(lsn));
    }
    for lsn in (1..=100_000).rev() {
        assert!(acked(&mut window, lsn, 0));
    }
    assert_eq!((window.committed(), window.next_deadline()), (100_000, None));
    assert!(window.slots.capacity() <= 2 * STALE_SLACK && window.queue.capacity() <= 2 * STALE_SLACK);
}

#[test]
fn split_batch_is_committed_after_its_last_part() {
    let now = Instant::now();
    let later = now + Duration::from_secs(5);
    let mut window = AckWindow::new(9, now);
    window.deliver(10, 0..3, A, later);
    window.deliver(10, 3..5, B, now);
    assert_eq!(window.first_due(now), Some(Part { lsn: 10, first: 3 }), "each part has its own deadline");
    assert!(acked(&mut window, 10, 4) && !acked(&mut window, 10, 5));
    assert_eq!(window.open(Part { lsn: 10, first: 3 }), Some(std::iter::once(3..4).collect()));
    for index in 0..4 {
        assert!(acked(&mut window, 10, index));
    }
    assert_eq!((window.committed(), window.position(), window.parts()), (9, 9, 0), "there is more of it");
    window.deliver(10, 5..6, A, now);
    window.pass(10);
    window.deliver(12, 0..1, A, now);
    window.pass(12);
    assert!(acked(&mut window, 12, 0));
    assert_eq!((window.committed(), window.position()), (9, 12));
    assert!(acked(&mut window, 10, 5));
    assert_eq!(window.committed(), 12);
}

#[test]
fn acknowledged_ranges_before_open_records_are_listed() {
    let (mut window, now) = window(&[(10, 4), (11, 3), (12, 1)]);
    window.deliver(13, 0..2, A, now);
    window.deliver(13, 2..4, A, now);
    for (lsn, index) in [(10, 0), (10, 2), (11, 1), (11, 2), (13, 0), (13, 1), (13, 3)] {
        assert!(acked(&mut window, lsn, index));
    }
    let rest = Some(Part { lsn: 13, first: 4 });
    let expected = [(10, 0..1), (10, 2..3), (13, 0..2), (13, 3..4)];
    assert_eq!(
        window.acked_before_open(rest, 100),
        expected,
        "what follows the last open one is not known to end there"
    );
    assert_eq!(window.acked_before_open(rest, 2), expected[..2]);
    assert_eq!(AckWindow::new(9, now).acked_before_open(Some(Part { lsn: 10, first: 3 }), 100), [(10, 0..3)]);
}

/// One part of the model.
struct Known {
    part: Part,
    records: u32,
    acked: HashSet<u32>,
    deadline: u64,
    consumer: ConsumerId,
    deliveries: u32,
}

impl Known {
    fn indexes(&self) -> Range<u32> {
        self.part.first..self.part.first + self.records
    }

    fn open(&self) -> u32 {
        self.records - self.acked.len() as u32
    }
}

proptest::proptest! {
    #![proptest_config(proptest::prelude::ProptestConfig::with_cases(hstream_testkit::sample::some_or_all(64, 256)))]

    /// Compares the window with a model that keeps every part.
    #[test]
    fn behaves_like_a_list_of_all_parts(
        steps in proptest::collection::vec((0u8..9, 0u64..60, 0u32..5), 1..400)
    ) {
        let epoch = Instant::now();
        let at = |tick: u64| epoch + Duration::from_nanos(tick);
        let mut window = AckWindow::new(0, epoch);
        let mut model: Vec<Known> = Vec::new();
        // The batch being delivered, and its progress.
        let mut unfinished: Option<Part> = None;
        let (mut position, mut committed_before, mut now) = (0, 0, 100);
        for (step, number, index) in steps {
            let consumer = ConsumerId(u64::from(index) % 2);
            let to = Delivery { consumer, message: number, reports: false };
            let named = Part { lsn: number, first: index };
            match step {
                0..=2 => {
                    now += number;
                    let part = unfinished.take().unwrap_or(Part { lsn: position + 1 + number % 3, first: 0 });
                    let (records, deadline) = (index + 1, now + 50);
                    window.deliver(part.lsn, part.first..part.first + records, to, at(deadline));
                    if step == 2 {
                        unfinished = Some(Part { first: part.first + records, ..part });
                    } else {
                        window.pass(part.lsn);
                        position = part.lsn;
                    }
                    let acked = HashSet::new();
                    model.push(Known { part, records, acked, deadline, consumer, deliveries: 1 });
                }
                3 => {
                    position = unfinished.take().map_or(position + 1, |part| part.lsn);
                    window.pass(position);
                }
                4 | 5 => {
                    let mut parts = model.iter_mut();
                    let known = parts.find(|known| known.part.lsn == number && known.indexes().contains(&index));
                    let holder = known.and_then(|known| known.acked.insert(index).then_some(known.consumer));
                    proptest::prop_assert_eq!(window.ack(number, index), holder);
                }
                6 => {
                    let open = model.iter_mut().find(|known| known.part == named && known.open() > 0);
                    let expected = open.map(|known| {
                        let open = known.open();
                        known.acked.extend(known.indexes());
                        (known.consumer, open)
                    });
                    proptest::prop_assert_eq!(window.drop_part(named), expected);
                }
                7 => {
                    let deadline = now + u64::from(index) * 20;
                    let open = model.iter_mut().find(|known| known.part == named && known.open() > 0);
                    let expected = open.map(|known| {
                        known.deadline = deadline;
                        known.deliveries += 1;
                        (std::mem::replace(&mut known.consumer, consumer), known.open())
                    });
                    proptest::prop_assert_eq!(window.redeliver(named, to, at(deadline)), expected);
                }
                _ => {
                    window.expire(consumer, 0, at(now));
                    for known in model.iter_mut().filter(|known| known.consumer == consumer) {
                        known.deadline = now;
                    }
                }
            }
            let open: Vec<&Known> = model.iter().filter(|known| known.open() > 0).collect();
            let before = |first: &&Known| {
                let earlier = model.iter().map(|known| known.part.lsn).filter(|lsn| *lsn < first.part.lsn);
                earlier.max().unwrap_or(0)
            };
            // The position may skip undelivered LSNs, but only between batches.
            let committed = open.first().map_or(position, before);
            proptest::prop_assert!(window.committed() >= committed && window.committed() <= position);
            proptest::prop_assert!(open.first().is_none_or(|first| window.committed() < first.part.lsn));
            proptest::prop_assert!(window.committed() >= committed_before);
            committed_before = window.committed();
            proptest::prop_assert_eq!(window.position(), position);
            let unacked: u64 = open.iter().map(|known| u64::from(known.open())).sum();
            proptest::prop_assert_eq!((window.unacked(), window.parts()), (unacked, open.len()));
            for consumer in [ConsumerId(0), ConsumerId(1)] {
                let held: u64 =
                    open.iter().filter(|known| known.consumer == consumer).map(|known| u64::from(known.open())).sum();
                proptest::prop_assert_eq!(window.held_by(consumer), held);
                proptest::prop_assert_eq!(window.holders().any(|holder| holder == consumer), held > 0);
            }
            let first = open.iter().map(|known| known.deadline).min();
            proptest::prop_assert_eq!(window.next_deadline(), first.map(at));
            let due = window.first_due(at(now)).map(|part| open.iter().find(|known| known.part == part).unwrap().deadline);
            proptest::prop_assert_eq!(due, first.filter(|first| *first <= now));
            for known in &model {
                let listed: Vec<u32> = window.open(known.part).into_iter().flatten().flatten().collect();
                let expected: Vec<u32> = known.indexes().filter(|i| !known.acked.contains(i)).collect();
                proptest::prop_assert_eq!(listed, expected);
                if known.open() > 0 {
                    proptest::prop_assert_eq!(window.attempts(known.part).unwrap().count, known.deliveries);
                }
            }
        }
    }
}
