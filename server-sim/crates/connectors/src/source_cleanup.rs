//! Makes sure that a source leaves nothing behind in the other system when it is deleted or changed.

use super::connector::{Connector, refused};
use super::definition::Definition;
use super::manager::Connectors;
use super::registry::{ConnectorKind, Program};
use super::restored;
use super::run::Failure;
use hstream_cluster::ownership::Claim;
use hstream_streams::error::{Result, ServerError};
use hstream_task::{DesiredState, TaskHandle as _};
use std::sync::Arc;
use std::time::Duration;
use tonic::Code;

impl Definition {
    /// Returns whether the connector creates something in the other system, which `cleanup` removes.
    pub(super) fn has_cleanup(&self) -> bool {
        self.kind == ConnectorKind::Source && self.extension.cleanup
    }

    fn needs_cleanup(&self) -> bool {
        self.has_cleanup() && self.settings().map_or(true, |settings| settings.cleanup)
    }
}

impl Connectors {
    /// Pauses a source and runs its `cleanup`, if it needs one. The caller holds the connector's lock.
    ///
    /// The pause is stored first. After a crash, no node runs the source again, and the deletion can be repeated.
    ///
    /// # Errors
    /// `FAILED_PRECONDITION` if the clean-up fails, or an error of the store.
    pub(super) async fn clean_up_source(
        &self,
        connector: &Connector,
        claim: &Claim,
        grace: Duration,
    ) -> Result<()> {
        let name = connector.name();
        // The catalog may not have the last change of the previous owner yet.
        self.context.catalog.fetch(&Definition::key(name)).await?;
        if !self.manager.find(name).await?.needs_cleanup() {
            return Ok(());
        }
        connector.want(claim, DesiredState::Paused).await?;
        connector.end(grace).await;
        // The run may have stored a new token while it ended.
        let definition = self.manager.find(name).await?;
        let stays = |why: String| {
            let text = format!("connector {name} is paused and was not deleted: {why}");
            ServerError::plain(Code::FailedPrecondition, text)
        };
        if let Some(note) = definition.pause_note().filter(|_| definition.is_paused_copy()) {
            return Err(stays(note.to_owned()));
        }
        let saved = self.context.saved(claim, &definition);
        restored::check(&*self.context.meta, &saved).await.map_err(|failure| stays(failure.why))?;
        let cleaned = match self.context.registry.program(definition.kind, &definition.target) {
            Ok(program) => self.context.run_cleanup(&program, &definition).await,
            Err(error) => Err(Failure::passing(error.to_string())),
        };
        cleaned.map_err(|failure| {
            stays(format!(
                "it cannot clean up in the source system: {}; fix that and delete it again, or skip the clean-up with \
                 `hstream connector alter-config {name} --set cleanup=false` and remove what it has left there, such as a \
                 replication slot, yourself",
                failure.why.trim_end_matches('.')
            ))
        })
    }

    /// Rejects a new configuration under which the source no longer finds the log that is retained for it.
    ///
    /// If the old configuration does not work, the change is allowed, because the database may have moved.
    pub(super) async fn check_same_log(
        &self,
        program: &Arc<Program>,
        before: &Definition,
        after: &Definition,
    ) -> Result<()> {
        if !after.needs_cleanup() || !after.extension.status || before.config.own == after.config.own {
            return Ok(());
        }
        let retains = async |definition| {
            self.context
                .run_status(program, definition)
                .await
                .is_ok_and(|status| status.retained_bytes.is_some())
        };
        if retains(after).await || !retains(before).await {
            return Ok(());
        }
        Err(refused(
            "with this configuration the source no longer finds its position, such as its replication slot, and the \
             previous database would retain its log without limit; delete the connector and create it again, or also set \
             \"cleanup\" to false and remove the slot yourself"
                .to_owned(),
        ))
    }
}
