//! One process of a destination, from its start to its end.
//!
//! What goes in, what comes out and what is kept of it never wait for each other. At the end the input ends first, then the
//! destination has time to confirm, and signals come last.

use super::awaited::Awaited;
use super::echoes::listen;
use super::feed::{Fed, Feed};
use super::outlet::Outlet;
use super::schema::{ORDER, RECORD_ID, Schema};
use super::waits::Wait;
use crate::airbyte::rejected::REPORTING;
use crate::airbyte::{ConfiguredCatalog, ConfiguredStream, StreamName};
use crate::process::{Exit, Process};
use crate::run::Failure;
use crate::task_log::Level;
use hstream_records::followers::Followers;
use serde_json::value::to_raw_value;
use std::ffi::OsString;
use std::pin::pin;
use std::time::Duration;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

/// Longest time between the end of input and the end of output: some destinations load everything then.
const END_WITHIN: Duration = Duration::from_secs(1800);
/// Longest time between the end of output and the end of the process.
const EXIT_WITHIN: Duration = Duration::from_secs(60);
/// Longest time between SIGTERM and SIGKILL.
const TERM_WITHIN: Duration = Duration::from_secs(10);

/// Starts a destination, gives it what `shards` have, and returns when it has ended and its confirmations are kept.
///
/// # Errors
/// The destination failed or did not confirm what it got, the stream cannot be read, or another node has the connector. Nothing
/// of the process is left.
pub(super) async fn session(outlet: &Outlet, schema: &Schema, shards: Followers) -> Result<Fed, Failure> {
    let mut process = launch(outlet, schema).await?;
    let group = process.group.clone();
    let talked = talk(outlet, schema, shards, &mut process).await;
    let exit = match &talked {
        Ok(_) => timeout(EXIT_WITHIN, group.exit()).await.ok(),
        Err(_) => None,
    };
    group.end(TERM_WITHIN).await;
    let unconfirmed = {
        let mut ledger = outlet.confirmed.ledger();
        let unconfirmed = ledger.unconfirmed().records;
        ledger.forget_open();
        unconfirmed
    };
    outlet.sent_behind_state(0);
    outlet.waits(None);
    let judged = talked.and_then(|(fed, said)| {
        Outcome { fed, said, exit, last_words: group.last_stderr_line(), unconfirmed }.judge()
    });
    match judged {
        Err(failure) if outlet.stop.is_cancelled() => {
            outlet.run.log.line(Level::WARN, &format!("while it was stopped: {failure}"));
            Ok(Fed::Stopped)
        }
        judged => judged,
    }
}

async fn launch(outlet: &Outlet, schema: &Schema) -> Result<Process, Failure> {
    let Outlet { run, stream, folder, .. } = outlet;
    let json =
        to_raw_value(&schema.json()).map_err(|error| Failure::lasting(format!("the schema: {error}")))?;
    let key = schema.primary_key();
    let cursor = if key.is_empty() { RECORD_ID } else { ORDER };
    let configured = ConfiguredStream::for_destination(
        StreamName::new(&stream.name),
        &json,
        key.iter().map(|name| vec![name.clone()]).collect(),
        vec![cursor.to_owned()],
        u64::from(run.number),
    );
    let catalog = ConfiguredCatalog { streams: vec![configured] }.file();
    let started = async {
        let config = folder.write("config.json", &outlet.config()).await?;
        let catalog = folder.write("catalog.json", catalog.as_bytes()).await?;
        let arguments: [OsString; 5] =
            ["write".into(), "--config".into(), config.into(), "--catalog".into(), catalog.into()];
        let mut program = (*run.program).clone();
        if outlet.keeps_notes() {
            let (name, value) = REPORTING;
            program.environment.insert(name.to_owned(), value.to_owned());
        }
        run.launcher.launch(&program, arguments.into(), folder, &run.log).await
    };
    started.await.map_err(|error| Failure::passing(format!("the destination cannot be started: {error}")))
}

