//! Keeps the secret paths of stored connectors up to date with their manifests.
//!
//! Every node masks by the stored paths. These are outdated after the operator has replaced the manifest, or if a
//! release before 1.0 has stored them.

use super::file::path;
use super::injected::INJECTED_MANIFEST;
use crate::airbyte::Description;
use crate::connector::Connector;
use crate::definition::Definition;
use crate::manager::Connectors;
use crate::registry::Program;
use crate::run::Failure;
use hstream_cluster::ownership::{Claim, Kind};
use hstream_streams::error::ServerError;
use hstream_task::DesiredState;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Interval between checks for changed manifests. Each run checks its own at once.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

impl Definition {
    /// Returns this connector as its program's manifest describes it. Without a manifest, it is unchanged.
    pub(crate) fn following(&self, description: &Description) -> Definition {
        let mut definition = self.clone();
        if description.is_from_manifest {
            definition.describe(description);
            // Earlier releases stored it with a refreshed token. The runner replaces it with the file.
            definition.config.own.remove(INJECTED_MANIFEST);
        }
        definition
    }
}

impl Connector {
    /// Returns the description in the program's manifest if the stored definition does not follow it.
    async fn changed_manifest(
        &self,
        program: &Arc<Program>,
        definition: &Definition,
    ) -> Result<Option<Arc<Description>>, Failure> {
        if path(program).is_none() {
            return Ok(None);
        }
        let description = self.context.specs.get(program, self.context.scratch_dir()).await?;
        let is_current = definition.following(&description) == *definition;
        Ok(if is_current { None } else { Some(description) })
    }

    /// Stores the secret paths of the program's manifest, and returns the definition if that has changed it.
    ///
    /// # Errors
    /// The manifest cannot be read, or as [`Connector::change`].
    pub(crate) async fn follow_manifest(
        &self,
        claim: &Claim,
        program: &Arc<Program>,
        definition: &Definition,
    ) -> Result<Option<Arc<Definition>>, Failure> {
        let Some(description) = self.changed_manifest(program, definition).await? else { return Ok(None) };
        let changed = self.change(claim, |stored| {
            // The connector may have been created again, with another program.
            if stored.task == definition.task {
                *stored = stored.following(&description);
            }
            Ok(())
        });
        changed.await.map(Some).map_err(not_stored)
    }
}

impl Connectors {
    /// Updates a connector if it belongs to this node, and claims it only then.
    async fn follow_manifest(&self, definition: &Definition) -> Result<(), Failure> {
        let name = &definition.name;
        let mut programs = self.context.registry.programs();
        let program = programs.find(|one| one.kind == definition.kind && one.target == definition.target);
        let Some(program) = program.filter(|program| path(program).is_some()) else { return Ok(()) };
        if definition.intent.wanted == DesiredState::Deleted
            || !self.context.ownership.is_here(Kind::Connector, name)
        {
            return Ok(());
        }
        let connector = self.manager.entry(name);
        if connector.changed_manifest(program, definition).await?.is_none() {
            return Ok(());
        }
        // A request holds the lock. The next check tries again.
        let Ok(_guard) = connector.turn.try_lock() else { return Ok(()) };
        let claim = self.manager.claim(name).await.map_err(not_stored)?;
        connector.follow_manifest(&claim, program, definition).await.map(drop)
    }
}

fn not_stored(error: ServerError) -> Failure {
    Failure::passing(format!("the secret paths of the manifest cannot be stored: {error}"))
}

/// Updates this node's connectors, also paused and completed ones, until `closed` is cancelled.
pub(crate) async fn keep_following(connectors: Weak<Connectors>, closed: CancellationToken) {
    let following = async {
        while let Some(connectors) = connectors.upgrade() {
            if connectors.context.registry.programs().all(|program| path(program).is_none()) {
                return;
            }
            for definition in connectors.manager.definitions() {
                if let Err(error) = connectors.follow_manifest(&definition).await {
                    tracing::debug!(connector = definition.name, %error, "cannot store the secret paths of a manifest");
                }
            }
            drop(connectors);
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    };
    closed.run_until_cancelled(following).await;
}
