//! The background work that refreshes the readers of migrated tables, and creates the tables that sources gain or
//! that an interrupted `CREATE TABLES` has left.
//!
//! Each round compares stored states, so it also completes the work of an earlier owner.

use super::create::{add, current_links, has_table};
use super::table_set::TableSet;
use crate::auth::Principal;
use crate::cluster::ownership::Kind;
use crate::error::{Class, Code, Result, ServerError};
use crate::node_state::access::Access;
use crate::node_state::context::NodeContext;
use crate::query::Definition;
use crate::routing::placement::without_redirect;
use crate::statement::cascade::RunStep;
use crate::statement::view_sinks::ViewSink;
use crate::store::{Expect, MetaMirror, Versioned, background};
use hstream_query::engine::quoted_name;
use hstream_records::commit_log::SourceLog;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Interval between rounds.
const INTERVAL: Duration = Duration::from_millis(500);
/// Delay before work whose inputs have not changed is examined again.
const RETRY_DELAY: Duration = Duration::from_secs(30);

/// The time at which each piece of work was last examined, by a text that describes its inputs.
#[derive(Default)]
struct Examined(BTreeMap<String, Instant>);

impl Examined {
    /// Runs `work` unless it has recently run for these inputs. Only a temporary failure is retried in the next round.
    async fn run(&mut self, inputs: String, work: impl Future<Output = Result<()>>) -> Result<()> {
        if self.0.contains_key(&inputs) {
            return Ok(());
        }
        let outcome = work.await;
        if outcome.as_ref().is_err_and(|error| error.code() == Code::Unavailable) {
            return Ok(());
        }
        self.0.insert(inputs, Instant::now());
        outcome
    }
}

/// Starts the work. It ends when the node stops.
pub(in crate::statement) fn follow_sources(node: &Arc<NodeContext>, run_step: RunStep) {
    let context = node.as_server().queries.context();
    let meta = context.meta.clone();
    let stop = node.stop.clone();
    let node = Arc::downgrade(node);
    background::spawn(async move {
        let work = async {
            loop {
                match MetaMirror::open(meta.clone(), &[TableSet::PREFIX], BTreeMap::new()).await {
                    Ok(sets) => return run_rounds(&node, &sets, run_step).await,
                    Err(error) => {
                        tracing::debug!(%error, "cannot read the statements CREATE TABLES, retrying")
                    }
                }
                sleep(INTERVAL).await;
            }
        };
        stop.run_until_cancelled(work).await;
    });
}

async fn run_rounds(
    node: &Weak<NodeContext>,
    sets: &MetaMirror<BTreeMap<String, Versioned>>,
    run_step: RunStep,
) {
    let mut examined = Examined::default();
    while let Some(node) = node.upgrade() {
        examined.0.retain(|_, at| at.elapsed() < RETRY_DELAY);
        let server = node.for_caller(Principal::anonymous());
        for (reader, inputs) in node.as_server().queries.migrated_readers() {
            if let Err(error) = examined.run(inputs, refresh(&server, &reader, run_step)).await {
                tracing::warn!(query = reader.id, %error, "a reader cannot follow the migration of its table");
            }
        }
        let sets = Vec::from_iter(sets.read().values().cloned());
        for Versioned { value, version } in sets {
            let set = serde_json::from_slice::<TableSet>(&value).ok().filter(|set| !set.is_attended());
            let Some(set) = set.filter(|set| node.ownership.is_here(Kind::Connector, &set.connector)) else {
                continue;
            };
            let streams = declared_streams(&node, &set);
            let is_used = set.tables.values().any(|name| has_table(&server, name));
            let has_all = streams.iter().all(|(id, _)| set.tables.contains_key(id));
            if is_used && !streams.is_empty() && has_all && set.failures.is_empty() {
                continue;
            }
            let inputs = format!("{} {version} {is_used} {streams:?}", set.key());
            if let Err(error) = examined.run(inputs, complete(&node, &set, version, &streams, run_step)).await
            {
                tracing::warn!(connector = set.connector, %error, "cannot create the SQL table for a new table of a source");
            }
        }
        drop((node, server));
        sleep(INTERVAL).await;
    }
}