/// Writes, reads and keeps offsets at the same time, until the output ends. The first result is absent if the input had not ended
/// by then.
async fn talk(
    outlet: &Outlet,
    schema: &Schema,
    shards: Followers,
    process: &mut Process,
) -> Result<(Option<Result<Fed, Failure>>, Option<Failure>), Failure> {
    let Process { input, output, .. } = process;
    let run = &outlet.run;
    let (awaited, output_ended) = (Awaited::default(), CancellationToken::new());
    let mut feeding = pin!(Feed::new(outlet, schema, shards, &awaited).run(input));
    let mut listening = pin!(listen(outlet, output, &awaited));
    let mut keeping =
        pin!(outlet.confirmed.keep(&run.saved, &outlet.stream, &run.progress, output_ended.cancelled()));
    let (mut fed, mut stopping, mut due) = (None, false, None);
    let said = loop {
        tokio::select! {
            said = &mut listening => break said,
            ended = &mut feeding, if fed.is_none() => {
                fed = Some(ended);
                outlet.waits(Some(Wait::InputEnded));
                due.get_or_insert(Instant::now() + END_WITHIN.max(run.program.end_within));
            }
            Err(failure) = &mut keeping => return Err(failure),
            () = run.claim.lost().cancelled() => {
                return Err(Failure::lost());
            }
            () = outlet.stop.cancelled(), if !stopping => {
                stopping = true;
                // What is not confirmed by then comes again in the next run.
                due = Some(Instant::now() + run.program.end_within);
            }
            () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {
                break Err(Failure::passing("the destination has not ended in time after its input did"));
            }
            () = awaited.stalled(run.program.stall) => {
                break Err(Failure::passing("the destination has stalled: it reads nothing and sends nothing"));
            }
        }
    };
    output_ended.cancel();
    keeping.await?;
    Ok((fed, said?))
}

/// What is known of a destination that has ended.
#[derive(Debug)]
struct Outcome {
    /// Why its input ended; `None` if it did not wait for that.
    fed: Option<Result<Fed, Failure>>,
    /// Why it fails, as it says.
    said: Option<Failure>,
    exit: Option<Exit>,
    last_words: Option<String>,
    /// Records without a confirmation.
    unconfirmed: u64,
}

impl Outcome {
    /// Whether another process can go on where this one has ended.
    fn judge(self) -> Result<Fed, Failure> {
        let Outcome { fed, said, exit, last_words, unconfirmed } = self;
        if let Some(failure) = said {
            return Err(failure);
        }
        let words = last_words.map(|words| format!("; its last words: {words}")).unwrap_or_default();
        match exit {
            Some(Exit { code: Some(0), .. }) => {}
            Some(exit) => return Err(Failure::passing(format!("the destination ended with {exit}{words}"))),
            None => return Err(Failure::passing("the destination has closed its output and does not end")),
        }
        let fed = match fed {
            None | Some(Ok(Fed::Refused)) => {
                return Err(Failure::passing(format!("the destination ended before its input did{words}")));
            }
            Some(fed) => fed?,
        };
        if unconfirmed > 0 {
            return Err(Failure::passing(format!(
                "the destination ended without an error and has not confirmed its last {unconfirmed} records, which are sent \
                 again"
            )));
        }
        Ok(fed)
    }
}

#[cfg(test)]
mod tests {
    use super::super::echoes::failure;
    use super::*;
    use crate::airbyte::{Cause, TraceError};

    const ENDED: Exit = Exit { code: Some(0), signal: None, exceeded: None };

    fn good() -> Outcome {
        let fed = Some(Ok(Fed::Rotated));
        Outcome { fed, said: None, exit: Some(ENDED), last_words: None, unconfirmed: 0 }
    }

    fn error(cause: Cause) -> Option<Failure> {
        let message = "no such table".to_owned();
        Some(failure(TraceError { message, internal_message: None, cause, stream: None }))
    }

    #[test]
    fn another_process_goes_on_only_if_all_was_confirmed() {
        assert_eq!(good().judge(), Ok(Fed::Rotated));
        let failed = Exit { code: Some(1), ..ENDED };
        for (outcome, why, final_) in [
            (Outcome { unconfirmed: 7, ..good() }, "its last 7 records", false),
            (Outcome { fed: None, ..good() }, "ended before its input did", false),
            (Outcome { fed: Some(Ok(Fed::Refused)), ..good() }, "ended before its input did", false),
            (Outcome { fed: Some(Err(Failure::lasting("the stream"))), ..good() }, "the stream", true),
            (Outcome { exit: None, ..good() }, "does not end", false),
            (
                Outcome { exit: Some(failed), last_words: Some("KeyError: 'a'".into()), ..good() },
                "exit code 1; its last words: KeyError: 'a'",
                false,
            ),
            (Outcome { said: error(Cause::System), exit: Some(failed), ..good() }, "no such table", false),
            (Outcome { said: error(Cause::Config), exit: Some(failed), ..good() }, "no such table", true),
        ] {
            let failure = outcome.judge().unwrap_err();
            assert!(failure.why.contains(why) && failure.final_ == final_, "{failure:?}");
        }
    }
}
