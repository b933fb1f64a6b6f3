//! Runs a sink, which delivers streams to the `write` command of an Airbyte destination.
//!
//! Each stream has its own process, which receives records and periodic states. The destination
//! echoes a state to confirm all records before it. Offsets advance only on these echoes, so
//! delivery is at least once.
//!
//! | module | job |
//! | --- | --- |
//! | `delivery` | delivers one stream: infers its schema and restarts its process |
//! | `mirror` | delivers all tables of a capture source to one process |
//! | `reader`, `time_order` | read a stream within a memory budget; merge its shards |
//! | `bounds` | finds the places at which a database may commit |
//! | `reports`, `copy` | parse a destination's reports; track whether its table is complete |
//! | `stream_context` | the state and status reports of one stream |
//! | `session` | runs one process from start to exit |
//! | `stream_selection` | validates the configured streams |
//! | `rejected` | reports records that the destination rejects |
//! | `feed`, `state_acks` | write the input; read the output |
//! | `pending_states` | tracks unconfirmed states |
//! | `offsets`, `delivered`, `positions` | store confirmed offsets; read them at node start; read them for holds |
//! | `lag` | measures the records after the stored offsets |
//! | `batch_cursor` | iterates over the records of a batch |
//! | `payload`, `lines` | read stored records; encode the input messages |
//! | `schema`, `columns`, `json_fields` | the declared schema; type inference; JSON iteration |
//! | `declared` | the columns that SQL declares |
//! | `change_records` | the wrapped records and truncations of database sources |
//! | `catalog`, `ordered` | the catalogs for `write` and `check`; the order of their columns |
//! | `generations`, `replacement` | reset a stream; replace the rows of a view's table |
//! | `key_types` | detects keys of a view that a table cannot tell apart |
//! | `limits`, `schema_throttle` | schedule states, restarts and schema changes |
//! | `stall_timer` | detects a stalled destination |
//! | `waits` | describes why a sink is idle |

mod batch_cursor;
mod bounds;
mod catalog;
mod change_records;
mod columns;
mod copy;
mod declared;
mod delivered;
mod delivery;
mod feed;
mod generations;
mod json_fields;
mod key_types;
mod lag;
mod limits;
mod lines;
mod mirror;
mod offsets;
mod ordered;
mod payload;
mod pending_states;
mod positions;
mod reader;
mod rejected;
mod replacement;
mod reports;
mod schema;
mod schema_throttle;
mod session;
mod stall_timer;
mod state_acks;
mod stream_context;
mod stream_selection;
#[cfg(test)]
mod tests;
mod time_order;
mod waits;

pub(crate) use catalog::check_catalog;
pub use delivered::delivered;
pub(crate) use generations::{gap_warning, mark_restored, request_reset};
pub(crate) use key_types::key_warning;
pub use lag::SinkLag;
pub(crate) use lag::lags;
pub use offsets::begin;
pub(crate) use positions::stored_positions;
pub use stream_selection::{MAX_STREAMS, objection};

use super::run::{End, Failure, Run};
use super::source_schemas::SourceSchemas;
use futures::future::join_all;
use std::sync::Arc;
use stream_context::{SinkContext, StreamContext};
use tokio::task::JoinSet;

/// Delivers the connector's streams until the run is stopped. Restarts a process when it reaches
/// its rotation limit.
///
/// # Errors
/// One of the streams cannot continue. The others are stopped gracefully, and confirmed offsets are
/// kept.
pub async fn run(run: Run) -> Result<End, Failure> {
    run_with_sources(run, None).await
}

/// Like [`run`], but new columns get the date and time types that a stream's source declares.
pub(crate) async fn run_with_sources(run: Run, sources: Option<SourceSchemas>) -> Result<End, Failure> {
    if let Some(sources) = sources.as_ref().filter(|_| run.settings.source.is_some()) {
        return mirror::run(&run, sources).await;
    }
    let run = Arc::new(run);
    let names = &run.settings.streams;
    if names.len() > MAX_STREAMS {
        return Err(Failure::lasting(stream_selection::too_many()));
    }
    let fencing = run.take_over().await?;
    begin(&run.saved, &*run.records, &run.streams, &run.settings).await?;
    let stop = run.stop.child_token();
    let shared = SinkContext::new(&run, fencing, sources);
    let mut opening = Vec::new();
    for (position, name) in names.iter().enumerate() {
        let folder = run.folder.part(&format!("stream-{position}")).await;
        let folder = folder.map_err(|error| {
            Failure::passing(format!("cannot create the directory of the connector: {error}"))
        })?;
        opening.push(StreamContext::open(run.clone(), name, stop.clone(), folder, shared.clone()));
    }
    let opened = join_all(opening).await.into_iter().collect::<Result<Vec<_>, _>>()?;
    run.progress.set_tables(opened.iter().filter_map(StreamContext::table_health).collect());
    let mut log = run.records.clone();
    if let Some(sources) = opened.first().and_then(StreamContext::sources) {
        let from = positions::positions_after(
            opened.iter().map(|one| one.confirmed.pending_states().offsets().clone()),
        );
        log = run.streams.count_reads(&sources.context.reader(&sources.definition), &from, log).await;
    }
    let mut streams = JoinSet::new();
    for stream in opened {
        let log = log.clone();
        streams.spawn(async move { stream.deliver(&log).await });
    }
    let mut end = Ok(End::Stopped);
    while let Some(ended) = streams.join_next().await {
        let ended = ended
            .unwrap_or_else(|error| Err(Failure::passing(format!("the run ended unexpectedly: {error}"))));
        if let Err(failure) = ended {
            stop.cancel();
            end = end.and(Err(failure));
        }
    }
    end
}
