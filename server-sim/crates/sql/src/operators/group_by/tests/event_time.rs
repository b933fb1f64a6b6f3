//! Tests of the watermark and of retention. The properties vary row order, shard count, batch size, pace and restarts.

use super::simulation::*;
use crate::values::Value;
use chrono::DateTime;
use hstream_query::engine::{Dialect, Operator as _};
use proptest::prelude::*;
use std::collections::BTreeMap;

const YEAR_2099: i64 = 4_070_908_800_000;
const MINUTES: &str = "SELECT COUNT(*) AS n FROM TUMBLE(s, at, INTERVAL 1 MINUTE) GROUP BY k";

/// The event time and the key of a row.
type Row = (i64, i64);
/// Returns the time of an outlier, given that of the previous row.
type Outlier = fn(i64) -> i64;

#[derive(Debug, Clone, Copy)]
enum Shape {
    Tumble,
    Hop,
    Session,
}

impl Shape {
    fn query(self, filter: &str) -> String {
        let from = match self {
            Shape::Tumble => "TUMBLE(s, at, INTERVAL 1 MINUTE)",
            Shape::Hop => "HOP(s, at, INTERVAL 1 MINUTE, INTERVAL 20 SECONDS)",
            Shape::Session => "SESSION(s, at, INTERVAL 30 SECONDS)",
        };
        format!("SELECT k, COUNT(*) AS n FROM {from} {filter} GROUP BY k")
    }

    /// The batch answer.
    fn answer(self, rows: &[Row]) -> Vec<String> {
        let mut rows = rows.to_vec();
        rows.sort_unstable_by_key(|(time, key)| (*key, *time));
        let mut groups = BTreeMap::<(i64, i64), (i64, usize)>::new();
        for (time, key) in rows {
            let windows = |step: i64| (0..MINUTE / step).map(move |back| (time / step - back) * step);
            let spans: Vec<_> = match self {
                Shape::Tumble => windows(MINUTE).map(|start| (start, start + MINUTE)).collect(),
                Shape::Hop => windows(20 * SECOND).map(|start| (start, start + MINUTE)).collect(),
                Shape::Session => match groups.last_key_value() {
                    Some(((known, start), (end, _))) if *known == key && time - end <= 30 * SECOND => {
                        vec![(*start, time)]
                    }
                    _ => vec![(time, time)],
                },
            };
            for (start, end) in spans {
                let group = groups.entry((key, start)).or_default();
                *group = (end, group.1 + 1);
            }
        }
        let shown =
            |time| Value::Timestamp(DateTime::from_timestamp_millis(time).unwrap()).to_text().into_owned();
        let rows = groups
            .iter()
            .map(|((key, start), (end, n))| format!(" {key} {n} {} {}", shown(*start), shown(*end)));
        sorted(rows.collect())
    }
}

fn shape() -> impl Strategy<Value = Shape> {
    prop::sample::select(vec![Shape::Tumble, Shape::Hop, Shape::Session])
}

fn dialect() -> impl Strategy<Value = Dialect> {
    prop::sample::select(vec![Dialect::FIRST, Dialect::STANDARD])
}

fn pause() -> impl Strategy<Value = i64> {
    prop::sample::select(vec![0, 0, 50, 5 * SECOND, 65 * SECOND, 90 * SECOND, HOUR])
}

/// A batch, and what the query does after its append.
#[derive(Debug, Clone)]
struct Batch {
    /// The distance of each row from the previous row of its shard, and its key.
    rows: Vec<Row>,
    /// The shard that the query reads, and the number of batches. The others build up a backlog.
    read: (usize, usize),
    restarts: bool,
}

fn batch() -> impl Strategy<Value = Batch> {
    let distance = prop_oneof![8 => 0..40 * SECOND, 1 => 0..2 * DAY];
    (prop::collection::vec((distance, 0..3_i64), 1..6), (0..5_usize, 0..4_usize), prop::bool::weighted(0.2))
        .prop_map(|(rows, read, restarts)| Batch { rows, read, restarts })
}

/// An import of old rows that are in order within each shard. Each round writes to all used shards, and ends with a
/// pause.
#[derive(Debug, Clone)]
struct Import {
    shape: Shape,
    dialect: Dialect,
    /// The used shards, and the number of shards that never get a row.
    shards: (usize, usize),
    /// The batches, the shard that starts, and the pause.
    rounds: Vec<(Vec<Batch>, usize, i64)>,
}

fn import() -> impl Strategy<Value = Import> {
    let round = (prop::collection::vec(batch(), 4), 0..4_usize, pause());
    (shape(), dialect(), (1..5_usize, 0..2_usize), prop::collection::vec(round, 1..9))
        .prop_map(|(shape, dialect, shards, rounds)| Import { shape, dialect, shards, rounds })
}

