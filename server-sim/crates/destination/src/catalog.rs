//! Parses the configured catalog, which lists the streams to write.

use crate::{
    declaration::Declaration,
    json,
    schema::{ColumnKind, is_captured, is_document},
};
use hstream_airbyte::failure::{Failure, Result};
use hstreamdb_proto::change::payload::Input;
use serde::{Deserialize, Deserializer, de::Error as _};
use serde_json::{Value, value::RawValue};
use std::fmt;

pub use hstreamdb_proto::change::field::{CHANGE, DELETED_AT, ORDER, RECORD_ID};

/// The streams of a run.
#[derive(Debug, Clone)]
pub struct Catalog {
    pub streams: Vec<Stream>,
    pub extension: Extension,
    pub peers: Peers,
}

/// The field `hstream_mirrors` of a mirror's catalog, with the mirrors that its cluster has had at one time.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub struct Peers {
    pub cluster: String,
    /// Their connector ids.
    pub ids: Vec<String>,
    pub time_ms: u64,
}

/// The field `hstream` of the catalog, with the settings of an HStream runtime.
#[derive(Debug, Clone, Copy, Default, Deserialize)]
#[serde(default)]
pub struct Extension {
    /// Whether the streams are the tables of one source.
    pub mirror: bool,
    pub keep_position: bool,
    /// Whether a mirror goes on after a bad row or table.
    #[serde(rename = "continue")]
    pub continues: bool,
    #[serde(deserialize_with = "input")]
    pub input: Input,
}

fn input<'de, D: Deserializer<'de>>(deserializer: D) -> std::result::Result<Input, D::Error> {
    let name = Option::<String>::deserialize(deserializer)?;
    let input = name.map_or(Some(Input::Auto), |name| Input::parse(&name));
    input.ok_or_else(|| D::Error::custom("\"input\" must be auto, rows or changes"))
}

/// A stream and its write mode.
#[derive(Debug, Clone, PartialEq)]
pub struct Stream {
    pub namespace: Option<String>,
    pub name: String,
    /// Declared fields in the order of the schema.
    pub fields: Vec<(String, ColumnKind)>,
    /// The declared fields inside `key` and `value`, for records of the form `{"key": {…}, "value": {…}}`.
    pub key_fields: Vec<(String, ColumnKind)>,
    pub value_fields: Vec<(String, ColumnKind)>,
    /// The fields, at any of these levels, for which [`is_document`] holds.
    pub documents: Vec<String>,
    /// The fields for which [`is_captured`] holds.
    pub captured: Vec<String>,
    pub declaration: Declaration,
    pub mode: Mode,
    pub older: EarlierRecords,
    /// The `generation_id`, or 0.
    pub generation: u64,
}

/// The write mode of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Mode {
    /// Keeps all records.
    Append,
    /// Keeps one record per key: the one with the highest cursor or, without a cursor, the last.
    Latest { key: Vec<String>, cursor: Option<String> },
}

/// The policy for the records of earlier runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EarlierRecords {
    Stay,
    /// Records of earlier generations are deleted once this generation is complete.
    GoWith(u64),
    /// All are deleted once this run is complete. This is `overwrite` from a runtime without
    /// generations.
    Go,
}

#[derive(Deserialize)]
struct ConfiguredCatalog {
    streams: Vec<ConfiguredStream>,
    #[serde(default)]
    hstream: Extension,
    #[serde(default)]
    hstream_mirrors: Peers,
}

#[derive(Deserialize)]
struct ConfiguredStream {
    stream: Described,
    #[serde(default)]
    destination_sync_mode: Option<String>,
    #[serde(default)]
    cursor_field: Option<Vec<String>>,
    #[serde(default)]
    primary_key: Option<Vec<Vec<String>>>,
    #[serde(default)]
    generation_id: Option<u64>,
    #[serde(default)]
    minimum_generation_id: Option<u64>,
}

#[derive(Deserialize)]
struct Described {
    name: String,
    #[serde(default)]
    namespace: Option<String>,
    #[serde(default)]
    json_schema: Option<Box<RawValue>>,
    #[serde(default)]
    default_cursor_field: Option<Vec<String>>,
}

impl Catalog {
    /// Parses the `--catalog` file.
    ///
    /// # Errors
    /// The catalog is malformed or empty, has a duplicate stream, or requests an unknown mode.
    pub fn parse(text: &str) -> Result<Catalog> {
        Catalog::read(text, false)
    }

    /// Parses the content of a CATALOG message.
    pub fn of_mirror(text: &str) -> Result<Catalog> {
        Catalog::read(text, true)
    }