/// The id and the newest schema version of each stream of a set's source.
fn declared_streams(node: &NodeContext, set: &TableSet) -> Vec<(u64, u32)> {
    let catalog = node.as_server().queries.context().catalog.read();
    let links = catalog.links().filter(|link| link.log == set.log);
    links.filter_map(|link| Some((link.stream_id, link.latest()?.version))).collect()
}

/// Computes a view again, or resets a sink that has agreed to repeat its export. Both keep the rights of their owner.
async fn refresh(server: &Access, reader: &Definition, run_step: RunStep) -> Result<()> {
    if !server.as_server().queries.awaits_refresh(reader) {
        return Ok(());
    } else if reader.is_view {
        return run_step(server, format!("REFRESH QUERY {};", quoted_name(&reader.id))).await.map(drop);
    }
    let [(view, _)] = reader.named_sources()[..] else { return Ok(()) };
    let sinks = ViewSink::of(server, &[view]).await?;
    let Some(sink) = sinks.iter().find(|sink| sink.feed == reader.id && sink.keeps_position) else {
        return Ok(());
    };
    // Another key needs a change of the destination's table, which is for its operator to decide.
    let key = server.as_server().queries.feed_key(server.caller(), view).await?;
    if key.is_some_and(|key| key.iter().all(|column| sink.key.contains(column))) {
        sink.refresh(server, None).await?;
    }
    Ok(())
}

/// Returns the access of the token that creates the tables of a set.
fn maker(node: &Arc<NodeContext>, set: &TableSet) -> Result<Access> {
    let Some(name) = &set.maker else { return Ok(node.for_caller(Principal::anonymous())) };
    let rights = node.as_server().queries.context().tokens.rights_of(name).ok_or_else(|| {
        let text = format!("this node has no token {name}; repeat CREATE TABLES with another");
        ServerError::new(Class::PermissionDenied, text)
    })?;
    Ok(node.for_caller(Principal::new(name, rights)))
}

/// Creates the tables that a set lacks, and stores the failures. It removes a set whose connector or whose tables were
/// all dropped.
async fn complete(
    node: &Arc<NodeContext>,
    stored: &TableSet,
    version: u64,
    streams: &[(u64, u32)],
    run_step: RunStep,
) -> Result<()> {
    let server = node.for_caller(Principal::anonymous());
    let context = node.as_server().queries.context();
    context.catalog.catch_up().await?;
    let is_abandoned =
        !stored.tables.is_empty() && !stored.tables.values().any(|name| has_table(&server, name));
    if is_abandoned
        || SourceLog::find(&*context.meta, &stored.connector).await?.is_none_or(|now| now.log != stored.log)
    {
        return Ok(context.meta.delete(&stored.key(), Expect::Version(version)).await?);
    }
    let links = current_links(&server, stored.log, streams.iter().map(|(id, _)| *id).collect()).await?;
    let mut set = stored.clone();
    let mut outcome = Ok(());
    set.failures.clear();
    for link in &links {
        if set.tables.contains_key(&link.stream_id) {
            continue;
        }
        let name = set.name(link, &links);
        let added = async { add(&maker(node, stored)?, &mut set, &name, link, run_step).await.map(drop) };
        let Err(error) = added.await.map_err(without_redirect) else { continue };
        let warning = if error.code() == Code::Unavailable {
            stored.failures.get(&link.stream_id).cloned()
        } else if node.as_server().queries.has_table_over(link.stream_id) {
            // The user has created it under another name.
            None
        } else {
            Some(format!("no SQL table was created for {}: {}", link.table(), error.detail()))
        };
        set.failures.extend(warning.map(|text| (link.stream_id, text)));
        outcome = outcome.and(Err(error));
    }
    if set != *stored {
        set.store(&*context.meta, Expect::Version(version)).await?;
    }
    outcome
}
