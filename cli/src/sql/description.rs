//! Formats the result of DESCRIBE.

use super::listing::table_of;
use serde_json::{Map, Value as Json};

/// Draws a resource as SHOW does, followed by its columns or sampled fields. Returns `None` for an unknown kind.
pub(super) fn text(description: &Map<String, Json>) -> Option<String> {
    let label = match description.get("kind")?.as_str()? {
        "query" => "queries".to_owned(),
        kind => format!("{kind}s"),
    };
    let mut parts = vec![table_of(&label, std::slice::from_ref(description.get("settings")?))?];
    match description.get("sampledRecords").and_then(Json::as_u64) {
        Some(0) => parts.push("The stream has no records, so its fields are unknown.".to_owned()),
        Some(1) => parts.push("Fields of the newest record:".to_owned()),
        Some(records) => parts.push(format!("Fields of the newest {records} records:")),
        None => {}
    }
    for label in ["fields", "columns"] {
        let entries = description.get(label).and_then(Json::as_array).filter(|entries| !entries.is_empty());
        parts.extend(entries.and_then(|entries| table_of(label, entries)));
    }
    Some(parts.join("\n"))
}
