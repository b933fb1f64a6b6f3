//! The messages that the runtime sends for captured tables.

use serde_json::{Map, Value, json};
use std::sync::atomic::{AtomicUsize, Ordering};

/// Returns a configured stream. Each column is `name:type`, with `!` before those of the key, or `-` if it was dropped.
pub fn table(name: &str, columns: &str) -> Value {
    let (mut key, mut value) = (Map::new(), Map::new());
    for (id, column) in columns.split(' ').enumerate() {
        let Some((name, sql_type)) = column.split_once(':') else { continue };
        let kind = match sql_type {
            "integer" | "bigint" => "integer",
            "integer[]" => "array",
            _ => "string",
        };
        let schema =
            json!({"type": kind, "hstream_position": id, "hstream_source": {"type": sql_type, "id": id}});
        key.extend(name.strip_prefix('!').map(|name| (name.to_owned(), schema.clone())));
        value.insert(name.trim_start_matches('!').to_owned(), schema);
    }
    let object = |properties| json!({"type": "object", "properties": properties});
    let schema = json!({"hstream_source": {"system": "postgresql"}, "properties": {"key": object(key), "value": object(value)}});
    json!({"stream": {"name": name, "json_schema": schema}})
}

fn record(table: &str, mut data: Value) -> Value {
    static NEXT: AtomicUsize = AtomicUsize::new(0);
    data["_hstream_record_id"] = json!(format!("1-{}-0", NEXT.fetch_add(1, Ordering::Relaxed)));
    json!({"type": "RECORD", "record": {"stream": table, "data": data}})
}

/// A row with the key `id` and one other column.
pub fn put(table: &str, id: u32, column: &str, value: impl Into<Value>) -> Value {
    record(table, json!({"key": {"id": id}, "value": {"id": id, column: value.into()}}))
}

pub fn delete(table: &str, id: u32) -> Value {
    record(table, json!({"key": {"id": id}, "value": null}))
}

pub fn truncate(table: &str) -> Value {
    record(table, json!({"_hstream_change": "truncate"}))
}

pub fn snapshot(table: &str, bound: &str) -> Value {
    json!({"type": "SNAPSHOT", "snapshot": {"stream_descriptor": {"name": table}, "bound": bound}})
}

pub fn commit(number: u32) -> Value {
    json!({"type": "STATE", "state": {"data": number}})
}

pub fn text(messages: &[Value]) -> Vec<String> {
    messages.iter().map(Value::to_string).collect()
}
