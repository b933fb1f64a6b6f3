//! The settings that decide how a capture source reacts to migrations and errors, and what its records have.

use crate::{emitter, selection};
use hstream_airbyte::{failure::Result, settings::Settings};
use serde_json::{Value, json};

/// Completes the message of a source that has failed because of one table.
pub const CONTINUE_REMEDY: &str = "with \"on_table_error\" = 'continue', the other tables are still captured";

#[derive(Debug, Clone, Copy, Default)]
pub struct Policy {
    /// Whether a schema change that leaves copies wrong starts a snapshot.
    pub repairs_by_snapshot: bool,
    /// Whether the other tables continue if one cannot be captured.
    pub isolates_tables: bool,
    /// Whether updates and deletions come with the old row.
    pub has_old_rows: bool,
    /// The rows in each part of a snapshot, if a later run is to continue it.
    pub part_rows: Option<u64>,
}

/// Adds the settings of [`Policy`] and of [`selection::Selection`] to the answer to `spec`.
pub fn with_shared_settings(mut spec: Value) -> Value {
    let properties = &mut spec["connectionSpecification"]["properties"];
    for (name, schema) in selection::properties() {
        properties[name] = schema;
    }
    properties["on_schema_change"] = json!({
        "type": "string", "default": "warn", "enum": ["warn", "snapshot"],
        "description": "What happens if a migration changes rows without logging them",
    });
    properties["old_rows"] = json!({
        "type": "boolean", "default": false,
        "description": "Whether updates and deletions have the old row in the attribute cdc_old",
    });
    properties["snapshot_part_rows"] = json!({
        "type": "integer", "minimum": 1,
        "description": "Copies tables in key order, in parts of this many rows, so that an interrupted snapshot continues",
    });
    spec
}

impl Policy {
    pub fn of(settings: &Settings) -> Result<Policy> {
        let choices = [("warn", false), ("snapshot", true)];
        Ok(Policy {
            repairs_by_snapshot: settings.choice("on_schema_change", &choices)? == Some(true),
            // The runtime owns this setting, because it also skips rows.
            isolates_tables: std::env::var_os("HSTREAM_ON_TABLE_ERROR")
                .is_some_and(|value| value == "continue"),
            has_old_rows: settings.boolean("old_rows")? == Some(true),
            part_rows: settings
                .number("snapshot_part_rows", 1..=1 << 40)?
                .filter(|_| emitter::has_transactions()),
        })
    }

    /// Adds the remedy to the description of a schema change that leaves copies wrong.
    pub fn stale_reason(self, change: &str) -> String {
        match self.repairs_by_snapshot {
            true => format!("{change}; a new snapshot will repair the copies"),
            false => format!(
                "{change}; to repair the copies, reset the table with `hstream connector reset SOURCE TABLE`, or set \
                 \"on_schema_change\" to snapshot"
            ),
        }
    }
}
