//! The stored definition of a connector: identity, desired state and configuration.

use super::airbyte::{Description, Extension};
use super::manifest::{INJECTED_MANIFEST, injected_secrets};
use super::registry::{self, ConnectorKind};
use super::secrets::{SecretPaths, Secrets};
use super::settings::{Config, Members, Settings};
use super::view_feed::feed_name;
use bytes::Bytes;
use hstream_cluster::features::FeatureNames;
use hstream_records::SchemaColumn;
use hstream_store::StoreError;
use hstream_streams::stream::holds::{ReaderId, ReaderKind};
use hstream_task::{Intent, TaskDefinition, decode_definition, new_task, producer};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::borrow::Cow;
use std::fmt;

/// Prefix of all definitions.
pub(super) const DEFINITIONS: &str = "io/connector/";
/// Prefix of the checkpoints of all connectors.
pub const TASKS: &str = "io/task/";
/// Format version of definitions. A release ignores connectors with a higher version.
const FORMAT: u32 = 1;
/// Releases 0.8 to 1.0 append this to the stored name of the program if the connector has certain settings.
const TARGET_SUFFIX: &str = " of release 0.8";

/// The cause of a pause that no user has requested.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum PauseReason {
    /// The first start with `--copy-name`.
    Copy,
    /// `--pause-connectors`.
    Flag,
}

/// The source of a mirror, as of the mirror's creation or last reset. The mirror's rights apply to these streams.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MirroredSource {
    pub prefix: String,
    /// The source's only stream, in place of the prefix.
    pub stream: Option<String>,
}

impl MirroredSource {
    pub fn writes(&self, stream: &str) -> bool {
        self.stream.as_ref().map_or_else(|| stream.starts_with(&self.prefix), |only| only == stream)
    }
}

/// A connector as it is stored. Only its owner writes it, except that a starting node may pause it.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Definition {
    format: u32,
    /// The connector's name.
    pub name: String,
    /// Source or sink.
    pub kind: ConnectorKind,
    /// The name of its program in the registry. Users see [`Definition::type_name`].
    pub target: String,
    /// The task id. A connector that is recreated under the same name gets a new one.
    pub task: String,
    /// Creation time, in milliseconds since the Unix epoch.
    pub created_ms: u64,
    /// The desired state and its revision.
    #[serde(flatten)]
    pub intent: Intent,
    /// The configuration, including secrets.
    #[serde(flatten)]
    pub config: Config,
    /// The paths of the secrets, from the program's specification at the last create or alter, or from its manifest.
    /// Stored so that nodes without the program can mask them.
    pub secrets: SecretPaths,
    /// Sinks: the sync modes that the program supports.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sync_modes: Vec<String>,
    /// The protocol extensions that the program declared at the last create or alter.
    #[serde(default, skip_serializing_if = "Extension::is_absent")]
    pub(super) extension: Extension,
    /// Sinks of a view: the view's key columns when the connector was created, if it has a key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) view_key: Option<Vec<String>>,
    /// Sinks of a table or a view: its declared columns when the connector was created.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) view_columns: Vec<SchemaColumn>,
    /// Sinks with the setting `source`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) mirrored: Option<MirroredSource>,
    /// The token whose rights the connector runs with. `None` if that token had all rights.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) maker: Option<String>,
    /// Set from a pause at a node's start until the connector is resumed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) paused_by: Option<PauseReason>,
    /// The features that a node needs in order to run the connector.
    #[serde(default, skip_serializing_if = "FeatureNames::is_empty")]
    pub(super) features: FeatureNames,
    /// Fields of later releases, preserved when this release rewrites the definition.
    #[serde(flatten)]
    others: Members,
}

