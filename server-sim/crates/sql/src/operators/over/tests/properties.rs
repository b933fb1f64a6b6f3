//! Compares each operator with the model, under random steps and restarts.

use super::model::{AGGREGATES, Function, Query, Row, normalised};
use super::{harness, input_of};
use crate::logical::operator_plans::{Frame, TimeOptions};
use crate::operators::flow::{END, Output};
use crate::operators::group_by::pipeline_node::tests::harness::{Harness, push, sorted};
use crate::operators::node::Mode;
use crate::operators::over::node;
use crate::operators::over::reach::Reach;
use crate::values::record::Column;
use proptest::collection::vec;
use proptest::option::weighted;
use proptest::prelude::*;
use proptest::sample::select;
use std::collections::{BTreeMap, BTreeSet};

fn ranking() -> impl Strategy<Value = Function> {
    select(&[Function::RowNumber, Function::RowNumber, Function::Rank, Function::DenseRank][..])
}

fn bounded() -> impl Strategy<Value = Function> {
    let frame = (prop_oneof![-4..3i64, -40..-25i64], -2..4i64)
        .prop_map(|(first, last)| Frame::Rows(Some(first), Some(last)));
    prop_oneof![(-3..3i64).prop_map(Function::Offset), aggregate(frame)]
}

fn aggregate(frame: impl Strategy<Value = Frame>) -> impl Strategy<Value = Function> {
    (select(&AGGREGATES[..]), frame).prop_map(|(name, frame)| Function::Aggregate(name, frame))
}

/// The functions that read a bounded number of following rows.
fn streaming() -> impl Strategy<Value = Function> {
    let running = (-2..3i64).prop_map(|last| Frame::Rows(None, Some(last)));
    let frame = prop_oneof![running, weighted(0.6, 0..30i64).prop_map(Frame::Range)];
    prop_oneof![ranking(), bounded(), aggregate(frame)]
}

fn any_function() -> impl Strategy<Value = Function> {
    prop_oneof![4 => streaming(), 1 => aggregate(weighted(0.5, -2..3i64).prop_map(|first| Frame::Rows(first, None)))]
}

fn plain(functions: impl Strategy<Value = Function>) -> impl Strategy<Value = Query> {
    vec(functions, 1..4).prop_map(|functions| Query { functions, ..Query::default() })
}

fn top() -> impl Strategy<Value = Query> {
    (vec(ranking(), 1..3), prop_oneof![1..4u64, 8..12u64]).prop_map(|(functions, limit)| Query {
        functions,
        top: Some(limit),
        ..Query::default()
    })
}

/// For each step: its rows, and whether a restart follows it. `t` is below 40.
type Steps = Vec<(Vec<Row>, bool)>;

fn steps(keys: u8, has_nulls: bool) -> impl Strategy<Value = Steps> {
    let t = weighted(0.9, 0..40i64).prop_map(move |t| t.or((!has_nulls).then_some(0)));
    let row = (0..keys, t, weighted(0.8, 0..9i64)).prop_map(|(k, t, x)| Row { k, t, x, n: 0 });
    vec((vec(row, 0..30), any::<bool>()), 1..8).prop_map(|mut steps| {
        steps.iter_mut().flat_map(|(rows, _)| rows).enumerate().for_each(|(n, row)| row.n = n);
        steps
    })
}

fn all_rows(steps: &Steps) -> Vec<Row> {
    steps.iter().flat_map(|(rows, _)| rows).copied().collect()
}

fn normal(rows: Vec<String>) -> Vec<String> {
    sorted(rows.iter().map(|row| normalised(row)))
}

/// An operator that restarts, and one that does not.
struct Twins([Harness; 2]);

impl Twins {
    fn new(query: &Query) -> Twins {
        Twins([harness(query, Mode::Continuous), harness(query, Mode::Continuous)])
    }

    /// Runs a step, and restarts one operator even if it is busy. Both must emit the same rows.
    fn run(&mut self, input: impl Fn() -> Output, watermark: i64, restarts: bool) {
        self.0.iter_mut().for_each(|twin| twin.step(input(), watermark));
        if restarts {
            self.0[0].restart();
        }
        self.0.iter_mut().for_each(|twin| twin.run(Output::default(), watermark));
        let [restarted, other] = &self.0;
        assert_eq!((&restarted.emitted, &restarted.errors), (&other.emitted, &other.errors));
    }

    /// Checks an updating output. Rows that have not changed must not have been emitted since the last check.
    fn check(&mut self, query: &Query, rows: &[Row], before: &mut Vec<String>) {
        let without_rank = |rows: Vec<String>| {
            let fields = |row: &String| row.split_once(' ').unwrap().1.to_owned();
            if query.is_rank_unused { sorted(rows.iter().map(fields)) } else { rows }
        };
        let expected = without_rank(query.results(rows, true));
        for twin in &mut self.0 {
            assert_eq!(without_rank(normal(twin.current())), expected);
            let changed: Vec<_> = expected.iter().filter(|row| !before.contains(row)).cloned().collect();
            assert_eq!(without_rank(normal(twin.take())), changed);
        }
        *before = expected;
    }
}

