//! Finishes the cascades whose statement was cancelled, has lost its node, or has met a temporary failure.

use super::intention::{Intention, is_temporary};
use super::steps;
use crate::auth::Principal;
use crate::cluster::NodeId;
use crate::error::{Class, Result, ServerError};
use crate::node_state::access::Access;
use crate::node_state::context::NodeContext;
use crate::operations::query::queries;
use crate::query::Cascade;
use crate::routing::peer::Peer;
use crate::statement::cascade::RunStep;
use crate::store::{Expect, background, now_ms};
use crate::task::backoff_delay;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const INTERVAL: Duration = Duration::from_millis(500);
/// A node gives a cascade up after this many temporary failures, because each attempt can interrupt a reader.
const MAX_ATTEMPTS: u32 = 30;
const MAX_RETRY_DELAY: Duration = Duration::from_secs(60);
/// A statement that has not changed its view by then never will. It exceeds the timeouts for filling a journal.
const EXPIRES_AFTER_MS: u64 = 900_000;

/// Starts the work. It ends when the node stops.
pub(in crate::statement) fn finish_interrupted(node: &Arc<NodeContext>, run_step: RunStep) {
    let stop = node.stop.clone();
    let node = Arc::downgrade(node);
    let rounds = async move {
        // The number of failures of each cascade, and the time of its next attempt.
        let mut retries = BTreeMap::<String, (u32, Instant)>::new();
        loop {
            sleep(INTERVAL).await;
            let Some(node) = node.upgrade() else { return };
            let stored = node.as_server().queries.context().catalog.read().cascades.clone();
            retries.retain(|key, _| stored.contains_key(key));
            for (key, (cascade, version)) in stored {
                let server = node.for_caller(Principal::anonymous());
                let (failures, next) = retries.entry(key.clone()).or_insert((0, Instant::now()));
                if *next > Instant::now() || !is_due(&server, &key, &cascade) {
                    continue;
                }
                let Ok(intention) = Intention::write(&server, key, &cascade, Expect::Version(version)).await
                else {
                    continue;
                };
                match finish(&node, &cascade, run_step).await {
                    Err(error) if is_temporary(&error) && *failures < MAX_ATTEMPTS => {
                        *failures += 1;
                        *next = Instant::now() + backoff_delay(*failures, MAX_RETRY_DELAY, rand::random());
                        continue;
                    }
                    Err(error) => {
                        tracing::warn!(view = cascade.view, %error, "cannot finish an interrupted cascade")
                    }
                    Ok(warnings) => {
                        tracing::info!(view = cascade.view, ?warnings, "an interrupted cascade has ended")
                    }
                }
                intention.end().await;
            }
        }
    };
    background::spawn(async move {
        stop.run_until_cancelled(rounds).await;
    });
}

/// Whether no statement runs a cascade, and this node can finish or remove it.
fn is_due(server: &Access, key: &str, cascade: &Cascade) -> bool {
    let is_running = match NodeId(cascade.node) {
        node if node == server.me() => server.statements.cascades.lock().contains(key),
        node => Peer::find(server, node, "runs the cascade").is_some(),
    };
    let is_ready =
        queries(server).is_ok_and(|all| !cascade.queries.iter().any(|(id, _)| all.awaits_pause(id)));
    let is_expired = now_ms().saturating_sub(cascade.created_ms) >= EXPIRES_AFTER_MS;
    !is_running && is_ready && (has_begun(server, cascade) || is_expired)
}

fn has_begun(node: &NodeContext, cascade: &Cascade) -> bool {
    let catalog = node.as_server().queries.context().catalog.read();
    catalog
        .view(&cascade.view)
        .is_some_and(|view| view.created_ms == cascade.view_created_ms && cascade.has_begun(view))
}

/// Runs the remaining steps with the current rights of the statement's token.
async fn finish(node: &Arc<NodeContext>, cascade: &Cascade, run_step: RunStep) -> Result<Vec<String>> {
    let context = node.as_server().queries.context();
    context.catalog.catch_up().await?;
    if !has_begun(node, cascade) {
        return Ok(Vec::new());
    }
    let caller = match &cascade.maker {
        None => Principal::anonymous(),
        Some(name) => {
            let missing =
                || ServerError::new(Class::PermissionDenied, format!("this node has no token {name}"));
            Principal::new(name, context.tokens.rights_of(name).ok_or_else(missing)?)
        }
    };
    steps::run(&node.for_caller(caller), cascade, run_step).await
}
