//! Our settings around the connector's own configuration.
//!
//! `{"config": {…}, "streams": ["users"], "interval": "60s"}` has both. An object without `config` is the connector's own
//! configuration as a whole, as published servers take it; a sink's stream is then named in it as `stream`.

use super::registry::ConnectorKind;
use super::units::{self, DURATION};
use hstream_streams::error::Class;
use hstream_streams::stream::check_name;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::collections::BTreeMap;
use std::time::Duration;

/// Members of a JSON object.
pub type Members = Map<String, Value>;

/// What is ours around the connector's own configuration; each has a default.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct Settings {
    /// Sources: the streams to be read, by the source's own names; default all. Sinks: our streams that are read, at least one; the
    /// program runs once for each.
    pub streams: Vec<String>,
    /// Sources: what the names of our streams begin with; default the connector's name and `_`.
    pub prefix: String,
    /// Sources: the pause between the end of a run and the next one; default one run only.
    pub interval: Option<Duration>,
    /// Sources: shards of streams that are created; default 1.
    pub shards: u32,
    /// Sources: copies of streams that are created; default `None`, as many as the server is set to.
    pub replication: Option<u32>,
    /// Sources: how long streams that are created keep records; default `None`, for good.
    pub backlog: Option<Duration>,
    /// Sources: by which member streams are read on that have no cursor of their own; default none, so they are read whole.
    pub cursor: Cursor,
    /// The stream that gets notes about records that cannot be stored or were rejected. Without it such a record ends the run of a
    /// source; a sink goes on, and its status and log tell.
    pub error_stream: Option<String>,
    /// Sinks: where the first run begins; default with the earliest record.
    pub from: Begin,
    /// Sinks: what the program is told about the records.
    pub schema: Schema,
    /// The members of a record that tell it from others; default what the source says, or nothing.
    pub primary_key: Vec<String>,
    /// Sinks: how often the program is asked to confirm what it has.
    pub state_every: WorkLimit,
    /// Sinks: how much one run of the program takes at most before a new one follows.
    pub rotate_after: WorkLimit,
}

/// The member whose value grows with every new or changed record of a stream.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum Cursor {
    /// What the source says.
    #[default]
    OfSource,
    /// The same for all streams.
    All(String),
    /// By the source's name of the stream.
    Each(BTreeMap<String, String>),
}

/// Where a sink begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Begin {
    /// With the first record there is.
    #[default]
    Earliest,
    /// With the next record that is appended.
    Latest,
}

/// What a sink's program is told about the records.
#[derive(Debug, Clone, PartialEq, Default)]
pub enum Schema {
    /// What the records show.
    #[default]
    Learned,
    /// One column, with the record in it.
    SingleColumn,
    /// This JSON Schema, an object with `properties`.
    Given(Value),
}

/// A part of a sink's work: it is over when one of its limits is reached. `None` leaves a limit to the server.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct WorkLimit {
    /// Most records.
    pub records: Option<u64>,
    /// Most bytes.
    pub bytes: Option<u64>,
    /// Most time.
    pub time: Option<Duration>,
}

impl Default for Settings {
    fn default() -> Self {
        Settings {
            streams: Vec::new(),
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
        }
    }
}

/// The keys of sources and of sinks, in the order in which errors list them.
const SOURCE_KEYS: [&str; 10] = [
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
];
const SINK_KEYS: [&str; 9] = [
    "config",
    "stream",
    "from",
    "schema",
    "primary_key",
    "state_every",
    "rotate_after",
    "error_stream",
    "streams",
];

/// A configuration taken apart: the connector's own, and ours around it. It is stored like this.
#[derive(Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct Config {
    /// What the program gets.
    #[serde(rename = "config")]
    pub own: Members,
    /// Our settings as they were written.
    #[serde(rename = "settings")]
    pub ours: Members,
    /// Whether it came as the connector's own alone, and is shown so.
    #[serde(default)]
    pub is_plain: bool,
}

