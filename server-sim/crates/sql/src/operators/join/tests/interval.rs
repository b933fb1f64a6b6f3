//! Joins of two append-only inputs.

use super::*;

/// The rows of both sides, each with its delay after the row before and the lag of its event time. Then whether the
/// operator drains and restores after the step.
type Step = (Vec<(bool, Row, i64, i64)>, bool, bool);

const MAX_LAG: i64 = 300;

fn any_steps() -> impl Strategy<Value = Vec<Step>> {
    let row = (any::<bool>(), any_row(), prop_oneof![Just(0), 0..5_i64, 0..3_i64], 0..=MAX_LAG / 100);
    let row = row.prop_map(|(side, row, delay, lag)| (side, row, delay * 100, lag * 100));
    prop::collection::vec((prop::collection::vec(row, 0..25), any::<bool>(), any::<bool>()), 0..8)
}

fn any_interval() -> impl Strategy<Value = (i64, i64)> {
    (-15..8_i64, prop_oneof![Just(0), -1..30_i64]).prop_map(|(low, width)| (low * 100, (low + width) * 100))
}

/// Numbers the rows, and gives them their times. Returns the rows of each side.
fn timed(rows: Vec<(bool, Row, i64, i64)>, now: &mut i64, all: &mut [Vec<Row>; 2]) -> [Batch; 2] {
    let mut batches = <[Batch; 2]>::default();
    for (is_right, row, delay, lag) in rows {
        let side = usize::from(is_right);
        *now += delay;
        all[side].push(Row { name: all[side].len() as u32, time: *now, event: *now - lag, ..row });
        batches[side].rows.extend(all[side].last().cloned());
    }
    batches
}

proptest! {
    #![proptest_config(hstream_testkit::sample::seeded())]

    #[test]
    fn a_continuous_join_equals_a_nested_loop(
        shape in Shape::any(), interval in any_interval(), event_time: [bool; 2], steps in any_steps(),
    ) {
        let options = TimeOptions { grace: Some(MAX_LAG), idle_timeout: Some(60_000), ttl: None };
        let mut run = Run::new(Shape { interval: Some(interval), event_time, options, ..shape });
        let (mut now, mut all) = (0, <[Vec<Row>; 2]>::default());
        for (rows, drains, restores) in steps {
            let batches = timed(rows, &mut now, &mut all);
            run.step(batches, [now; 2]);
            match (drains, restores) {
                (true, _) => run.drain(restores),
                (false, true) => run.restore(),
                (false, false) => {}
            }
        }
        // Time alone must complete the results, and remove all rows.
        run.drain(false);
        for _ in 0..1000 {
            let Some(wait) = run.node.wait_ms() else { break };
            prop_assert!(wait > 0);
            now += wait as i64;
            run.step(Default::default(), [now; 2]);
            run.drain(false);
        }
        prop_assert_eq!(run.errors(), []);
        prop_assert_eq!(run.take_sorted(), run.shape.model(&all[0], &all[1]));
        prop_assert!(run.states.len() <= 1);
    }

    #[test]
    fn a_finite_join_equals_a_nested_loop(
        shape in Shape::any(), interval in prop::option::of(any_interval()), event_time: [bool; 2],
        first in prop::option::of(0..2_usize), steps in any_steps(),
    ) {
        let mut run = Run::new(Shape { mode: Mode::Finite, interval, event_time, ..shape });
        let (mut now, mut all) = (0, <[Vec<Row>; 2]>::default());
        let steps: Vec<_> = steps.into_iter().map(|(rows, ..)| (timed(rows, &mut now, &mut all), now)).collect();
        match first {
            None => steps.into_iter().for_each(|(batches, now)| run.step(batches, [now; 2])),
            Some(first) => for side in [first, 1 - first] {
                for (mut batches, _) in steps.clone() {
                    batches[1 - side] = Batch::default();
                    run.step(batches, run.inputs);
                }
                run.inputs[side] = END;
            },
        }
        run.step(Default::default(), [END; 2]);
        run.drain(false);
        prop_assert_eq!((run.output, run.errors(), run.node.held_bytes()), (END, Vec::new(), 0));
        prop_assert_eq!(run.take_sorted(), run.shape.model(&all[0], &all[1]));
    }
}

