//! Lists the sinks as readers of their streams, so that they can hold records and their losses are counted.

use super::context::ConnectorContext;
use super::definition::Definition;
use super::registry::ConnectorKind;
use super::sink::stored_positions;
use async_trait::async_trait;
use hstream_streams::error::Result;
use hstream_streams::stream::holds::{Positions, Reader, ReaderCatalog, ReaderId};
use hstream_task::DesiredState;
use std::sync::Arc;

impl ConnectorContext {
    /// Returns the sink that is this reader.
    pub fn of_reader(&self, reader: &ReaderId) -> Option<Arc<Definition>> {
        self.catalog.read().definition(&reader.name).filter(|sink| sink.reader_id() == *reader).cloned()
    }

    /// Describes the records that a sink has lost, and those that its hold does not protect, for its status line.
    pub async fn reader_notes(&self, definition: &Definition) -> Vec<String> {
        let reader = self.reader(definition);
        let mut notes = Vec::new();
        let removed = self.streams.known_removed_unread(&reader.id);
        if removed.records > 0 {
            let advice = if reader.held.is_empty() { "; \"hold_records\" prevents that" } else { "" };
            notes.push(format!("retention or a trim has removed {removed} that it had not read{advice}"));
        }
        for stream in reader.held.into_iter().filter_map(|id| self.streams.by_id(id)) {
            notes.extend(self.streams.holds(&stream).await.ok().and_then(|holds| holds.notice()));
        }
        notes.dedup();
        notes
    }
}

#[async_trait]
impl ReaderCatalog for ConnectorContext {
    fn readers(&self) -> Vec<Reader> {
        // Placement reads the catalog too, so its lock must be free.
        let mut sinks: Vec<_> = self.catalog.read().definitions().cloned().collect();
        sinks.retain(|one| one.kind == ConnectorKind::Sink && one.intent.wanted != DesiredState::Deleted);
        sinks.iter().map(|sink| self.reader(sink)).collect()
    }

    async fn catch_up(&self) -> Result<()> {
        Ok(self.catalog.catch_up().await?)
    }

    async fn positions(&self, reader: &ReaderId) -> Result<Positions> {
        let Some(sink) = self.of_reader(reader) else { return Ok(Positions::new()) };
        Ok(stored_positions(&*self.meta, &sink.saved()).await?)
    }
}
