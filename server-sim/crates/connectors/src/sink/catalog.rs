//! Builds the catalogs that a destination gets for `write` and for `check`.

use super::change_records::WrappedColumns;
use super::columns::Columns;
use super::declared::Declared;
use super::mirror;
use super::schema::Schema;
use crate::airbyte::{ConfiguredCatalog, ConfiguredStream, StreamName};
use crate::context::ConnectorContext;
use crate::definition::Definition;
use crate::run::Failure;
use crate::settings::{OnTableError, Settings};
use crate::source_schemas::SourceSchemas;
use hstream_records::SchemaKind;
use hstreamdb_proto::change::field::{ORDER, RECORD_ID};
use hstreamdb_proto::change::payload::Input;
use serde_json::json;
use std::sync::Arc;

/// The sync mode of destinations that replace records by their primary key.
pub(super) const DEDUPLICATES: &str = "append_dedup";

/// # Errors
/// The schema cannot be encoded.
pub(super) fn configured(name: StreamName, schema: &Schema, run: u32) -> Result<ConfiguredStream, Failure> {
    let json = schema.json_text().map_err(|error| Failure::lasting(format!("the schema: {error}")))?;
    let key = schema.primary_key();
    let cursor = if key.is_empty() { RECORD_ID } else { ORDER };
    let key = key.iter().map(|name| vec![name.clone()]).collect();
    Ok(ConfiguredStream::for_destination(name, &json, key, vec![cursor.to_owned()], run.into()))
}

/// Adds the field `hstream` to the text of a catalog, if a setting concerns the destination.
pub(super) fn with_options(mut catalog: String, settings: &Settings) -> String {
    let is_mirror = settings.source.is_some();
    if is_mirror || settings.keep_position || settings.input != Input::Auto {
        let options = json!({
            "mirror": is_mirror,
            "keep_position": settings.keep_position,
            "continue": is_mirror && settings.on_table_error != Some(OnTableError::Fail),
            "input": settings.input.name(),
        });
        catalog.insert_str(1, &format!(r#""hstream":{options},"#));
    }
    catalog
}

/// Returns the catalog for `check`. It has the columns that SQL, a source or the settings declare, and reads no
/// records.
///
/// # Errors
/// The settings are invalid, or the store fails.
pub(crate) async fn check_catalog(
    context: &Arc<ConnectorContext>,
    definition: &Definition,
) -> Result<String, Failure> {
    let settings = definition.settings().map_err(Failure::lasting)?;
    if settings.source.is_some() {
        return Ok(with_options(mirror::check_catalog(context, definition).await?, &settings));
    }
    let sources = SourceSchemas::new(context, definition);
    let deduplicates = definition.sync_modes.iter().any(|mode| mode == DEDUPLICATES);
    let key = if deduplicates { &settings.primary_key[..] } else { &[] };
    let mut streams = Vec::new();
    for name in &settings.streams {
        let mut schema = Schema::new(&settings.schema, key, Columns::default());
        schema.configure(&settings);
        if definition.extension.changes {
            schema.accept_change_records(WrappedColumns::default());
        }
        let columns = if settings.view.is_some() {
            schema.expect_changes(&definition.view_columns);
            definition.view_columns.clone()
        } else {
            let stream =
                context.streams.find(name).await.map_err(|error| Failure::passing(error.to_string()))?;
            let declaration = stream.and_then(|stream| context.streams.schema(&stream));
            let declaration = declaration.filter(|declaration| declaration.kind == SchemaKind::Stream);
            declaration.map(|declaration| declaration.columns.clone()).unwrap_or_default()
        };
        if schema.learned().is_some() {
            schema.follow(Declared::for_view(&columns));
            if columns.is_empty() {
                schema.prefer(&sources.properties(name).await?);
                schema.complete();
            }
        }
        streams.push(configured(StreamName::new(settings.view.as_ref().unwrap_or(name)), &schema, 0)?);
    }
    Ok(with_options(ConfiguredCatalog { streams }.file(), &settings))
}
