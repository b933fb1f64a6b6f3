//! The server's settings for a connector, which wrap the program's configuration.
//!
//! `{"config": {…}, "streams": ["users"], "interval": "60s"}` contains both. An object without
//! `config` is the upstream form: the whole object is the program's configuration, and its `stream`
//! field names the stream of a sink. `flat_form` finds further settings in that form for included connectors.

mod sink;

use super::registry::ConnectorKind;
use super::units::{self, DURATION};
use hstream_streams::error::Class;
use hstream_streams::stream::check_name;
use hstreamdb_proto::change::payload::Input;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::collections::BTreeMap;
use std::time::Duration;

/// The fields of a JSON object.
pub type Members = Map<String, Value>;

/// The server's settings for a connector. Each has a default.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct Settings {
    /// Sources: the source's names of the streams to read. Default: all.
    ///
    /// Sinks: the streams to read, at least one. The program runs once for each.
    pub streams: Vec<String>,
    /// Sources: the exact name of the only target stream, in place of `prefix`.
    pub stream: Option<String>,
    /// Sources: whether deleting the connector runs the program's `cleanup` command. Default: true.
    pub cleanup: bool,
    /// Sinks: the view to export in place of streams.
    pub view: Option<String>,
    /// Sources: the name prefix of the target streams. Default: the connector's name and `_`.
    pub prefix: String,
    /// Sources: the delay between the end of a run and the next run. Default: run once.
    pub interval: Option<Duration>,
    /// Sources: the shard count of new streams. Default: 1.
    pub shards: u32,
    /// Sources: the replication factor of new streams. Default: `None`, the server's setting.
    pub replication: Option<u32>,
    /// Sources: the retention period of new streams. Default: `None`, unlimited.
    pub backlog: Option<Duration>,
    /// Sources: the cursor field for streams that define none. By default such streams are read in
    /// full.
    pub cursor: Cursor,
    /// The stream that reports records that cannot be stored or were rejected.
    ///
    /// Without it, such a record fails the run of a source. A sink continues, and reports the
    /// record in its status and log.
    pub error_stream: Option<String>,
    /// Sinks: the start position of the first run. Default: the earliest record.
    pub from: Begin,
    /// Sinks: the schema that is sent to the program.
    pub schema: Schema,
    /// The fields that identify a record. Default: the source's primary key, if any.
    pub primary_key: Vec<String>,
    /// Sinks: the interval at which the program is asked to confirm its records.
    pub state_every: WorkLimit,
    /// Sinks: the limit after which the program is restarted.
    pub rotate_after: WorkLimit,
    /// Sinks: whether the streams keep their records until the destination has confirmed them. Default: false.
    pub hold_records: bool,
    /// Sinks: the capture source whose tables are mirrored, in place of streams.
    pub source: Option<String>,
    /// Sinks: whether the destination stores the position with the rows. Default: only with `source`.
    pub keep_position: bool,
    /// Sinks of a view: whether a new sink may delete the rows that its table has. Default: true.
    pub replace_rows: bool,
    /// Sinks of a view: whether the rows that leave the view stay in the destination. Default: false.
    pub keep_deleted_rows: bool,
    /// Sinks of streams: whether records get a field with their attributes. Default: false.
    pub export_attributes: bool,
    /// Sinks of streams: whether the records are rows or changes.
    pub input: Input,
    /// Capture sources and their sinks: the reaction to a bad row or table. The default depends on the connector.
    pub on_table_error: Option<OnTableError>,
    /// Sources: whether a complete read of a full-refresh stream deletes the keys that it lacks. Default: false.
    pub delete_missing_rows: bool,
}

/// The reaction to a row or table that cannot be copied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnTableError {
    /// The connector fails.
    Fail,
    /// The table is reported, and the connector continues.
    Continue,
}

impl OnTableError {
    /// Returns the value of the setting.
    pub fn name(self) -> &'static str {
        match self {
            OnTableError::Fail => "fail",
            OnTableError::Continue => "continue",
        }
    }
}

/// The cursor field, whose value increases with every new or changed record of a stream.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum Cursor {
    /// The cursor that the source defines.
    #[default]
    OfSource,
    /// The same field for all streams.
    All(String),
    /// A field per stream, keyed by the source's stream name.
    Each(BTreeMap<String, String>),
}

/// The start position of a sink.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Begin {
    /// The earliest record.
    #[default]
    Earliest,
    /// The next record that is appended.
    Latest,
}

/// The schema that a sink sends to its program.
#[derive(Debug, Clone, PartialEq, Default)]
pub enum Schema {
    /// Inferred from the records.
    #[default]
    Learned,
    /// One column that holds the whole record.
    SingleColumn,
    /// An explicit JSON Schema: an object with `properties`.
    Given(Value),
}

