//! Starts and cleans up the connectors that this node owns.

use super::cleanup::sweep;
use super::definition::Definition;
use super::manager::Connectors;
use super::manifest::keep_following;
use super::placement::keep_publishing;
use super::retention::keep_asking;
use async_trait::async_trait;
use hstream_cluster::ownership::{Kind, Ownership};
use hstream_store::background;
use hstream_streams::error::Result;
use hstream_task::{DesiredState, TaskHandle as _, Tasks};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

impl Connectors {
    /// Starts the supervisor, which runs this node's connectors until the manager is closed.
    pub fn start(self: &Arc<Self>) {
        let left = std::mem::take(&mut *self.left.lock());
        background::spawn(keep_publishing(self.context.clone(), self.manager.closed()));
        background::spawn(keep_following(Arc::downgrade(self), self.manager.closed()));
        let supervisor = self.manager.supervise(Arc::downgrade(self));
        let context = self.context.clone();
        let statuses = keep_asking(Arc::downgrade(self), self.manager.closed());
        background::spawn(async move {
            sweep(&context, left).await;
            context.is_swept.cancel();
            background::spawn(statuses);
            supervisor.await;
        });
    }

    /// Returns whether the owner must start or delete the connector.
    fn is_to_do(&self, definition: &Definition) -> bool {
        let connector = self.manager.known(&definition.name);
        !connector.as_ref().is_some_and(|connector| connector.is_active())
            && self.status_of(connector.as_deref(), &definition.name).leaves_to_do(definition.intent)
    }

    /// Returns whether this node can act on the connector. Running it requires its program.
    fn can_act_on(&self, definition: &Definition) -> bool {
        definition.intent.wanted != DesiredState::Running
            || self.context.runnable_program(definition).is_some()
    }

    /// Stops the runs of connectors that another node has paused at its start.
    async fn stop_paused(&self) {
        for connector in self.manager.all().into_iter().filter(|connector| connector.is_active()) {
            let is_paused = || connector.definition().is_some_and(|one| one.pause_note().is_some());
            // A request that holds the lock may be resuming it.
            if is_paused()
                && let Ok(_guard) = connector.turn.try_lock()
                && is_paused()
            {
                connector.wind_down(Duration::ZERO).await;
            }
        }
    }

    /// Removes the local files of a connector that another node has deleted.
    async fn remove_local_files(&self, name: &str, task: &str) {
        if !tokio::fs::try_exists(self.context.tasks.join(task)).await.unwrap_or(false) {
            return;
        }
        let connector = self.manager.entry(name);
        {
            // The request that holds the lock removes the files, too.
            let Ok(_guard) = connector.turn.try_lock() else { return };
            if connector.definition().is_none() {
                connector.end(Duration::ZERO).await;
                connector.forget_runs();
            }
            connector.clear(task).await;
        }
        self.manager.forget(&connector);
    }
}

#[async_trait]
impl Tasks for Connectors {
    const KIND: Kind = Kind::Connector;

    fn ownership(&self) -> &Ownership {
        &self.context.ownership
    }

    fn to_do(&self) -> Vec<String> {
        let to_do = self.manager.definitions().into_iter().filter(|definition| self.is_to_do(definition));
        to_do.map(|definition| definition.name.clone()).collect()
    }

    async fn take(&self, name: &str) -> Result<()> {
        let connector = self.manager.entry(name);
        // Another request holds the lock.
        let Ok(_guard) = connector.turn.try_lock() else { return Ok(()) };
        if !connector.definition().is_some_and(|definition| self.can_act_on(&definition)) {
            return Ok(());
        }
        let claim = self.manager.take_over(name).await?;
        let Some(definition) =
            connector.definition().filter(|one| self.is_to_do(one) && self.can_act_on(one))
        else {
            return Ok(());
        };
        if definition.intent.wanted == DesiredState::Deleted {
            self.remove(&connector, &definition, &claim).await?;
            return Ok(self.context.ownership.forget(&claim).await?);
        }
        // A run that lost its claim may still be ending.
        connector.end(Duration::ZERO).await;
        let status = self.status_of(Some(&*connector), name);
        self.manager.start_when_due(&connector, claim, status, definition.intent.revision);
        Ok(())
    }

    async fn tidy(&self) {
        self.stop_paused().await;
        let tasks: BTreeMap<String, String> = {
            let catalog = self.context.catalog.read();
            catalog.definitions().map(|one| (one.task.clone(), one.name.clone())).collect()
        };
        let gone: Vec<(String, String)> = {
            let mut known = self.tasks.lock();
            let before = std::mem::replace(&mut *known, tasks);
            before.into_iter().filter(|(task, _)| !known.contains_key(task)).collect()
        };
        for (task, name) in gone {
            self.remove_local_files(&name, &task).await;
        }
    }
}
