//! Finds the source and the streams of a mirror, which is a sink with the setting `source`.

use super::connector::refused;
use super::context::ConnectorContext;
use super::definition::{Definition, MirroredSource};
use super::registry::ConnectorKind;
use hstream_streams::auth::Principal;
use hstream_streams::error::Result;
use hstream_task::DesiredState;

impl ConnectorContext {
    /// Checks the source of a mirror, and enters its streams in the definition. Does nothing for other connectors.
    pub(super) async fn resolve_source(&self, caller: &Principal, sink: &mut Definition) -> Result<()> {
        let Some(name) = sink.source() else { return Ok(()) };
        self.catalog.catch_up().await?;
        let source = self.catalog.read().definition(name).cloned();
        let source = source
            .filter(|one| one.kind == ConnectorKind::Source && one.intent.wanted != DesiredState::Deleted)
            .ok_or_else(|| refused(format!("there is no source connector {name:?}; create it first")))?;
        let settings = source.settings().map_err(refused)?;
        sink.mirrored = Some(MirroredSource { prefix: settings.prefix, stream: settings.stream });
        // A node that cannot run the source would not follow its migrations either.
        sink.features.extend(source.features.iter().cloned());
        sink.check_rights(caller)?;
        if !source.extension.confirmations || (source.is_included() && source.type_name() == "generator") {
            return Err(refused(format!(
                "connector {} does not capture a database; name its streams in \"streams\" instead of \"source\"",
                source.name
            )));
        }
        Ok(())
    }

    /// Returns the tables of a mirror with their streams, as the stored statuses have them.
    pub(super) fn mirrored_tables(&self, sink: &Definition) -> Vec<(String, String)> {
        let (Some(source), Some(mirrored)) = (sink.source(), &sink.mirrored) else { return Vec::new() };
        let catalog = self.catalog.read();
        // A paused mirror does not know new tables, and a deleted source has no status.
        let statuses = [source, &sink.name].into_iter().map(|name| catalog.health(name));
        let mut tables: Vec<_> = statuses
            .flat_map(|status| status.tables)
            .filter(|table| !table.stream.is_empty() && mirrored.writes(&table.stream))
            .map(|table| (table.table, table.stream))
            .collect();
        tables.sort();
        tables.dedup();
        tables
    }

    /// Returns the names of the streams that a sink reads.
    pub(super) fn input_streams(&self, sink: &Definition) -> Vec<String> {
        let named = sink.settings().map(|settings| settings.streams).unwrap_or_default();
        named.into_iter().chain(self.mirrored_tables(sink).into_iter().map(|(_, stream)| stream)).collect()
    }
}
