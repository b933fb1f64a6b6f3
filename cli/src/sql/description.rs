//! Formats the result of DESCRIBE.

use super::listing::table_of;
use crate::text::plain;
use serde_json::{Map, Value as Json};

/// Draws a resource as SHOW does, followed by its columns or sampled fields. Returns `None` for an unknown kind.
pub(super) fn text(description: &Map<String, Json>) -> Option<String> {
    let list = |label| description.get(label).and_then(Json::as_array).filter(|entries| !entries.is_empty());
    let label = match description.get("kind")?.as_str()? {
        "query" => "queries".to_owned(),
        "select" => {
            let columns = list("columns").and_then(|columns| table_of("declaredColumns", columns));
            return Some(
                columns.unwrap_or_else(|| "The types of the columns depend on the records.".to_owned()),
            );
        }
        kind => format!("{kind}s"),
    };
    let mut parts = vec![table_of(&label, std::slice::from_ref(description.get("settings")?))?];
    let declared = list("declaredColumns").and_then(|columns| table_of("declaredColumns", columns));
    let is_declared = declared.is_some();
    parts.extend(declared);
    if let Some(key) = list("primaryKey") {
        let names: Vec<&str> = key.iter().filter_map(Json::as_str).collect();
        parts.push(plain(&format!("Primary key: {}", names.join(", "))));
    }
    for index in list("indexes").into_iter().flatten() {
        let names: Vec<&str> = index["columns"].as_array()?.iter().filter_map(Json::as_str).collect();
        parts.push(plain(&format!("Index {}: {}", index["name"].as_str()?, names.join(", "))));
    }
    match description.get("sampledRecords").and_then(Json::as_u64) {
        Some(0) if is_declared => {}
        Some(0) => parts.push("The stream has no records, so its fields are unknown.".to_owned()),
        Some(1) => parts.push("Fields of the newest record:".to_owned()),
        Some(records) => parts.push(format!("Fields of the newest {records} records:")),
        None => {}
    }
    parts.extend(list("fields").and_then(|fields| table_of("fields", fields)));
    // The columns of a table have no expressions.
    if description.get("isTable") != Some(&Json::Bool(true)) {
        parts.extend(list("columns").and_then(|columns| table_of("columns", columns)));
    }
    if let Some(proposal) = description.get("proposedDeclaration").and_then(Json::as_str) {
        parts.push(format!("To declare these fields as columns:\n{}", plain(proposal)));
    }
    Some(parts.join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn shown(description: Json) -> String {
        text(description.as_object().unwrap()).unwrap()
    }

    #[test]
    fn declared_columns_keys_and_proposals_are_shown() {
        let columns =
            json!([{"name": "id", "type": "BIGINT", "notNull": true}, {"name": "at", "type": "DATE"}]);
        let table = shown(json!({
            "kind": "view", "settings": {"viewId": "t"}, "isTable": true, "primaryKey": ["id"],
            "declaredColumns": columns, "columns": [{"name": "id", "expression": "id"}],
        }));
        assert!(
            table.contains("BIGINT") && table.contains("yes") && table.ends_with("Primary key: id"),
            "{table}"
        );
        let stream = json!({"kind": "stream", "settings": {}, "sampledRecords": 1, "proposedDeclaration": "ALTER STREAM s;"});
        assert!(shown(stream).ends_with("To declare these fields as columns:\nALTER STREAM s;"));
        assert!(shown(json!({"kind": "select", "columns": columns})).contains("DATE"));
    }
}
