//! The interface of the operators in a pipeline.

use crate::operators::flow::{Input, Output};
use crate::operators::results::Results;
use crate::operators::view_rows::Source;
use crate::state::changes::Changes;
use crate::state::watermark::Watermark;
use hstream_query::engine::{IndexKey, ShardProgress, SqlError};
use hstream_query::scaled;
use std::sync::LazyLock;

/// An operator stops producing rows at about this size, and continues in the next step.
pub(crate) static MAX_OUTPUT_BYTES: LazyLock<usize> =
    LazyLock::new(|| if cfg!(test) { 4 << 10 } else { scaled(16 << 20) });

/// How long a query runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    /// It runs until it is terminated, and journals its state.
    Continuous,
    /// Its inputs end. It stores no state changes, no row is late, and every flow is append-only.
    Finite,
}

/// When an output can have rows that belong to no committed state of the tables, because a commit takes several steps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum InterimRows {
    Never,
    /// Not while the query reads the first rows of its tables.
    AfterBuild,
    /// Not while the copy of a complete view emits its first rows.
    AfterCopy,
    Always,
}

/// How far the current commit has come when it reaches an operator.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct CommitProgress {
    /// Whether a commit or a build continues after the records of this step.
    pub(crate) is_open: bool,
    /// Whether an operator that feeds the first input, and the second, is busy.
    pub(crate) has_work_left: [bool; 2],
    /// Whether the step has records other than the first rows of tables.
    pub(crate) has_changes: bool,
}

/// Everything that a step of an operator produces.
#[derive(Debug, Default)]
pub(crate) struct Outcome {
    pub(crate) rows: Output,
    /// The keys are the operator's own. The pipeline adds a prefix.
    pub(crate) changes: Changes,
    /// Only its row errors are used.
    pub(crate) errors: Results,
}

/// One operator. It is deterministic, and a restored operator continues with the same rows as the original.
pub(crate) trait Node: Send {
    /// Processes a step, and returns the watermark of the output.
    ///
    /// The pipeline calls this in every step, also without rows and also while the operator is busy. After the output
    /// has the watermark [`END`](crate::operators::flow::END), it has no more rows.
    ///
    /// # Errors
    /// The query cannot continue.
    fn step(&mut self, inputs: &[Input<'_>], outcome: &mut Outcome) -> Result<i64, SqlError>;

    /// Describes the operator for `EXPLAIN` in a few sentences, including what bounds its state.
    fn describe(&self) -> Vec<String>;

    /// See [`Operator::restore`](hstream_query::engine::Operator::restore).
    ///
    /// # Errors
    /// The entry cannot be decoded.
    fn restore(&mut self, _key: &[u8], _state: &[u8]) -> Result<bool, SqlError> {
        Ok(false)
    }

    /// See [`Operator::replayed_prefix`](hstream_query::engine::Operator::replayed_prefix). Only the last operator is
    /// asked.
    fn replayed_prefix(&self) -> Option<Vec<u8>> {
        None
    }

    /// See [`Operator::replay_row`](hstream_query::engine::Operator::replay_row).
    ///
    /// # Errors
    /// The entry cannot be decoded.
    fn replay_row(&mut self, _key: &[u8], _state: Option<&[u8]>) -> Result<bool, SqlError> {
        Ok(false)
    }

    /// See [`Operator::part`](hstream_query::engine::Operator::part).
    fn part(&self, _part: u32, _each: &mut dyn FnMut(&[u8], &[u8])) {}

    /// Whether the last step left work, such as rows beyond [`MAX_OUTPUT_BYTES`]. That work must be part of the stored
    /// state. The pipeline takes no new records from its sources meanwhile, and always runs one step without rows after
    /// a restore.
    fn is_busy(&self) -> bool {
        false
    }

    /// By how many milliseconds the lowest input watermark must advance until the operator has work without new rows.
    fn wait_ms(&self) -> Option<u64> {
        None
    }

    /// See [`Operator::clock_due_ms`](hstream_query::engine::Operator::clock_due_ms).
    fn clock_due_ms(&self) -> Option<u64> {
        None
    }

    /// Whether the operator divides a step among several threads, and so gains from a step with many records.
    fn is_parallel(&self) -> bool {
        false
    }

    /// Receives the progress of the source shards that feed this operator, before each step.
    fn observe_shards(&mut self, _shards: &[ShardProgress]) {}

    /// Receives the progress of the current commit, before each step.
    fn observe_commit(&mut self, _progress: CommitProgress) {}

    /// Whether the operator adds the [old rows](crate::operators::flow) to an output that keeps them.
    fn emits_old_rows(&self) -> bool {
        false
    }

    /// Whether a step over updating inputs changes no state, and always gives the same result for the same key and
    /// fields. A step over the old rows of the inputs then gives those of the output.
    fn is_repeatable(&self) -> bool {
        false
    }

    /// Whether a step over all current rows of the inputs gives those of the output, while no commit is open. Any other
    /// operator that emits old rows must implement [`Node::emit_current`].
    fn passes_rows(&self) -> bool {
        self.is_repeatable()
    }

    /// When the output has interim rows, given the worst case among the inputs.
    fn interim_rows(&self, of_inputs: InterimRows) -> InterimRows {
        if self.is_repeatable() { of_inputs } else { InterimRows::Always }
    }

    /// The part with which [`Node::emit_current`] emits a row, if the operator [emits old rows](Node::emits_old_rows).
    fn part_of_row(&self, id: &[u8]) -> u32 {
        hstream_query::part_of(id)
    }

    /// The operator's event-time watermark, if it has one.
    fn event_watermark(&mut self) -> Option<&mut Watermark> {
        None
    }

    /// A lower bound for the event times of the stored rows that the operator may still emit without a match. The
    /// pipeline [holds](Watermark::hold) the watermarks of later operators there.
    fn withheld_event_time(&self) -> Option<i64> {
        None
    }

    /// Notes that a later join holds results until this operator's watermark reaches `time`.
    fn await_watermark(&mut self, _time: i64) {}

    /// The largest number of source records for the next step.
    fn max_step_rows(&self) -> usize {
        usize::MAX
    }

    /// The memory of the state. It must be cheap to compute. The pipeline limits the sum over all operators.
    fn held_bytes(&self) -> usize {
        0
    }

    /// What a user can change if this operator takes too much memory, such as "shorten the interval of the join".
    fn memory_advice(&self) -> String {
        "select fewer rows or columns".to_owned()
    }

    /// The names of the inputs, if the operator pairs every row of one with every row of the other.
    fn cross_product(&self) -> Option<[&str; 2]> {
        None
    }

    /// Names the key columns of a view, by which reads find its rows. It is called before any row is restored.
    fn index_rows(&mut self, _key: &[String]) {}

    /// See [`Operator::build_indexes`](hstream_query::engine::Operator::build_indexes). Only the last operator is
    /// asked.
    fn build_indexes(&mut self, _keys: &[IndexKey]) -> bool {
        true
    }

    /// Lets an operator of a view's copy drop all but these and the hidden fields from the rows that it restores.
    fn narrow(&mut self, _fields: &[String]) {}

    /// The current rows, if this is the last operator of a view.
    fn view_rows(&self) -> Option<Box<dyn Source + '_>> {
        None
    }

    /// Emits the current rows of a view whose state keys belong to one [part](hstream_query::part_of), as an updating
    /// flow.
    ///
    /// # Errors
    /// The rows cannot be read.
    fn emit_current(&self, _part: u32, _time_ms: i64, _outcome: &mut Outcome) -> Result<(), SqlError> {
        Ok(())
    }
}
