//! Describes the streams of a source's catalog, and how a connector reads them.

use super::checkpoint::{DiscoveredStreams, fingerprint};
use super::cursors;
use super::name::Names;
use super::positions::Positions;
use crate::airbyte::field_type::FieldType;
use crate::airbyte::{Catalog, ConfiguredStream, StreamName, SyncMode};
use crate::registry::Program;
use crate::run::Failure;
use crate::settings::Settings;
use hstream_store::now_ms;
use hstream_task::CheckpointStore;
use hstreamdb_proto::extension::{SourceColumn, SourceStream};
use std::collections::HashSet;

/// Returns the catalog of the last run, if it is recent and was discovered with this program and configuration.
pub(crate) async fn cached_catalog(
    saved: &CheckpointStore,
    program: &Program,
    config: &[u8],
) -> Result<Option<Catalog>, Failure> {
    DiscoveredStreams::load(saved, &fingerprint(program, config), now_ms()).await
}

/// Checks the settings `streams`, `stream` and `cursor` against a catalog, as a run does.
///
/// # Errors
/// A sentence that lists the available names.
pub(crate) fn check_selection(catalog: &Catalog, settings: &Settings) -> Result<(), String> {
    let mut selected = catalog.select(&settings.streams, 0)?;
    if let Some(target) = &settings.stream {
        Names::exactly(&selected, target)?;
    }
    cursors::set(&mut selected, &settings.cursor).map(drop)
}

/// Lists all streams of a catalog. Unknown names in the settings are ignored, because the list is how users find the
/// right ones.
pub(crate) fn list_streams(
    catalog: &Catalog,
    settings: &Settings,
    positions: &Positions,
) -> Vec<SourceStream> {
    let Ok(mut all) = catalog.select(&[], 0) else { return Vec::new() };
    // On an error, the streams keep the cursors of the source.
    let _ = cursors::set(&mut all, &settings.cursor);
    let selections = match catalog.select(&settings.streams, 0) {
        Ok(selection) => vec![selection],
        Err(_) => settings.streams.chunks(1).filter_map(|name| catalog.select(name, 0).ok()).collect(),
    };
    let selected: HashSet<&StreamName> =
        selections.iter().flat_map(|selection| &selection.streams).map(|one| &one.stream.name).collect();
    let describe = |ConfiguredStream { stream, sync_mode, .. }: &ConfiguredStream| {
        let column = |(name, schema)| SourceColumn {
            name,
            r#type: FieldType::of(&schema).map_or("any", FieldType::name).to_owned(),
        };
        let modes =
            [(stream.full_refresh, SyncMode::FullRefresh), (stream.incremental, SyncMode::Incremental)];
        SourceStream {
            name: stream.name.to_string(),
            columns: stream.properties().into_iter().map(column).collect(),
            sync_modes: modes.into_iter().filter(|(has, _)| *has).map(|(_, mode)| mode_name(mode)).collect(),
            sync_mode: selected.contains(&stream.name).then(|| mode_name(*sync_mode)),
            cursor: Some(stream.default_cursor_field.join(".")).filter(|path| !path.is_empty()),
            primary_key: match settings.primary_key.is_empty() {
                true => stream.primary_key.iter().map(|path| path.join(".")).collect(),
                false => settings.primary_key.clone(),
            },
            target_stream: positions.target(&stream.name).map(str::to_owned),
            has_position: positions.continues(&stream.name, *sync_mode),
        }
    };
    all.streams.iter().map(describe).collect()
}

fn mode_name(mode: SyncMode) -> String {
    match mode {
        SyncMode::FullRefresh => "full_refresh",
        SyncMode::Incremental => "incremental",
    }
    .to_owned()
}
