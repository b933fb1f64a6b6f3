//! Runs the stages of a query in order, and passes the rows of each to the next.

use super::stage::{Operation, Stage};
use crate::operators::failed_rows::FailedRows;
use crate::operators::flow::{END, Flow, Input, Output};
use crate::operators::node::{CommitProgress, Node, Outcome};
use crate::operators::view_rows::Source;
use bytes::{Bytes, BytesMut};
use hashbrown::HashMap;
use hstream_query::engine::{Holdup, IndexKey, RowError, Rows, ShardProgress, SqlError};
use hstream_query::split_state_prefix;
use hstreamdb_proto::sql_error::Fault;
use std::ops::Range;

/// The outcome of running every stage once.
#[derive(Debug, Default)]
pub(crate) struct Pass {
    /// The output of the last stage.
    pub(crate) rows: Flow,
    pub(crate) changes: Vec<(Bytes, Option<Bytes>)>,
    pub(crate) errors: Vec<RowError>,
}

/// The operators of a query. Each stage reads only earlier ones, and the last gives the result.
pub(crate) struct Pipeline {
    pub(super) stages: Vec<Stage>,
    /// The watermark of each stage's output. `None` until its first step.
    watermarks: Vec<Option<i64>>,
    /// The size of each stage's output in the current step.
    produced: Vec<usize>,
    /// For each stage, the watermark that a join of windowed results needs from it.
    awaited: Vec<i64>,
    /// The stage of each state prefix.
    prefixes: HashMap<Vec<u8>, usize>,
    /// The source of each known shard.
    shards: HashMap<u64, usize>,
    /// Whether a stage has yet to see the latest watermark.
    is_behind: bool,
    /// See [`CommitProgress::is_open`].
    pub(super) is_commit_open: bool,
    /// Set in a view that follows a table or copies groups. Each stage takes it for its step.
    failed: Option<Box<FailedRows>>,
    failed_prefix: Vec<u8>,
    /// The stages that track failures, unless all do.
    tracked: Option<Vec<usize>>,
    /// The index among the sources, and the stages, of each copy that the query names.
    copies: Vec<(usize, Range<usize>)>,
}

impl Pipeline {
    pub(crate) fn new(stages: Vec<Stage>) -> Pipeline {
        let mut prefixes = HashMap::new();
        let mut shards = HashMap::new();
        for (index, stage) in stages.iter().enumerate() {
            match stage {
                Stage::Scan(scan) => {
                    shards.extend(scan.start.keys().filter_map(|shard| Some((*shard, scan.source?))))
                }
                Stage::Operation(operation) => {
                    prefixes.extend(operation.prefix.clone().map(|prefix| (prefix, index)))
                }
            }
        }
        let watermarks = vec![None; stages.len()];
        let produced = vec![0; stages.len()];
        let awaited = vec![i64::MIN; stages.len()];
        Pipeline {
            watermarks,
            produced,
            awaited,
            stages,
            prefixes,
            shards,
            is_behind: true,
            is_commit_open: false,
            failed: None,
            failed_prefix: Vec::new(),
            tracked: None,
            copies: Vec::new(),
        }
    }

    /// Tracks the current failures under a state prefix, if there is one.
    pub(crate) fn tracking_failures(self, prefix: Option<Vec<u8>>, tracked: Option<Vec<usize>>) -> Pipeline {
        Pipeline {
            tracked,
            failed: prefix.is_some().then(Box::default),
            failed_prefix: prefix.unwrap_or_default(),
            ..self
        }
    }

    pub(crate) fn with_copies(self, copies: Vec<(usize, Range<usize>)>) -> Pipeline {
        Pipeline { copies, ..self }
    }

    pub(super) fn copy_bytes(&self) -> Vec<usize> {
        let mut bytes = Vec::new();
        for (source, stages) in &self.copies {
            let operations = self.stages[stages.clone()].iter().filter_map(Stage::operation);
            bytes.resize(bytes.len().max(source + 1), 0);
            bytes[*source] = operations.map(|operation| operation.node.held_bytes()).sum();
        }
        bytes
    }

    pub(super) fn current_failures(&self) -> Option<Vec<(String, u64, Fault)>> {
        self.failed.as_ref().map(|failed| failed.current())
    }

    fn nodes(&self) -> impl Iterator<Item = &dyn Node> {
        self.stages.iter().filter_map(Stage::operation).map(|operation| &*operation.node)
    }