/// An amount of work for a sink. It is reached when any one limit is. `None` selects the server's
/// default.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct WorkLimit {
    /// Maximum number of records.
    pub records: Option<u64>,
    /// Maximum number of bytes.
    pub bytes: Option<u64>,
    /// Maximum duration.
    pub time: Option<Duration>,
}

impl Default for Settings {
    fn default() -> Self {
        Settings {
            streams: Vec::new(),
            stream: None,
            cleanup: true,
            view: None,
            prefix: String::new(),
            interval: None,
            shards: 1,
            replication: None,
            backlog: None,
            cursor: Cursor::default(),
            error_stream: None,
            from: Begin::default(),
            schema: Schema::default(),
            primary_key: Vec::new(),
            state_every: WorkLimit::default(),
            rotate_after: WorkLimit::default(),
            hold_records: false,
            source: None,
            keep_position: false,
            replace_rows: true,
            keep_deleted_rows: false,
            export_attributes: false,
            input: Input::Auto,
            on_table_error: None,
            delete_missing_rows: false,
        }
    }
}

/// The keys of sources and of sinks, in the order in which errors list them.
const SOURCE_KEYS: [&str; 14] = [
    "config",
    "streams",
    "prefix",
    "interval",
    "shards",
    "replication",
    "backlog",
    "cursor",
    "primary_key",
    "error_stream",
    "stream",
    "cleanup",
    "on_table_error",
    "delete_missing_rows",
];
const SINK_KEYS: [&str; 18] = [
    "config",
    "stream",
    "from",
    "schema",
    "primary_key",
    "state_every",
    "rotate_after",
    "error_stream",
    "streams",
    "view",
    "hold_records",
    "source",
    "keep_position",
    "on_table_error",
    "replace_rows",
    "keep_deleted_rows",
    "export_attributes",
    "input",
];

/// Returns the keys of a configuration in the form with `config`.
pub(super) fn keys(kind: ConnectorKind) -> &'static [&'static str] {
    match kind {
        ConnectorKind::Source => &SOURCE_KEYS,
        ConnectorKind::Sink => &SINK_KEYS,
    }
}

/// A stored configuration, split into the program's configuration and the server's settings.
#[derive(Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct Config {
    /// The program's configuration.
    #[serde(rename = "config")]
    pub own: Members,
    /// The server's settings, as the user wrote them.
    #[serde(rename = "settings")]
    pub ours: Members,
    /// Whether the configuration came in the upstream form, without `config`. It is shown in the
    /// same form.
    #[serde(default)]
    pub is_plain: bool,
}

/// Omits all values, because the program's configuration holds passwords.
impl std::fmt::Debug for Config {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Config").field("ours", &self.ours.keys().collect::<Vec<_>>()).finish_non_exhaustive()
    }
}

impl Config {
    /// Parses and splits a configuration.
    ///
    /// # Errors
    /// The text is not a JSON object.
    pub fn read(kind: ConnectorKind, text: &str) -> Result<Config, String> {
        let value = match text.trim() {
            "" => Value::Object(Members::new()),
            text => serde_json::from_str(text).map_err(|error| {
                // The parser's message can quote the text, which may hold secrets.
                format!(
                    "the configuration is not valid JSON: line {}, column {}",
                    error.line(),
                    error.column()
                )
            })?,
        };
        let Value::Object(mut members) = value else {
            return Err("the configuration is not a JSON object".to_owned());
        };
        match members.remove("config") {
            Some(Value::Object(own)) => Ok(Config { own, ours: members, is_plain: false }),
            other => {
                if let Some(config) = other {
                    members.insert("config".to_owned(), config);
                }
                let mut ours = Members::new();
                if kind == ConnectorKind::Sink
                    && let Some(stream) = members.remove("stream")
                {
                    ours.insert("stream".to_owned(), stream);
                }
                Ok(Config { own: members, ours, is_plain: true })
            }
        }
    }

    /// Joins both parts in the form in which the user gave them.
    pub fn join(&self) -> Value {
        if self.is_plain {
            // The upstream form has both parts in one flat object.
            let mut members = self.own.clone();
            members.extend(self.ours.clone());
            return Value::Object(members);
        }
        let mut members = self.ours.clone();
        members.insert("config".to_owned(), Value::Object(self.own.clone()));
        Value::Object(members)
    }

    /// Replaces fields with those of the same name in `change`. `null` removes a field.
    pub fn merge(&mut self, change: Config) {
        self.merge_as(ConnectorKind::Sink, change);
    }

