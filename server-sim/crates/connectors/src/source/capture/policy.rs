//! The settings that decide how a capture source reacts to trouble with one table.

use crate::definition::Definition;
use crate::run::Run;
use crate::settings::OnTableError;
use serde_json::Value;

/// The setting with which an included source selects its tables itself.
const TABLE_PATTERN: &str = "table_pattern";
/// The setting with which an included source saves its place within a snapshot.
pub(super) const PART_ROWS: &str = "snapshot_part_rows";

/// The reactions of one run.
#[derive(Debug, Clone, Copy)]
pub(in crate::source) struct Policy {
    pub on_table_error: OnTableError,
    /// Whether a table whose stream was replaced is copied again. That would replay an outbox, so it is not the
    /// default.
    pub repairs_gaps: bool,
    /// Whether an included source is set to continue interrupted snapshots.
    pub resumes_snapshots: bool,
}

impl Policy {
    pub fn of(run: &Run) -> Policy {
        // The settings of a registered program may have the same names and another meaning.
        let config: Value = serde_json::from_slice(&run.config)
            .ok()
            .filter(|_| run.program.is_included())
            .unwrap_or_default();
        let has_pattern = !config[TABLE_PATTERN].is_null();
        let default = if has_pattern { OnTableError::Continue } else { OnTableError::Fail };
        Policy {
            on_table_error: run.settings.on_table_error.unwrap_or(default),
            resumes_snapshots: !config[PART_ROWS].is_null(),
            repairs_gaps: match choice(config.get("on_lost_position")) {
                Some(choice) => choice == "snapshot",
                None => choice(config.get("purpose")).is_some_and(|purpose| purpose == "copy"),
            },
        }
    }
}

/// Reads a setting as the included sources do.
fn choice(value: Option<&Value>) -> Option<String> {
    value?.as_str().filter(|text| !text.is_empty()).map(|text| text.trim().to_ascii_lowercase())
}

/// Refuses a second selection beside a pattern. The source would count a table as copied although the server discards
/// its rows.
pub(crate) fn check_pattern(source: &Definition) -> Result<(), String> {
    let has_pattern =
        source.is_included() && source.config.own.get(TABLE_PATTERN).is_some_and(|value| !value.is_null());
    match ["streams", "stream"].into_iter().find(|name| has_pattern && source.has_setting(name)) {
        Some(name) => Err(format!(
            "a source has either {name:?} or {TABLE_PATTERN:?}; to leave tables out, set \"exclude_tables\""
        )),
        None => Ok(()),
    }
}