    /// Runs every stage once. `watermark_of` gives the watermark of a source, and for `None` that of the whole query.
    ///
    /// # Errors
    /// An operator cannot continue.
    pub(crate) fn run(
        &mut self,
        batches: &[Rows<'_>],
        watermark_of: impl Fn(Option<usize>) -> i64,
    ) -> Result<Pass, SqlError> {
        self.begin_step();
        self.pass(batches, watermark_of)
    }

    /// Starts a step of several passes, which share the size limit for each operator's output.
    pub(super) fn begin_step(&mut self) {
        self.produced.fill(0);
    }

    pub(super) fn pass(
        &mut self,
        batches: &[Rows<'_>],
        watermark_of: impl Fn(Option<usize>) -> i64,
    ) -> Result<Pass, SqlError> {
        // Back-pressure: the stages before a busy one wait, unless they have rows.
        let is_busy = |stage: &Stage| stage.operation().is_some_and(|operation| operation.node.is_busy());
        let busy = self.stages.iter().rposition(is_busy).unwrap_or(0);
        let mut pass = Pass::default();
        let mut flows = Vec::<Flow>::new();
        let mut scanned = Vec::new();
        // The lowest event time that each stage, or a stage before it, has yet to emit.
        let mut withheld = vec![END; self.stages.len()];
        let mut waiting_joins = Vec::new();
        self.is_behind = false;
        let has_changes = batches.iter().any(|batch| batch.shard != 0);
        // Whether each stage, or a stage before it, is busy after its step.
        let mut is_unfinished = vec![false; self.stages.len()];
        for (index, stage) in self.stages.iter_mut().enumerate() {
            let Operation { node, inputs, prefix, joins_windows, old_rows, skips_repeats, .. } = match stage {
                Stage::Operation(operation) => operation,
                Stage::Scan(scan) => {
                    self.watermarks[index] = Some(watermark_of(scan.source));
                    scanned.push(Some(scan.select(batches)));
                    flows.push(Flow::default());
                    continue;
                }
            };
            let has_work_left =
                [0, 1].map(|side| inputs.get(side).is_some_and(|input| is_unfinished[*input]));
            node.observe_commit(CommitProgress { is_open: self.is_commit_open, has_work_left, has_changes });
            is_unfinished[index] = inputs.iter().any(|input| is_unfinished[*input]);
            let earlier = inputs.iter().map(|input| withheld[*input]).min().unwrap_or(END);
            node.event_watermark().into_iter().for_each(|watermark| watermark.hold(earlier));
            let rows = |input: &usize| scanned[*input].clone().unwrap_or_else(|| flows[*input].batches());
            let rows: Vec<Vec<Rows<'_>>> = inputs.iter().map(rows).collect();
            let inputs = inputs.iter().zip(&rows);
            let inputs: Vec<Input<'_>> = inputs
                .map(|(input, rows)| flows[*input].input(rows, self.watermarks[*input].unwrap_or(0)))
                .collect();
            let is_idle = |input: &Input<'_>| {
                input.batches.is_empty() && input.deleted.is_empty() && input.settled.is_empty()
            };
            // After a restart, the join may have stored rows.
            if *joins_windows && (self.watermarks[index].is_none() || !inputs.iter().all(is_idle)) {
                waiting_joins.extend(inputs.iter().map(|input| (index, input.watermark)).max());
            }
            let mut outcome = Outcome { rows: Output::after(self.produced[index]), ..Outcome::default() };
            if index < busy && self.watermarks[index].is_some() && inputs.iter().all(is_idle) {
                self.is_behind = true;
            } else {
                self.failed.iter_mut().for_each(|failed| failed.begin_stage(index, &inputs));
                let is_tracked = self.tracked.as_ref().is_none_or(|tracked| tracked.contains(&index));
                outcome.errors.failed = self.failed.take_if(|_| is_tracked);
                let stepped = old_rows.step(&mut **node, &inputs, &mut outcome);
                self.failed = outcome.errors.failed.take().or(self.failed.take());
                self.failed.iter_mut().for_each(|failed| failed.end_stage(&inputs));
                self.watermarks[index] = Some(stepped?);
            }
            is_unfinished[index] |= node.is_busy();
            withheld[index] = earlier.min(node.withheld_event_time().unwrap_or(END));
            add_prefix(prefix.as_deref().unwrap_or_default(), outcome.changes.finish(), &mut pass.changes);
            pass.errors.extend(outcome.errors.into_step(Vec::new()).dropped);
            self.produced[index] = outcome.rows.bytes();
            scanned.push(None);
            let mut flow = outcome.rows.finish();
            flow.drop_needless(*skips_repeats);
            flows.push(flow);
        }
        if let Some(failed) = &mut self.failed {
            add_prefix(&self.failed_prefix, failed.finish().finish(), &mut pass.changes);
        }
        waiting_joins.into_iter().for_each(|(join, time)| self.await_inputs(join, time));
        pass.errors.iter_mut().for_each(|error| error.place = error.place.filter(|(shard, ..)| *shard != 0));
        pass.rows = flows.pop().unwrap_or_default();
        Ok(pass)
    }

    /// Asks the windowed subqueries before a stage for a watermark of `time`, so that an idle source does not block a
    /// join.
    fn await_inputs(&mut self, stage: usize, time: i64) {
        let mut rest = self.stages[stage].operation().map(|join| join.inputs.clone()).unwrap_or_default();
        while let Some(index) = rest.pop() {
            let Stage::Operation(Operation { node, inputs, .. }) = &mut self.stages[index] else { continue };
            if self.awaited[index].max(self.watermarks[index].unwrap_or(i64::MIN)) >= time {
                continue;
            }
            self.awaited[index] = time;
            if node.event_watermark().is_some() {
                node.await_watermark(time);
                self.is_behind = true;
            } else {
                rest.extend(&*inputs);
            }
        }
    }

    /// Whether [`Pipeline::run`] has work without new rows. This holds before the first pass.
    pub(crate) fn is_busy(&self) -> bool {
        self.is_behind || self.nodes().any(Node::is_busy)
    }

    /// The watermark of the result. It is [`END`](crate::operators::flow::END) after the last row.
    pub(crate) fn watermark(&self) -> Option<i64> {
        self.watermarks.last().copied().flatten()
    }

    pub(crate) fn held_bytes(&self) -> usize {
        self.nodes().map(Node::held_bytes).chain(self.failed.iter().map(|failed| failed.held_bytes())).sum()
    }

    /// What to change about the operator that uses the most memory.
    pub(crate) fn memory_advice(&self) -> String {
        let advice =
            self.nodes().max_by_key(|node| node.held_bytes()).map(Node::memory_advice).unwrap_or_default();
        match self.nodes().find_map(Node::cross_product) {
            Some([left, right]) => {
                format!(
                    "no equality connects {left} with {right}, so their join is a cross product: add one, or {advice}"
                )
            }
            None => advice,
        }
    }

    pub(crate) fn max_step_rows(&self) -> usize {
        self.nodes().map(Node::max_step_rows).min().unwrap_or(usize::MAX)
    }

    pub(super) fn wait_ms(&self) -> Option<u64> {
        self.nodes().filter_map(Node::wait_ms).min()
    }

    pub(super) fn clock_due_ms(&self) -> Option<u64> {
        self.nodes().filter_map(Node::clock_due_ms).min()
    }

    /// Whether every operator that reads a source is [parallel](Node::is_parallel).
    pub(crate) fn is_parallel(&self) -> bool {
        let is_scan = |input: &usize| matches!(self.stages[*input], Stage::Scan(_));
        let operations = self.stages.iter().filter_map(Stage::operation);
        operations
            .filter(|operation| operation.inputs.iter().any(is_scan))
            .all(|operation| operation.node.is_parallel())
    }

    /// The first reason why an operator's results wait for its event time.
    pub(super) fn holdup(&mut self) -> Option<Holdup> {
        self.stages.iter_mut().find_map(|stage| {
            let Stage::Operation(Operation { node, .. }) = stage else { return None };
            let has_waiting_rows = node.withheld_event_time().is_some();
            node.event_watermark()?.holdup(has_waiting_rows)
        })
    }

    pub(super) fn build_indexes(&mut self, keys: &[IndexKey]) -> bool {
        let Some(Stage::Operation(last)) = self.stages.last_mut() else { return true };
        last.node.build_indexes(keys)
    }

    pub(super) fn view_rows(&self) -> Option<Box<dyn Source + '_>> {
        self.nodes().last()?.view_rows()
    }

