//! The settings that decide how a capture source reacts to migrations and errors, and what its records have.

use crate::{emitter, selection};
use hstream_airbyte::{failure::Result, settings::Settings};
use serde_json::{Value, json};

/// Completes the message of a source that has failed because of one table.
pub const CONTINUE_REMEDY: &str = "with \"on_table_error\" = 'continue', the other tables are still captured";

/// The defaults that each value of `purpose` gives to other settings.
const PURPOSES: [(&str, &[(&str, &str)]); 2] = [
    (
        "copy",
        &[("on_schema_change", "follow"), ("on_lost_position", "snapshot"), ("on_blocking", "give_way")],
    ),
    ("events", &[("snapshot", "false")]),
];

#[derive(Debug, Clone, Copy, Default)]
pub struct Policy {
    /// Whether a schema change that leaves copies wrong starts a snapshot.
    pub repairs_by_snapshot: bool,
    /// Whether copies rename and drop columns, and fill constant defaults, without a snapshot.
    pub follows_in_place: bool,
    /// Whether a snapshot ends when another session waits for its lock.
    pub gives_way: bool,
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
    properties["purpose"] = json!({
        "type": "string", "enum": PURPOSES.map(|(name, _)| name),
        "description": "Whether the streams feed copies of the tables, or consumers of events; it sets other defaults",
    });
    properties["on_blocking"] = json!({
        "type": "string", "default": "warn", "enum": ["warn", "give_way"],
        "description": "What a snapshot does if another session of the database waits for its lock",
    });
    properties["on_schema_change"] = json!({
        "type": "string", "default": "warn", "enum": ["warn", "snapshot", "follow"],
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

/// Returns the settings with the defaults of their `purpose`.
pub fn with_purpose(settings: &Settings) -> Result<Settings> {
    let mut all = settings.0.clone();
    for (key, value) in settings.choice("purpose", &PURPOSES)?.unwrap_or_default() {
        if settings.get(key).is_none() {
            all.insert((*key).to_owned(), json!(value));
        }
    }
    Ok(Settings(all))
}

impl Policy {
    pub fn of(settings: &Settings) -> Result<Policy> {
        let choices = [("warn", (false, false)), ("snapshot", (true, false)), ("follow", (true, true))];
        let (repairs_by_snapshot, follows) =
            settings.choice("on_schema_change", &choices)?.unwrap_or_default();
        Ok(Policy {
            repairs_by_snapshot,
            // Other runtimes get no declarations.
            follows_in_place: follows && emitter::has_transactions(),
            gives_way: settings.choice("on_blocking", &[("warn", false), ("give_way", true)])? == Some(true),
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_purpose_sets_only_what_the_settings_leave_open() {
        let expanded = |config: Value| with_purpose(&Settings(serde_json::from_value(config).unwrap()));
        let copy =
            expanded(json!({"purpose": "Copy", "on_schema_change": "warn", "on_blocking": ""})).unwrap();
        let policy = Policy::of(&copy).unwrap();
        assert!(policy.gives_way && !policy.repairs_by_snapshot);
        assert_eq!(expanded(json!({"purpose": "events"})).unwrap().boolean("snapshot"), Ok(Some(false)));
        assert!(expanded(json!({})).unwrap().0.is_empty());
        assert!(expanded(json!({"purpose": "backup"})).is_err());
    }
}
