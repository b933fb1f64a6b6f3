//! The interface of a source.

use crate::{catalog::StreamName, state::State};
use hstream_airbyte::{failure::Result, permissions::Permissions, settings::Settings};
use serde::Serialize;
use serde_json::Value;

/// One kind of source, with a method for each command of the program.
pub trait Source: Sized {
    /// Returns the answer to `spec`.
    fn spec() -> Value;

    /// Validates the settings. It does not connect.
    fn new(settings: &Settings, permissions: &Permissions) -> Result<Self>;

    /// Fails with every missing setting or grant. It changes nothing in the database.
    fn check(&self) -> Result<()>;

    /// Returns the streams of the catalog.
    fn discover(&self) -> Result<Vec<Value>>;

    /// Prints records and states, starting after `state`.
    fn read(&self, selected: &[StreamName], state: State) -> Result<()>;

    /// Reports the source's effect on the database, also while no `read` is running.
    fn status(&self, _state: &State) -> Result<Status> {
        Ok(Status::default())
    }

    /// Removes what `read` has created in the database. It succeeds if that is already gone.
    fn cleanup(&self, _state: &State) -> Result<()> {
        Ok(())
    }
}

/// The answer to `status`.
#[derive(Debug, Default, Serialize)]
pub struct Status {
    /// Bytes of its log that the database keeps for this source.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retained_bytes: Option<u64>,
    /// A sentence about a problem that needs an operator.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

impl Status {
    pub fn of_warnings(warnings: &[String]) -> Status {
        Status { retained_bytes: None, warning: (!warnings.is_empty()).then(|| warnings.join("; ")) }
    }
}

/// Returns the id that the runtime has given this connector. A recreated connector gets a new one.
pub fn connector_id() -> Option<String> {
    std::env::var("HSTREAM_CONNECTOR_ID").ok().filter(|id| !id.is_empty())
}

/// Returns the name of this connector, if the runtime has passed it.
pub fn connector_name() -> Option<String> {
    std::env::var("HSTREAM_CONNECTOR_NAME").ok().filter(|name| !name.is_empty())
}

/// Returns the position of the newest transaction in the streams and the id of its timeline, if the runtime knows them.
pub fn written_position() -> Option<(u64, String)> {
    let text = std::env::var("HSTREAM_WRITTEN").ok()?;
    let (position, timeline) = text.split_once(' ')?;
    Some((position.parse().ok()?, timeline.to_owned()))
}
