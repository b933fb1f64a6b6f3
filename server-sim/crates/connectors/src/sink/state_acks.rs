//! Reads a destination's output and applies its echoed states.

use super::pending_states::{NeverSent, StateId};
use super::rejected::MAX_WAITING;
use super::reports::Report;
use super::stall_timer::StallTimer;
use super::stream_context::StreamContext;
use crate::airbyte::{Cause, Message, Scope, State, StreamState, Trace, TraceError};
use crate::process::{Line, Lines};
use crate::run::{Failure, Run};
use crate::task_log::Level;
use bytes::Bytes;
use serde::Deserialize;

/// Converts an error that the destination reported.
pub(super) fn failure(TraceError { message, cause, .. }: TraceError) -> Failure {
    Failure { why: format!("the destination fails: {message}"), final_: cause == Cause::Config }
}

pub(super) fn unreadable_output(error: std::io::Error) -> Failure {
    Failure::passing(format!("the output of the destination cannot be read: {error}"))
}

/// The failure for the echo of an unknown state.
pub(super) fn never_sent(run: &Run, state: &State) -> Failure {
    let text: String = run.log.mask(&String::from_utf8_lossy(&state.text)).chars().take(300).collect();
    Failure::passing(format!(
        "the destination confirms a state that it was never sent, so nothing it says can be relied on: {text}"
    ))
}

/// Reads a destination's output to the end. Returns the failure that it reported, if any.
///
/// # Errors
/// The destination echoed a state that was never sent, so its confirmations cannot be trusted. Also
/// fails if the output cannot be read or a rejection cannot be reported.
pub(super) async fn listen(
    stream_context: &StreamContext,
    output: &mut Lines,
    stall_timer: &StallTimer,
) -> Result<Option<Failure>, Failure> {
    let mut reported_failure = None;
    let mut rejected = Vec::new();
    while let Some(line) = output.next().await.map_err(unreadable_output)? {
        let line = match line {
            Line::Whole(line) => line,
            Line::TooLong { bytes, .. } => {
                stream_context.run.log.line(Level::WARN, &format!("a line of {bytes} bytes was skipped"));
                continue;
            }
        };
        stream_context.run.progress.heard();
        stall_timer.lives();
        if stream_context.extension().is_declared()
            && let Some(report) = Report::parse(&line)
        {
            match report {
                Report::Target { target } => stream_context.writes_to(target).await?,
                Report::Position { position } => stream_context.resume_from(&position.state).await?,
                Report::Table { .. } => {}
            }
            continue;
        }
        match Message::hear(&line, &stream_context.run.log) {
            Some(Message::State(state)) => {
                stream_context.leave_out(std::mem::take(&mut rejected)).await?;
                echo(stream_context, &state).await?;
            }
            Some(Message::Rejected(record)) => {
                rejected.push(record);
                if rejected.len() == MAX_WAITING || !stream_context.keeps_notes() {
                    stream_context.leave_out(std::mem::take(&mut rejected)).await?;
                }
            }
            // Keep the first error, which usually causes the later ones.
            Some(Message::Trace(Trace::Error(error))) => drop(reported_failure.get_or_insert(failure(error))),
            Some(Message::Control(control)) => stream_context.configure(control.config).await,
            // Skipping it would lose a record.
            Some(Message::Damaged(damaged)) if damaged.kind == "REJECTED" => {
                return Err(Failure::passing(stream_context.run.log.mask(&damaged.to_string())));
            }
            // An unreadable echo is harmless, because the next one covers it.
            Some(Message::Damaged(damaged)) => stream_context.run.log.line(Level::WARN, &damaged.to_string()),
            _ => {}
        }
    }
    Ok(reported_failure)
}

async fn echo(stream_context: &StreamContext, state: &State) -> Result<(), Failure> {
    let unknown = || never_sent(&stream_context.run, state);
    let mark = mark(&stream_context.exported_name().name, state).ok_or_else(unknown)?;
    let news = stream_context.confirmed.pending_states().echo(mark).map_err(|NeverSent| unknown())?;
    if news {
        stream_context.committed(mark.state).await?;
        stream_context.has_confirmed();
        if let Some(rejected) = state.rejected_records.filter(|rejected| *rejected > 0.0) {
            stream_context.rejected(rejected as u64).await;
        }
    }
    Ok(())
}

/// Extracts the id from an echoed state. Destinations may change the envelope around `stream_state`
/// and reformat its numbers.
fn mark(stream: &str, state: &State) -> Option<StateId> {
    #[derive(Deserialize)]
    struct Wire {
        run: f64,
        state: f64,
    }
    let of_stream = |part: &StreamState| (part.stream.name == stream).then(|| part.state.clone());
    let blob: Option<Bytes> = match &state.scope {
        Scope::Stream(part) => of_stream(part)?,
        Scope::Global { streams, .. } => streams.iter().find_map(of_stream)?,
        Scope::Legacy(_) => None,
    };
    let Wire { run, state } = serde_json::from_slice(&blob?).ok()?;
    let whole = |number: f64| number.fract() == 0.0 && number >= 0.0;
    (whole(run) && whole(state) && run <= f64::from(u32::MAX))
        .then_some(StateId { run: run as u32, state: state as u64 })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Option<StateId> {
        let Some(Message::State(state)) = Message::parse(&Bytes::copy_from_slice(line.as_bytes())) else {
            panic!("{line} is no state")
        };
        mark("s", &state)
    }

    #[test]
    fn state_id_is_read_from_every_echo_format() {
        let ours = r#"{"shards":{"7":"7-5-3"},"state":9,"run":2}"#;
        let expected = Some(StateId { run: 2, state: 9 });
        for line in [
            r#"{"type":"STATE","state":{"type":"STREAM","stream":{"stream_descriptor":{"name":"s"},"stream_state":OURS}}}"#,
            r#"{"type":"STREAM","stream":{"stream_descriptor":{"namespace":null,"name":"s"},"stream_state":OURS},"global_":null}"#,
            r#"{"type":"STATE","state":{"type":"GLOBAL","global":{"stream_states":[{"stream_descriptor":{"name":"s"},"stream_state":OURS}]}}}"#,
        ] {
            assert_eq!(read(&line.replace("OURS", ours)), expected, "{line}");
        }
        let state = r#"{"type":"STREAM","stream":{"stream_descriptor":{"name":"s"},"stream_state":OURS}}"#;
        assert_eq!(read(&state.replace("OURS", r#"{"run":2.0,"state":9.0}"#)), expected);
        for other in
            ["null", "{}", r#"{"run":2}"#, r#"{"run":2,"state":9.5}"#, r#"{"run":-2,"state":9}"#, "7"]
        {
            assert_eq!(read(&state.replace("OURS", other)), None, "{other}");
        }
        assert_eq!(read(&state.replace("OURS", ours).replace(r#""s""#, r#""t""#)), None, "of another stream");
        assert_eq!(read(&format!(r#"{{"type":"STATE","state":{{"type":"LEGACY","data":{ours}}}}}"#)), None);
    }
}
