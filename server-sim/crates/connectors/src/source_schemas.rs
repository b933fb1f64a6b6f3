//! Finds the schema that SQL or a source declares for a stream, so that a sink can keep its types.

use super::context::ConnectorContext;
use super::definition::Definition;
use super::registry::ConnectorKind;
use super::settings::Schema;
use super::source::{declared_key, declared_properties};
use super::view_feed::ViewFeeds;
use hstream_records::SchemaKind;
use hstream_store::StoreError;
use hstreamdb_proto::change::field::{KEY, UNCHANGED, VALUE};
use serde_json::{Map, Value};
use std::sync::Arc;

/// Describes wrapped records to the user of a destination that lacks `changes`.
pub(crate) const UNAPPLIED_CHANGES: &str = "change records with \"key\" and \"value\", which this destination does not declare \
    that it applies; to mirror their table, use the included postgresql or sqlite sink, or CREATE TABLE … FROM the stream and \
    export it with \"view\"";

/// A sink's definition, and its access to the cached catalogs of the cluster's sources.
#[derive(Debug)]
pub(crate) struct SourceSchemas {
    pub(super) context: Arc<ConnectorContext>,
    pub definition: Definition,
    /// Converts the records of declared streams.
    pub sql: Option<Arc<dyn ViewFeeds>>,
}

impl SourceSchemas {
    pub(super) fn new(context: &Arc<ConnectorContext>, definition: &Definition) -> SourceSchemas {
        let sql = context.view_feeds.get().cloned();
        SourceSchemas { context: context.clone(), definition: definition.clone(), sql }
    }

    /// Suggests `primary_key` if the stream's source has a key that the sink could use and does not, or another
    /// destination if this one cannot apply the source's changes. Returns `None` if the store fails.
    pub async fn key_hint(&self, stream: &str) -> Option<String> {
        if self.unapplied_changes(stream).await.is_some() {
            return Some(format!("{}, as {UNAPPLIED_CHANGES}", hint_subject(stream)));
        }
        if !self.deduplicates_stream() || self.definition.has_setting("primary_key") {
            return None;
        }
        for task in self.candidates(stream) {
            if let Some(key) = declared_key(&*self.context.meta, &task, stream).await.ok()? {
                let is_usable = !key.is_empty() && key.iter().all(|path| path.len() == 1);
                return is_usable.then(|| {
                    format!(
                        "{}; set \"primary_key\" to {:?} to keep only \
                         its newest version",
                        hint_subject(stream),
                        key.concat()
                    )
                });
            }
        }
        None
    }

    /// Explains why a run would fail, if `primary_key` names a column inside change records that the destination gets
    /// whole.
    pub async fn key_objection(&self, stream: &str) -> Option<String> {
        let settings = self.definition.settings().ok().filter(|all| matches!(all.schema, Schema::Learned))?;
        let fields = self.unapplied_changes(stream).await?;
        let is_inside = |name: &str| fields.values().any(|part| part["properties"].get(name).is_some());
        let column =
            settings.primary_key.iter().find(|name| !fields.contains_key(*name) && is_inside(name))?;
        Some(format!(
            "the primary key {column:?} is not a field of the records of stream {stream:?}; they are {UNAPPLIED_CHANGES}"
        ))
    }

    fn deduplicates_stream(&self) -> bool {
        self.definition.view().is_none()
            && self.definition.sync_modes.iter().any(|mode| mode == "append_dedup")
    }

    /// Returns the source's `properties` if they describe change records, and the destination's table would keep them
    /// as rows.
    async fn unapplied_changes(&self, stream: &str) -> Option<Map<String, Value>> {
        if !self.deduplicates_stream() || self.definition.extension.changes || self.definition.is_included() {
            return None;
        }
        let found = self.context.streams.find(stream).await.ok()?;
        let declaration = found.and_then(|found| self.context.streams.schema(&found));
        if declaration.is_some_and(|declaration| declaration.kind == SchemaKind::Stream) {
            return None;
        }
        self.properties(stream).await.ok().filter(are_wrapped)
    }

    /// Returns the `properties` of the stream's JSON Schema. Empty if no source writes the stream.
    ///
    /// # Errors
    /// The store fails.
    pub async fn properties(&self, stream: &str) -> Result<Map<String, Value>, StoreError> {
        for task in self.candidates(stream) {
            if let Some(properties) = declared_properties(&*self.context.meta, &task, stream).await? {
                return Ok(properties);
            }
        }
        Ok(Map::new())
    }

    /// Returns the checkpoint prefixes of the sources whose stream prefix matches.
    fn candidates(&self, stream: &str) -> Vec<String> {
        let catalog = self.context.catalog.read();
        let sources = catalog.definitions().filter(|definition| {
            definition.kind == ConnectorKind::Source
                && definition.settings().is_ok_and(|settings| settings.writes(stream))
        });
        sources.map(|definition| definition.saved()).collect()
    }
}

/// Returns whether the `properties` of a schema describe wrapped records.
pub(crate) fn are_wrapped(properties: &Map<String, Value>) -> bool {
    declared_parts(properties).is_some()
}

/// Returns the columns in `key` and in `value`.
pub(crate) fn declared_parts(properties: &Map<String, Value>) -> Option<[&Map<String, Value>; 2]> {
    let columns = |part: &str| properties.get(part)?.get("properties")?.as_object();
    let is_wrapper = properties.keys().all(|name| [KEY, VALUE, UNCHANGED].contains(&name.as_str()));
    is_wrapper.then_some([columns(KEY)?, columns(VALUE)?])
}

/// The first words of [`SourceSchemas::key_hint`].
pub(crate) fn hint_subject(stream: &str) -> String {
    format!("the source of stream {stream:?} may send a row again")
}
