//! Connectors that this node is to run.

use super::catalogue::status_key;
use super::connectors::Connectors;
use super::definition::Definition;
use super::placement::keep_telling;
use super::remains::sweep;
use async_trait::async_trait;
use hstream_cluster::ownership::{Kind, Ownership};
use hstream_store::{background, now_ms};
use hstream_streams::error::Result;
use hstream_task::{ServedTask as _, Tasks, Wanted, supervise};
use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

impl Connectors {
    /// Runs what this node owns from now on, until it is closed.
    pub fn start(self: &Arc<Self>) {
        let left = std::mem::take(&mut *self.left.lock().unwrap_or_else(PoisonError::into_inner));
        background::spawn(keep_telling(self.foundation.clone(), self.closed.clone()));
        let (connectors, foundation) = (Arc::downgrade(self), self.foundation.clone());
        let (news, closed) = (self.news.clone(), self.closed.clone());
        background::spawn(async move {
            sweep(&foundation, left).await;
            foundation.is_swept.cancel();
            supervise(connectors, foundation.catalogue.changes(), news, closed).await;
        });
    }

    /// Whether something is to be done about a connector by the node that owns it.
    fn is_to_do(&self, definition: &Definition) -> bool {
        let connector = self.known(&definition.name);
        let runs = connector.as_ref().and_then(|connector| connector.runner());
        !runs.is_some_and(|runner| runner.is_active() && runner.is_current())
            && self.status_of(connector.as_deref(), &definition.name).leaves_to_do(definition.intent)
    }

    /// Whether this node can do what is to be done: to run a connector takes its program.
    fn can_do(&self, definition: &Definition) -> bool {
        let registry = &self.foundation.registry;
        definition.intent.wanted != Wanted::Running
            || registry.program(definition.kind, &definition.target).is_ok()
    }

    /// Removes what a connector has left on this disk that another node has deleted.
    async fn tidy_one(&self, name: &str, task: &str) {
        if !tokio::fs::try_exists(self.foundation.tasks.join(task)).await.unwrap_or(false) {
            return;
        }
        let connector = self.connector(name);
        {
            // The call that has its turn removes it, too.
            let Ok(_turn) = connector.turn.try_lock() else { return };
            if connector.definition().is_none() {
                connector.end(Duration::ZERO).await;
                connector.forget_runs();
            }
            connector.clear(task).await;
        }
        self.forget(&connector);
    }
}

#[async_trait]
impl Tasks for Connectors {
    const KIND: Kind = Kind::Connector;

    fn ownership(&self) -> &Ownership {
        &self.foundation.ownership
    }

    fn to_do(&self) -> Vec<String> {
        // All of them first: what is to be done is found out with another look into the catalogue, and one that waits to write
        // would keep the second look waiting for the first.
        let definitions: Vec<Arc<Definition>> =
            self.foundation.catalogue.read().definitions().cloned().collect();
        let to_do = definitions.into_iter().filter(|definition| self.is_to_do(definition));
        to_do.map(|definition| definition.name.clone()).collect()
    }

    async fn take(&self, name: &str) -> Result<()> {
        let ownership = &self.foundation.ownership;
        let connector = self.connector(name);
        // Another call is at work on it.
        let Ok(_turn) = connector.turn.try_lock() else { return Ok(()) };
        if !connector.definition().is_some_and(|definition| self.can_do(&definition)) {
            return Ok(());
        }
        let claim = ownership.claim(Kind::Connector, name).await?;
        // Its former owner may have changed it last.
        ownership.settle(&claim).await?;
        self.foundation.catalogue.fetch(&Definition::key(name)).await?;
        self.foundation.catalogue.fetch(&status_key(name)).await?;
        let Some(definition) = connector.definition().filter(|one| self.is_to_do(one) && self.can_do(one))
        else {
            return Ok(());
        };
        if definition.intent.wanted == Wanted::Deleted {
            self.remove(&connector, &definition, &claim).await?;
            return Ok(ownership.forget(&claim).await?);
        }
        // A run that lost its claim may still be ending.
        connector.end(Duration::ZERO).await;
        let mut status = self.status_of(Some(&*connector), name);
        if status.revision != definition.intent.revision {
            status = status.renewed(definition.intent.revision);
        }
        let pause = status.next_ms.map_or(0, |next| next.saturating_sub(now_ms()));
        self.begin(&connector, claim, status, Duration::from_millis(pause));
        Ok(())
    }

    async fn tidy(&self) {
        let tasks: BTreeMap<String, String> = {
            let catalogue = self.foundation.catalogue.read();
            catalogue.definitions().map(|one| (one.task.clone(), one.name.clone())).collect()
        };
        let gone: Vec<(String, String)> = {
            let mut known = self.tasks.lock().unwrap_or_else(PoisonError::into_inner);
            let before = std::mem::replace(&mut *known, tasks);
            before.into_iter().filter(|(task, _)| !known.contains_key(task)).collect()
        };
        for (task, name) in gone {
            self.tidy_one(&name, &task).await;
        }
    }
}
