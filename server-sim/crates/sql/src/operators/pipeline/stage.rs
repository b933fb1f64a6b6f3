//! The vertices of a pipeline: scans of sources, and operators.

use crate::operators::node::Node;
use hashbrown::HashMap;
use hstream_query::engine::Rows;

/// Selects the records of one source.
#[derive(Debug, Default)]
pub(crate) struct SourceScan {
    /// The value of [`Rows::source`]. `None` selects no records, and only gives the watermark.
    pub(crate) source: Option<usize>,
    pub(crate) name: String,
    /// The LSN and the batch index of the first record in each shard.
    pub(crate) start: HashMap<u64, (u64, u32)>,
}

impl SourceScan {
    pub(super) fn select<'a>(&self, batches: &[Rows<'a>]) -> Vec<Rows<'a>> {
        let own = batches.iter().filter(|batch| Some(batch.source) == self.source);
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

pub(crate) struct Operation {
    pub(crate) node: Box<dyn Node>,
    /// Indexes of earlier stages.
    pub(crate) inputs: Vec<usize>,
    /// The prefix of its state keys. `None` if it has no state.
    pub(crate) prefix: Option<Vec<u8>>,
    pub(crate) clocks: Clocks,
    /// Whether it joins windowed results on their window.
    pub(crate) joins_windows: bool,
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