    /// Tells each operator about the shards that advance its event time.
    pub(super) fn observe_shards(&mut self, shards: &[ShardProgress], batches: &[Rows<'_>]) {
        self.shards.extend(batches.iter().map(|batch| (batch.shard, batch.source)));
        let windows = ShardProgress { shard: 0, has_backlog: shards.iter().any(|shard| shard.has_backlog) };
        for stage in &mut self.stages {
            let Stage::Operation(Operation { node, clocks, prefix: Some(_), .. }) = stage else { continue };
            let is_own = |shard: &&ShardProgress| match self.shards.get(&shard.shard) {
                Some(source) => clocks.sources.contains(source),
                None => !clocks.sources.is_empty(),
            };
            let own = shards.iter().filter(is_own).copied().chain(clocks.has_windows.then_some(windows));
            node.observe_shards(&own.collect::<Vec<_>>());
        }
    }

    pub(super) fn restore(&mut self, key: &[u8], state: &[u8]) -> Result<bool, SqlError> {
        if let Some((failed, own)) = self.failed.as_mut().zip(key.strip_prefix(&self.failed_prefix[..])) {
            failed.insert(own, state);
            return Ok(true);
        }
        let mut own = key;
        while let Some((_, _, rest)) = split_state_prefix(own) {
            own = rest;
            let stage =
                self.prefixes.get(&key[..key.len() - own.len()]).map(|stage| &mut self.stages[*stage]);
            if let Some(Stage::Operation(operation)) = stage {
                return operation.node.restore(own, state);
            }
        }
        Ok(false)
    }

    pub(super) fn replayed_prefix(&self) -> Option<Vec<u8>> {
        let last = self.stages.last()?.operation()?;
        Some([last.prefix.clone()?, last.node.replayed_prefix()?].concat())
    }

    pub(super) fn replay_row(&mut self, key: &[u8], state: Option<&[u8]>) -> Result<bool, SqlError> {
        let Some(Stage::Operation(Operation { node, prefix: Some(prefix), .. })) = self.stages.last_mut()
        else {
            return Ok(false);
        };
        key.strip_prefix(&prefix[..]).map_or(Ok(false), |own| node.replay_row(own, state))
    }

    pub(super) fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        for (key, state) in self.failed.iter().flat_map(|failed| failed.part(part)) {
            each(&[&self.failed_prefix, key].concat(), state);
        }
        for Operation { node, prefix, .. } in self.stages.iter().filter_map(Stage::operation) {
            let Some(prefix) = prefix else { continue };
            let mut full = prefix.clone();
            node.part(part, &mut |key, state| {
                full.truncate(prefix.len());
                full.extend_from_slice(key);
                each(&full, state);
            });
        }
    }

