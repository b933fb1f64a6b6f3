//! Runs a source: appends its records to streams and stores its states.
//!
//! A state is stored only after all records before it are durable. After a crash the source resumes
//! from that state, so delivery is at least once. `capture` skips the repeated changes.
//!
//! | module | job |
//! | --- | --- |
//! | `plan` | selects the streams and their start states |
//! | `cursors` | applies the user's cursor fields |
//! | `checkpoint` | bookkeeping across runs |
//! | `listing`, `positions` | describe the streams to users; find and discard their states |
//! | `name`, `target` | name and open the target streams |
//! | `reading` | processes the source's messages |
//! | `envelopes` | recognises records without parsing their envelopes again |
//! | `confirmations`, `truncation` | return saved states to the source; handle TRUNCATE messages |
//! | `capture` | the positions, table conditions and commit log of a source with transactions |
//! | `context` | reads and writes metadata outside the checkpoints |
//! | `output`, `append` | the streams that a run writes; their appends |
//! | `pending_states`, `saver` | hold states until their records are durable; store them |
//! | `idle_timer` | detects a stalled source |
//! | `outcome` | decides whether a run has completed |
//! | `deletions` | deletes the rows that a full read lacks |

mod append;
mod capture;
mod checkpoint;
mod confirmations;
mod context;
mod cursors;
mod deletions;
mod envelopes;
mod idle_timer;
mod listing;
mod name;
mod outcome;
mod output;
mod pending_states;
mod plan;
mod positions;
mod reading;
mod saver;
mod target;
#[cfg(test)]
mod tests;
mod truncation;

pub(crate) use capture::{check_pattern, has_caught_up, remove_log};
pub(crate) use checkpoint::{declared_key, declared_properties, state_file, target_streams};
pub(crate) use context::SourceContext;
pub(crate) use listing::{cached_catalog, check_selection, list_streams};
pub(crate) use positions::Positions;
pub(crate) use target::open as open_stream;

use super::airbyte::{ConfiguredCatalog, Extension, States};
use super::process::Process;
use super::run::{End, Failure, Run};
use super::task_log::Level;
use capture::{Policy, Recovered};
use checkpoint::{Checkpoint, DiscoveredStreams};
use output::Output;
use plan::Plan;
use reading::Reading;
use std::ffi::OsString;
use std::sync::Arc;
use std::time::Duration;
use target::Targets;
use tokio::time::sleep;

/// Timeout from the end of output to the exit of the process.
const EXIT_TIMEOUT: Duration = Duration::from_secs(60);
/// Time between SIGTERM and SIGKILL.
const SIGTERM_GRACE: Duration = Duration::from_secs(10);
/// Time to store buffered data when a run ends early. The next run reads the rest again.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(15);

/// Runs a source once, until it has exited and its output is durable, or until it is stopped.
///
/// # Errors
/// The source failed, a stream was deleted, a write to a store failed, or another node owns the
/// connector. The stored states cover only durable records, and the program is stopped.
pub async fn run(run: Run) -> Result<End, Failure> {
    run_extended(run, &Extension::default(), None).await
}

/// Like [`run`], with the parts of the extension that the program supports. TRUNCATE and CATALOG messages count only
/// with the extension and `context`.
pub(crate) async fn run_extended(
    mut run: Run,
    extension: &Extension,
    context: Option<SourceContext>,
) -> Result<End, Failure> {
    if extension.confirmations {
        let choice = Policy::of(&run).on_table_error.name().to_owned();
        Arc::make_mut(&mut run.program).environment.insert("HSTREAM_ON_TABLE_ERROR".to_owned(), choice);
    }
    let ended = tokio::select! {
        biased;
        // Dropping the run kills its program.
        () = run.claim.lost().cancelled() => return Err(Failure::lost()),
        ended = run_to_end(&run, extension, context.as_ref()) => ended,
    };
    match ended {
        Err(failure) if run.stop.is_cancelled() => {
            run.log.line(Level::INFO, &format!("while it was stopped: {failure}"));
            Ok(End::Stopped)
        }
        ended => ended,
    }
}

