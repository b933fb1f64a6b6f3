//! Formats a connector's configuration schema for display.

use crate::table::table;
use crate::text::{plain, plain_json};
use anyhow::{Context as _, Result};
use serde_json::{Map, Value};

/// Maximum nesting depth shown in the table.
const MAX_DEPTH: usize = 4;

/// Pretty-prints the schema.
pub(crate) fn indented(text: &str) -> String {
    let parsed = serde_json::from_str::<Value>(text);
    parsed
        .and_then(|schema| serde_json::to_string_pretty(&schema))
        .map_or_else(|_| plain(text), |json| plain_json(&json))
}

/// Draws a table with one row per configuration field.
///
/// # Errors
/// The server's response is not the JSON Schema of an object.
pub(crate) fn as_table(text: &str) -> Result<String> {
    let schema: Value = serde_json::from_str(text).context("the server's response is not valid JSON")?;
    let mut rows = Vec::new();
    fields(&schema, "", None, MAX_DEPTH, &mut rows);
    Ok(table(["Name", "Type", "Required", "Default", "Meaning"], rows))
}

/// Adds a row for each field. `choice` names the schema alternative that the fields belong to.
fn fields(schema: &Value, before: &str, choice: Option<&str>, depth: usize, rows: &mut Vec<[String; 5]>) {
    let Some(properties) = schema.get("properties").and_then(Value::as_object) else {
        return;
    };
    let required: Vec<&str> = schema
        .get("required")
        .and_then(Value::as_array)
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
        .collect();
    for (name, property) in ordered(properties) {
        let path = format!("{before}{name}");
        let choices: Vec<&Value> =
            ["oneOf", "anyOf"].iter().filter_map(|key| property.get(key)?.as_array()).flatten().collect();
        let text = |key: &str| property.get(key).and_then(Value::as_str).unwrap_or_default();
        let meaning = match (text("title"), text("description")) {
            (title, "") => title.to_owned(),
            (_, description) => description.to_owned(),
        };
        let default = property.get("default").map(Value::to_string).unwrap_or_default();
        // A constant field selects the alternative, so it is required.
        let is_needed =
            required.contains(&name.as_str()) || (choice.is_some() && property.get("const").is_some());
        let needed = match (is_needed, choice) {
            (false, None) => String::new(),
            (true, None) => "yes".to_owned(),
            (true, Some(choice)) => format!("for {choice}"),
            (false, Some(choice)) => format!("optional, for {choice}"),
        };
        rows.push(
            [path.clone(), kind(property, &choices), needed, default, meaning].map(|cell| plain(&cell)),
        );
        if depth > 1 {
            fields(property, &format!("{path}."), choice, depth - 1, rows);
            if let Some(items) = property.get("items") {
                fields(items, &format!("{path}[]."), choice, depth - 1, rows);
            }
            for choice in choices {
                let title = choice.get("title").and_then(Value::as_str);
                fields(choice, &format!("{path}."), title, depth - 1, rows);
            }
        }
    }
}

/// Sorts the properties in the program's display order, if it specifies one.
fn ordered(properties: &Map<String, Value>) -> Vec<(&String, &Value)> {
    let mut ordered: Vec<_> = properties.iter().collect();
    ordered.sort_by_key(|(_, property)| property.get("order").and_then(Value::as_i64).unwrap_or(i64::MAX));
    ordered
}

fn kind(property: &Value, choices: &[&Value]) -> String {
    let secret = property.get("airbyte_secret").and_then(Value::as_bool).unwrap_or_default()
        || property.get("ui:type").and_then(Value::as_str) == Some("secret");
    if let Some(value) = property.get("const") {
        return format!("always {value}");
    }
    let words: Vec<String> = match (property.get("enum").and_then(Value::as_array), property.get("type")) {
        (Some(values), _) => values.iter().map(Value::to_string).collect(),
        (None, Some(Value::String(kind))) => vec![kind.clone()],
        (None, Some(Value::Array(kinds))) => {
            kinds.iter().filter_map(Value::as_str).filter(|kind| *kind != "null").map(str::to_owned).collect()
        }
        _ if !choices.is_empty() => choices
            .iter()
            .filter_map(|choice| choice.get("title").or_else(|| choice.get("type"))?.as_str())
            .map(str::to_owned)
            .collect(),
        _ => Vec::new(),
    };
    let mut words = words.join(" | ");
    if let Some(items) = property.get("items").map(|items| kind(items, &[])).filter(|items| !items.is_empty())
    {
        words = format!("{words} of {items}");
    }
    if secret { format!("{words}, secret") } else { words }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spec_table_has_a_row_for_every_field() {
        let schema = r#"{"type":"object","required":["host"],"properties":{
            "password":{"type":"string","airbyte_secret":true,"order":2,"description":"Of the user."},
            "host":{"type":["null","string"],"title":"Host","order":1},
            "mode":{"oneOf":[{"title":"Plain","type":"object","required":["rate"],"properties":{
                "name":{"const":"plain","order":0},"rate":{"type":"integer","default":5},
                "burst":{"type":"integer","order":9}}}]},
            "tables":{"type":"array","items":{"type":"object","required":["name"],"properties":{
                "name":{"type":"string"}}}}}}"#;
        let drawn = as_table(schema).unwrap();
        let rows: Vec<Vec<&str>> = drawn
            .lines()
            .filter(|line| line.starts_with('|'))
            .map(|line| line.trim_matches('|').split('|').map(str::trim).collect())
            .collect();
        assert_eq!(rows.get(1).unwrap(), &["host", "string", "yes", "", "Host"]);
        assert_eq!(rows.get(2).unwrap(), &["password", "string, secret", "", "", "Of the user."]);
        assert_eq!(rows.get(3).unwrap(), &["mode", "Plain", "", "", ""]);
        assert_eq!(rows.get(4).unwrap(), &["mode.name", "always \"plain\"", "for Plain", "", ""]);
        assert_eq!(rows.get(5).unwrap(), &["mode.burst", "integer", "optional, for Plain", "", ""]);
        assert_eq!(rows.get(6).unwrap(), &["mode.rate", "integer", "for Plain", "5", ""]);
        assert_eq!(rows.get(7).unwrap(), &["tables", "array of object", "", "", ""]);
        assert_eq!(rows.get(8).unwrap(), &["tables[].name", "string", "yes", "", ""]);
    }
}
