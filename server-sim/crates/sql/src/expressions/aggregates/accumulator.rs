//! The traits that aggregate functions implement.

use crate::values::Value;
use hstreamdb_proto::sql_error::Fault;
use std::fmt::Debug;

/// Maximum size of a single value in a group's state.
const MAX_VALUE_BYTES: usize = 64 << 10;

/// An aggregate function with its constant arguments.
pub(super) trait Accumulator: Debug + Send + 'static {
    /// The state of one group. The default is the state without rows.
    type State: Default + Debug + Send;

    /// Adds the input values of one row.
    ///
    /// # Errors
    /// A value is left out of the result.
    fn add(&self, state: &mut Self::State, row: &[Value<'_>]) -> Result<(), LeftOut>;

    fn value<'s>(&self, state: &'s Self::State) -> Value<'s>;

    /// Heap memory in bytes. This is called for every row, so it must take constant time.
    fn held_bytes(_state: &Self::State) -> usize {
        0
    }

    /// Returns rows that rebuild the state, if they are much smaller than the `logged_bytes` of the rows that built it.
    fn compacted(_state: &Self::State, _logged_bytes: usize) -> Option<Vec<Vec<Value<'_>>>> {
        None
    }
}

/// An accumulator whose state is stored whole.
pub(super) trait Stored: Accumulator {
    /// Merges another group's state into this one.
    fn join(&self, state: &mut Self::State, other: &Self::State);

    /// Takes out a row that was added. See [`Column::remove_row`](super::Column::remove_row).
    fn subtract(&self, _state: &mut Self::State, _row: &[Value<'_>]) {}

    /// See [`Column::failure`](super::Column::failure).
    fn failure(&self, _state: &Self::State) -> Option<Fault> {
        None
    }

    /// See [`Column::set_arrival`](super::Column::set_arrival).
    fn set_arrival(&self, _arrival: u64) {}

    /// Frees state that is only needed to add more values.
    fn finish(&self, _state: &mut Self::State) {}

    /// Encodes the state, or writes nothing if it is empty. The first byte identifies the form, and its meaning must
    /// never change.
    fn write(&self, state: &Self::State, out: &mut Vec<u8>);

    /// Decodes a stored state.
    fn read(&self, form: u8, stored: &[u8]) -> Option<Self::State>;
}

/// The reason why a result omits values.
#[derive(Debug)]
pub(super) enum LeftOut {
    /// The row is rejected, and the state is unchanged.
    Row(Fault),
    /// The row is added. It displaces earlier values of another type.
    Earlier(Fault),
    /// The state has outgrown a limit, so the group's result is NULL.
    All,
}

impl From<Fault> for LeftOut {
    fn from(why: Fault) -> LeftOut {
        LeftOut::Row(why)
    }
}

impl LeftOut {
    pub(super) fn message(self) -> Fault {
        match self {
            LeftOut::Row(why) | LeftOut::Earlier(why) => why,
            LeftOut::All => {
                "the values of the group take too much memory, so the result is NULL: use smaller groups"
                    .into()
            }
        }
    }
}

/// The first input of a row.
#[inline]
pub(super) fn argument<'r, 'v>(row: &'r [Value<'v>]) -> &'r Value<'v> {
    row.first().unwrap_or(&Value::Null)
}

/// Checks that a value is small enough to store.
pub(super) fn check_size(value: &Value<'_>) -> Result<(), Fault> {
    match value.text_bytes() {
        ..=MAX_VALUE_BYTES => Ok(()),
        bytes => Err(format!("a value of {bytes} bytes is too long to be kept").into()),
    }
}