    /// Like [`Config::merge`], with the rules for a source or a sink.
    pub(super) fn merge_as(&mut self, kind: ConnectorKind, change: Config) {
        self.is_plain &= change.is_plain;
        merge(&mut self.own, change.own);
        // Each of these settings replaces the other.
        let other = if kind == ConnectorKind::Sink { "streams" } else { "prefix" };
        for (new, old) in [("stream", other), (other, "stream")] {
            if change.ours.get(new).is_some_and(|value| kind == ConnectorKind::Sink || !value.is_null()) {
                self.ours.remove(old);
            }
        }
        merge(&mut self.ours, change.ours);
    }
}

/// Replaces fields with those of the same name in `change`. `null` removes a field.
pub fn merge(members: &mut Members, change: Members) {
    for (name, value) in change {
        match value {
            Value::Null => members.remove(&name),
            value => members.insert(name, value),
        };
    }
}

impl Settings {
    /// Parses and validates the settings.
    ///
    /// # Errors
    /// A sentence that names the invalid key and the expected value.
    pub fn read(kind: ConnectorKind, ours: &Members) -> Result<Settings, String> {
        let known = keys(kind);
        if let Some(unknown) = ours.keys().find(|key| !known.contains(&key.as_str())) {
            let unknown: String = unknown.chars().take(80).collect();
            return Err(format!(
                "{unknown:?} is not a setting of a {kind}; the settings are {}; the connector's \
                 own settings belong in \"config\"",
                known.join(", ")
            ));
        }
        Settings::stored(kind, ours)
    }

    /// Parses stored settings. Ignores unknown keys, which a later release may have added.
    ///
    /// # Errors
    /// As [`Settings::read`].
    pub fn stored(kind: ConnectorKind, ours: &Members) -> Result<Settings, String> {
        let read = Reader(ours);
        let default = Settings::default();
        let names = |value: &Value| match value {
            Value::String(name) => Some(vec![name.clone()]),
            Value::Array(names) => {
                names.iter().map(|name| name.as_str().map(str::to_owned)).collect::<Option<Vec<_>>>()
            }
            _ => None,
        };
        let count = |value: &Value| {
            value.as_u64().and_then(|count| u32::try_from(count).ok()).filter(|count| *count > 0)
        };
        let streams = read.get("streams", "a list of names, as [\"users\"]", names)?;
        let stream = read.get("stream", "the name of a stream", |value| value.as_str().map(str::to_owned))?;
        let (stream, streams) = match kind {
            ConnectorKind::Source => (stream, streams),
            ConnectorKind::Sink => (None, stream.map(|stream| vec![stream]).or(streams)),
        };
        let flag =
            |key, default| read.get(key, "true or false", Value::as_bool).map(|set| set.unwrap_or(default));
        let source =
            read.get("source", "the name of a source connector", |value| value.as_str().map(str::to_owned))?;
        let settings = Settings {
            streams: streams.unwrap_or_default(),
            stream,
            cleanup: flag("cleanup", default.cleanup)?,
            view: read.get("view", "the name of a view", |value| value.as_str().map(str::to_owned))?,
            prefix: read
                .get("prefix", "a text", |value| value.as_str().map(str::to_owned))?
                .unwrap_or_default(),
            interval: read
                .get("interval", DURATION, units::duration)?
                .map(|interval| interval.max(MIN_INTERVAL)),
            shards: read.get("shards", "a positive integer", count)?.unwrap_or(default.shards),
            replication: read.get("replication", "a positive integer", count)?,
            backlog: read
                .get("backlog", DURATION, units::duration)?
                .filter(|backlog| *backlog >= Duration::from_secs(1)),
            cursor: read
                .get(
                    "cursor",
                    "the name of a field, or an object such as {\"users\": \"updated_at\"}",
                    cursor,
                )?
                .unwrap_or_default(),
            error_stream: read
                .get("error_stream", "the name of a stream", |value| value.as_str().map(str::to_owned))?,
            from: read
                .get("from", "\"earliest\" or \"latest\"", |value| {
                    match value.as_str()?.to_ascii_lowercase().as_str() {
                        "earliest" => Some(Begin::Earliest),
                        "latest" => Some(Begin::Latest),
                        _ => None,
                    }
                })?
                .unwrap_or_default(),
            schema: read
                .get("schema", "a JSON Schema with \"properties\", or \"single_column\"", schema)?
                .unwrap_or_default(),
            primary_key: read
                .get("primary_key", "the name of a field, or a list of them", names)?
                .unwrap_or_default(),
            state_every: read.get("state_every", WORK_LIMIT_SYNTAX, work_limit)?.unwrap_or_default(),
            rotate_after: read.get("rotate_after", WORK_LIMIT_SYNTAX, work_limit)?.unwrap_or_default(),
            on_table_error: read.get("on_table_error", "\"fail\" or \"continue\"", |value| {
                [OnTableError::Fail, OnTableError::Continue].into_iter().find(|known| value == known.name())
            })?,
            delete_missing_rows: flag("delete_missing_rows", default.delete_missing_rows)?,
            hold_records: flag("hold_records", default.hold_records)?,
            keep_position: flag("keep_position", source.is_some())?,
            replace_rows: flag("replace_rows", default.replace_rows)?,
            keep_deleted_rows: flag("keep_deleted_rows", default.keep_deleted_rows)?,
            export_attributes: flag("export_attributes", default.export_attributes)?,
            input: read
                .get("input", "\"auto\", \"rows\" or \"changes\"", |value| Input::parse(value.as_str()?))?
                .unwrap_or_default(),
            source,
        };
        settings.check(kind)?;
        Ok(settings)
    }

