//! Drives one operator, and checks the rules of flows and of stored state at each step.

use crate::execution::view_read;
use crate::operators::flow::{Origin, Output};
use crate::operators::node::{Node, Outcome};
use crate::testing::{States, object, plain_members};
use crate::values::record::key_and_fields;
use bytes::Bytes;
use hstream_query::engine::{Context, Dialect, Query, ShardProgress};
use hstream_query::{PARTS, part_of};
use std::collections::{BTreeMap, BTreeSet};

/// The shard of all input rows.
pub(crate) const SHARD: ShardProgress = ShardProgress { shard: 7, has_backlog: false };

pub(crate) fn query(text: &str, is_view: bool) -> Query {
    Query { text: text.to_owned(), sources: vec!["s".to_owned()], is_grouped: true, is_view }
}

/// Adds a row, given as JSON, to the input of a step.
pub(crate) fn push(input: &mut Output, id: Option<&[u8]>, time: i64, json: &str) {
    let (record, origin) = (object(json), Origin { position: (SHARD.shard, 3, 0), ..Origin::at(time) });
    input.push(id, origin, "k", |out| out.extend_from_slice(key_and_fields(&record).1));
}

pub(crate) fn sorted<T: Ord>(items: impl IntoIterator<Item = T>) -> Vec<T> {
    let mut items: Vec<T> = items.into_iter().collect();
    items.sort();
    items
}

pub(crate) struct Harness {
    create: Box<dyn Fn() -> Box<dyn Node>>,
    pub(crate) node: Box<dyn Node>,
    pub(crate) states: States,
    /// The current rows of an updating output, by id.
    rows: BTreeMap<Bytes, String>,
    pub(crate) settled: BTreeSet<Bytes>,
    /// The time, the key and the fields of each emitted row.
    pub(crate) emitted: Vec<(i64, String, String)>,
    pub(crate) errors: Vec<(&'static str, String)>,
    pub(crate) watermark: i64,
    input_watermark: i64,
    pub(crate) steps: usize,
}

impl Harness {
    pub(crate) fn new(create: impl Fn() -> Box<dyn Node> + 'static) -> Harness {
        Harness {
            node: create(),
            create: Box::new(create),
            states: States::new(),
            rows: BTreeMap::new(),
            settled: BTreeSet::new(),
            emitted: Vec::new(),
            errors: Vec::new(),
            watermark: i64::MIN,
            input_watermark: 0,
            steps: 0,
        }
    }

    /// Runs one step.
    pub(crate) fn step(&mut self, input: Output, watermark: i64) {
        let (flow, mut outcome) = (input.finish(), Outcome::default());
        self.node.observe_shards(&[SHARD]);
        let reached = self.node.step(&[flow.input(&flow.batches(), watermark)], &mut outcome).unwrap();
        self.receive(outcome);
        assert!(reached >= self.watermark, "the watermark went from {} to {reached}", self.watermark);
        (self.watermark, self.input_watermark, self.steps) = (reached, watermark, self.steps + 1);
    }

    /// Runs steps until the operator is not busy.
    pub(crate) fn run(&mut self, input: Output, watermark: i64) {
        self.step(input, watermark);
        for _ in 0..1000 {
            if !self.node.is_busy() {
                return;
            }
            self.step(Output::default(), watermark);
        }
        panic!("the operator stays busy");
    }

    /// Like [`Harness::run`], for append-only rows whose time is the watermark.
    pub(crate) fn append(&mut self, time: i64, rows: &[impl AsRef<str>]) {
        let mut input = Output::default();
        rows.iter().for_each(|row| push(&mut input, None, time, row.as_ref()));
        self.run(input, time);
    }

