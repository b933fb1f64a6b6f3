//! Drives a join operator, and checks in every step what holds for all joins.

mod interval;
mod keys;
mod lookup;
mod statements;
mod stored;
mod updating;

use crate::expressions::{Comparison, Expression, Operation};
use crate::logical::operator_plans::{JoinKind, JoinPlan, JoinSide, TimeOptions};
use crate::operators::flow::{END, Flow, Origin, Output};
use crate::operators::node::{MAX_OUTPUT_BYTES, Mode, Node, Outcome};
use crate::testing::{States, change, field_values};
use crate::values::record::{Column, key_and_fields};
use crate::values::struct_codec;
use hstream_query::engine::{RowError, ShardProgress};
use hstream_query::{PARTS, part_of};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};

const KINDS: [JoinKind; 6] =
    [JoinKind::Inner, JoinKind::Left, JoinKind::Right, JoinKind::Full, JoinKind::Semi, JoinKind::Anti];
/// The time that the times of the tests count from.
const START: i64 = 1_700_000_000_000;

/// The settings of a join. The sides `l` and `r` have the fields `n` (a name), `k` (the key), `t` (the event time) and
/// `v`.
#[derive(Debug, Clone, Copy)]
struct Shape {
    kind: JoinKind,
    mode: Mode,
    has_key: bool,
    /// Adds `l.v <= r.v`.
    has_condition: bool,
    interval: Option<(i64, i64)>,
    event_time: [bool; 2],
    updating: [bool; 2],
    options: TimeOptions,
}

impl Shape {
    fn new(kind: JoinKind) -> Shape {
        Shape {
            kind,
            mode: Mode::Continuous,
            has_key: true,
            has_condition: false,
            interval: None,
            event_time: [false; 2],
            updating: [false; 2],
            options: TimeOptions::default(),
        }
    }

    fn within(kind: JoinKind, low: i64, high: i64) -> Shape {
        Shape { interval: Some((low, high)), ..Shape::new(kind) }
    }

    fn any() -> impl Strategy<Value = Shape> {
        (prop::sample::select(&KINDS[..]), prop::bool::weighted(0.8), any::<bool>())
            .prop_map(|(kind, has_key, has_condition)| Shape { has_key, has_condition, ..Shape::new(kind) })
    }

    fn plan(self) -> JoinPlan {
        let compare = Operation::Compare(Comparison::LessOrEqual);
        JoinPlan {
            kind: self.kind,
            columns: ["l.k", "r.k", "l.t", "r.t", "l.v", "r.v"].map(|name| Column::Field(name.into())).into(),
            sides: [0, 1].map(|side| JoinSide {
                name: ["l", "r"][side].to_owned(),
                keys: self.has_key.then_some(Expression::Column(side)).into_iter().collect(),
                time: self.event_time[side].then_some(Expression::Column(2 + side)),
                is_updating: self.updating[side],
            }),
            condition: Expression::call(compare, vec![Expression::Column(4), Expression::Column(5)])
                .filter(|_| self.has_condition),
            interval_ms: self.interval,
            options: self.options,
            text: "l.k = r.k".to_owned(),
        }
    }

    fn node(self) -> Box<dyn Node> {
        let (node, is_updating) = super::node(self.plan(), self.mode).unwrap();
        assert_eq!(is_updating, self.updating == [true; 2]);
        node
    }

    /// The sorted results of a nested-loop join.
    fn model(self, left: &[Row], right: &[Row]) -> Vec<String> {
        let time = |side: usize, row: &Row| if self.event_time[side] { row.event } else { row.time };
        let is_match = |l: &Row, r: &Row| {
            (!self.has_key || l.key != "null" && l.key == r.key)
                && (!self.has_condition || l.value.parse::<i64>().unwrap() <= r.value.parse().unwrap())
                && self.interval.is_none_or(|(low, high)| (low..=high).contains(&(time(1, r) - time(0, l))))
        };
        let mut results = Vec::new();
        for l in left {
            let pairs = right.iter().filter(|r| is_match(l, r)).map(|r| format!("l{} r{}", l.name, r.name));
            let pairs: Vec<_> = pairs.collect();
            match (self.kind, pairs.is_empty()) {
                (JoinKind::Left | JoinKind::Full | JoinKind::Anti, true) | (JoinKind::Semi, false) => {
                    results.push(format!("l{}", l.name));
                }
                (JoinKind::Anti, false) => {}
                _ => results.extend(pairs),
            }
        }
        if matches!(self.kind, JoinKind::Right | JoinKind::Full) {
            let unmatched = right.iter().filter(|r| !left.iter().any(|l| is_match(l, r)));
            results.extend(unmatched.map(|r| format!("r{}", r.name)));
        }
        results.sort();
        results
    }
}

