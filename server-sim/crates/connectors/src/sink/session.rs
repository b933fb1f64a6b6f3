//! Runs one destination process from start to exit.
//!
//! Writing input, reading output and storing offsets run concurrently. To stop the process, the
//! session closes its input, gives it time to confirm, and only then sends signals.

use super::catalog::{configured, with_options};
use super::copy::Greeting;
use super::feed::{Feed, FeedEnd};
use super::reader::SinkReader;
use super::replacement::Replacement;
use super::schema::Schema;
use super::stall_timer::StallTimer;
use super::state_acks::listen;
use super::stream_context::StreamContext;
use super::waits::Wait;
use crate::airbyte::command::ending;
use crate::airbyte::rejected::REPORTING;
use crate::airbyte::{ConfiguredCatalog, ConfiguredStream};
use crate::process::{Exit, Group, Process, TaskFolder};
use crate::run::{Failure, Run};
use crate::task_log::Level;
use std::ffi::OsString;
use std::pin::pin;
use std::time::Duration;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

/// Timeout from the end of input to the end of output. Some destinations load all data at that
/// point.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1800);
/// Timeout from the end of output to the exit of the process.
const EXIT_TIMEOUT: Duration = Duration::from_secs(60);
/// Time between SIGTERM and SIGKILL.
const SIGTERM_GRACE: Duration = Duration::from_secs(10);

/// The end of the input, unless the output ended first, and the failure that the destination has reported.
type Exchanged = (Option<Result<FeedEnd, Failure>>, Option<Failure>);

/// Starts a destination and feeds it from `shards`. Returns once it has exited and its confirmed
/// offsets are stored.
///
/// # Errors
/// The destination failed or left records unconfirmed, the stream cannot be read, or another node
/// owns the connector. The process is stopped in every case.
pub(super) async fn session(
    stream_context: &StreamContext,
    schema: &Schema,
    shards: SinkReader,
    replacement: Option<Replacement>,
) -> Result<FeedEnd, Failure> {
    stream_context.greeting.send_replace(Greeting::Pending);
    let mut process = launch(stream_context, schema, replacement).await?;
    let group = process.group.clone();
    let exchanged = exchange_messages(stream_context, schema, shards, replacement, &mut process).await;
    let unconfirmed = {
        let mut pending_states = stream_context.confirmed.pending_states();
        let unconfirmed = pending_states.unconfirmed().records;
        pending_states.forget_open();
        unconfirmed
    };
    let judged =
        Outcome::conclude(&stream_context.run, &stream_context.stop, &group, exchanged, unconfirmed).await;
    stream_context.sent_behind_state(0);
    stream_context.waits(None);
    judged
}

async fn launch(
    stream_context: &StreamContext,
    schema: &Schema,
    replacement: Option<Replacement>,
) -> Result<Process, Failure> {
    let StreamContext { run, folder, .. } = stream_context;
    let stream = configured(stream_context.exported_name(), schema, run.number)?;
    let streams = vec![ConfiguredStream { generation_id: stream_context.generation().id(), ..stream }];
    let catalog = match replacement {
        Some(Replacement { by_generation: true, .. }) => ConfiguredCatalog { streams }.replacing_file(),
        _ => ConfiguredCatalog { streams }.file(),
    };
    start(run, folder, &stream_context.config(), &with_options(catalog, &run.settings)).await
}

/// Starts the command `write`.
pub(super) async fn start(
    run: &Run,
    folder: &TaskFolder,
    config: &[u8],
    catalog: &str,
) -> Result<Process, Failure> {
    let started = async {
        let config = folder.write("config.json", config).await?;
        let catalog = folder.write("catalog.json", catalog.as_bytes()).await?;
        let arguments: [OsString; 5] =
            ["write".into(), "--config".into(), config.into(), "--catalog".into(), catalog.into()];
        let mut program = (*run.program).clone();
        if run.settings.error_stream.is_some() {
            let (name, value) = REPORTING;
            program.environment.insert(name.to_owned(), value.to_owned());
        }
        run.launcher.launch(&program, arguments.into(), folder, &run.log).await
    };
    started.await.map_err(|error| Failure::passing(format!("the destination cannot be started: {error}")))
}

/// Writes input, reads output and stores offsets concurrently, until the output ends.
async fn exchange_messages(
    stream_context: &StreamContext,
    schema: &Schema,
    shards: SinkReader,
    replacement: Option<Replacement>,
    process: &mut Process,
) -> Result<Exchanged, Failure> {
    let Process { input, output, .. } = process;
    let run = &stream_context.run;
    let stall_timer = StallTimer::default();
    let output_ended = CancellationToken::new();
    let mut feeding = pin!(Feed::new(stream_context, schema, shards, replacement, &stall_timer).run(input));
    let mut listening = pin!(listen(stream_context, output, &stall_timer));
    let mut keeping = pin!(stream_context.confirmed.keep(
        &run.saved,
        &stream_context.stream,
        &run.progress,
        output_ended.cancelled()
    ));
    let mut feed_end = None;
    let mut stopping = false;
    let mut due = None;
    let reported_failure = loop {
        tokio::select! {
            reported_failure = &mut listening => break reported_failure,
            ended = &mut feeding, if feed_end.is_none() => {
                feed_end = Some(ended);
                stream_context.waits(Some(Wait::InputEnded));
                due.get_or_insert(Instant::now() + DRAIN_TIMEOUT.max(run.program.end_within));
            }
            Err(failure) = &mut keeping => return Err(failure),
            () = run.claim.lost().cancelled() => {
                return Err(Failure::lost());
            }
            () = stream_context.stop.cancelled(), if !stopping => {
                stopping = true;
                // The next run resends the records that are unconfirmed by then.
                due = Some(Instant::now() + run.program.end_within);
            }
            () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {
                break Err(Failure::passing("the destination did not exit in time after the end of its input"));
            }
            () = stall_timer.stalled(run.program.stall) => {
                break Err(StallTimer::failure());
            }
        }
    };
    output_ended.cancel();
    keeping.await?;
    Ok((feed_end, reported_failure?))
}

