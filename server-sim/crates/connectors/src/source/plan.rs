//! Plans a source's run: selects the streams and their start states.
//!
//! Starting a program costs seconds of CPU time, so the catalog is cached. `discover` runs only
//! once a day, after a change of program or configuration, or after a run that did not complete or
//! skipped a stream. New streams and fields are noticed then.

use super::checkpoint::{Checkpoint, DiscoveredStreams, fingerprint, load_states};
use super::cursors;
use super::name::Names;
use super::reading::configure;
use super::target::key_paths;
use crate::airbyte::{self, Catalog, ConfiguredCatalog, States, StreamName, SyncMode};
use crate::run::{Failure, Run};
use bytes::Bytes;
use hstream_store::now_ms;
use std::time::Duration;
use tokio::time::sleep;

/// Time that `discover` may still take after a stop request.
const STOP_GRACE: Duration = Duration::from_secs(15);

/// The plan of one run.
#[derive(Debug)]
pub(super) struct Plan {
    /// The program's configuration, which `discover` may have updated.
    pub config: Bytes,
    pub catalog: ConfiguredCatalog,
    /// The states from which the source resumes.
    pub states: States,
    pub runs: Checkpoint,
}

impl Plan {
    /// Builds the plan and records the start of the run.
    pub async fn make(run: &Run) -> Result<Plan, Failure> {
        let mut runs = Checkpoint::load(&run.saved).await?;
        let (config, offered) = offered(run, runs.completed).await?;
        // After the first run the error is transient, because a missing stream may come back.
        let wrong = |why| Failure { why, final_: runs.names.is_empty() };
        let catalog = offered.select(&run.settings.streams, u64::from(run.number));
        let mut catalog = catalog.map_err(wrong)?;
        let cursors = cursors::set(&mut catalog, &run.settings.cursor).map_err(wrong)?;
        let exact = run.settings.stream.as_ref().map(|target| Names::exactly(&catalog, target));
        let exact = exact.transpose().map_err(Failure::lasting)?;
        let mut states = load_states(&run.saved).await?;
        // A state is invalid once the cursor field has changed.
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
            // The last state of a full-refresh stream says that all of it was read. It is useful
            // only after a failed run.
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
            stream.stream.primary_key = key_paths(&run.settings, &stream.stream.primary_key);
        }
        runs.completed = false;
        runs.names = exact.unwrap_or_else(|| runs.names.under(&run.settings.prefix));
        for stream in &catalog.streams {
            runs.names.name(&stream.stream.name);
        }
        run.saved.put(vec![runs.change()]).await?;
        Ok(Plan { config, catalog, states, runs })
    }
}

/// Returns the full-refresh streams.
fn whole(catalog: &ConfiguredCatalog) -> impl Iterator<Item = &StreamName> {
    let streams = catalog.streams.iter().filter(|stream| stream.sync_mode == SyncMode::FullRefresh);
    streams.map(|stream| &stream.stream.name)
}

/// Returns the current configuration and the catalog, from the cache or from `discover`.
async fn offered(run: &Run, completed: bool) -> Result<(Bytes, Catalog), Failure> {
    if completed
        && let Some(catalog) =
            DiscoveredStreams::load(&run.saved, &fingerprint(&run.program, &run.config), now_ms()).await?
    {
        return Ok((run.config.clone(), catalog));
    }
    let asking = airbyte::discover(&run.launcher, &run.program, &run.folder, &run.log, &run.config);
    let overdue = async {
        run.stop.cancelled().await;
        // Wait for the answer, which may carry the replacement for a single-use token.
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
    let offered = DiscoveredStreams { asked: fingerprint(&run.program, &config), at_ms: now_ms(), catalog };
    offered.save(&run.saved).await?;
    Ok((config, offered.catalog))
}