/// A row of an input. The key and the value are JSON.
#[derive(Debug, Clone)]
struct Row {
    name: u32,
    key: String,
    value: String,
    time: i64,
    event: i64,
    id: Option<u8>,
}

fn row(name: u32, key: impl ToString, time: i64) -> Row {
    Row { name, key: key.to_string(), value: "0".to_owned(), time, event: time, id: None }
}

/// A row with one of a few keys and values.
fn any_row() -> impl Strategy<Value = Row> {
    let key = prop_oneof![6 => Just("1"), 2 => Just("2"), 2 => Just("\"a\""), 1 => Just("null")];
    (key, 0..4_i64).prop_map(|(key, value)| Row { value: value.to_string(), ..row(0, key, 0) })
}

/// The changes of one input in a step.
#[derive(Debug, Clone, Default)]
struct Batch {
    rows: Vec<Row>,
    deleted: Vec<u8>,
    settled: Vec<u8>,
}

impl Batch {
    fn of(rows: &[Row]) -> Batch {
        Batch { rows: rows.to_vec(), ..Batch::default() }
    }

    /// Sets or deletes the rows with these ids, also in `table`. `names` counts the rows.
    fn changing(table: &mut BTreeMap<u8, Row>, changes: BTreeMap<u8, Option<Row>>, names: &mut u32) -> Batch {
        let mut batch = Batch::default();
        for (id, row) in changes {
            *names += 1;
            table.remove(&id);
            match row.map(|row| Row { name: *names, id: Some(id), ..row }) {
                Some(row) => batch.rows.push(table.entry(id).or_insert(row).clone()),
                None => batch.deleted.push(id),
            }
        }
        batch
    }

    fn flow(&self, side: usize) -> Flow {
        let (mut out, alias) = (Output::default(), ["l", "r"][side]);
        for Row { name, key, value, time, event, id } in &self.rows {
            let event = START + event;
            let json = format!(
                r#"{{"{alias}.n":"{alias}{name}","{alias}.k":{key},"{alias}.t":{event},"{alias}.v":{value}}}"#
            );
            let origin = Origin { position: (side as u64 + 1, 9, *name), time_ms: (START + time) as u64 };
            out.push(id.as_ref().map(std::slice::from_ref), origin, alias, |out| {
                struct_codec::write_object_of_text(out, json.as_bytes()).unwrap();
            });
        }
        self.deleted.iter().for_each(|id| out.delete(&[*id]));
        self.settled.iter().for_each(|id| out.settle(&[*id]));
        out.finish()
    }
}

fn any_changes() -> impl Strategy<Value = BTreeMap<u8, Option<Row>>> {
    prop::collection::btree_map(0..30_u8, prop::option::weighted(0.8, any_row()), 0..12)
}

/// An operator with its journal and its results.
struct Run {
    shape: Shape,
    node: Box<dyn Node>,
    states: States,
    inputs: [i64; 2],
    output: i64,
    /// The names in each result that has not been taken, and its time.
    results: Vec<(String, i64)>,
    /// The current results of an updating join.
    current: BTreeMap<Vec<u8>, String>,
    errors: Vec<RowError>,
    /// The number of state changes in the last step.
    changes: usize,
}

impl Run {
    fn new(shape: Shape) -> Run {
        Run {
            shape,
            node: shape.node(),
            states: States::new(),
            inputs: [0; 2],
            output: i64::MIN,
            results: Vec::new(),
            current: BTreeMap::new(),
            errors: Vec::new(),
            changes: 0,
        }
    }

