//! A run of a destination: from streams into the `write` of an Airbyte destination.
//!
//! Each stream has a process of its own. It gets the records as lines, and states between them; a state that it gives back
//! confirms all records before it. Offsets follow these echoes only, so a record is sent again until it was confirmed.
//!
//! | file | what |
//! | --- | --- |
//! | `delivery` | one stream: waits for records, learns their schema, lets one process follow the other |
//! | `stream_context` | what these processes share, and what is told of the stream |
//! | `session` | one process, from its start to its end |
//! | `stream_selection` | the streams that the settings name |
//! | `rejected` | records that the destination does not take |
//! | `feed`, `state_acks` | what goes in; what comes out |
//! | `pending_states` | the states that were sent, and how far their echoes confirm them |
//! | `offsets`, `delivered` | the same in the metadata store; that of all sinks when a node starts |
//! | `batch_cursor` | a batch whose records go out one after the other |
//! | `lines` | the lines that the destination gets |
//! | `schema`, `columns`, `json_fields` | what the destination is told about records; what they have; their text |
//! | `limits`, `schema_throttle`, `stall_timer` | when states, new processes and new schemas are due; when a destination has stalled |
//! | `waits` | what is told of a sink that sends nothing |

mod batch_cursor;
mod columns;
mod delivered;
mod delivery;
mod feed;
mod json_fields;
mod limits;
mod lines;
mod offsets;
mod pending_states;
mod rejected;
mod schema;
mod schema_throttle;
mod session;
mod stall_timer;
mod state_acks;
mod stream_context;
mod stream_selection;
#[cfg(test)]
mod tests;
mod waits;

pub use delivered::delivered;
pub use offsets::begin;
pub use stream_selection::{MAX_STREAMS, objection};

use super::run::{End, Failure, Run};
use std::sync::Arc;
use stream_context::{SinkContext, StreamContext};
use tokio::task::JoinSet;

#[doc(hidden)]
#[deprecated(note = "renamed to `MAX_STREAMS`")]
pub const MOST_STREAMS: usize = MAX_STREAMS;

/// Delivers the streams of a connector until the run is told to stop. Processes that have had their share are replaced meanwhile.
///
/// # Errors
/// Why one of the streams cannot go on; the others have ended in order then. What was confirmed is kept.
pub async fn run(run: Run) -> Result<End, Failure> {
    let run = Arc::new(run);
    let names = &run.settings.streams;
    if names.len() > MAX_STREAMS {
        return Err(Failure::lasting(stream_selection::too_many()));
    }
    let fencing = run.take_over().await?;
    begin(&run.saved, &*run.records, &run.streams, &run.settings).await?;
    let stop = run.stop.child_token();
    let shared = SinkContext::new(&run, fencing);
    let mut streams = JoinSet::new();
    for (place, name) in names.iter().enumerate() {
        let folder = run.folder.part(&format!("stream-{place}")).await;
        let folder =
            folder.map_err(|error| Failure::passing(format!("the folder of the connector: {error}")))?;
        let (run, name, stop, shared) = (run.clone(), name.clone(), stop.clone(), shared.clone());
        streams.spawn(
            async move { StreamContext::open(run, &name, stop, folder, shared).await?.deliver().await },
        );
    }
    let mut end = Ok(End::Stopped);
    while let Some(ended) = streams.join_next().await {
        let ended =
            ended.unwrap_or_else(|error| Err(Failure::passing(format!("the run has broken off: {error}"))));
        if let Err(failure) = ended {
            stop.cancel();
            end = end.and(Err(failure));
        }
    }
    end
}