impl Import {
    /// Returns the rows and the final results. `outlier` adds a row after the row with the given number.
    fn run(&self, filter: &str, outlier: Option<(usize, Outlier)>) -> (Vec<Row>, Vec<String>) {
        let (used, all) = (self.shards.0, self.shards.0 + self.shards.1);
        let text = format!("{} EMIT FINAL WITH (GRACE = INTERVAL 1 SECOND", self.shape.query(filter));
        let mut query = Simulation::in_dialect(&format!("{text})"), all, self.dialect);
        let (mut times, mut written) = (vec![OLD; used], Vec::new());
        for (batches, first, pause) in &self.rounds {
            for (shard, batch) in (0..used).map(|shard| (shard + first) % used).zip(batches) {
                let start = written.len();
                for (distance, key) in &batch.rows {
                    times[shard] += distance;
                    written.push((times[shard], *key));
                    let outlier = outlier.filter(|(after, _)| *after == written.len());
                    written.extend(outlier.map(|(_, time)| (time(times[shard]), *key)));
                }
                query.append(shard, written[start..].iter().map(|(time, key)| row(*time, *key)));
                query.read(batch.read.0 % all, batch.read.1);
                if batch.restarts {
                    query.restart();
                }
            }
            if first % 2 == 0 {
                query.catch_up();
            }
            query.wait(*pause);
        }
        query.catch_up();
        query.replace(&format!("{text}, IDLE_TIMEOUT = INTERVAL 5 SECONDS)"), Dialect::STANDARD);
        query.wait(HOUR);
        assert_eq!(query.dropped, [""; 0]);
        (written, sorted(query.results))
    }
}

proptest! {
    #![proptest_config(hstream_testkit::sample::seeded())]

    #[test]
    fn old_rows_in_order_within_their_shard_are_never_late(import in import()) {
        let (rows, results) = import.run("", None);
        prop_assert_eq!(results, import.shape.answer(&rows));
    }

    #[test]
    fn a_shard_whose_rows_are_filtered_out_is_not_idle(import in import()) {
        let (mut rows, results) = import.run("WHERE k = 0", None);
        rows.retain(|(_, key)| *key == 0);
        prop_assert_eq!(results, import.shape.answer(&rows));
    }

    #[test]
    fn a_single_outlier_closes_no_other_window(import in import(), after in 1..20_usize, kind in 0..5_usize) {
        let outliers: [Outlier; 5] =
            [|_| YEAR_2099, |_| wall() + 10 * MINUTE, |_| wall(), |time| time + 3 * MINUTE, |time| time + 100 * DAY];
        let (mut rows, results) = import.run("", Some((after, outliers[kind])));
        rows.retain(|(time, _)| *time != YEAR_2099);
        prop_assert_eq!(results, import.shape.answer(&rows));
    }

    #[test]
    fn a_live_stream_that_falls_idle_emits_all_final_results(
        (shape, dialect, shards, observes_shards) in (shape(), dialect(), 1..5_usize, any::<bool>()),
        (lag, grace) in (0..4 * MINUTE, 1..90_i64),
        batches in prop::collection::vec((0..5_usize, 1..4_i64, pause(), prop::bool::weighted(0.2)), 1..20),
    ) {
        let text = format!("{} EMIT FINAL WITH (GRACE = INTERVAL {grace} SECONDS)", shape.query(""));
        let mut query = Simulation::in_dialect(&text, shards, dialect);
        query.observes_shards = observes_shards;
        let mut written = Vec::new();
        for (shard, count, pause, restarts) in batches {
            written.extend((0..count).map(|key| (wall() - lag, key)));
            query.append(shard % shards, (0..count).map(|key| row(wall() - lag, key)));
            query.catch_up();
            if restarts {
                query.restart();
            }
            query.wait(pause);
        }
        query.wait(MINUTE + (grace + 11) * SECOND);
        prop_assert_eq!(query.dropped, [""; 0]);
        prop_assert_eq!(sorted(query.results), shape.answer(&written));
    }

    #[test]
    fn a_view_equals_the_batch_answer_in_any_order(
        (shape, dialect, shards) in (shape(), dialect(), 1..5_usize),
        batches in prop::collection::vec((batch(), 0..5_usize, pause()), 1..20),
        outlier in prop::sample::select(vec![OLD, START, YEAR_2099, OLD - 9000 * DAY]),
    ) {
        let mut view = Simulation::in_dialect(&format!("VIEW {}", shape.query("")), shards, dialect);
        let mut written = vec![(outlier, 0)];
        view.insert(0, &[outlier]);
        for (batch, shard, pause) in batches {
            let rows = batch.rows.iter().map(|(distance, key)| (OLD + 9 * distance, *key));
            written.extend(rows.clone());
            view.append(shard % shards, rows.map(|(time, key)| row(time, key)));
            view.read(batch.read.0 % shards, batch.read.1);
            if batch.restarts {
                view.restart();
            }
            view.wait(pause);
        }
        view.catch_up();
        prop_assert_eq!(&view.dropped, &[""; 0]);
        let mut expected = shape.answer(&written);
        prop_assert_eq!(&view.rows(), &expected);
        expected.retain(|row| row.starts_with(" 1 "));
        prop_assert_eq!(view.select("SELECT * FROM s WHERE k = 1"), expected);
    }

    #[test]
    fn each_window_that_a_view_keeps_equals_the_batch_answer(
        (shape, dialect) in (prop::sample::select(vec![Shape::Tumble, Shape::Hop]), dialect()),
        batches in prop::collection::vec((batch(), 0..8 * MINUTE), 1..25),
    ) {
        let text = format!("VIEW {} WITH (KEEP = INTERVAL 10 MINUTES)", shape.query(""));
        let (mut view, mut written) = (Simulation::in_dialect(&text, 1, dialect), Vec::new());
        for (batch, pause) in batches {
            let rows: Vec<Row> = batch.rows.iter().map(|(distance, key)| (OLD + 60 * distance, *key)).collect();
            let late = view.dropped.len();
            written.extend(&rows);
            view.append(0, rows.iter().map(|(time, key)| row(*time, *key)));
            view.catch_up();
            if batch.restarts {
                view.restart();
            }
            view.wait(pause);
            let (kept, expected) = (view.rows(), shape.answer(&written));
            prop_assert!(kept.iter().all(|row| expected.contains(row)), "{:?} {:?}", kept, expected);
            prop_assert!(view.dropped.len() > late || kept.len() >= shape.answer(&rows).len());
        }
        view.wait(11 * MINUTE);
        prop_assert_eq!(view.rows(), [""; 0]);
        prop_assert!(view.states.keys().all(|key| key[0] < 2));
    }
}

