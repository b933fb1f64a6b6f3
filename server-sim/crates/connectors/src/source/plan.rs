//! What a run reads: the streams that the source offers, as far as the settings want them, and from where.
//!
//! The start of a connector costs seconds of processor time, so a source is asked for its streams only if its program or
//! configuration has changed, if the last run has not completed or has skipped a stream, or once a day. A stream or a field that is new in the source
//! is noticed then.

use super::checkpoint::{Checkpoint, DiscoveredStreams};
use super::cursors;
use super::reading::configure;
use crate::airbyte::{self, Catalog, ConfiguredCatalog, States, StreamName, SyncMode};
use crate::run::{Failure, Run};
use bytes::Bytes;
use hstream_store::now_ms;
use std::time::Duration;
use tokio::time::sleep;
use xxhash_rust::xxh3::Xxh3Default;

/// How long a source may still answer when the run is told to stop.
const STOP_GRACE: Duration = Duration::from_secs(15);

/// The plan of one run.
#[derive(Debug)]
pub(super) struct Plan {
    /// The connector's own configuration; the source may have replaced the one that the run was given.
    pub config: Bytes,
    pub catalog: ConfiguredCatalog,
    /// Where the source goes on.
    pub states: States,
    pub runs: Checkpoint,
}

impl Plan {
    /// Finds out what there is to read, and notes that a run has begun.
    pub async fn make(run: &Run) -> Result<Plan, Failure> {
        let mut runs = Checkpoint::load(&run.saved).await?;
        let (config, offered) = offered(run, runs.completed).await?;
        // A stream that was there before may come back.
        let wrong = |why| Failure { why, final_: runs.names.is_empty() };
        let catalog = offered.select(&run.settings.streams, u64::from(run.number));
        let mut catalog = catalog.map_err(wrong)?;
        let cursors = cursors::set(&mut catalog, &run.settings.cursor).map_err(wrong)?;
        let stored = run.saved.list(States::PREFIX).await?;
        let mut states = States::restore(stored.into_iter().map(|(_, state)| state));
        // A state says nothing about another cursor.
        let moved = catalog.streams.iter().map(|stream| &stream.stream.name).filter(|name| {
            let name = name.to_string();
            runs.cursors.get(&name) != cursors.get(&name)
        });
        let changes = moved.flat_map(|stream| states.forget(stream)).collect::<Vec<_>>();
        if !changes.is_empty() {
            run.saved.put(changes).await?;
        }
        runs.cursors = cursors;
        let new_generation = runs.completed || runs.generation == 0;
        if new_generation {
            // The last state of such a stream says that all of it was read. It only helps a run that follows a failed one.
            let changes = whole(&catalog).flat_map(|stream| states.forget(stream)).collect::<Vec<_>>();
            if !changes.is_empty() {
                run.saved.put(changes).await?;
            }
            runs.generation += 1;
        }
        for stream in &mut catalog.streams {
            if stream.sync_mode == SyncMode::FullRefresh {
                stream.generation_id = runs.generation;
            }
            if !run.settings.primary_key.is_empty() {
                stream.stream.primary_key =
                    run.settings.primary_key.iter().map(|name| vec![name.clone()]).collect();
            }
        }
        runs.completed = false;
        runs.names = runs.names.under(&run.settings.prefix);
        for stream in &catalog.streams {
            runs.names.name(&stream.stream.name);
        }
        run.saved.put(vec![runs.change()]).await?;
        Ok(Plan { config, catalog, states, runs })
    }
}

/// Streams that are read as a whole in each run.
fn whole(catalog: &ConfiguredCatalog) -> impl Iterator<Item = &StreamName> {
    let streams = catalog.streams.iter().filter(|stream| stream.sync_mode == SyncMode::FullRefresh);
    streams.map(|stream| &stream.stream.name)
}

/// What the source offers, and the configuration it has from now on.
async fn offered(run: &Run, completed: bool) -> Result<(Bytes, Catalog), Failure> {
    if completed
        && let Some(catalog) = DiscoveredStreams::load(&run.saved, &asked(run, &run.config), now_ms()).await?
    {
        return Ok((run.config.clone(), catalog));
    }
    let asking = airbyte::discover(&run.launcher, &run.program, &run.folder, &run.log, &run.config);
    let overdue = async {
        run.stop.cancelled().await;
        // The source may have used up a token, and the one that replaces it comes with the answer.
        sleep(STOP_GRACE).await;
    };
    let (answer, config) = tokio::select! {
        answer = asking => answer,
        () = overdue => return Err(Failure::passing("the source was being asked for its streams")),
    };
    if let Some(config) = &config {
        configure(run, config.clone()).await?;
    }
    let catalog = answer?;
    let config = config.unwrap_or_else(|| run.config.clone());
    let offered = DiscoveredStreams { asked: asked(run, &config), at_ms: now_ms(), catalog };
    offered.save(&run.saved).await?;
    Ok((config, offered.catalog))
}

/// Stands for a program with its configuration.
fn asked(run: &Run, config: &[u8]) -> String {
    let mut hash = Xxh3Default::new();
    for part in [run.program.path.as_os_str().as_encoded_bytes(), config] {
        hash.update(part);
        hash.update(&[0]);
    }
    for argument in &run.program.arguments {
        hash.update(argument.as_bytes());
        hash.update(&[0]);
    }
    format!("{:032x}", hash.digest128())
}