#[test]
fn an_unmatched_row_comes_out_once_no_partner_can_arrive() {
    let mut run = Run::new(Shape::within(JoinKind::Full, -10, 100));
    assert_eq!(run.feed(&[row(1, 1, 0), row(2, 2, 0)], &[row(1, 3, 5)], [5; 2]), []);
    assert_eq!(run.node.wait_ms(), Some(11));
    assert_eq!(run.feed(&[], &[], [15; 2]), []);
    assert_eq!(run.feed(&[], &[], [16; 2]), [at("r1", 15)]);
    assert_eq!(run.feed(&[], &[row(2, 1, 100)], [100; 2]), [at("l1 r2", 100)]);
    assert_eq!(run.feed(&[], &[], [101; 2]), [at("l2", 100)]);
}

#[test]
fn windowed_results_keep_their_time_and_need_no_state() {
    let options = TimeOptions { grace: Some(5000), ..TimeOptions::default() };
    let mut run = Run::new(Shape { options, ..Shape::within(JoinKind::Full, 0, 0) });
    let results = run.feed(&[row(1, 1, 60), row(2, 2, 60)], &[row(1, 1, 60), row(2, 3, 60)], [61; 2]);
    assert_eq!(results, [at("l1 r1", 60), at("r2", 60), at("l2", 60)]);
    assert_eq!((run.output, run.changes), (START + 61, 1), "only the progress is journalled");
}

#[test]
fn a_late_row_is_reported_also_after_a_restore() {
    let mut run = Run::new(Shape::within(JoinKind::Left, -50, 50));
    run.feed(&[], &[row(1, 1, 100)], [100; 2]);
    run.restore();
    assert_eq!(run.feed(&[row(1, 1, 99), row(2, 1, 100)], &[], [100; 2]), [at("l2 r1", 100)]);
    assert_eq!(run.errors(), [("late", 1)]);

    let options = TimeOptions { grace: Some(10), ..TimeOptions::default() };
    let mut run = Run::new(Shape { options, ..Shape::within(JoinKind::Left, -50, 50) });
    run.feed(&[], &[row(1, 1, 100)], [100; 2]);
    assert_eq!(run.feed(&[row(1, 1, 89), row(2, 1, 90)], &[], [100; 2]), [at("l2 r1", 100)]);
    assert_eq!(run.errors(), [("late", 1)]);
}

/// A row that is appended a day after its event.
fn old(name: u32, key: i64, event: i64) -> Row {
    Row { event: event - 86_400_000, ..row(name, key, 0) }
}

#[test]
fn event_time_follows_the_slower_side() {
    let options = TimeOptions { grace: Some(10), ..TimeOptions::default() };
    let mut run = Run::new(Shape { event_time: [true; 2], options, ..Shape::within(JoinKind::Left, 0, 100) });
    assert_eq!(run.feed(&[old(1, 1, 0), old(2, 2, 0), old(3, 3, 900), old(4, 3, 900)], &[], [0; 2]), []);
    assert_eq!(run.feed(&[], &[old(1, 1, 100), old(2, 9, 110), old(3, 9, 110)], [0; 2]), [at("l1 r1", 0)]);
    run.restore();
    assert_eq!(run.feed(&[], &[old(4, 9, 111), old(5, 9, 111)], [0; 2]), [at("l2", 0)]);
    assert_eq!(run.feed(&[], &[old(6, 2, 100)], [0; 2]), []);
    assert_eq!(run.errors(), [("late", 6)]);
}

#[test]
fn a_replacement_with_other_options_keeps_the_rows_and_reopens_no_time() {
    let options = |grace, idle_timeout| TimeOptions { grace: Some(grace), idle_timeout, ttl: None };
    let shape = Shape { event_time: [true; 2], ..Shape::within(JoinKind::Left, 0, 100) };
    let mut run = Run::new(Shape { options: options(0, None), ..shape });
    let left = [old(1, 1, 0), old(2, 2, 500), old(3, 3, 500)];
    assert_eq!(run.feed(&left, &[old(1, 9, 500), old(2, 9, 500)], [0; 2]), [at("l1", 0)]);
    run.shape.options = options(10_000, Some(1000));
    run.restore();
    assert_eq!(run.feed(&[], &[old(3, 1, 50), old(4, 2, 550)], [0; 2]), [at("l2 r4", 0)]);
    assert_eq!((run.feed(&[], &[], [1000; 2]), run.errors()), (vec![at("l3", 1000)], vec![("late", 3)]));
}

