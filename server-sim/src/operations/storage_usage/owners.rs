//! Assigns each stream of the catalog, including the hidden and the deleted ones, to an owner.

use crate::io::ConnectorInfo;
use crate::node_state::access::Access;
use crate::node_state::resources::Resources;
use crate::stream::holds::{ReaderId, ReaderKind};
use crate::stream::{Stream, StreamId};
use crate::subscription::AllQueueSettings;
use hstream_connectors::view_feed::sink_name;
use std::collections::HashMap;
use std::sync::Arc;

/// The owner of the logs of all push queries, whose own names mean nothing to users.
const PUSH_QUERIES: &str = "(push queries)";

/// The object that users manage in order to change the size of a log.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Owner {
    pub kind: &'static str,
    pub name: String,
}

impl Owner {
    fn of(reader: ReaderId) -> Owner {
        Owner { kind: reader.kind.as_str(), name: reader.name }
    }
}

/// The purpose of a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LogRole {
    Records,
    DeletedRecords,
    DeadLetters,
    Redriven,
    Keys,
    Journal,
    ChangeLog,
    CommitLog,
    Results,
}

impl LogRole {
    pub(super) fn name(self) -> &'static str {
        match self {
            LogRole::Records => "records",
            LogRole::DeletedRecords => "deleted_records",
            LogRole::DeadLetters => "dead_letters",
            LogRole::Redriven => "redriven",
            LogRole::Keys => "keys",
            LogRole::Journal => "journal",
            LogRole::ChangeLog => "change_log",
            LogRole::CommitLog => "commit_log",
            LogRole::Results => "results",
        }
    }
}

/// A stream or a hidden log with its owner.
#[derive(Debug, Clone)]
pub(crate) struct OwnedLog {
    pub owner: Owner,
    pub role: LogRole,
    pub stream: Arc<Stream>,
}

/// The logs by id. If several objects use a stream, the first claim counts.
struct Claims {
    unclaimed: HashMap<StreamId, Arc<Stream>>,
    /// The ids of the live streams.
    ids: HashMap<String, StreamId>,
    claimed: HashMap<StreamId, OwnedLog>,
}

impl Claims {
    fn claim(&mut self, id: StreamId, owner: &Owner, role: LogRole) {
        if let Some(stream) = self.unclaimed.remove(&id) {
            let role = if stream.archived { LogRole::DeletedRecords } else { role };
            self.claimed.insert(id, OwnedLog { owner: owner.clone(), role, stream });
        }
    }

    fn claim_named(&mut self, name: &str, owner: &Owner, role: LogRole) {
        if let Some(id) = self.ids.get(name) {
            self.claim(*id, owner, role);
        }
    }
}

/// Lists the logs that the caller may see. A hidden log is visible with its owner.
pub(super) fn visible_logs(
    node: &Access,
    queues: Option<&AllQueueSettings>,
    connectors: &[ConnectorInfo],
) -> Vec<OwnedLog> {
    let Resources { streams, .. } = node.as_server();
    let mut named = node.visible_streams("");
    named.extend(streams.archived().into_iter().filter(|stream| node.can_see(&stream.name)));
    let hidden = streams.with_prefix(".");
    let all = || named.iter().chain(&hidden);
    let mut claims = Claims {
        unclaimed: all().map(|stream| (stream.id, stream.clone())).collect(),
        ids: all().filter(|stream| !stream.archived).map(|stream| (stream.name.clone(), stream.id)).collect(),
        claimed: HashMap::new(),
    };
    let mut feeds = HashMap::new();
    for connector in connectors.iter().map(|shown| &shown.definition) {
        let owner = Owner::of(connector.reader_id());
        claims.claim_named(&connector.commit_log_name(), &owner, LogRole::CommitLog);
        let inputs = node.as_server().connectors.input_streams(connector).into_iter();
        let feed = inputs.filter(|stream| sink_name(stream) == Some(connector.name.as_str()));
        feeds.extend(feed.map(|feed| (feed, owner.clone())));
    }
    claim_for_queries(node, &feeds, &mut claims);
    claim_for_subscriptions(node, queues, &hidden, &mut claims);
    for stream in &named {
        claims.claim(stream.id, &Owner { kind: "stream", name: stream.name.clone() }, LogRole::Records);
        if let Some(owner) = claims.claimed.get(&stream.id).map(|log| log.owner.clone()) {
            claims.claim_named(&stream.key_log_name(), &owner, LogRole::Keys);
        }
    }
    claims.claimed.into_values().collect()
}

/// `feeds` has the sink for which a query exports a view.
fn claim_for_queries(node: &Access, feeds: &HashMap<String, Owner>, claims: &mut Claims) {
    let queries = Vec::from_iter(node.as_server().queries.context().catalog.read().definitions().cloned());
    for query in queries.iter().filter(|query| query.check_see(node.caller()).is_ok()) {
        let owner = match feeds.get(&query.id) {
            Some(sink) => sink.clone(),
            None if query.is_push() => {
                Owner { kind: ReaderKind::Query.as_str(), name: PUSH_QUERIES.to_owned() }
            }
            None => Owner::of(query.reader_id()),
        };
        claims.claim(query.journal, &owner, LogRole::Journal);
        if let Some(log) = &query.change_log {
            claims.claim(log.stream, &owner, LogRole::ChangeLog);
        }
        if let Some(own) = query.own_stream() {
            claims.claim(own.stream, &owner, LogRole::Records);
        }
        // Other result streams outlive their queries.
        if query.is_push() || feeds.contains_key(&query.id) {
            claims.claim(query.result.stream, &owner, LogRole::Results);
        }
    }
}

fn claim_for_subscriptions(
    node: &Access,
    queues: Option<&AllQueueSettings>,
    hidden: &[Arc<Stream>],
    claims: &mut Claims,
) {
    let by_shard: HashMap<_, _> =
        hidden.iter().filter_map(|stream| Some((stream.shards.first()?.id, stream.id))).collect();
    for subscription in node.visible_subscriptions("") {
        let mut owner = Owner::of(subscription.reader_id());
        if queues.is_some_and(|queues| queues.of(&subscription).job_queue) {
            owner.kind = "queue";
            claims.claim(subscription.stream, &owner, LogRole::Records);
            if let Some(dead_letters) = &subscription.policy.dead_letter {
                claims.claim_named(&dead_letters.name, &owner, LogRole::DeadLetters);
            }
        } else if let Some(dead_letters) =
            subscription.policy.dead_letter.as_ref().filter(|_| queues.is_none())
        {
            // The store has not said whether it is a queue.
            claims.claim_named(&dead_letters.name, &owner, LogRole::DeadLetters);
        }
        for redrive in subscription.start.keys().filter_map(|shard| by_shard.get(shard)) {
            claims.claim(*redrive, &owner, LogRole::Redriven);
        }
    }
}