/// The observations about a destination that has exited.
#[derive(Debug)]
pub(super) struct Outcome {
    /// The reason why the input ended, or `None` if the destination exited first.
    feed_end: Option<Result<FeedEnd, Failure>>,
    /// The failure that the destination reported.
    reported_failure: Option<Failure>,
    exit: Option<Exit>,
    exit_reason: Option<String>,
    /// Number of unconfirmed records.
    unconfirmed: u64,
}

impl Outcome {
    /// Ends the process, and judges it. A failure after `stop` is only logged.
    pub async fn conclude(
        run: &Run,
        stop: &CancellationToken,
        group: &Group,
        exchanged: Result<Exchanged, Failure>,
        unconfirmed: u64,
    ) -> Result<FeedEnd, Failure> {
        let exit = match &exchanged {
            Ok(_) => timeout(EXIT_TIMEOUT, group.exit()).await.ok(),
            Err(_) => None,
        };
        group.end(SIGTERM_GRACE).await;
        let judged = exchanged.and_then(|(feed_end, reported_failure)| {
            Outcome { feed_end, reported_failure, exit, exit_reason: group.last_stderr_line(), unconfirmed }
                .judge()
        });
        match judged {
            Err(failure) if stop.is_cancelled() => {
                run.log.line(Level::WARN, &format!("while it was stopped: {failure}"));
                Ok(FeedEnd::Stopped)
            }
            judged => judged,
        }
    }

    /// Decides whether a new process can continue, or the run has failed.
    fn judge(self) -> Result<FeedEnd, Failure> {
        let Outcome { feed_end, reported_failure, exit, exit_reason, unconfirmed } = self;
        if let Some(failure) = reported_failure {
            return Err(failure);
        }
        let words =
            exit_reason.map(|words| format!("; its last line on stderr: {words}")).unwrap_or_default();
        match exit {
            Some(Exit { code: Some(0), .. }) => {}
            Some(exit) => return Err(Failure::passing(format!("the destination {}{words}", ending(exit)))),
            None => return Err(Failure::passing("the destination closed its output but did not exit")),
        }
        let feed_end = match feed_end {
            None | Some(Ok(FeedEnd::Refused)) => {
                return Err(Failure::passing(format!("the destination ended before its input did{words}")));
            }
            Some(feed_end) => feed_end?,
        };
        if unconfirmed > 0 {
            return Err(Failure::passing(format!(
                "the destination ended without an error and has not confirmed its last {unconfirmed} records, which are sent \
                 again"
            )));
        }
        Ok(feed_end)
    }
}

#[cfg(test)]
mod tests {
    use super::super::state_acks::failure;
    use super::*;
    use crate::airbyte::{Cause, TraceError};

    const ENDED: Exit = Exit { code: Some(0), signal: None, exceeded: None };

    fn good() -> Outcome {
        let feed_end = Some(Ok(FeedEnd::Rotated));
        Outcome { feed_end, reported_failure: None, exit: Some(ENDED), exit_reason: None, unconfirmed: 0 }
    }

    fn error(cause: Cause) -> Option<Failure> {
        let message = "no such table".to_owned();
        Some(failure(TraceError { message, internal_message: None, cause, stream: None }))
    }

    #[test]
    fn rotation_succeeds_only_after_a_clean_exit_with_all_records_confirmed() {
        assert_eq!(good().judge(), Ok(FeedEnd::Rotated));
        let failed = Exit { code: Some(1), ..ENDED };
        for (outcome, why, final_) in [
            (Outcome { unconfirmed: 7, ..good() }, "its last 7 records", false),
            (Outcome { feed_end: None, ..good() }, "ended before its input did", false),
            (Outcome { feed_end: Some(Ok(FeedEnd::Refused)), ..good() }, "ended before its input did", false),
            (Outcome { feed_end: Some(Err(Failure::lasting("the stream"))), ..good() }, "the stream", true),
            (Outcome { exit: None, ..good() }, "did not exit", false),
            (
                Outcome { exit: Some(failed), exit_reason: Some("KeyError: 'a'".into()), ..good() },
                "exit code 1; its last line on stderr: KeyError: 'a'",
                false,
            ),
            (
                Outcome { reported_failure: error(Cause::System), exit: Some(failed), ..good() },
                "no such table",
                false,
            ),
            (
                Outcome { reported_failure: error(Cause::Config), exit: Some(failed), ..good() },
                "no such table",
                true,
            ),
        ] {
            let failure = outcome.judge().unwrap_err();
            assert!(failure.why.contains(why) && failure.final_ == final_, "{failure:?}");
        }
    }
}
