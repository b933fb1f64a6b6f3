//! Traits and functions for stored task definitions.

use super::desired_state::Intent;
use hstream_store::{MirrorState, StoreError};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The stored definition of a task.
pub trait TaskDefinition {
    /// Returns the metadata key of the definition with this name.
    fn storage_key(name: &str) -> String;

    /// Returns the state that the user has asked for.
    fn intent(&self) -> Intent;
}

/// An in-memory mirror of the definitions of one kind of task.
pub trait TaskCatalog: MirrorState<Error = StoreError> {
    /// The stored definition of a task.
    type Definition;

    /// Returns all definitions, including those of tasks that are being deleted.
    fn by_name(&self) -> &BTreeMap<String, Arc<Self::Definition>>;
}

/// Returns a new task id, a random UUID. A task that is recreated under the same name gets a new
/// id, and so does not see the old checkpoints.
pub fn new_task() -> String {
    let random: u128 = rand::random();
    let uuid = (random & !(0xf << 76) & !(0x3 << 62)) | (0x4 << 76) | (0x2 << 62);
    let text = format!("{uuid:032x}");
    let part = |range: std::ops::Range<usize>| text.get(range).unwrap_or_default();
    [part(0..8), part(8..12), part(12..16), part(16..20), part(20..32)].join("-")
}

/// Returns the producer id for a task's appends: the task id as a number, never 0.
pub fn producer(task: &str) -> u128 {
    let digits: String = task.chars().filter(char::is_ascii_hexdigit).collect();
    u128::from_str_radix(&digits, 16).unwrap_or(1).max(1)
}

/// Decodes a JSON definition whose `format` field is at most `newest`. `what` names the kind of
/// task in errors.
///
/// # Errors
/// [`StoreError::Corrupt`]. The message never quotes the value.
pub fn decode_definition<T: DeserializeOwned>(
    key: &str,
    value: &[u8],
    newest: u32,
    what: &str,
) -> Result<T, StoreError> {
    #[derive(Deserialize)]
    struct Format {
        format: u32,
    }
    // A JSON error can quote the value, which may hold secrets.
    let unreadable = |_| StoreError::Corrupt(format!("{key:?} is not a valid {what} definition"));
    let Format { format } = serde_json::from_slice(value).map_err(unreadable)?;
    if format > newest {
        let text = format!("{key:?} was written by a later release, which alone can run this {what}");
        return Err(StoreError::Corrupt(text));
    }
    serde_json::from_slice(value).map_err(unreadable)
}