#[test]
fn an_idle_timeout_completes_an_import_and_admits_a_later_one() {
    let options = TimeOptions { idle_timeout: Some(1000), ..TimeOptions::default() };
    let mut run = Run::new(Shape { event_time: [true; 2], options, ..Shape::within(JoinKind::Left, 0, 100) });
    assert_eq!(run.feed(&[old(1, 1, 0)], &[], [0; 2]), []);
    assert_eq!(run.node.wait_ms(), Some(1000));
    assert_eq!(run.feed(&[], &[], [1000; 2]), [at("l1", 1000)]);
    let later = [Row { time: 2000, ..old(2, 1, 500) }];
    assert_eq!(run.feed(&later, &later, [2000; 2]), [at("l2 r2", 2000)]);
}

#[test]
fn a_distant_time_keeps_no_other_rows() {
    let mut run = Run::new(Shape { event_time: [true, false], ..Shape::within(JoinKind::Inner, 0, 100) });
    let mut rows: Vec<_> = (0..9).map(|name| row(name, 1, 0)).collect();
    rows[4].event = 1 << 40;
    run.feed(&rows, &[], [0; 2]);
    run.feed(&[], &[], [101; 2]);
    assert!(run.states.values().map(|state| state.len()).sum::<usize>() < 300);
}

#[test]
fn a_search_examines_only_rows_within_the_interval() {
    let mut run = Run::new(Shape::within(JoinKind::Inner, 0, 1));
    let left: Vec<_> = (0..2000).map(|name| row(name, 1, i64::from(name * 7 % 2000))).collect();
    run.feed(&left, &[], [0; 2]);
    run.step([Batch::default(), Batch::of(&[row(1, 1, 1401)])], [0; 2]);
    assert!(!run.node.is_busy());
    assert_eq!(run.take_sorted(), ["l1343 r1", "l200 r1"]);
}

#[test]
fn a_large_fan_out_takes_several_steps_and_holds_the_watermark_back() {
    let mut run = Run::new(Shape::within(JoinKind::Inner, -10, 10));
    let left: Vec<_> = (0..500).map(|name| row(name, 1, 0)).collect();
    run.feed(&left, &[], [0; 2]);
    run.step([Batch::default(), Batch::of(&[row(1, 1, 5)])], [100; 2]);
    assert!(run.node.is_busy() && run.output == START && run.results.len() < 100);
    run.drain(true);
    assert_eq!((run.take_sorted(), run.output), (run.shape.model(&left, &[row(1, 1, 5)]), START + 100));
}

#[test]
fn a_failing_condition_is_reported_once_for_a_row() {
    let mut run = Run::new(Shape { has_condition: true, ..Shape::within(JoinKind::Right, 0, 0) });
    let left: Vec<_> = (0..200).map(|name| row(name, 1, 0)).collect();
    run.feed(&left, &[], [0; 2]);
    run.step([Batch::default(), Batch::of(&[Row { value: "true".into(), ..row(7, 1, 0) }])], [1; 2]);
    run.drain(true);
    assert_eq!((run.take_sorted(), run.errors()), (vec!["r7".to_owned()], vec![("ON failed", 7)]));
}

#[test]
fn a_finite_join_streams_the_input_that_ends_last() {
    for (kind, first) in KINDS.into_iter().flat_map(|kind| [(kind, 0), (kind, 1)]) {
        let mut run = Run::new(Shape { mode: Mode::Finite, ..Shape::new(kind) });
        let (mut batches, mut watermarks) = (<[Batch; 2]>::default(), [0; 2]);
        (batches[first], watermarks[first]) = (Batch::of(&[row(1, 1, 0), row(2, 100, 0)]), END);
        run.step(batches, watermarks);
        let held = run.node.held_bytes();
        assert!(held > 0);
        let mut batches = <[Batch; 2]>::default();
        batches[1 - first].rows = (0..50).map(|name| row(name, name, 0)).collect();
        run.step(batches, watermarks);
        run.drain(false);
        assert!(run.node.held_bytes() <= held, "{kind:?}");
    }
}
