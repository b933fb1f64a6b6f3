//! The vertices of a pipeline: scans of sources, and operators.

use crate::operators::flow::{Flow, Input};
use crate::operators::node::{Node, Outcome};
use hashbrown::HashMap;
use hstream_query::engine::{Rows, SqlError};

/// Selects the records of one source.
#[derive(Debug, Default)]
pub(crate) struct SourceScan {
    /// The value of [`Rows::source`]. `None` selects no records, and only gives the watermark.
    pub(crate) source: Option<usize>,
    /// For the log of a table: the value of [`Rows::source`] for the rows that the table had at the start.
    pub(crate) initial: Option<usize>,
    pub(crate) name: String,
    /// The LSN and the batch index of the first record in each shard.
    pub(crate) start: HashMap<u64, (u64, u32)>,
}

impl SourceScan {
    pub(super) fn select<'a>(&self, batches: &[Rows<'a>]) -> Vec<Rows<'a>> {
        let own = batches.iter().filter(|batch| [self.source, self.initial].contains(&Some(batch.source)));
        let from_start = |batch: &Rows<'a>| match self.start.get(&batch.shard) {
            Some((lsn, _)) if batch.lsn < *lsn => None,
            Some((lsn, first)) if batch.lsn == *lsn && batch.first < *first => {
                let records = batch.records.get((first - batch.first) as usize..)?;
                Some(Rows { first: *first, records, ..*batch })
            }
            _ => Some(*batch),
        };
        own.filter_map(from_start).collect()
    }
}

/// The inputs that advance the event time of an operator.
#[derive(Debug, Clone, Default)]
pub(crate) struct Clocks {
    /// Values of [`Rows::source`].
    pub(crate) sources: Vec<usize>,
    /// Whether it gets the results of windows, which count as shard 0.
    pub(crate) has_windows: bool,
}

impl Clocks {
    pub(crate) fn add(&mut self, other: &Clocks) {
        self.sources.extend(&other.sources);
        self.sources.sort_unstable();
        self.sources.dedup();
        self.has_windows |= other.has_windows;
    }
}

/// The way in which the output of a stage gets its [old rows](crate::operators::flow).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OldRows {
    None,
    /// See [`Node::emits_old_rows`].
    Emitted,
    /// See [`Node::is_repeatable`].
    Replayed,
}

impl OldRows {
    /// Runs a step of an operator.
    pub(super) fn step(
        self,
        node: &mut dyn Node,
        inputs: &[Input<'_>],
        outcome: &mut Outcome,
    ) -> Result<i64, SqlError> {
        if self != OldRows::None {
            outcome.rows.keep_old_rows();
        }
        let watermark = node.step(inputs, outcome)?;
        if self == OldRows::Replayed
            && inputs.iter().filter_map(|input| input.old).any(|old| !old.ids.is_empty())
        {
            let none = Flow::default();
            let flows = inputs.iter().map(|input| input.old.unwrap_or(&none));
            let batches: Vec<_> = flows.clone().map(Flow::batches).collect();
            let old: Vec<_> = flows.zip(&batches).map(|(flow, rows)| flow.input(rows, watermark)).collect();
            // The errors of these rows were reported when they arrived.
            let mut replayed = Outcome::default();
            node.step(&old, &mut replayed)?;
            outcome.rows.set_old(replayed.rows);
        }
        Ok(watermark)
    }
}

pub(crate) struct Operation {
    pub(crate) node: Box<dyn Node>,
    /// Indexes of earlier stages.
    pub(crate) inputs: Vec<usize>,
    /// The prefix of its state keys. `None` if it has no state.
    pub(crate) prefix: Option<Vec<u8>>,
    pub(crate) clocks: Clocks,
    /// Whether it joins windowed results on their window.
    pub(crate) joins_windows: bool,
    pub(crate) old_rows: OldRows,
    /// See [`Flow::drop_needless`].
    pub(crate) skips_repeats: bool,
}

pub(crate) enum Stage {
    Scan(SourceScan),
    Operation(Operation),
}

impl Stage {
    pub(super) fn operation(&self) -> Option<&Operation> {
        match self {
            Stage::Scan(_) => None,
            Stage::Operation(operation) => Some(operation),
        }
    }
}
