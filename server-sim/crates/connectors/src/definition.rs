//! What is stored about one connector: what it is, what its user wants of it, and its configuration.

use super::airbyte::Spec;
use super::registry::ConnectorKind;
use super::secrets::{SecretPaths, Secrets};
use super::settings::{Config, Members, Settings};
use bytes::Bytes;
use hstream_store::StoreError;
use hstream_task::{Intent, TaskDefinition, decode_definition, new_task, producer};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::fmt;

/// Prefix of all definitions.
pub(super) const DEFINITIONS: &str = "io/connector/";
/// Prefix of all that the tasks of connectors keep.
pub const TASKS: &str = "io/task/";
/// How definitions are written. A release that reads a higher number leaves the connector alone.
const FORMAT: u32 = 1;

/// A connector as it is stored. Only its owner writes it.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Definition {
    format: u32,
    /// Its name.
    pub name: String,
    /// Which way it moves records.
    pub kind: ConnectorKind,
    /// The name of its program in the registry.
    pub target: String,
    /// Identity of what it keeps: a connector created again under the same name has another one.
    pub task: String,
    /// Milliseconds since 1970.
    pub created_ms: u64,
    /// What its user wants.
    #[serde(flatten)]
    pub intent: Intent,
    /// Its configuration, with its secrets.
    #[serde(flatten)]
    pub config: Config,
    /// Where the secrets are, as the program said when the connector was created or changed. Nodes without the program know
    /// it from here.
    pub secrets: SecretPaths,
    /// Sinks: how the program can write.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sync_modes: Vec<String>,
    /// The token with whose rights it runs; none if that allowed everything.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) maker: Option<String>,
    /// What a later release has added; kept when this one changes something.
    #[serde(flatten)]
    others: Members,
}

/// Without its configuration.
impl fmt::Debug for Definition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Definition")
            .field("name", &self.name)
            .field("kind", &self.kind)
            .field("target", &self.target)
            .field("task", &self.task)
            .field("intent", &self.intent)
            .finish_non_exhaustive()
    }
}

impl TaskDefinition for Definition {
    fn storage_key(name: &str) -> String {
        Definition::key(name)
    }

    fn intent(&self) -> Intent {
        self.intent
    }
}

impl Definition {
    /// A connector that is to run, with another task than any before.
    pub(super) fn new(name: String, kind: ConnectorKind, target: String, created_ms: u64) -> Definition {
        Definition {
            format: FORMAT,
            name,
            kind,
            target,
            task: new_task(),
            created_ms,
            intent: Intent::NEW,
            config: Config::default(),
            secrets: SecretPaths::default(),
            sync_modes: Vec::new(),
            maker: None,
            others: Members::new(),
        }
    }

    /// Prefix of what the connector's task keeps.
    pub(super) fn saved(&self) -> String {
        format!("{TASKS}{}/", self.task)
    }

    /// Key of a connector's definition.
    pub(super) fn key(name: &str) -> String {
        format!("{DEFINITIONS}{name}")
    }

    pub(super) fn encode(&self) -> Result<Bytes, StoreError> {
        let text = serde_json::to_vec(self);
        text.map(Bytes::from).map_err(|error| StoreError::Io(format!("connector {}: {error}", self.name)))
    }

    pub(super) fn decode(key: &str, value: &[u8]) -> Result<Definition, StoreError> {
        decode_definition(key, value, FORMAT, "connector")
    }

    /// Our settings around the connector's own configuration. Without a prefix streams begin with the connector's name, so that two
    /// connectors never write into one by accident.
    ///
    /// # Errors
    /// One sentence; only for what another release has written.
    pub fn settings(&self) -> Result<Settings, String> {
        let mut settings = Settings::stored(self.kind, &self.config.ours)?;
        if self.config.ours.get("prefix").is_none_or(Value::is_null) {
            settings.prefix = format!("{}_", self.name);
        }
        Ok(settings)
    }

    /// Notes what its program says about configurations.
    pub(super) fn describe(&mut self, spec: &Spec) {
        self.secrets = SecretPaths::of(&spec.schema);
        self.sync_modes = spec.destination_sync_modes.clone();
    }

