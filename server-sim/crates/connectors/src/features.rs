//! The features that the settings of a connector need (decision 0086).

use super::definition::Definition;
use super::registry::ConnectorKind;
use hstream_cluster::features::FeatureNames;

/// The sources of release 0.8 refuse these settings, and its tables and mirrors would not fill a new column.
pub const SOURCE_PURPOSES: &str = "the source settings purpose, on_blocking and on_schema_change = follow";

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
    let is_needed = has_setting && definition.is_included();
    FeatureNames::from_iter(is_needed.then(|| SOURCE_PURPOSES.to_owned()))
}
