//! Keeps the leadership away from damaged peers, because other peers copy from the leader.
//!
//! NATS may elect a damaged peer at any time. The scrub's result names the known ones. For damage since the last pass,
//! the messages of the replicas are counted whenever the leader changes, or a peer leaves or returns.

use super::pass::streams;
use super::record::State;
use crate::inventory::metadata_stream;
use crate::log::engine::Engine;
use futures::StreamExt as _;
use futures::future::join_all;
use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

/// Maximum interval between two looks at the leaders.
const MAX_INTERVAL: Duration = Duration::from_secs(2);
/// While nothing changes, most looks cover only the metadata, where a peer that leaves shows too. One look in this
/// many covers all streams.
const FULL_LOOK_PERIOD: u32 = 5;
/// Maximum number of announced elections that one look covers.
const MAX_ELECTIONS_AT_ONCE: usize = 1024;
/// NATS announces each election here. The interval covers lost announcements, and a user who may not subscribe.
const ELECTIONS: &str = "$JS.EVENT.ADVISORY.STREAM.LEADER_ELECTED.*";
/// A count can miss a small loss while messages arrive, so it is repeated this often, and as long as a peer is missing.
const MIN_COUNTS: u32 = 3;
/// The delay between these counts doubles up to this limit.
const MAX_COUNT_DELAY: Duration = Duration::from_secs(60);

/// The counts of a stream's messages.
#[derive(Debug, Clone, Default)]
struct Count {
    /// The leader and the missing peers at the last count.
    members: Option<(String, Vec<String>)>,
    /// The number of counts with these members that have found nothing.
    sound_counts: u32,
    /// When the next count with these members is due, if there is one.
    due: Option<Instant>,
    /// The last leader that had fewer messages than its followers.
    shorter: Option<String>,
}

impl Count {
    fn record_sound(&mut self, has_missing_peer: bool) {
        let delay = MAX_INTERVAL.saturating_mul(2_u32.saturating_pow(self.sound_counts)).min(MAX_COUNT_DELAY);
        self.sound_counts = self.sound_counts.saturating_add(1);
        let is_repeated = has_missing_peer || self.sound_counts < MIN_COUNTS;
        self.due = is_repeated.then(|| Instant::now() + delay);
    }
}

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

    /// Whether no count is due, and the metadata has the members of its last count.
    async fn is_quiet(&self, counts: &HashMap<String, Count>) -> bool {
        if counts.values().any(|count| count.due.is_some()) {
            return false;
        }
        let stream = metadata_stream(&self.settings.namespace);
        let Some((leader, missing)) = counts.get(&stream).and_then(|count| count.members.as_ref()) else {
            return false;
        };
        let Ok(status) = self.replica_set(&stream).status_once().await else { return false };
        status.leader.as_ref() == Some(leader) && status.missing == *missing
    }

    /// Counts the messages of a stream if its members have changed. A failed count is repeated at the next look.
    async fn count_after_change(&self, stream: &str, count: &mut Count) {
        let mut replicas = self.replica_set(stream);
        replicas.is_suspect = Arc::clone(&self.scrub.is_suspect);
        let Ok(status) = replicas.status_once().await else { return };
        let Some(leader) = status.leader.clone() else { return };
        let members = Some((leader, status.missing.clone()));
        if count.members != members {
            count.members = members;
            count.sound_counts = 0;
            count.due = Some(Instant::now());
        }
        if status.is_being_placed || count.due.is_none_or(|due| due > Instant::now()) {
            return;
        }
        match replicas.replace_shorter_leader(&status, count.shorter == status.leader).await {
            Ok(true) => count.shorter = status.leader,
            Ok(false) => {
                count.record_sound(!status.missing.is_empty());
                count.shorter.take_if(|shorter| Some(&*shorter) == status.leader.as_ref());
            }
            Err(error) => tracing::debug!(stream, %error, "cannot count the messages of the replicas"),
        }
    }
}

/// Watches the leaders until the engine is dropped.
pub(in crate::log) async fn watch_leaders(engine: Weak<Engine>, interval: Duration, end: CancellationToken) {
    let replicated = engine.upgrade().filter(|engine| engine.settings.replicas > 1);
    let jetstream = replicated.map(|engine| engine.jetstream.clone());
    let mut counts: HashMap<String, Count> = HashMap::new();
    let watching = async {
        let Some(jetstream) = jetstream else { return };
        let Ok(elections) = jetstream.client().subscribe(ELECTIONS).await else { return };
        let mut elections = elections.ready_chunks(MAX_ELECTIONS_AT_ONCE);
        let mut brief_looks = 0;
        loop {
            let has_election = match timeout(interval.min(MAX_INTERVAL), elections.next()).await {
                Ok(None) => return,
                Ok(Some(_)) => true,
                Err(_) => false,
            };
            // Slow servers first create the consumers that reads and appends are waiting for.
            jetstream.consumers.pacer.sleep_until(Instant::now()).await;
            let Some(engine) = engine.upgrade() else { return };
            let (state, _) = engine.scrub.current();
            engine.depose_damaged_leaders(&state).await;
            brief_looks += 1;
            if !has_election && brief_looks < FULL_LOOK_PERIOD && engine.is_quiet(&counts).await {
                continue;
            }
            brief_looks = 0;
            // The scrub's result is exact, and a damaged replica can have more messages than a sound one.
            let results = state.results();
            let has_result =
                |stream: &str| results.get(stream).is_some_and(|result| result.has_differences());
            for (stream, _) in streams(&engine) {
                counts.entry(stream).or_default();
            }
            let due = counts.iter_mut().filter(|(stream, _)| !has_result(stream));
            join_all(due.map(|(stream, count)| engine.count_after_change(stream, count))).await;
        }
    };
    end.run_until_cancelled(watching).await;
}
