//! The state of one aggregate for one group.

use crate::value::Value;
use std::fmt::Debug;

/// Longest text that is kept for a group.
pub(super) const MAX_VALUE_BYTES: usize = 64 << 10;

/// What one aggregate has seen of one group.
pub(super) trait State: Clone + Debug + Send + 'static {
    /// Takes in a value that is not NULL.
    ///
    /// # Errors
    /// Why it does not. It is as before then.
    fn add(&mut self, value: &Value<'_>) -> Result<(), String>;

    /// Adds what another group has seen.
    fn join(&mut self, other: &Self);

    fn value(&self) -> Value<'_>;

    /// Forgets what only further values would need.
    fn finish(&mut self) {}

    /// Writes what is stored, nothing if no value has come. The first byte says in which form it is: no release changes what one means.
    fn write(&self, out: &mut Vec<u8>);

    /// What was stored. It is called for an empty state.
    fn read(&self, form: u8, stored: &[u8]) -> Option<Self>;

    /// Bytes outside of the state itself.
    fn held_bytes(&self) -> usize {
        0
    }
}
