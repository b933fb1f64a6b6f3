//! The suffix that release 0.8 gives to the stored name of a program, if release 0.7 would ignore one of the
//! connector's settings.
//!
//! It is a part of the stored format. These lists never grow: a later setting is a feature (decision 0086).

use super::settings::Config;

/// Release 0.7 shows it in the status of a connector that no node can run.
const SUFFIX: &str = " of release 0.8";
/// The server's settings that release 0.7 lacks.
const SERVER_SETTINGS: &[&str] = &[
    "source",
    "keep_position",
    "on_table_error",
    "input",
    "replace_rows",
    "keep_deleted_rows",
    "export_attributes",
];
/// The same for the included programs.
const PROGRAM_SETTINGS: &[&str] = &[
    "table_pattern",
    "exclude_tables",
    "omit_columns",
    "on_schema_change",
    "old_rows",
    "snapshot_part_rows",
    "failover_slot",
    "split_arrays",
    "verify_token",
    "refusal_status",
    "fixed_types",
    "schema_folders",
    "checksums",
];

/// Returns the stored name, which only release 0.8 and later recognise.
pub(super) fn marked(target: &str) -> String {
    format!("{target}{SUFFIX}")
}

/// Reverses [`marked`].
pub(super) fn unmarked(target: &str) -> &str {
    target.strip_suffix(SUFFIX).unwrap_or(target)
}

/// Returns whether a configuration has a setting that release 0.7 lacks.
pub(super) fn has_new_setting(config: &Config, is_included: bool) -> bool {
    SERVER_SETTINGS.iter().any(|name| config.ours.contains_key(*name))
        || (is_included && PROGRAM_SETTINGS.iter().any(|name| config.own.contains_key(*name)))
}