/// The first value of each row.
fn counts(rows: &[String]) -> Vec<usize> {
    rows.iter().map(|row| row.split(' ').nth(1).unwrap().parse().unwrap()).collect()
}

#[test]
fn a_shard_that_starts_later_is_awaited_even_if_the_runtime_lists_no_shards() {
    for observes_shards in [true, false] {
        let mut query = Simulation::new(MINUTES, 2);
        query.observes_shards = observes_shards;
        query.insert(0, &[OLD + 10 * MINUTE, OLD + 11 * MINUTE]);
        query.wait(30 * SECOND);
        query.insert(1, &[OLD]);
        assert_eq!((query.results.len(), query.dropped), (3, vec![]));
    }
}

#[test]
fn the_last_windows_of_old_rows_close_only_with_an_idle_timeout() {
    let days: Vec<i64> = (0..5).map(|day| OLD + day * DAY).collect();
    let text = "SELECT COUNT(*) AS n FROM TUMBLE(s, at, INTERVAL 1 DAY) GROUP BY k EMIT FINAL";
    // The second shard stays empty, and stops holding the watermark after a minute.
    let mut query = Simulation::new(text, 2);
    query.insert(0, &days);
    assert_eq!(query.results.len(), 0);
    query.wait(71 * SECOND);
    assert_eq!((query.results.len(), query.operator.due_ms()), (2, None));

    let mut query = Simulation::new(&format!("{text} WITH (IDLE_TIMEOUT = INTERVAL 5 SECONDS)"), 2);
    query.insert(0, &days);
    query.insert(0, &[YEAR_2099]);
    query.wait(14 * SECOND);
    assert_eq!(query.results.len(), 0);
    query.wait(2 * SECOND);
    assert_eq!(query.results.len(), 5);
    // The next import continues after the closed windows, in whichever shard.
    query.wait(HOUR);
    query.insert(0, &[OLD + 8 * DAY, OLD + 9 * DAY]);
    query.insert(1, &[OLD + 4 * DAY, OLD + 5 * DAY]);
    query.wait(16 * SECOND);
    assert_eq!((counts(&query.results), query.dropped), (vec![1; 8], vec!["late"]));
}

