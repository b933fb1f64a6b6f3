//! Keeps the leadership away from damaged peers, because other peers copy from the leader.
//!
//! NATS may elect a damaged peer at any time. The scrub's result names the known ones. For damage since the last pass,
//! the messages of the replicas are counted whenever the leader changes, or a peer leaves or returns.

use super::pass::streams;
use super::record::State;
use crate::log::engine::Engine;
use futures::future::join_all;
use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// Maximum interval between two looks at the leaders.
const MAX_INTERVAL: Duration = Duration::from_secs(2);

/// The leader of a stream and its missing peers.
type Members = (Option<String>, Vec<String>);

impl Engine {
    /// Moves the leadership of each stream away from the peers that the scrub has found to lack its messages.
    pub(super) async fn depose_damaged_leaders(&self, state: &State) {
        for (stream, result) in state.results() {
            if result.lacking.is_empty() {
                continue;
            }
            let replicas = self.replica_set(stream);
            if let Ok(status) = replicas.status_once().await {
                let lacking: Vec<String> = result.lacking.keys().cloned().collect();
                replicas.prefer(&status, &lacking, &result.sound).await;
            }
        }
    }

    /// Counts the messages of a stream, unless its members are the `counted` ones. Returns them after a count.
    async fn count_after_change(&self, stream: &str, counted: Option<&Members>) -> Option<Members> {
        let mut replicas = self.replica_set(stream);
        replicas.is_suspect = Arc::clone(&self.scrub.is_suspect);
        let status = replicas.status_once().await.ok()?;
        let members = (status.leader.clone(), status.missing.clone());
        if status.leader.is_none() || status.is_being_placed || counted == Some(&members) {
            return None;
        }
        replicas.replace_shorter_leader(&status).await.ok().map(|()| members)
    }
}

/// Watches the leaders until the engine is dropped.
pub(in crate::log) async fn watch_leaders(engine: Weak<Engine>, interval: Duration, end: CancellationToken) {
    let mut counted: HashMap<String, Members> = HashMap::new();
    let watching = async {
        loop {
            sleep(interval.min(MAX_INTERVAL)).await;
            let Some(engine) = engine.upgrade().filter(|engine| engine.settings.replicas > 1) else { return };
            let (state, _) = engine.scrub.current();
            engine.depose_damaged_leaders(&state).await;
            // The scrub's result is exact, and a damaged replica can have more messages than a sound one.
            let results = state.results();
            let has_result =
                |stream: &str| results.get(stream).is_some_and(|result| result.has_differences());
            let streams = streams(&engine).into_iter().map(|(stream, _)| stream);
            let streams: Vec<String> = streams.filter(|stream| !has_result(stream)).collect();
            let counts = streams.iter().map(|stream| engine.count_after_change(stream, counted.get(stream)));
            let changed = join_all(counts).await;
            for (stream, members) in streams.into_iter().zip(changed) {
                counted.extend(members.map(|members| (stream, members)));
            }
        }
    };
    end.run_until_cancelled(watching).await;
}
