//! The features that the settings of a connector need (decision 0086).

use super::definition::Definition;
use super::registry::ConnectorKind;
use hstream_cluster::features::FeatureNames;

/// The sources of release 0.8 refuse these settings, and its tables and mirrors would not fill a new column.
pub const SOURCE_PURPOSES: &str = "the source settings purpose, on_blocking and on_schema_change = follow";
/// Release 0.9 would ignore this setting, and keep the rows.
pub const DELETE_MISSING_ROWS: &str = "the source setting delete_missing_rows";

pub(super) fn needed(definition: &Definition) -> FeatureNames {
    if definition.kind == ConnectorKind::Sink {
        // A mirror has those of its source.
        return definition.features.clone();
    }
    let own = &definition.config.own;
    let reaction = own.get("on_schema_change").and_then(|value| value.as_str()).unwrap_or_default();
    let has_setting = own.contains_key("purpose")
        || own.contains_key("on_blocking")
        || reaction.trim().eq_ignore_ascii_case("follow");
    let mut needed = Vec::new();
    if has_setting && definition.is_included() {
        needed.push(SOURCE_PURPOSES.to_owned());
    }
    if definition.deletes_missing_rows() {
        needed.push(DELETE_MISSING_ROWS.to_owned());
    }
    FeatureNames::from_iter(needed)
}