#[test]
fn a_shard_stops_holding_the_watermark_while_others_advance() {
    let mut query = Simulation::new(&format!("{MINUTES} EMIT FINAL"), 2);
    query.insert(1, &[OLD, OLD]);
    for second in 0..=70 {
        query.insert(0, &[OLD + second * MINUTE]);
        assert_eq!(query.results.is_empty(), second < 60, "{second}");
        query.wait(SECOND);
    }
    query.insert(1, &[OLD + 1]);
    assert_eq!(query.dropped, ["late"]);
}

#[test]
fn live_rows_after_an_import_close_all_windows() {
    let mut query = Simulation::new(&format!("{MINUTES} EMIT FINAL"), 2);
    query.insert(0, &[OLD, OLD + 1]);
    query.wait(HOUR);
    // One straggler does not make a live shard old.
    query.insert(1, &[wall(), wall(), wall(), OLD + 2]);
    query.wait(3 * MINUTE);
    assert_eq!((counts(&query.results), query.dropped), (vec![3, 3], vec![]));
}

#[test]
fn a_live_window_closes_after_its_grace_period() {
    let mut query = Simulation::new(&format!("{MINUTES} EMIT FINAL WITH (GRACE = INTERVAL 5 SECONDS)"), 1);
    query.wait(58 * SECOND);
    query.insert(0, &[wall()]);
    assert_eq!(query.operator.due_ms(), Some((START + 65 * SECOND) as u64));
}

#[test]
fn windows_in_the_future_close_when_the_wall_clock_passes_them() {
    for ahead in [2 * HOUR, 3 * DAY] {
        let mut query = Simulation::new(&format!("{MINUTES} EMIT FINAL"), 1);
        query.insert(0, &[START + ahead, START + ahead + 1]);
        query.wait(ahead);
        assert_eq!(query.results.len(), 0);
        query.wait(3 * MINUTE);
        assert_eq!(counts(&query.results), [2]);
    }
}

#[test]
fn keep_counts_from_the_last_change_on_the_wall_clock() {
    for from in ["TUMBLE(s, at, INTERVAL 1 HOUR)", "SESSION(s, at, INTERVAL 1 MINUTE)"] {
        let mut view = Simulation::new(&format!("VIEW SELECT COUNT(*) AS n FROM {from} GROUP BY k"), 1);
        // The view is created long after the appends, and reads them in several steps.
        (0..168).for_each(|hour| view.append(0, [row(OLD + hour * HOUR, 0)]));
        view.sleep(10 * DAY);
        view.catch_up();
        view.wait(23 * HOUR);
        view.restart();
        view.insert(0, &[OLD + 5 * HOUR]);
        assert_eq!(view.rows().len(), 168, "{from}");
        view.wait(2 * HOUR);
        view.restart();
        // Merged ranges cover the window that is kept.
        view.insert(0, &[OLD, OLD + 5 * HOUR, OLD + 167 * HOUR, OLD - HOUR]);
        assert_eq!((counts(&view.rows()), &view.dropped[..]), (vec![1, 3], &["late"; 2][..]), "{from}");
    }
}

#[test]
fn a_window_that_has_not_ended_is_not_evicted() {
    let mut view =
        Simulation::new("VIEW SELECT COUNT(*) AS n FROM TUMBLE(s, at, INTERVAL 1 MONTH) GROUP BY k", 1);
    view.insert(0, &[wall()]);
    view.wait(20 * DAY);
    view.insert(0, &[wall()]);
    view.wait(11 * DAY);
    assert_eq!(counts(&view.rows()), [2]);
    view.wait(2 * DAY);
    assert_eq!(view.rows(), [""; 0]);
}

#[test]
fn a_partly_removed_window_stays_evicted_after_a_restart() {
    let mut view = Simulation::new(&format!("VIEW {MINUTES}"), 1);
    view.append(0, (0..250).map(|key| row(OLD, key)));
    view.catch_up();
    view.sleep(2 * DAY);
    view.read(0, 0);
    assert_eq!((view.operator.table.len(), view.rows().len()), (150, 0));
    view.replace(&format!("VIEW {MINUTES} WITH (KEEP = INTERVAL 9 DAY)"), Dialect::STANDARD);
    view.insert(0, &[OLD]);
    assert_eq!((view.operator.table.len(), view.rows().len(), view.dropped), (0, 0, vec!["late"]));
}

#[test]
fn closed_windows_of_old_rows_are_kept_on_the_wall_clock() {
    let mut view = Simulation::new(&format!("VIEW {MINUTES} WITH (GRACE = INTERVAL 0 SECONDS)"), 1);
    view.insert(0, &(0..168).map(|hour| OLD + hour * HOUR).collect::<Vec<_>>());
    view.wait(23 * HOUR);
    view.restart();
    view.insert(0, &[OLD]);
    assert_eq!((view.rows().len(), &view.dropped[..]), (168, &["late"][..]));
    view.wait(2 * HOUR);
    // The last two windows are still open.
    assert_eq!(view.rows().len(), 2);
}