/// Omits the configuration, which holds secrets.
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
    /// Creates the definition of a running connector with a new task id.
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
            extension: Extension::default(),
            view_key: None,
            view_columns: Vec::new(),
            mirrored: None,
            maker: None,
            paused_by: None,
            features: FeatureNames::new(),
            others: Members::new(),
        }
    }

    /// Returns the type by which the user has selected the program, such as `postgresql`.
    pub fn type_name(&self) -> &str {
        registry::type_name(&self.target)
    }

    /// Returns whether this is one of the server's included connectors.
    pub fn is_included(&self) -> bool {
        registry::is_included(&self.target)
    }

    /// Returns the key prefix of the connector's checkpoints.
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
        let stored: Definition = decode_definition(key, value, FORMAT, "connector")?;
        let target = stored.target.strip_suffix(TARGET_SUFFIX).unwrap_or(&stored.target).to_owned();
        Ok(Definition { target, ..stored })
    }

    /// Returns the server's settings for this connector.
    ///
    /// The default prefix is the connector's name and `_`, so that two connectors never write to
    /// the same stream by accident. The sink of a view reads the view's feed, by default with the
    /// view's key.
    ///
    /// # Errors
    /// The settings are invalid, which happens only if another release wrote them.
    pub fn settings(&self) -> Result<Settings, String> {
        let mut settings = Settings::stored(self.kind, &self.config.ours)?;
        if !self.has_setting("prefix") {
            settings.prefix = format!("{}_", self.name);
        }
        if settings.view.is_some() {
            settings.streams = vec![feed_name(&self.name)];
            if !self.has_setting("primary_key") {
                settings.primary_key = self.view_key.clone().unwrap_or_default();
            }
        }
        Ok(settings)
    }

    /// Returns whether the user has given a setting.
    pub(super) fn has_setting(&self, name: &str) -> bool {
        self.config.ours.get(name).is_some_and(|value| !value.is_null())
    }

    /// Returns the identity of a sink among the readers of its streams.
    pub fn reader_id(&self) -> ReaderId {
        ReaderId { kind: ReaderKind::Connector, name: self.name.clone(), instance: self.created_ms }
    }

    /// Returns whether this sink has the setting `hold_records`.
    pub(super) fn holds_records(&self) -> bool {
        self.settings().is_ok_and(|settings| settings.hold_records)
    }

    /// Returns whether this source has the setting `delete_missing_rows`.
    pub(super) fn deletes_missing_rows(&self) -> bool {
        self.settings().is_ok_and(|settings| settings.delete_missing_rows)
    }

    /// Returns the view that this sink exports.
    pub(super) fn view(&self) -> Option<&str> {
        self.config.ours.get("view")?.as_str()
    }

    /// Returns the source that this sink mirrors.
    pub(super) fn source(&self) -> Option<&str> {
        self.config.ours.get("source")?.as_str()
    }

    /// Whether the destination has the extension `tables`. Release 0.7 did not store that for the included database
    /// sinks.
    pub(super) fn has_tables(&self) -> bool {
        self.extension.tables || (self.is_included() && ["postgresql", "sqlite"].contains(&self.type_name()))
    }

    /// Whether a reset of the sink of a view can begin with a truncate record.
    pub(super) fn takes_truncation(&self) -> bool {
        self.extension.changes || self.is_included()
    }

    /// Copies the secret paths, sync modes and extensions from the program's specification.
    pub(super) fn describe(&mut self, Description { spec, extension, is_from_manifest }: &Description) {
        self.secrets = if *is_from_manifest {
            self.secrets.with_manifest(&spec.schema)
        } else {
            SecretPaths::of(&spec.schema)
        };
        self.sync_modes = spec.destination_sync_modes.clone();
        self.extension = extension.clone();
    }

    /// Returns the paths by which the configuration is masked. The stored ones are useless if they come from the runner
    /// of manifests.
    pub(super) fn secret_paths(&self) -> Cow<'_, SecretPaths> {
        if self.secrets.describes(INJECTED_MANIFEST) {
            return Cow::Owned(injected_secrets(&self.config.own));
        }
        Cow::Borrowed(&self.secrets)
    }

    /// Returns the configuration with its secrets masked.
    pub fn shown(&self) -> Value {
        Config { own: self.secret_paths().masked(&self.config.own), ..self.config.clone() }.join()
    }

    /// Returns the secret values in the configuration.
    pub fn secret_texts(&self) -> Secrets {
        self.secret_paths().secrets(&self.config.own)
    }

    /// Returns the producer id for the connector's appends: the task id as a number, never 0.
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
    fn the_suffix_of_a_stored_program_name_is_read_and_not_written() {
        let mut sink = Definition::new("out".to_owned(), ConnectorKind::Sink, "lake".to_owned(), 1);
        sink.config.ours.insert("keep_position".to_owned(), true.into());
        let mut stored: Value = serde_json::from_slice(&sink.encode().unwrap()).unwrap();
        assert_eq!(stored["target"], "lake");
        stored["target"] = json!("lake of release 0.8");
        assert_eq!(Definition::decode("key", stored.to_string().as_bytes()).unwrap(), sink);
    }

    #[test]
    fn a_definition_is_json_that_later_releases_can_extend() {
        let stored = definition();
        let text = String::from_utf8(stored.encode().unwrap().to_vec()).unwrap();
        // Byte for byte the encoding of earlier releases.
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
        // Fields of a later release survive a change by this release.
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
    fn secrets_are_hidden_in_shown_config_debug_output_and_errors() {
        let mut stored = definition();
        let shown = json!({"config": {"count": 5, "password": "**********"}, "streams": ["users"]});
        assert_eq!(stored.shown(), shown);
        assert!(!format!("{stored:?} {:?}", stored.config).contains("hunter2"));
        let damaged = br#"{"format": 1, "password": hunter2}"#;
        assert!(!Definition::decode("k", damaged).unwrap_err().to_string().contains("hunter2"));
        // A configuration in the upstream form is shown in that form.
        stored.config.is_plain = true;
        stored.config.ours = json!({"stream": "users"}).as_object().unwrap().clone();
        assert_eq!(stored.shown(), json!({"count": 5, "password": "**********", "stream": "users"}));
    }

    #[test]
    fn the_specification_of_the_manifest_runner_exposes_no_secret() {
        let mut stored = definition();
        stored.secrets = SecretPaths::of(&json!({"properties": {INJECTED_MANIFEST: {"type": "object"}}}));
        stored.config.own = json!({"site": "eu", "pin": "hunter2"}).as_object().unwrap().clone();
        assert_eq!(stored.shown()["config"], json!({"site": "**********", "pin": "**********"}));
        let schema = json!({"properties": {"pin": {"airbyte_secret": true}}});
        let manifest = json!({"spec": {"connection_specification": schema}});
        stored.config.own.insert(INJECTED_MANIFEST.to_owned(), manifest.clone());
        assert_eq!(
            stored.shown()["config"],
            json!({"site": "eu", "pin": "**********", INJECTED_MANIFEST: manifest})
        );
    }

    #[test]
    fn stream_prefix_defaults_to_the_connector_name() {
        let mut stored = definition();
        let mut prefix = |prefix: Value| {
            stored.config.ours.insert("prefix".into(), prefix);
            stored.settings().unwrap().prefix
        };
        assert_eq!([json!(null), json!(""), json!("my_")].map(&mut prefix), ["people_", "", "my_"]);
        assert_eq!(definition().settings().unwrap().prefix, "people_");
    }

    #[test]
    fn each_connector_gets_a_unique_task_id() {
        let (one, other) = (definition(), definition());
        assert_ne!(one.task, other.task);
        assert_ne!(one.producer(), other.producer());
        let parts: Vec<usize> = one.task.split('-').map(str::len).collect();
        assert_eq!((parts, one.task.as_bytes()[14]), (vec![8, 4, 4, 4, 12], b'4'));
    }
}
