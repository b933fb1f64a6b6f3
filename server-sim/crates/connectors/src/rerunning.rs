//! Starts a run on request, and resets a stream of a source or a sink.

use super::airbyte::Changes;
use super::connector::{Connector, failed};
use super::definition::Definition;
use super::manager::Connectors;
use super::registry::ConnectorKind;
use super::sink::request_reset;
use super::source::Positions;
use hstream_cluster::ownership::Claim;
use hstream_streams::error::{Class, Result, ServerError};
use hstream_task::{CheckpointStore, DesiredState, TaskHandle as _};
use std::sync::Arc;
use std::time::Duration;
use tonic::Code;

/// Time for a program to stop and store its last state before a reset. After that the run is aborted.
const RESET_GRACE: Duration = Duration::from_secs(30);

impl Connectors {
    /// Starts the next run now, instead of after the interval or the back-off, or again after the last one has ended.
    /// Returns `false` if a run is already in progress.
    ///
    /// # Errors
    /// - [`Class::ConnectorNotFound`]; [`Class::ConnectorUnimplemented`] if no node has the program.
    /// - `FAILED_PRECONDITION` if the connector is paused.
    /// - An error of the store.
    pub async fn run_now(&self, name: &str) -> Result<bool> {
        self.manager.find(name).await?;
        let connector = self.manager.entry(name);
        let _guard = connector.turn.lock().await;
        let claim = self.manager.claim(name).await?;
        let shown = self.get(name).await?;
        if shown.definition.intent.wanted == DesiredState::Paused {
            return Err(ServerError::plain(
                Code::FailedPrecondition,
                format!("connector {name} is paused; resume it"),
            ));
        }
        if let Some(why) = self.context.unavailable_reason(&shown.definition) {
            return Err(ServerError::new(Class::ConnectorUnimplemented, why));
        }
        self.restart_if_idle(&connector, claim, &shown).await
    }

    /// Discards the position of a source in one of its streams, and starts a run unless the connector is paused. Stored
    /// records stay. A sink delivers the stream again from its earliest record, or all its streams if `stream` is
    /// empty. The sink of a view replaces the rows of its table.
    ///
    /// # Errors
    /// - [`Class::ConnectorNotFound`].
    /// - `FAILED_PRECONDITION` for an unknown stream, or a source with one position for all streams.
    /// - An error of the store. The position may have been discarded, and the call can be repeated.
    pub async fn reset_stream(&self, name: &str, stream: &str) -> Result<()> {
        self.manager.find(name).await?;
        let connector = self.manager.entry(name);
        let _guard = connector.turn.lock().await;
        let claim = self.manager.claim(name).await?;
        let mut definition = self.manager.find(name).await?;
        if definition.kind != ConnectorKind::Source {
            return self.reset_sink(&connector, claim, &definition, stream).await;
        }
        let saved = self.context.saved(&claim, &definition);
        // A request that is refused must not interrupt the run.
        reset_changes(&saved, name, stream).await?;
        let is_running = definition.intent.wanted == DesiredState::Running;
        if is_running {
            // With a new revision, the connector runs again even if this node fails.
            definition = connector.want(&claim, DesiredState::Running).await?;
        }
        // The run could otherwise store the old position again.
        connector.end(RESET_GRACE).await;
        self.context.ownership.settle(&claim).await?;
        let changes = reset_changes(&saved, name, stream).await?;
        if !changes.is_empty() {
            saved.put(changes).await?;
        }
        tracing::info!(connector = name, stream, "a stream of a source was reset");
        if is_running {
            self.run(&connector, claim, &definition);
        }
        Ok(())
    }

    /// The caller holds the connector's lock.
    async fn reset_sink(
        &self,
        connector: &Arc<Connector>,
        claim: Claim,
        sink: &Definition,
        stream: &str,
    ) -> Result<()> {
        let mut streams = self.context.input_streams(sink);
        let tables = self.context.mirrored_tables(sink);
        let of_table = tables.iter().find(|(table, _)| table == stream);
        let stream = of_table.map_or(stream, |(_, stream)| stream);
        if !stream.is_empty() && sink.view() != Some(stream) {
            if !streams.iter().any(|known| known == stream) {
                let known = sink.view().map_or_else(|| streams.join(", "), str::to_owned);
                let text = format!("connector {} does not export {stream:?}; it exports {known}", sink.name);
                return Err(ServerError::plain(Code::FailedPrecondition, text));
            }
            streams = vec![stream.to_owned()];
        }
        // A request that is refused must not interrupt the run.
        let current = self.context.with_current_view(sink).await?;
        let changed = connector.change(&claim, |definition| {
            (definition.view_key, definition.view_columns) = (current.view_key, current.view_columns);
            (definition.mirrored, definition.features) = (current.mirrored, current.features);
            // With a new revision, the connector runs again even if this node fails.
            definition.intent.want(definition.intent.wanted);
            Ok(())
        });
        let definition = changed.await?;
        connector.end(RESET_GRACE).await;
        self.context.ownership.settle(&claim).await?;
        let saved = self.context.saved(&claim, &definition);
        for stream in &streams {
            request_reset(&saved, stream).await?;
        }
        tracing::info!(connector = sink.name, ?streams, "a sink was reset");
        if definition.intent.wanted == DesiredState::Running {
            self.run(connector, claim, &definition);
        }
        Ok(())
    }
}

/// Returns the checkpoint values that discard the position of a stream.
async fn reset_changes(saved: &CheckpointStore, connector: &str, stream: &str) -> Result<Changes> {
    let positions = Positions::load(saved).await.map_err(|failure| failed(failure.why))?;
    let refused = |why| ServerError::plain(Code::FailedPrecondition, format!("connector {connector}: {why}"));
    positions.reset(stream).map_err(refused)
}
