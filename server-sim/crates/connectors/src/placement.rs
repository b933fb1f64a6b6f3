//! Telling the other nodes which programs this one has, and knowing when none has one.

use super::context::ConnectorContext;
use super::programs::Programs;
use super::registry::{ConnectorKind, NoProgram};
use hstream_store::{Expect, StoreError};
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// How often a node looks whether its programs are still there, or there again.
const PUBLISH_INTERVAL: Duration = Duration::from_secs(10);
/// Pause after the store failed.
const PUBLISH_RETRY_DELAY: Duration = Duration::from_secs(1);

/// Writes what this node can run, unless that is written. A node that has its store to itself writes nothing.
///
/// # Errors
/// What the store reports.
pub(super) async fn publish_capabilities(context: &Arc<ConnectorContext>) -> Result<(), StoreError> {
    let (session, me) = (context.ownership.session(), context.ownership.me());
    let term = session.term();
    if session.is_exclusive() || !term.is_valid() {
        return Ok(());
    }
    let looking = context.clone();
    let programs =
        tokio::task::spawn_blocking(move || Programs::of(&looking.registry, term.generation())).await;
    // The runtime ends.
    let Ok(programs) = programs else { return Ok(()) };
    let is_written = context.catalog.read().node_programs().said(me) == Some(&programs);
    if !is_written {
        // Also over what an earlier process has written that stood still for a while.
        context.catalog.put(&Programs::key(me), programs.encode()?, Expect::Any).await?;
    }
    Ok(())
}

/// Does so again whenever something has changed, until `closed`.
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
                tracing::debug!(%error, "what this node can run is not written, trying again");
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
    /// Why no node can run a program now, and what an operator does about that; `None` if one can.
    pub fn unavailable_reason(&self, kind: ConnectorKind, target: &str) -> Option<String> {
        let error = self.registry.program(kind, target).err()?;
        if self.ownership.session().is_exclusive() {
            return Some(error.to_string());
        }
        // One that runs it may just not be heard of.
        let nodes = self.ownership.present();
        if !self.catalog.read().node_programs().with(kind, target, &nodes).is_empty() {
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