    /// One numbered line for each stage. A line names its inputs, unless it reads the previous one.
    pub(crate) fn describe(&self) -> String {
        let is_shown =
            |stage: &usize| !matches!(&self.stages[*stage], Stage::Scan(scan) if scan.source.is_none());
        let shown: Vec<usize> = (0..self.stages.len()).filter(is_shown).collect();
        let number = |stage: &usize| shown.iter().position(|other| other == stage).map(|index| index + 1);
        let lines = shown.iter().zip(1..).map(|(stage, line)| match &self.stages[*stage] {
            Stage::Scan(scan) => format!("{line}. Reads each record of {}.", scan.name),
            Stage::Operation(Operation { node, inputs, .. }) => {
                let inputs: Vec<usize> = inputs.iter().filter_map(number).collect();
                let from = match &inputs[..] {
                    [] => String::new(),
                    [only] if only + 1 == line => String::new(),
                    _ => format!(
                        "From {}: ",
                        inputs.iter().map(usize::to_string).collect::<Vec<_>>().join(" and ")
                    ),
                };
                format!("{line}. {from}{}", node.describe().join(" "))
            }
        });
        lines.collect::<Vec<_>>().join("\n")
    }
}

pub(crate) fn add_prefix(
    prefix: &[u8],
    changes: Vec<(Bytes, Option<Bytes>)>,
    all: &mut Vec<(Bytes, Option<Bytes>)>,
) {
    let mut keys = BytesMut::with_capacity(changes.iter().map(|(key, _)| prefix.len() + key.len()).sum());
    all.extend(changes.into_iter().map(|(key, state)| {
        keys.extend_from_slice(prefix);
        keys.extend_from_slice(&key);
        (keys.split().freeze(), state)
    }));
}