    /// Runs one step. The watermarks count from [`START`].
    fn step(&mut self, batches: [Batch; 2], watermarks: [i64; 2]) {
        self.inputs = watermarks;
        let flows = [0, 1].map(|side| batches[side].flow(side));
        let rows = flows.each_ref().map(Flow::batches);
        let inputs =
            [0, 1].map(|side| flows[side].input(&rows[side], watermarks[side].saturating_add(START)));
        let shards = (0..2).filter(|side| self.shape.event_time[*side]);
        let shards = shards.map(|side| ShardProgress { shard: side as u64 + 1, has_backlog: false });
        self.node.observe_shards(&shards.collect::<Vec<_>>());
        let mut outcome = Outcome::default();
        let output = self.node.step(&inputs, &mut outcome).unwrap();
        assert!(outcome.rows.bytes() < 3 * *MAX_OUTPUT_BYTES);
        self.collect(&outcome.rows.finish());
        assert!(output >= self.output && (output < END || !self.node.is_busy()));
        self.output = output;

        let mut step = outcome.errors.into_step(outcome.changes.finish());
        self.errors.append(&mut step.dropped);
        self.changes = step.changes.len();
        change(&mut self.states, step);
        assert!(self.shape.mode == Mode::Continuous || self.changes == 0);
    }

    fn collect(&mut self, flow: &Flow) {
        let changed: BTreeSet<_> = flow.ids.iter().chain(&flow.deleted).collect();
        assert_eq!(changed.len(), flow.ids.len() + flow.deleted.len());
        for (index, (record, origin)) in flow.records.iter().zip(&flow.origins).enumerate() {
            let (key, fields) = key_and_fields(record);
            let values = field_values(fields);
            let names: Vec<_> = values.split(' ').filter(|value| value.starts_with(['l', 'r'])).collect();
            assert!(names[0].starts_with(key) && !key.is_empty());
            match flow.ids.get(index) {
                Some(id) => drop(self.current.insert(id.to_vec(), names.join(" "))),
                None => {
                    assert!(origin.time_ms as i64 >= self.output, "{names:?} is late");
                    self.results.push((names.join(" "), origin.time_ms as i64 - START));
                }
            }
        }
        flow.deleted.iter().for_each(|id| drop(self.current.remove(&id[..]).unwrap_or_default()));
    }

    /// Runs steps without rows while the operator is busy.
    fn drain(&mut self, restores: bool) {
        for _ in 0..100_000 {
            if restores {
                self.restore();
            }
            if !self.node.is_busy() {
                return;
            }
            self.step(Default::default(), self.inputs);
        }
        panic!("the operator stays busy");
    }

    /// Processes rows completely, and takes the results.
    fn feed(&mut self, left: &[Row], right: &[Row], watermarks: [i64; 2]) -> Vec<(String, i64)> {
        self.step([Batch::of(left), Batch::of(right)], watermarks);
        self.drain(false);
        std::mem::take(&mut self.results)
    }

    /// The entries that compaction would store.
    fn parts(&self) -> States {
        let mut parts = States::new();
        for part in 0..PARTS {
            self.node.part(part, &mut |key, state| {
                assert_eq!(part_of(key), part);
                assert!(parts.insert(key.to_vec().into(), state.to_vec().into()).is_none());
            });
        }
        parts
    }

    /// Checks that compaction agrees with the journal, and continues with a restored operator.
    fn restore(&mut self) {
        assert_eq!(self.parts(), self.states);
        self.node = self.shape.node();
        self.states.iter().for_each(|(key, state)| assert!(self.node.restore(key, state).unwrap()));
        self.step(Default::default(), self.inputs);
    }

    fn take_sorted(&mut self) -> Vec<String> {
        sorted(self.results.drain(..).map(|(names, _)| names))
    }

    /// The reason and the name of the row of each error.
    fn errors(&self) -> Vec<(&'static str, u32)> {
        self.errors.iter().map(|error| (error.reason, error.place.unwrap().2)).collect()
    }
}

fn sorted(results: impl Iterator<Item = String>) -> Vec<String> {
    let mut results: Vec<_> = results.collect();
    results.sort();
    results
}

fn at(names: &str, time: i64) -> (String, i64) {
    (names.to_owned(), time)
}
