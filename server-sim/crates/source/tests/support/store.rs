//! The records and the state that the runtime has stored.

use super::frames::Frames;
use serde_json::{Value, json};
use std::collections::BTreeMap;

#[derive(Debug, Default, Clone)]
pub struct Store {
    /// The field `state` of the last STATE message.
    pub state: Option<Value>,
    /// The texts of all LOG messages.
    pub log: Vec<String>,
    /// The number of CATALOG messages.
    pub catalogs: usize,
    /// The last catalog entry of each stream.
    pub declared: BTreeMap<String, Value>,
    pub frames: Frames,
    streams: BTreeMap<String, Stream>,
}

#[derive(Debug, Default, Clone)]
struct Stream {
    records: Vec<Value>,
    /// The newest row of each key.
    rows: BTreeMap<String, Value>,
}

/// Returns `namespace.name`, or the name alone.
pub fn full_name(namespace: &Value, name: &Value) -> String {
    let name = name.as_str().expect("a stream has a name");
    namespace.as_str().map_or(name.to_owned(), |namespace| format!("{namespace}.{name}"))
}

impl Store {
    pub fn apply(&mut self, message: &Value) {
        self.frames.apply(message);
        match message["type"].as_str() {
            Some("STATE") => self.state = Some(message["state"].clone()),
            Some("CATALOG") => {
                self.catalogs += 1;
                let entry = &message["catalog"]["streams"][0];
                self.declared.insert(full_name(&entry["namespace"], &entry["name"]), entry.clone());
            }
            Some("LOG") => self.log.push(message["log"]["message"].as_str().unwrap().to_owned()),
            Some("RECORD") => {
                let record = &message["record"];
                let name = full_name(&record["namespace"], &record["stream"]);
                self.streams.entry(name).or_default().apply(&record["data"]);
            }
            Some("TRUNCATE") => {
                let (descriptor, is_snapshot) =
                    (&message["truncate"]["stream_descriptor"], &message["truncate"]["snapshot"]);
                let name = full_name(&descriptor["namespace"], &descriptor["name"]);
                let stream = self.streams.entry(name).or_default();
                stream.rows.clear();
                stream
                    .records
                    .push(json!({"truncate": if is_snapshot == true { "snapshot" } else { "statement" }}));
            }
            _ => {}
        }
    }

    /// Returns the data of all records. A TRUNCATE message is `{"truncate": "snapshot"}` or
    /// `{"truncate": "statement"}`.
    pub fn records(&self, stream: &str) -> &[Value] {
        self.streams.get(stream).map_or(&[], |stream| &stream.records)
    }

    /// Returns the newest row of each key, ordered by the key's JSON text.
    pub fn rows(&self, stream: &str) -> Vec<Value> {
        self.streams.get(stream).map_or(Vec::new(), |stream| stream.rows.values().cloned().collect())
    }

    /// The same with the declared columns, as a copy that follows migrations in place has them.
    pub fn migrated_rows(&self, stream: &str) -> Vec<Value> {
        let columns =
            self.declared[stream]["json_schema"]["properties"]["value"]["properties"].as_object().unwrap();
        let value = |row: &Value, name: &str, source: &Value| {
            let former = source["former_names"].as_array().into_iter().flatten().filter_map(Value::as_str);
            let fill = || serde_json::from_str(source["fill"].as_str().unwrap_or("null")).unwrap();
            former.chain([name]).find_map(|name| row.get(name).cloned()).unwrap_or_else(fill)
        };
        let migrated = |row: &Value| {
            Value::from_iter(
                columns.iter().map(|(name, column)| (name, value(row, name, &column["hstream_source"]))),
            )
        };
        self.rows(stream).iter().map(migrated).collect()
    }

    /// Returns the state of a table and its reason. Both are empty for an unknown table.
    pub fn condition(&self, stream: &str) -> (&str, &str) {
        self.frames.conditions.get(stream).map_or(("", ""), |(state, reason)| (state, reason))
    }

    /// Removes a stream's entry from the state, as a reset does.
    pub fn reset(&mut self, stream: &str) {
        let entries = self.state.as_mut().unwrap()["global"]["stream_states"].as_array_mut().unwrap();
        entries.retain(|entry| {
            full_name(&entry["stream_descriptor"]["namespace"], &entry["stream_descriptor"]["name"]) != stream
        });
    }
}

impl Stream {
    fn apply(&mut self, data: &Value) {
        self.records.push(data.clone());
        let Some(key) = data.get("key").map(Value::to_string) else { return };
        let before = self.rows.remove(&key);
        let mut row = data["value"].clone();
        for column in data["unchanged"].as_array().into_iter().flatten().filter_map(Value::as_str) {
            if let Some(value) = before.as_ref().and_then(|before| before.get(column)) {
                row[column] = value.clone();
            }
        }
        if !row.is_null() {
            self.rows.insert(key, row);
        }
    }
}

/// Returns each column of a catalog entry as its name and its `hstream_type`, in the declared order.
pub fn declared_columns(entry: &Value) -> Vec<String> {
    let properties = entry["json_schema"]["properties"]["value"]["properties"].as_object().unwrap();
    let mut columns = vec![String::new(); properties.len()];
    for (name, schema) in properties {
        let kind = schema["hstream_type"].as_str().map_or(String::new(), |kind| format!(" {kind}"));
        columns[schema["hstream_position"].as_u64().unwrap() as usize] = format!("{name}{kind}");
    }
    columns
}