/// Splits the rows of each partition at the gaps of at least the TTL.
fn runs(rows: &[Row], ttl: Option<i64>) -> Vec<Vec<Row>> {
    let mut rows = rows.to_vec();
    rows.sort_by_key(|row| (row.k, row.t));
    let continues = |one: &Row, next: &Row| {
        one.k == next.k && ttl.is_none_or(|ttl| next.t.unwrap() - one.t.unwrap() < ttl)
    };
    rows.chunk_by(continues).map(<[Row]>::to_vec).collect()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..hstream_testkit::sample::seeded() })]

    #[test]
    fn a_finite_query_has_the_results_of_the_model(
        query in prop_oneof![3 => plain(any_function()), 1 => top()],
        (is_descending, is_arrival_order) in any::<(bool, bool)>(),
        steps in steps(2, true),
    ) {
        let query = Query { is_descending, is_arrival_order, ..query };
        let mut operator = harness(&query, Mode::Finite);
        steps.iter().for_each(|(rows, _)| operator.run(input_of(rows, |_| 5), 5));
        prop_assert_eq!(operator.emitted.len(), 0);
        operator.run(Output::default(), END);
        prop_assert_eq!(normal(operator.take()), query.results(&all_rows(&steps), true));
        prop_assert_eq!((operator.watermark, operator.states.len()), (END, 0));
    }

    #[test]
    fn a_finite_query_in_time_order_emits_rows_before_its_end(
        query in prop_oneof![3 => plain(streaming()), 1 => top()],
        mut steps in steps(2, false),
    ) {
        let own = query.clone();
        let mut operator = Harness::new(move || {
            let mut plan = own.plan();
            plan.columns[1] = Column::Time;
            node(plan, Mode::Finite).unwrap().0
        });
        for (index, (rows, _)) in (0..).zip(&mut steps) {
            rows.iter_mut().for_each(|row| row.t = row.t.map(|t| 4 * index + t / 4));
            operator.run(input_of(rows, |row| row.t.unwrap()), 4 * index + 4);
        }
        let rows = all_rows(&steps);
        if query.top.is_none() && Reach::of(&query.plan()).following == 0 {
            let passed = rows.iter().filter(|row| row.t.unwrap() < 4 * steps.len() as i64);
            prop_assert_eq!(operator.emitted.len(), passed.count());
        }
        operator.run(Output::default(), END);
        prop_assert_eq!(normal(operator.take()), query.results(&rows, true));
        prop_assert_eq!((operator.watermark, operator.states.len()), (END, 0));
    }

    #[test]
    fn the_partitions_of_a_window_are_emitted_once_and_removed(
        query in prop_oneof![plain(any_function()), top()],
        mut steps in steps(2, true),
    ) {
        let query = Query { is_per_window: true, is_descending: true, ..query };
        let mut twins = Twins::new(&query);
        // Each window has three steps.
        for (index, (rows, restarts)) in (0..).zip(&mut steps) {
            rows.iter_mut().for_each(|row| row.k += 2 * (index / 3));
            twins.run(|| input_of(rows, |row| i64::from(row.k / 2)), i64::from(index + 1) / 3, *restarts);
        }
        twins.run(Output::default, 9, true);
        prop_assert_eq!(normal(twins.0[0].take()), query.results(&all_rows(&steps), true));
        prop_assert_eq!(twins.0[0].states.len(), 1);
    }

    #[test]
    fn rows_in_arrival_order_have_the_results_of_the_model(
        query in prop_oneof![3 => plain(streaming()), 1 => top()],
        ttl in weighted(0.4, 3..9i64),
        mut steps in steps(2, false),
    ) {
        let query = Query { is_arrival_order: true, options: TimeOptions { ttl, ..query.options }, ..query };
        let (mut twins, mut now) = (Twins::new(&query), 0);
        for (rows, restarts) in &mut steps {
            for row in rows.iter_mut() {
                now += row.t.unwrap() / 14;
                row.t = Some(now);
            }
            twins.run(|| input_of(rows, |row| row.t.unwrap()), now, *restarts);
        }
        twins.0[0].run(Output::default(), END);
        let expected = runs(&all_rows(&steps), ttl).into_iter().flat_map(|rows| query.results(&rows, false));
        prop_assert_eq!(normal(twins.0[0].take()), sorted(expected));
    }

    #[test]
    fn rows_in_event_time_order_have_the_results_of_the_model(
        query in plain(streaming()),
        ttl in weighted(0.3, 3..9i64),
        mut steps in steps(2, false),
    ) {
        let query = Query { options: TimeOptions { grace: Some(40), ttl, idle_timeout: None }, ..query };
        let mut twins = Twins::new(&query);
        for (index, (rows, restarts)) in (0..).zip(&mut steps) {
            // Coarse times give long runs of peers.
            rows.iter_mut().for_each(|row| row.t = row.t.map(|t| 25 * index + if ttl.is_some() { t } else { t / 20 * 20 }));
            twins.run(|| input_of(rows, |_| 25 * index + 40), 25 * index + 40, *restarts);
        }
        twins.0[0].run(Output::default(), END);
        let expected = runs(&all_rows(&steps), ttl).into_iter().flat_map(|rows| query.results(&rows, true));
        prop_assert_eq!(normal(twins.0[0].take()), sorted(expected));
        prop_assert_eq!(twins.0[0].errors.len(), 0);
    }

    #[test]
    fn updating_results_over_a_stream_follow_the_model(
        query in prop_oneof![1 => plain(bounded()), 3 => top()],
        (is_arrival_order, is_rank_unused) in any::<(bool, bool)>(),
        ttl in weighted(0.4, 1..4i64),
        steps in steps(6, true),
    ) {
        let (is_rank_unused, options) = (is_rank_unused && query.top.is_some(), TimeOptions { ttl, ..query.options });
        let query = Query { is_descending: true, is_arrival_order, is_rank_unused, options, ..query };
        let (mut twins, mut rows, mut shown) = (Twins::new(&query), Vec::<Row>::new(), Vec::new());
        let mut times = BTreeMap::new();
        for (now, (new, restarts)) in (0..).zip(&steps) {
            rows.retain(|row| ttl.is_none_or(|ttl| times[&row.k] + ttl > now));
            rows.extend(new);
            times.extend(new.iter().map(|row| (row.k, now)));
            twins.run(|| input_of(new, |_| now), now, *restarts);
            twins.check(&query, &rows, &mut shown);
            let stored_rows = twins.0[0].states.keys().filter(|key| key[0] == 3).count();
            prop_assert_eq!(stored_rows, shown.len());
        }
    }

    #[test]
    fn results_over_updating_input_follow_the_model(
        query in prop_oneof![plain(bounded()), plain(any_function()), top(), top()],
        (is_descending, is_rank_unused) in any::<(bool, bool)>(),
        steps in steps(2, true),
        actions in vec((0..40u8, 0..8u8), 210),
    ) {
        let is_rank_unused = is_rank_unused && query.top.is_some();
        let query = Query { is_descending, is_rank_unused, has_updating_input: true, ..query };
        let (mut twins, mut rows, mut shown) = (Twins::new(&query), Vec::<Row>::new(), Vec::new());
        // The position of the row of each id that has not settled.
        let (mut open, mut deleted) = (BTreeMap::<u8, usize>::new(), BTreeSet::<usize>::new());
        for (now, (new, restarts)) in (0..).zip(&steps) {
            let changes: BTreeMap<u8, (u8, Row)> = new.iter().map(|row| (actions[row.n].0, (actions[row.n].1, *row))).collect();
            for (id, (action, row)) in &changes {
                match (action, open.get(id)) {
                    (0 | 1, position) => deleted.extend(position),
                    (_, Some(position)) => rows[*position] = *row,
                    (_, None) => {
                        open.insert(*id, rows.len());
                        rows.push(*row);
                    }
                }
                open.retain(|other, _| other != id || *action > 3);
            }
            let input = || {
                let mut input = Output::default();
                for (id, (action, row)) in &changes {
                    match action {
                        0 | 1 => input.delete(&[*id]),
                        _ => push(&mut input, Some(&[*id]), 100, &row.json()),
                    }
                    (2..4).contains(action).then(|| input.settle(&[*id]));
                }
                input
            };
            twins.run(input, now, *restarts);
            let current = rows.iter().enumerate().filter(|(position, _)| !deleted.contains(position));
            twins.check(&query, &current.map(|(_, row)| *row).collect::<Vec<_>>(), &mut shown);
        }
    }

    #[test]
    fn malformed_states_never_panic(
        query in prop_oneof![plain(streaming()), top()],
        (is_per_window, has_updating_input) in any::<(bool, bool)>(),
        steps in steps(2, false),
        (entry, offset, byte) in any::<(usize, usize, u8)>(),
    ) {
        let query = Query { is_per_window, has_updating_input, ..query };
        let mut operator = harness(&query, Mode::Continuous);
        operator.update(1, &all_rows(&steps).iter().map(|row| (row.n, row.json())).collect::<Vec<_>>());
        let (mut restored, _) = node(query.plan(), Mode::Continuous).unwrap();
        for (index, (key, state)) in operator.states.iter().enumerate() {
            let mut state = state.to_vec();
            if index == entry % operator.states.len() {
                state.truncate(offset % state.len());
                state.push(byte);
            }
            let _ = restored.restore(key, &state);
        }
    }
}