    /// Like [`Harness::run`], for ids with their new rows. An empty row is a deletion.
    pub(crate) fn update(&mut self, time: i64, rows: &[(impl ToString, impl AsRef<str>)]) {
        let mut input = Output::default();
        for (id, row) in rows {
            match (id.to_string().as_bytes(), row.as_ref()) {
                (id, "") => input.delete(id),
                (id, row) => push(&mut input, Some(id), time, row),
            }
        }
        self.run(input, time);
    }

    fn receive(&mut self, Outcome { rows, changes, errors }: Outcome) {
        let flow = rows.finish();
        let ids: BTreeSet<&Bytes> = flow.ids.iter().chain(&flow.deleted).collect();
        assert_eq!(ids.len(), flow.ids.len() + flow.deleted.len(), "a step has an id twice");
        assert!(ids.iter().all(|id| !self.settled.contains(*id)), "a settled row has changed");
        for (index, (record, origin)) in flow.records.iter().zip(&flow.origins).enumerate() {
            let (time, (key, fields)) = (origin.time_ms as i64, key_and_fields(record));
            assert!(time >= self.watermark, "a row at {time} is late for {}", self.watermark);
            self.rows.extend(flow.ids.get(index).map(|id| (id.clone(), plain_members(fields))));
            self.emitted.push((time, key.to_owned(), plain_members(fields)));
        }
        flow.deleted.iter().for_each(|id| drop(self.rows.remove(id)));
        self.settled.extend(flow.settled);
        let mut step = errors.into_step(changes.finish());
        self.errors.extend(step.dropped.drain(..).map(|error| (error.reason, error.why)));
        crate::testing::change(&mut self.states, step);
    }

    /// Replaces the operator with one that has these states, and runs no step.
    pub(crate) fn restore(&mut self, states: States) {
        (self.node, self.states) = ((self.create)(), states);
        self.states.iter().for_each(|(key, state)| assert!(self.node.restore(key, state).unwrap()));
    }

    /// Restarts the operator, after asserting that compaction would store the same entries as the steps did.
    pub(crate) fn restart(&mut self) {
        let mut parts = States::new();
        for part in 0..PARTS {
            self.node.part(part, &mut |key, state| {
                assert_eq!(part_of(key), part);
                parts.insert(Bytes::copy_from_slice(key), Bytes::copy_from_slice(state));
            });
        }
        // The time entry of windows advances without being stored.
        let time = |(key, _): &(&Bytes, &Bytes)| key[..] != [1, 1];
        if !self.states.is_empty() {
            assert_eq!(sorted(parts.iter().filter(time)), sorted(self.states.iter().filter(time)));
        }
        self.restore(self.states.clone());
        self.run(Output::default(), self.input_watermark);
    }

    /// Replaces the current rows with those that the operator emits for each part.
    pub(crate) fn emit_current(&mut self) {
        self.rows.clear();
        let mut outcome = Outcome::default();
        (0..PARTS).for_each(|part| self.node.emit_current(part, self.input_watermark, &mut outcome).unwrap());
        self.receive(outcome);
    }

    /// The sorted current rows of an updating output.
    pub(crate) fn current(&self) -> Vec<String> {
        sorted(self.rows.values().cloned())
    }

    /// Takes the fields of the rows that were emitted since the last call.
    pub(crate) fn take(&mut self) -> Vec<String> {
        self.emitted.drain(..).map(|(_, _, fields)| fields).collect()
    }

    /// The sorted rows of a view read.
    pub(crate) fn read(&self, text: &str) -> Vec<String> {
        let (select, context) = (query(text, false), Context::new(Dialect::STANDARD));
        let mut rows =
            view_read::read(&select, &context, &*self.node.view_rows().unwrap(), usize::MAX).unwrap();
        sorted(rows.next_page(usize::MAX).iter().map(|row| plain_members(row)))
    }

    /// The stored entries in hexadecimal.
    pub(crate) fn stored(&self) -> Vec<String> {
        let hex = |bytes: &Bytes| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
        self.states.iter().map(|(key, state)| format!("{} {}", hex(key), hex(state))).collect()
    }
}
