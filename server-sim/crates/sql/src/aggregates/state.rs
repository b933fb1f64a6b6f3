//! The state of one aggregate for one group.

use crate::value::Value;
use std::fmt::Debug;

/// Maximum size of a value in a group's state.
pub(super) const MAX_VALUE_BYTES: usize = 64 << 10;

/// The accumulator of one aggregate for one group.
pub(super) trait State: Clone + Debug + Send + 'static {
    /// Adds a non-NULL value.
    ///
    /// # Errors
    /// The value is rejected. The state is unchanged.
    fn add(&mut self, value: &Value<'_>) -> Result<(), String>;

    /// Merges another group's state into this one.
    fn join(&mut self, other: &Self);

    fn value(&self) -> Value<'_>;

    /// Frees state that is only needed to add more values.
    fn finish(&mut self) {}

    /// Encodes the state, or writes nothing if it is empty. The first byte identifies the format, and its meaning must never
    /// change.
    fn write(&self, out: &mut Vec<u8>);

    /// Decodes a stored state. `self` is an empty state that supplies the parameters.
    fn read(&self, form: u8, stored: &[u8]) -> Option<Self>;

    /// Heap memory in bytes.
    fn held_bytes(&self) -> usize {
        0
    }
}