/// Without anything of it: the connector's own configuration holds passwords.
impl std::fmt::Debug for Config {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Config").field("ours", &self.ours.keys().collect::<Vec<_>>()).finish_non_exhaustive()
    }
}

impl Config {
    /// Takes a configuration apart.
    ///
    /// # Errors
    /// One sentence, if it is no JSON object.
    pub fn read(kind: ConnectorKind, text: &str) -> Result<Config, String> {
        let value = match text.trim() {
            "" => Value::Object(Members::new()),
            text => serde_json::from_str(text).map_err(|error| {
                // Its words can hold a part of the text.
                format!("the configuration is no JSON: line {}, column {}", error.line(), error.column())
            })?,
        };
        let Value::Object(mut members) = value else {
            return Err("the configuration is no JSON object".to_owned());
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

    /// Both together again, in the form in which they came.
    pub fn join(&self) -> Value {
        if self.is_plain {
            // It can name nothing of ours that is not shown beside its own.
            let mut members = self.own.clone();
            members.extend(self.ours.clone());
            return Value::Object(members);
        }
        let mut members = self.ours.clone();
        members.insert("config".to_owned(), Value::Object(self.own.clone()));
        Value::Object(members)
    }

    /// Takes members of the same name from `change`; `null` takes one away.
    pub fn merge(&mut self, change: Config) {
        self.is_plain &= change.is_plain;
        merge(&mut self.own, change.own);
        // Two names of one thing.
        for (new, old) in [("stream", "streams"), ("streams", "stream")] {
            if change.ours.contains_key(new) {
                self.ours.remove(old);
            }
        }
        merge(&mut self.ours, change.ours);
    }
}

/// Takes members of the same name from `change`; `null` takes one away.
pub fn merge(members: &mut Members, change: Members) {
    for (name, value) in change {
        match value {
            Value::Null => members.remove(&name),
            value => members.insert(name, value),
        };
    }
}

impl Settings {
    /// Reads our settings.
    ///
    /// # Errors
    /// One sentence: which key is wrong, and what to write.
    pub fn read(kind: ConnectorKind, ours: &Members) -> Result<Settings, String> {
        let known: &[&str] = match kind {
            ConnectorKind::Source => &SOURCE_KEYS,
            ConnectorKind::Sink => &SINK_KEYS,
        };
        if let Some(unknown) = ours.keys().find(|key| !known.contains(&key.as_str())) {
            let unknown: String = unknown.chars().take(80).collect();
            return Err(format!(
                "{unknown:?} is no setting of a {kind}; there are {}; the connector's own settings belong into \"config\"",
                known.join(", ")
            ));
        }
        Settings::stored(kind, ours)
    }

    /// Reads settings as they are stored, where a later release may have more of them.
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
        let settings = Settings {
            streams: stream.map(|stream| vec![stream]).or(streams).unwrap_or_default(),
            prefix: read
                .get("prefix", "a text", |value| value.as_str().map(str::to_owned))?
                .unwrap_or_default(),
            interval: read
                .get("interval", DURATION, units::duration)?
                .map(|interval| interval.max(MIN_INTERVAL)),
            shards: read.get("shards", "a number from 1 on", count)?.unwrap_or(default.shards),
            replication: read.get("replication", "a number from 1 on", count)?,
            backlog: read
                .get("backlog", DURATION, units::duration)?
                .filter(|backlog| *backlog >= Duration::from_secs(1)),
            cursor: read
                .get("cursor", "the name of a member, or an object as {\"users\": \"updated_at\"}", cursor)?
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
                .get("primary_key", "the name of a member, or a list of them", names)?
                .unwrap_or_default(),
            state_every: read.get("state_every", WORK_LIMIT_SYNTAX, portion)?.unwrap_or_default(),
            rotate_after: read.get("rotate_after", WORK_LIMIT_SYNTAX, portion)?.unwrap_or_default(),
        };
        settings.check(kind)?;
        Ok(settings)
    }

    fn check(&self, kind: ConnectorKind) -> Result<(), String> {
        if kind == ConnectorKind::Sink {
            if self.streams.is_empty() {
                return Err("\"stream\" is missing: name the stream that the sink reads".to_owned());
            }
            let mut names: Vec<&String> = self.streams.iter().collect();
            names.iter().try_for_each(|name| is_stream("streams", name))?;
            names.sort();
            if names.windows(2).any(|pair| pair.first() == pair.last()) {
                return Err("\"streams\" names a stream twice".to_owned());
            }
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

/// A shorter interval would be a source that never stops.
const MIN_INTERVAL: Duration = Duration::from_secs(1);

const WORK_LIMIT_SYNTAX: &str =
    "a duration as \"60s\", or an object as {\"records\": 10000, \"bytes\": \"64MB\", \"time\": \"60s\"}";

struct Reader<'a>(&'a Members);

impl Reader<'_> {
    /// A member; `null` is as good as none.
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
        // Typed destinations write only what is declared: without properties nothing would be left of a record.
        Value::Object(schema) => {
            let declared = schema.get("properties")?.as_object()?;
            (!declared.is_empty()).then(|| Schema::Given(value.clone()))
        }
        _ => None,
    }
}

fn portion(value: &Value) -> Option<WorkLimit> {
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

#[doc(hidden)]
#[deprecated(note = "renamed to `WorkLimit`")]
pub type Portion = WorkLimit;

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn settle(kind: ConnectorKind, config: Value) -> Result<(Value, Settings), String> {
        let config = Config::read(kind, &config.to_string())?;
        Ok((Value::Object(config.own.clone()), Settings::read(kind, &config.ours)?))
    }

    #[test]
    fn ours_stand_around_the_connectors_own_configuration() {
        let config = json!({
            "config": {"count": 5, "streams": "its own"}, "streams": ["users", "purchases"], "prefix": "shop_",
            "interval": "5m", "shards": 3, "replication": 2, "backlog": "7d", "primary_key": "id", "cursor": "changed",
            "error_stream": "refused",
        });
        let (own, settings) = settle(ConnectorKind::Source, config).unwrap();
        assert_eq!(own, json!({"count": 5, "streams": "its own"}));
        let expected = Settings {
            streams: vec!["users".into(), "purchases".into()],
            prefix: "shop_".into(),
            interval: Some(Duration::from_secs(300)),
            shards: 3,
            replication: Some(2),
            backlog: Some(Duration::from_secs(604_800)),
            primary_key: vec!["id".into()],
            cursor: Cursor::All("changed".into()),
            error_stream: Some("refused".into()),
            ..Settings::default()
        };
        assert_eq!(settings, expected);
    }

    #[test]
    fn an_object_without_config_is_the_connectors_own() {
        let config = json!({"count": 5, "interval": "its own", "stream": "its own"});
        let (own, settings) = settle(ConnectorKind::Source, config.clone()).unwrap();
        assert_eq!((own, settings), (config, Settings::default()));
        // As published sinks are configured.
        let (own, settings) =
            settle(ConnectorKind::Sink, json!({"stream": "users", "host": "h", "config": "a text"})).unwrap();
        assert_eq!(own, json!({"host": "h", "config": "a text"}));
        assert_eq!(settings.streams, ["users"]);
    }

    #[test]
    fn a_sink_says_what_it_reads_and_how() {
        let schema = json!({"properties": {"id": {"type": "integer"}}});
        let config = json!({
            "config": {}, "stream": "users", "from": "latest", "schema": schema, "primary_key": ["a", "b"],
            "state_every": {"records": 100, "time": "10s"}, "rotate_after": "1h",
        });
        let (_, settings) = settle(ConnectorKind::Sink, config).unwrap();
        assert_eq!((settings.from, settings.schema), (Begin::Latest, Schema::Given(schema)));
        assert_eq!(settings.primary_key, ["a", "b"]);
        let ten = Some(Duration::from_secs(10));
        assert_eq!(settings.state_every, WorkLimit { records: Some(100), bytes: None, time: ten });
        assert_eq!(settings.rotate_after.time, Some(Duration::from_secs(3600)));
        let single = json!({"config": {}, "streams": ["users"], "schema": "single_column"});
        assert_eq!(settle(ConnectorKind::Sink, single).unwrap().1.schema, Schema::SingleColumn);
    }

    #[test]
    fn what_is_wrong_is_named_with_what_to_write() {
        use ConnectorKind::{Sink, Source};
        for (kind, config, says) in [
            (Source, json!([1]), "no JSON object"),
            (
                Source,
                json!({"config": {}, "intervall": "5m"}),
                "\"intervall\" is no setting of a source; there are config, streams",
            ),
            (Source, json!({"config": {}, "from": "latest"}), "\"from\" is no setting of a source"),
            (
                Sink,
                json!({"config": {}, "stream": "s", "interval": "5m"}),
                "\"interval\" is no setting of a sink",
            ),
            (Source, json!({"config": {}, "interval": "soon"}), "\"interval\" must be a duration as \"60s\""),
            (Source, json!({"config": {}, "shards": 0}), "\"shards\" must be a number from 1 on"),
            (Source, json!({"config": {}, "streams": [1]}), "\"streams\" must be a list of names"),
            (
                Source,
                json!({"config": {}, "cursor": {"users": 1}}),
                "\"cursor\" must be the name of a member, or",
            ),
            (Source, json!({"config": {}, "prefix": "a b"}), "\"prefix\": Illegal character ' ' found"),
            (Sink, json!({"host": "h"}), "\"stream\" is missing"),
            (Sink, json!({"config": {}, "streams": ["a", "b", "a"]}), "names a stream twice"),
            (Sink, json!({"config": {}, "stream": "s", "schema": {"type": "object"}}), "with \"properties\""),
            (
                Sink,
                json!({"config": {}, "stream": "s", "rotate_after": 5}),
                "\"rotate_after\" must be a duration",
            ),
            (
                Sink,
                json!({"config": {}, "stream": "s", "state_every": {"records": 0}}),
                "\"state_every\" must be",
            ),
        ] {
            let error = settle(kind, config.clone()).unwrap_err();
            assert!(error.contains(says) && error.lines().count() == 1, "{config}: {error}");
        }
        let error = Config::read(Source, "{\"password\": hunter2}").unwrap_err();
        assert!(error.contains("line 1, column") && !error.contains("hunter2"), "{error}");
    }

    #[test]
    fn a_change_replaces_members_of_the_same_name_and_null_takes_them_away() {
        let read = |text: Value| Config::read(ConnectorKind::Source, &text.to_string()).unwrap();
        let mut config = read(json!({"config": {"a": 1, "b": {"c": 1, "d": 2}, "e": 3}, "interval": "5m"}));
        config.merge(read(json!({"b": {"c": 9}, "e": null, "f": 4})));
        assert_eq!(config.join(), json!({"config": {"a": 1, "b": {"c": 9}, "f": 4}, "interval": "5m"}));
        config.merge(read(json!({"config": {"a": 2}, "interval": null, "prefix": "p"})));
        assert_eq!(config.join(), json!({"config": {"a": 2, "b": {"c": 9}, "f": 4}, "prefix": "p"}));
    }

    #[test]
    fn settings_of_a_later_release_do_not_stop_this_one() {
        let ours = json!({"prefix": "a", "colour": "blue"});
        let settings = Settings::stored(ConnectorKind::Source, ours.as_object().unwrap()).unwrap();
        assert_eq!(settings.prefix, "a");
    }

    #[test]
    fn debug_output_shows_names_of_settings_only() {
        let text = r#"{"config": {"password": "hunter2"}, "prefix": "p"}"#;
        let shown = format!("{:?}", Config::read(ConnectorKind::Source, text).unwrap());
        assert!(shown.contains("prefix") && !shown.contains("hunter2"), "{shown}");
    }
}