    fn read(text: &str, is_mirror: bool) -> Result<Catalog> {
        let catalog: ConfiguredCatalog = serde_json::from_str(text).map_err(|error| {
            Failure::system(format!("the --catalog file is not a valid configured catalog: {error}"))
        })?;
        let is_mirror = is_mirror || catalog.hstream.mirror;
        let mut streams: Vec<Stream> = Vec::new();
        for configured in catalog.streams {
            let mut stream = Stream::of(configured)?;
            if is_mirror {
                stream.take_source_order();
            }
            if streams.iter().any(|known| known.is(stream.namespace.as_deref(), &stream.name)) {
                return Err(Failure::system(format!("the catalog has the stream {stream} twice")));
            }
            streams.push(stream);
        }
        if streams.is_empty() && !is_mirror {
            return Err(Failure::system("the catalog has no streams, so there is nothing to write"));
        }
        Ok(Catalog { streams, extension: catalog.hstream, peers: catalog.hstream_mirrors })
    }

    /// Returns the index of a stream. A null namespace equals a missing one.
    pub fn find(&self, namespace: Option<&str>, name: &str) -> Option<usize> {
        self.streams.iter().position(|stream| stream.is(namespace, name))
    }
}

impl Stream {
    /// Returns a stream without a name or fields, for a `check` without a catalog.
    pub fn unknown() -> Stream {
        Stream {
            namespace: None,
            name: String::new(),
            fields: Vec::new(),
            key_fields: Vec::new(),
            value_fields: Vec::new(),
            documents: Vec::new(),
            captured: Vec::new(),
            declaration: Declaration::default(),
            mode: Mode::Append,
            older: EarlierRecords::Stay,
            generation: 0,
        }
    }

    pub fn descriptor(&self) -> Value {
        serde_json::json!({"name": self.name, "namespace": self.namespace})
    }

    fn take_source_order(&mut self) {
        for fields in [&mut self.key_fields, &mut self.value_fields] {
            fields.sort_by_cached_key(|(name, _)| {
                self.declaration.columns.iter().position(|column| column.name == *name)
            });
        }
    }

    pub fn is(&self, namespace: Option<&str>, name: &str) -> bool {
        self.name == name && self.namespace.as_deref() == namespace
    }

    fn of(configured: ConfiguredStream) -> Result<Stream> {
        let ConfiguredStream {
            stream,
            destination_sync_mode,
            cursor_field,
            primary_key,
            generation_id,
            minimum_generation_id,
        } = configured;
        let name = stream.name;
        let wrong = |what: &str| Failure::config(format!("stream {name:?}: {what}"));
        let mode = destination_sync_mode.as_deref().unwrap_or("append");
        let older = match (generation_id, minimum_generation_id) {
            (None, None) if mode == "overwrite" => EarlierRecords::Go,
            (_, None | Some(0)) => EarlierRecords::Stay,
            (Some(generation), Some(minimum)) if generation == minimum => EarlierRecords::GoWith(generation),
            _ => return Err(wrong("minimum_generation_id must be 0 or equal to generation_id")),
        };
        let mode = match mode {
            "append" | "overwrite" => Mode::Append,
            "append_dedup" => {
                let key = primary_key.unwrap_or_default().into_iter().map(key_field);
                let key = key.collect::<Option<Vec<String>>>().filter(|key| !key.is_empty());
                let key = key.ok_or_else(|| wrong("append_dedup needs a primary_key of top-level fields"))?;
                let cursor = cursor_field.filter(|path| !path.is_empty()).or(stream.default_cursor_field);
                let cursor = cursor.filter(|path| !path.is_empty());
                let cursor = match cursor {
                    Some(path) => {
                        Some(field(path).ok_or_else(|| wrong("the cursor_field must be a top-level field"))?)
                    }
                    None => None,
                };
                Mode::Latest { key, cursor }
            }
            other => {
                return Err(wrong(&format!(
                    "there is no destination_sync_mode {other:?} here; choose append, append_dedup or overwrite"
                )));
            }
        };
        let no_schema = |error| wrong(&format!("its json_schema cannot be read: {error}"));
        let schema = stream.json_schema.as_ref().map_or("{}", |schema| schema.get());
        let declared = properties(schema).map_err(no_schema)?;
        let inside = |name: &str| {
            let object = declared.iter().find(|(field, _)| field == name);
            object.and_then(|(_, schema)| properties(schema).ok()).unwrap_or_default()
        };
        let key = inside("key");
        let value = inside("value");
        let fields = kinds(&declared);
        let key_fields = kinds(&key);
        let value_fields = kinds(&value);
        let having = |property: fn(&Value) -> bool| -> Vec<String> {
            let all = declared.iter().chain(&key).chain(&value);
            let found = all.filter(|(_, schema)| property(&serde_json::from_str(schema).unwrap_or_default()));
            found.map(|(name, _)| name.clone()).collect()
        };
        let generation = generation_id.unwrap_or(0);
        Ok(Stream {
            namespace: stream.namespace,
            name,
            fields,
            key_fields,
            value_fields,
            documents: having(is_document),
            captured: having(is_captured),
            declaration: Declaration::of(&serde_json::from_str(schema).unwrap_or_default()),
            mode,
            older,
            generation,
        })
    }
}

/// Returns the name and the schema of each property, in their order.
fn properties(schema: &str) -> serde_json::Result<Vec<(String, &str)>> {
    let mut object = "{}";
    let mut properties = Vec::new();
    json::members(schema, |name, value| {
        if name == "properties" {
            object = value;
        }
    })?;
    json::members(object, |name, schema| properties.push((name.into_owned(), schema)))?;
    Ok(properties)
}