    /// Returns whether a source may write records to a stream.
    pub fn writes(&self, stream: &str) -> bool {
        self.stream.as_ref().map_or_else(|| stream.starts_with(&self.prefix), |own| own == stream)
    }

    fn check(&self, kind: ConnectorKind) -> Result<(), String> {
        if let Some(stream) = &self.stream {
            is_stream("stream", stream)?;
            if !self.prefix.is_empty() {
                return Err("a source has either \"stream\" or \"prefix\"; remove one of them".to_owned());
            }
        }
        if kind == ConnectorKind::Sink {
            self.check_sink()?;
        }
        if let Some(stream) = &self.error_stream {
            is_stream("error_stream", stream)?;
        }
        if !self.prefix.is_empty() {
            is_stream("prefix", &self.prefix)?;
        }
        Ok(())
    }
}

/// With a shorter interval, the source would run continuously.
const MIN_INTERVAL: Duration = Duration::from_secs(1);

const WORK_LIMIT_SYNTAX: &str =
    "a duration as \"60s\", or an object as {\"records\": 10000, \"bytes\": \"64MB\", \"time\": \"60s\"}";

struct Reader<'a>(&'a Members);

impl Reader<'_> {
    /// Reads one field. `null` counts as absent.
    fn get<T>(
        &self,
        key: &str,
        must_be: &str,
        read: impl FnOnce(&Value) -> Option<T>,
    ) -> Result<Option<T>, String> {
        match self.0.get(key) {
            None | Some(Value::Null) => Ok(None),
            Some(value) => read(value).map(Some).ok_or_else(|| format!("{key:?} must be {must_be}")),
        }
    }
}

fn cursor(value: &Value) -> Option<Cursor> {
    let member = |value: &Value| value.as_str().filter(|name| !name.is_empty()).map(str::to_owned);
    match value {
        Value::Object(streams) => {
            let streams = streams.iter().map(|(stream, value)| Some((stream.clone(), member(value)?)));
            Some(Cursor::Each(streams.collect::<Option<_>>()?))
        }
        value => member(value).map(Cursor::All),
    }
}

fn schema(value: &Value) -> Option<Schema> {
    match value {
        Value::String(word) if word == "single_column" => Some(Schema::SingleColumn),
        // Typed destinations write only declared properties, so an empty schema would drop all
        // data.
        Value::Object(schema) => {
            let declared = schema.get("properties")?.as_object()?;
            (!declared.is_empty()).then(|| Schema::Given(value.clone()))
        }
        _ => None,
    }
}

pub(crate) fn work_limit(value: &Value) -> Option<WorkLimit> {
    let portion = match value {
        Value::String(_) => WorkLimit { time: Some(units::duration(value)?), ..WorkLimit::default() },
        Value::Object(limits) => {
            let mut portion = WorkLimit::default();
            for (name, limit) in limits {
                match name.as_str() {
                    "records" => portion.records = Some(limit.as_u64()?),
                    "bytes" => portion.bytes = Some(units::size(limit)?),
                    "time" => portion.time = Some(units::duration(limit)?),
                    _ => return None,
                }
            }
            portion
        }
        _ => return None,
    };
    let nothing = [portion.records, portion.bytes].contains(&Some(0))
        || portion.time.is_some_and(|time| time.is_zero());
    (!nothing).then_some(portion)
}

fn is_stream(key: &str, name: &str) -> Result<(), String> {
    check_name(Class::InvalidStreamName, name).map_err(|error| match error {
        hstream_streams::error::ServerError::Classified { extra: Value::String(why), .. } => {
            format!("{key:?}: {why}")
        }
        other => format!("{key:?}: {other}"),
    })
}

#[cfg(test)]
mod tests;