async fn run_to_end(
    run: &Run,
    extension: &Extension,
    context: Option<&SourceContext>,
) -> Result<End, Failure> {
    let confirms = extension.confirmations;
    let fencing = run.take_over().await?;
    let Plan { config, catalog, mut states, mut runs } = Plan::make(run).await?;
    let targets = Targets::open(run, &catalog, &mut runs.names, confirms).await?;
    fencing.enter(targets.shards()).await?;
    let recovered = if confirms { Some(Recovered::load(run, &targets, &mut states).await?) } else { None };
    deletions::begin(run, &targets, &states).await?;
    let process = launch(run, &config, &catalog, &states, recovered.as_ref()).await?;
    let Process { input, mut output, group, .. } = process;
    // Without confirmations, this closes stdin.
    let input = confirms.then_some(input);
    let extended = if extension.is_declared() { context } else { None };
    let mut reading =
        Reading::new(run, Output::new(run, fencing, targets), states, extended, recovered, input);

    let stopping = async {
        run.stop.cancelled().await;
        // This ends the output. The messages sent until then are still processed.
        group.end(SIGTERM_GRACE).await;
        sleep(FLUSH_TIMEOUT).await;
    };
    let read = tokio::select! {
        read = reading.read(&mut output) => read,
        () = stopping => Ok(()),
    };
    let ended_by_itself = read.is_ok() && !run.stop.is_cancelled();
    let ending = async {
        let exit = if ended_by_itself {
            tokio::select! {
                exit = group.exit() => Some(exit),
                () = sleep(EXIT_TIMEOUT) => None,
                () = run.stop.cancelled() => None,
            }
        } else {
            None
        };
        group.end(SIGTERM_GRACE).await;
        exit
    };
    let hurry = async {
        if ended_by_itself {
            run.stop.cancelled().await;
        }
        sleep(FLUSH_TIMEOUT).await;
    };
    let storing = async {
        tokio::select! {
            stored = reading.finish() => stored,
            () = hurry => Err(Failure::passing("the records that were read could not all be stored in time; the next run reads \
                 them again")),
        }
    };
    let (exit, stored) = tokio::join!(ending, storing);
    let (targets, errors) = reading.targets_and_errors();
    let report_failure = |_: &Failure| deletions::report_failure(run, targets);
    read.and(stored).inspect_err(report_failure)?;
    if !ended_by_itself {
        return Ok(End::Stopped);
    }
    let judged = outcome::judge(&targets.statuses(), errors, exit, group.last_stderr_line());
    let warning = outcome::warning(&judged.inspect_err(report_failure)?);
    tokio::select! {
        biased;
        deleted = Box::pin(deletions::finish(run, context, reading.output())) => deleted?,
        // The next run continues the read, and compares it then.
        () = run.stop.cancelled() => return Ok(End::Stopped),
    }
    // The run may have named further streams.
    let runs = Checkpoint { completed: true, ..Checkpoint::load(&run.saved).await? };
    let mut changes = vec![runs.change()];
    if let Some(warning) = warning {
        run.log.line(Level::WARN, &warning);
        run.progress.note(warning);
        // The source may have skipped a stream that it no longer offers.
        changes.push(DiscoveredStreams::expire(&run.saved).await?);
    }
    reading.save(changes).await?;
    Ok(End::Completed)
}

/// Starts `read`. Only a source with confirmations has `recovered`.
async fn launch(
    run: &Run,
    config: &[u8],
    catalog: &ConfiguredCatalog,
    states: &States,
    recovered: Option<&Recovered>,
) -> Result<Process, Failure> {
    let started = async {
        let config = run.folder.write("config.json", config).await?;
        let catalog = run.folder.write("catalog.json", catalog.file().as_bytes()).await?;
        let mut arguments: Vec<OsString> =
            vec!["read".into(), "--config".into(), config.into(), "--catalog".into(), catalog.into()];
        if let Some(state) = states.file() {
            arguments.extend(["--state".into(), run.folder.write("state.json", &state).await?.into()]);
        }
        let mut program = (*run.program).clone();
        if let Some(recovered) = recovered {
            program.environment.insert("HSTREAM_CONFIRMATIONS".to_owned(), "stdin".to_owned());
            program.environment.insert("HSTREAM_TRANSACTIONS".to_owned(), "1".to_owned());
            program.environment.insert("HSTREAM_OPEN_SNAPSHOTS".to_owned(), recovered.open_snapshots());
            program
                .environment
                .extend(recovered.written().map(|written| ("HSTREAM_WRITTEN".to_owned(), written)));
        }
        run.launcher.launch(&program, arguments, &run.folder, &run.log).await
    };
    started.await.map_err(|error| Failure::passing(format!("the source cannot be started: {error}")))
}
