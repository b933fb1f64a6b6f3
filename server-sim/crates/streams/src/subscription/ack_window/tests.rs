//! Compares the ack window with a model that has one entry per record.

use super::*;
use crate::subscription::key_order::KeyRule;
use crate::subscription::record_state::Delivery;
use std::time::Duration;

const RECORDS: u32 = 12;

fn sent_to(consumer: u64, deadline: Instant) -> RecordState {
    let to = Delivery { consumer: ConsumerId(consumer), message: 0, reports: true, deadline };
    RecordState::new(Stage::Waiting, 0, None).sent(to)
}

#[test]
fn a_batch_that_changes_in_order_stays_in_two_parts() {
    let (mut window, now) = (AckWindow::new(0), Instant::now());
    window.insert(1, 0..1000, sent_to(1, now));
    window.pass(1);
    for index in 0..999 {
        window.change(1, index..index + 1, |_, state| Change::To(state.waiting()));
        assert_eq!(window.parts(), 2);
    }
    assert_eq!(window.change(1, 0..1000, |_, _| Change::Settle), 1000);
    assert_eq!((window.parts(), window.committed(), window.has_history()), (0, 1, false));
}

#[test]
fn settling_a_record_makes_the_next_one_of_its_key_due() {
    let mut window = AckWindow::new(0);
    window.track_keys(KeyOrder::new(KeyRule::Single, true));
    for (first, key) in [(0, 7), (1, 8), (2, 7), (3, 7)] {
        let stage = if window.enqueue(Part { lsn: 1, first }, key) { Stage::Waiting } else { Stage::Blocked };
        window.insert(1, first..first + 1, RecordState::new(stage, 0, None));
    }
    window.change(1, 0..1, |_, _| Change::Settle);
    assert_eq!(window.waiting().flat_map(|(_, indexes, _)| indexes).collect::<Vec<_>>(), [1, 2]);
    assert_eq!(window.records_in(Stage::Blocked), 1);
}

proptest::proptest! {
    #[test]
    fn behaves_like_a_map_of_records(
        steps in proptest::collection::vec((0u8..6, 1u64..8, 0..RECORDS, 0..RECORDS), 0..60)
    ) {
        let (mut window, now) = (AckWindow::new(0), Instant::now());
        let mut model: BTreeMap<(Lsn, u32), RecordState> = BTreeMap::new();
        let (mut last, mut held) = (0, 0);
        for (step, lsn, first, records) in steps {
            let at = now + Duration::from_secs(records.into());
            let change = |state: RecordState| match step {
                1 => Change::To(state.waiting()),
                2 => Change::To(state.started(ConsumerId(lsn % 2), false, at)),
                3 => Change::To(state.failed(Stage::Delayed, Some(at))),
                _ => Change::Settle,
            };
            if step == 0 {
                last += 1;
                window.insert(last, 0..RECORDS, sent_to(lsn % 2, at));
                window.pass(last);
                model.extend((0..RECORDS).map(|index| ((last, index), sent_to(lsn % 2, at))));
            } else {
                window.change(lsn, first..first + records, |_, state| change(state));
                for index in first..first + records {
                    if let Some(Change::To(state)) = model.remove(&(lsn, index)).map(change) {
                        model.insert((lsn, index), state);
                    }
                }
            }
            let parts = window.parts_from(Part::default());
            let records = parts.flat_map(|(lsn, indexes, state)| indexes.map(move |index| ((lsn, index), state)));
            proptest::prop_assert_eq!(&records.collect::<BTreeMap<_, _>>(), &model);
            let count = |selects: fn(&RecordState) -> bool| model.values().filter(|state| selects(state)).count();
            let waiting: usize = window.waiting().map(|(_, indexes, _)| indexes.len()).sum();
            proptest::prop_assert_eq!(waiting, count(|state| state.stage == Stage::Waiting && !state.is_retry));
            let retries = window.queued(Queue::Retries, Part::default()).flat_map(|(_, indexes, _)| indexes).count();
            proptest::prop_assert_eq!(waiting + retries, count(|state| state.stage == Stage::Waiting));
            proptest::prop_assert_eq!(window.due_retries() as usize, retries);
            held += window.take_load_changes().map(|(_, change)| change).sum::<i64>();
            proptest::prop_assert_eq!(held as usize, count(|state| state.stage.is_held()));
            proptest::prop_assert_eq!(window.unacked() as usize, model.len());
            proptest::prop_assert_eq!(window.next_deadline(), model.values().filter_map(|state| state.deadline).min());
            proptest::prop_assert_eq!(window.committed(), model.keys().next().map_or(last, |(lsn, _)| lsn - 1));
        }
    }
}