fn kinds(properties: &[(String, &str)]) -> Vec<(String, ColumnKind)> {
    let kind = |schema: &str| ColumnKind::of(&serde_json::from_str(schema).unwrap_or_default());
    properties.iter().map(|(name, schema)| (name.clone(), kind(schema))).collect()
}

/// Returns the field of a wrapped record's row for a path below `key` or `value`, and otherwise as [`field`] does.
fn key_field(mut path: Vec<String>) -> Option<String> {
    if matches!(&path[..], [outer, _] if outer == "key" || outer == "value") {
        path.pop()
    } else {
        field(path)
    }
}

/// Returns the field name if the path has exactly one segment.
fn field(path: Vec<String>) -> Option<String> {
    <[String; 1]>::try_from(path).ok().map(|[field]| field)
}

impl fmt::Display for Stream {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.namespace {
            Some(namespace) => write!(formatter, "{:?}", format!("{namespace}.{}", self.name)),
            None => write!(formatter, "{:?}", self.name),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn one(stream: Value) -> Result<Stream> {
        Catalog::parse(&json!({"streams": [stream]}).to_string()).map(|mut catalog| catalog.streams.remove(0))
    }

    #[test]
    fn catalog_sent_by_hstream_is_parsed() {
        let text = r#"{"streams":[{"stream":{"name":"users","namespace":null,"supported_sync_modes":["incremental"],
            "json_schema":{"type":"object","properties":{"z":{"type":"integer"},"_hstream_record_id":{"type":"string"},"a":{}}}},
            "sync_mode":"incremental","destination_sync_mode":"append","generation_id":1,"minimum_generation_id":0,"sync_id":4}]}"#;
        let catalog = Catalog::parse(text).unwrap();
        let fields = ["z", RECORD_ID, "a"].map(str::to_owned).into_iter();
        let kinds = [ColumnKind::Integer, ColumnKind::Text, ColumnKind::Text];
        let expected = Stream {
            namespace: None,
            name: "users".to_owned(),
            fields: fields.zip(kinds).collect(),
            key_fields: Vec::new(),
            value_fields: Vec::new(),
            documents: Vec::new(),
            captured: Vec::new(),
            declaration: Declaration::default(),
            mode: Mode::Append,
            older: EarlierRecords::Stay,
            generation: 1,
        };
        assert_eq!(catalog.streams, [expected]);
        assert_eq!(catalog.find(None, "users"), Some(0));
        assert_eq!(catalog.find(Some(""), "users"), None);
    }

    #[test]
    fn append_dedup_requires_a_top_level_primary_key() {
        let stream = json!({"stream": {"name": "a", "default_cursor_field": ["at"]}, "cursor_field": [],
            "destination_sync_mode": "append_dedup", "primary_key": [["id"], ["region"]]});
        let mode =
            Mode::Latest { key: vec!["id".to_owned(), "region".to_owned()], cursor: Some("at".to_owned()) };
        assert_eq!(one(stream).unwrap().mode, mode);
        for key in [json!(null), json!([]), json!([["a", "b"]])] {
            let failure = one(
                json!({"stream": {"name": "a"}, "destination_sync_mode": "append_dedup", "primary_key": key}),
            );
            assert!(failure.unwrap_err().message.contains("needs a primary_key of top-level fields"));
        }
    }

    #[test]
    fn generation_ids_decide_whether_earlier_records_are_kept() {
        let older = |mode: &str, generation: Option<u64>, minimum: Option<u64>| {
            one(json!({"stream": {"name": "a"}, "destination_sync_mode": mode, "generation_id": generation,
                "minimum_generation_id": minimum}))
            .map(|stream| stream.older)
        };
        assert_eq!(older("append", Some(3), Some(0)), Ok(EarlierRecords::Stay));
        assert_eq!(older("append", Some(3), Some(3)), Ok(EarlierRecords::GoWith(3)));
        assert_eq!(
            older("overwrite", Some(3), Some(0)),
            Ok(EarlierRecords::Stay),
            "the ids decide, not the mode"
        );
        assert_eq!(older("overwrite", None, None), Ok(EarlierRecords::Go));
        assert_eq!(older("append", None, None), Ok(EarlierRecords::Stay));
        assert!(older("append", Some(3), Some(2)).is_err());
    }

    #[test]
    fn invalid_catalogs_are_refused() {
        assert!(Catalog::parse("{}").is_err());
        assert!(Catalog::parse(r#"{"streams":[]}"#).unwrap_err().message.contains("no streams"));
        let twice =
            json!({"streams": [{"stream": {"name": "a"}}, {"stream": {"name": "a", "namespace": null}}]})
                .to_string();
        assert!(Catalog::parse(&twice).unwrap_err().message.contains("\"a\" twice"));
        let failure =
            one(json!({"stream": {"name": "a"}, "destination_sync_mode": "soft_delete"})).unwrap_err();
        assert!(failure.message.contains("choose append"), "{failure}");
    }
}
