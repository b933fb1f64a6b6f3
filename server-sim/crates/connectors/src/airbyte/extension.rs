//! HStream's extension of the Airbyte protocol, which `docs/protocol/connectors.md` describes.

use super::damaged::Damaged;
use super::stream_name::StreamName;
use crate::settings::{WorkLimit, work_limit};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The parts of the extension that a program supports, from the field `hstream` of its SPEC.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Extension {
    /// Whether the SPEC has the field at all.
    declared: bool,
    /// Sources: `read` gets each saved state on stdin, and runs until it is stopped.
    pub confirmations: bool,
    /// Sources: the program has the command `status`.
    pub status: bool,
    /// Sources: the program has the command `cleanup`.
    pub cleanup: bool,
    /// Destinations: the program applies change records.
    pub changes: bool,
    /// Destinations: the program takes snapshots, stores positions, and writes many tables in one transaction.
    pub tables: bool,
    /// Destinations: `check` accepts `--catalog`.
    pub check_catalog: bool,
    /// Destinations: the default of the setting `state_every`.
    state_every: Option<Value>,
}

impl Extension {
    /// Parses the field `hstream` of a SPEC. Unknown fields are ignored, because a later release may define them.
    pub(super) fn parse(field: Value) -> Result<Extension, String> {
        let extension: Extension = serde_json::from_value(field).map_err(|error| error.to_string())?;
        if extension.state_every.as_ref().is_some_and(|limit| work_limit(limit).is_none()) {
            return Err("\"state_every\" is neither a duration nor an object of limits".to_owned());
        }
        Ok(Extension { declared: true, ..extension })
    }

    /// Returns whether the program knows the extension.
    pub fn is_declared(&self) -> bool {
        self.declared
    }

    /// Returns whether the program speaks only the plain protocol.
    pub fn is_absent(&self) -> bool {
        !self.declared
    }

    /// Returns the destination's default for the setting `state_every`.
    pub fn state_every(&self) -> WorkLimit {
        self.state_every.as_ref().and_then(work_limit).unwrap_or_default()
    }
}

/// A TRUNCATE message: the table no longer has the rows of its earlier records.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub(crate) struct Truncate {
    #[serde(rename = "stream_descriptor")]
    pub stream: StreamName,
    /// Whether all rows of the table follow.
    #[serde(default)]
    pub snapshot: bool,
    /// Its place within the transaction, if the source has transactions.
    pub ordinal: Option<u64>,
}

/// The answer to `status`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub(crate) struct SourceStatus {
    /// Bytes of its log that the other system keeps for this source.
    pub retained_bytes: Option<u64>,
    /// A sentence about a problem that needs an operator.
    pub warning: Option<String>,
}

impl SourceStatus {
    /// Parses a line. Returns `None` if it is not a STATUS message.
    pub(super) fn parse(line: &[u8]) -> Option<Result<SourceStatus, Damaged>> {
        let message =
            serde_json::from_slice::<Value>(line).ok().filter(|message| message["type"] == "STATUS")?;
        Some(SourceStatus::deserialize(&message["status"]).map_err(|error| Damaged::new("STATUS", error)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use std::time::Duration;

    #[test]
    fn a_declaration_survives_storage_and_ignores_unknown_fields() {
        let extension = Extension::parse(json!({"status": true, "state_every": "1s", "later": 7})).unwrap();
        assert!(extension.is_declared() && extension.status && !extension.cleanup);
        assert_eq!(extension.state_every().time, Some(Duration::from_secs(1)));
        assert_eq!(serde_json::from_value::<Extension>(json!(extension)).unwrap(), extension);
        assert!(Extension::parse(json!({})).unwrap().is_declared() && Extension::default().is_absent());
        for wrong in [json!({"status": "yes"}), json!({"state_every": "soon"}), json!(true)] {
            assert!(Extension::parse(wrong.clone()).is_err(), "{wrong}");
        }
    }
}
