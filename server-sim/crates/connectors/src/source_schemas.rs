//! Finds the schema that SQL or a source declares for a stream, so that a sink can keep its types.

use super::catalog::Catalog;
use super::context::ConnectorContext;
use super::registry::ConnectorKind;
use super::source::declared_properties;
use super::view_feed::ViewFeeds;
use hstream_records::internal::SchemaColumn;
use hstream_store::{MetaMirror, MetaStore, StoreError};
use serde_json::{Map, Value};
use std::sync::Arc;

/// Reads the cached catalogs of the cluster's sources.
#[derive(Debug)]
pub(crate) struct SourceSchemas {
    meta: Arc<dyn MetaStore>,
    catalog: Arc<MetaMirror<Catalog>>,
    /// The declared columns of the sink's table or view.
    pub view_columns: Vec<SchemaColumn>,
    /// Converts the records of declared streams.
    pub sql: Option<Arc<dyn ViewFeeds>>,
}

impl SourceSchemas {
    pub fn new(context: &ConnectorContext, view_columns: Vec<SchemaColumn>) -> SourceSchemas {
        let sql = context.view_feeds.get().cloned();
        SourceSchemas { meta: context.meta.clone(), catalog: context.catalog.clone(), view_columns, sql }
    }

    /// Returns the `properties` of the stream's JSON Schema. Empty if no source writes the stream.
    ///
    /// # Errors
    /// The store fails.
    pub async fn properties(&self, stream: &str) -> Result<Map<String, Value>, StoreError> {
        for task in self.candidates(stream) {
            if let Some(properties) = declared_properties(&*self.meta, &task, stream).await? {
                return Ok(properties);
            }
        }
        Ok(Map::new())
    }

    /// Returns the checkpoint prefixes of the sources whose stream prefix matches.
    fn candidates(&self, stream: &str) -> Vec<String> {
        let catalog = self.catalog.read();
        let sources = catalog.definitions().filter(|definition| {
            definition.kind == ConnectorKind::Source
                && definition.settings().is_ok_and(|settings| stream.starts_with(&settings.prefix))
        });
        sources.map(|definition| definition.saved()).collect()
    }
}