    /// The configuration as its user sees it, without secrets.
    pub fn shown(&self) -> Value {
        Config { own: self.secrets.masked(&self.config.own), ..self.config.clone() }.join()
    }

    /// What must not be seen of it.
    pub fn secret_texts(&self) -> Secrets {
        self.secrets.secrets(&self.config.own)
    }

    /// Id of the stamps of its appends: its task as a number, never 0.
    pub fn producer(&self) -> u128 {
        producer(&self.task)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hstream_task::DesiredState;
    use serde_json::json;

    fn definition() -> Definition {
        let mut definition =
            Definition::new("people".into(), ConnectorKind::Source, "faker".into(), 1_700_000_000_000);
        let config = r#"{"config": {"count": 5, "password": "hunter2"}, "streams": ["users"]}"#;
        definition.config = Config::read(ConnectorKind::Source, config).unwrap();
        definition.secrets = SecretPaths::of(&json!({"properties": {"password": {"airbyte_secret": true}}}));
        definition
    }

    #[test]
    fn a_definition_is_json_that_later_releases_can_extend() {
        let stored = definition();
        let text = String::from_utf8(stored.encode().unwrap().to_vec()).unwrap();
        // To the byte as earlier releases write it.
        assert!(
            text.contains(r#""created_ms":1700000000000,"wanted":"running","revision":1,"config":{"#),
            "{text}"
        );
        let mut written: Value = serde_json::from_str(&text).unwrap();
        assert_eq!(
            (&written["format"], &written["kind"], &written["wanted"]),
            (&json!(1), &json!("SOURCE"), &json!("running"))
        );
        assert_eq!(written["config"], json!({"count": 5, "password": "hunter2"}));
        assert_eq!(Definition::decode("k", &stored.encode().unwrap()).unwrap(), stored);
        // What a later release has added is there after a change by this one.
        written["colour"] = json!("blue");
        let mut read = Definition::decode("k", written.to_string().as_bytes()).unwrap();
        read.intent.wanted = DesiredState::Paused;
        let again: Value = serde_json::from_slice(&read.encode().unwrap()).unwrap();
        assert_eq!((&again["colour"], &again["wanted"]), (&json!("blue"), &json!("paused")));
        written["format"] = json!(2);
        let refused = Definition::decode("k", written.to_string().as_bytes()).unwrap_err().to_string();
        assert!(refused.contains("later release"), "{refused}");
    }

    #[test]
    fn secrets_do_not_show() {
        let mut stored = definition();
        let shown = json!({"config": {"count": 5, "password": "**********"}, "streams": ["users"]});
        assert_eq!(stored.shown(), shown);
        assert!(!format!("{stored:?} {:?}", stored.config).contains("hunter2"));
        let damaged = br#"{"format": 1, "password": hunter2}"#;
        assert!(!Definition::decode("k", damaged).unwrap_err().to_string().contains("hunter2"));
        // One that was given in the published form is shown in it.
        stored.config.is_plain = true;
        stored.config.ours = json!({"stream": "users"}).as_object().unwrap().clone();
        assert_eq!(stored.shown(), json!({"count": 5, "password": "**********", "stream": "users"}));
    }

    #[test]
    fn streams_begin_with_the_name_of_their_connector_unless_told_otherwise() {
        let mut stored = definition();
        let mut prefix = |prefix: Value| {
            stored.config.ours.insert("prefix".into(), prefix);
            stored.settings().unwrap().prefix
        };
        assert_eq!([json!(null), json!(""), json!("my_")].map(&mut prefix), ["people_", "", "my_"]);
        assert_eq!(definition().settings().unwrap().prefix, "people_");
    }

    #[test]
    fn every_connector_has_a_task_of_its_own() {
        let (one, other) = (definition(), definition());
        assert_ne!(one.task, other.task);
        assert_ne!(one.producer(), other.producer());
        let parts: Vec<usize> = one.task.split('-').map(str::len).collect();
        assert_eq!((parts, one.task.as_bytes()[14]), (vec![8, 4, 4, 4, 12], b'4'));
    }
}
