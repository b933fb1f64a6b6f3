//! Publishes this node's programs, resolves the types that users name, and detects programs that no node has.

use super::context::ConnectorContext;
use super::definition::Definition;
use super::programs::Programs;
use super::registry::{ConnectorKind, NoProgram, Program, included_name};
use hstream_cluster::ownership::Kind;
use hstream_store::{Expect, StoreError};
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Interval between checks for installed or removed programs.
const PUBLISH_INTERVAL: Duration = Duration::from_secs(10);
/// Delay before a retry after a store error.
const PUBLISH_RETRY_DELAY: Duration = Duration::from_secs(1);

/// Stores the list of this node's programs if it has changed. Does nothing if the node has
/// exclusive use of the store.
///
/// # Errors
/// An error of the store.
pub(super) async fn publish_capabilities(context: &Arc<ConnectorContext>) -> Result<(), StoreError> {
    let session = context.ownership.session();
    let me = context.ownership.me();
    let term = session.term();
    if session.is_exclusive() || !term.is_valid() {
        return Ok(());
    }
    let looking = context.clone();
    let programs =
        tokio::task::spawn_blocking(move || Programs::of(&looking.registry, term.generation())).await;
    // The runtime is shutting down.
    let Ok(programs) = programs else { return Ok(()) };
    let is_written = context.catalog.read().node_programs().said(me) == Some(&programs);
    if !is_written {
        // This also overwrites a late write of an earlier process that was frozen.
        context.catalog.put(&Programs::key(me), programs.encode()?, Expect::Any).await?;
    }
    Ok(())
}

/// Republishes the programs whenever they or the session change, until `closed` is cancelled.
pub(super) async fn keep_publishing(context: Arc<ConnectorContext>, closed: CancellationToken) {
    let mut terms = context.ownership.session().terms();
    if context.ownership.session().is_exclusive() {
        return;
    }
    loop {
        terms.mark_unchanged();
        let pause = match publish_capabilities(&context).await {
            Ok(()) => PUBLISH_INTERVAL,
            Err(error) => {
                tracing::debug!(%error, "cannot publish the connector programs of this node, retrying");
                PUBLISH_RETRY_DELAY
            }
        };
        tokio::select! {
            () = closed.cancelled() => return,
            Ok(()) = terms.changed() => {}
            () = tokio::time::sleep(pause) => {}
        }
    }
}

impl ConnectorContext {
    /// Returns the registry's name for the type that a request names. A program that the operator has registered, here
    /// or on another running node, takes precedence over the included connector of that type.
    pub fn resolve_target(&self, kind: ConnectorKind, target: &str) -> String {
        let included = included_name(target);
        let is_included = self.registry.has(kind, &included)
            && !self.registry.has(kind, target)
            && !self.is_on_another_node(kind, target);
        if is_included { included } else { target.to_owned() }
    }

    /// Nodes that are only unreachable count, because they may still run connectors.
    fn is_on_another_node(&self, kind: ConnectorKind, target: &str) -> bool {
        if self.ownership.session().is_exclusive() {
            return false;
        }
        let nodes = self.ownership.present();
        self.catalog
            .read()
            .node_programs()
            .with(kind, target, &nodes)
            .iter()
            .any(|node| *node != self.ownership.me())
    }

    /// Checks that this node has the features of a connector.
    ///
    /// # Errors
    /// A sentence with the missing features.
    pub(crate) fn check_features(&self, definition: &Definition) -> Result<(), String> {
        let checked = self.ownership.check_own_features(&definition.features);
        checked.map_err(|shortfall| format!("the connector needs {shortfall}"))
    }

    /// Returns the program of a connector, if this node can run it.
    pub(crate) fn runnable_program(&self, definition: &Definition) -> Option<Arc<Program>> {
        self.check_features(definition).ok()?;
        self.registry.program(definition.kind, &definition.target).ok()
    }

    /// Explains why no node can run a connector and how to fix that. Returns `None` if a node can.
    pub fn unavailable_reason(&self, definition: &Definition) -> Option<String> {
        if let Err(why) = self.check_features(definition) {
            return self.ownership.is_here(Kind::Connector, &definition.name).then_some(why);
        }
        let kind = definition.kind;
        let target = &definition.target;
        let error = self.registry.program(kind, target).err()?;
        if self.ownership.session().is_exclusive() {
            return Some(error.to_string());
        }
        if self.is_on_another_node(kind, target) {
            return None;
        }
        Some(match error {
            NoProgram::Unknown { .. } => format!(
                "no running node has the {kind} {target:?}: the operator adds its command on one of them, in the configuration \
                 file under hserver.hstream-io.{kind}s, or with --io-connector"
            ),
            _ => format!("{error}; and no other running node has it"),
        })
    }
}