#[test]
fn a_longer_grace_period_reopens_no_window() {
    let text = "VIEW SELECT COUNT(DISTINCT at) AS n FROM TUMBLE(s, at, INTERVAL 1 MINUTE) GROUP BY k";
    for options in ["WITH (GRACE = INTERVAL 1 DAY)", ""] {
        let mut view = Simulation::new(&format!("{text} WITH (GRACE = INTERVAL 0 SECONDS)"), 1);
        view.insert(0, &[OLD, OLD + MINUTE, OLD + MINUTE + 1]);
        view.replace(&format!("{text} {options}"), Dialect::STANDARD);
        view.insert(0, &[OLD + 1, OLD + MINUTE + 2]);
        assert_eq!((counts(&view.rows()), view.dropped), (vec![1, 3], vec!["late"]));
    }
}

#[test]
fn several_outliers_in_a_row_do_not_end_an_import() {
    let outliers: [Outlier; 3] = [|_| wall() + HOUR, |_| wall(), |index| OLD + 400 * DAY + index * 9 * DAY];
    for (outlier, count) in outliers.into_iter().flat_map(|outlier| [2, 3, 40].map(|count| (outlier, count)))
    {
        let mut query = Simulation::new(&format!("{MINUTES} EMIT FINAL WITH (GRACE = INTERVAL 1 SECOND)"), 1);
        query.insert(0, &[OLD]);
        for index in 0..count {
            query.insert(0, &[outlier(index % 10)]);
            query.restart();
        }
        query.wait(20 * SECOND);
        (1..=20).for_each(|index| query.insert(0, &[OLD + index * 30 * SECOND]));
        query.wait(HOUR);
        assert_eq!((counts(&query.results), query.dropped), (vec![2; 9], vec![]), "{count}");
    }
}

#[test]
fn a_real_gap_is_accepted_after_many_rows_or_the_idle_timeout() {
    let after_gap = |rows: i64| {
        let mut query = Simulation::new(&format!("{MINUTES} EMIT FINAL"), 1);
        query.insert(0, &[OLD, OLD + 1]);
        query.insert(0, &(0..rows).map(|index| OLD + 30 * DAY + index).collect::<Vec<_>>());
        query
    };
    assert_eq!(counts(&after_gap(100).results), [2]);
    let mut query = after_gap(99);
    assert!(query.operator.holdup().unwrap().cause.contains("has jumped"));
    query.restart();
    query.read(0, 0);
    query.wait(60 * SECOND);
    assert_eq!(query.results.len(), 0);
    query.wait(11 * SECOND);
    assert_eq!((counts(&query.results), query.operator.holdup()), (vec![2], None));
}

#[test]
fn regular_rows_from_a_wrong_clock_do_not_block_the_watermark() {
    let mut query = Simulation::new(&format!("{MINUTES} EMIT FINAL"), 1);
    for index in 0..200 {
        query.insert(0, &[if index % 10 == 0 { OLD - 9000 * DAY } else { OLD + index * MINUTE }]);
    }
    assert!(query.results.len() > 170, "{}", query.results.len());
}

#[test]
fn a_query_explains_its_wait_for_unused_and_idle_shards() {
    let mut query = Simulation::new(&format!("{MINUTES} EMIT FINAL"), 4);
    query.read(0, 0);
    assert_eq!(query.operator.holdup(), None);
    query.insert(0, &[wall(), wall()]);
    let holdup = query.operator.holdup().unwrap();
    assert_eq!(holdup.cause, "3 of 4 shards have had no row and may be slow");
    assert_eq!(holdup.until_ms, Some((START + MINUTE) as u64));
    query.wait(3 * MINUTE);
    assert_eq!((query.results.len(), query.operator.holdup()), (1, None));

    let mut query = Simulation::new(&format!("{MINUTES} EMIT FINAL"), 2);
    query.insert(1, &[OLD, OLD]);
    query.wait(5 * SECOND);
    query.insert(0, &[OLD + HOUR, OLD + HOUR]);
    let expected = "shard 1 is idle and holds the event time back until it has rows or other shards have advanced for 60 s";
    assert_eq!(query.operator.holdup().unwrap().cause, expected);

    // Without EMIT FINAL, no result waits.
    let mut query = Simulation::new(MINUTES, 4);
    query.insert(0, &[wall(), wall()]);
    assert_eq!(query.operator.holdup(), None);
}
