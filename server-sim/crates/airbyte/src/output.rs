//! Writes Airbyte messages to stdout, one JSON object per line.

use crate::failure::{Failure, Result};
use serde_json::json;
use std::{
    io::Write as _,
    process::ExitCode,
    time::{SystemTime, UNIX_EPOCH},
};

/// Writes a line to stdout and flushes it.
///
/// # Errors
/// The runtime has closed the pipe.
pub fn send(line: &[u8]) -> Result<()> {
    let mut output = std::io::stdout().lock();
    output.write_all(line).and_then(|()| output.write_all(b"\n")).and_then(|()| output.flush()).map_err(
        |error| Failure::system(format!("cannot answer the runtime that started this program: {error}")),
    )
}

/// Writes a message.
pub fn send_json(message: &serde_json::Value) -> Result<()> {
    send(message.to_string().as_bytes())
}

/// Answers `spec`.
pub fn send_spec(spec: &serde_json::Value) -> Result<()> {
    send_json(&json!({"type": "SPEC", "spec": spec}))
}

/// Answers `check`.
pub fn send_check(result: &Result<()>) -> Result<()> {
    let status = match result {
        Ok(()) => json!({"status": "SUCCEEDED"}),
        Err(failure) => json!({"status": "FAILED", "message": failure.message}),
    };
    send_json(&json!({"type": "CONNECTION_STATUS", "connectionStatus": status}))
}

/// Reports the error that ends the program.
pub fn send_failure(failure: &Failure) -> Result<()> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64);
    send_json(&json!({"type": "TRACE", "trace": {"type": "ERROR", "emitted_at": now, "error": {
        "message": failure.message, "failure_type": failure.kind.name()}}}))
}

/// Tells an HStream runtime that the record `id` is rejected, and why.
pub fn send_rejected(id: &str, reason: &str) -> Result<()> {
    send_json(&json!({"type": "REJECTED", "rejected": {"record_id": id, "reason": reason}}))
}

/// Sends a line to the runtime's log. `level` is `INFO` or `WARN`.
pub fn log(level: &str, message: &str) -> Result<()> {
    send_json(&json!({"type": "LOG", "log": {"level": level, "message": message}}))
}

/// Logs a warning, and shows it in the connector's status until it is resolved or the next run starts. It replaces an
/// earlier warning about the same `subject`. During `check`, it goes to the user who creates or tests the connector.
pub fn warn(subject: &str, message: &str) -> Result<()> {
    notice("WARN", message, &json!({"warning": subject}))
}

/// Logs a message, and withdraws the warning about `subject`.
pub fn resolved(subject: &str, message: &str) -> Result<()> {
    notice("INFO", message, &json!({"resolved": subject}))
}

/// Logs a failure that the program will retry, and shows it in the connector's status. `attempts` counts from 1.
pub fn retrying(attempts: u32, message: &str) -> Result<()> {
    notice("WARN", message, &json!({"failed_attempts": attempts.max(1)}))
}

/// Logs a message, and ends the report of [`retrying`].
pub fn recovered(message: &str) -> Result<()> {
    notice("INFO", message, &json!({"failed_attempts": 0}))
}

fn notice(level: &str, message: &str, notice: &serde_json::Value) -> Result<()> {
    send_json(&json!({"type": "LOG", "log": {"level": level, "message": message, "hstream": notice}}))
}

/// Reports the result of a command, and returns the program's exit code.
pub fn exit(program: &str, result: Result<()>) -> ExitCode {
    let Err(failure) = result else { return ExitCode::SUCCESS };
    // Fall back to stderr if stdout is closed.
    if send_failure(&failure).is_err() {
        eprintln!("{program}: {failure}");
    }
    ExitCode::FAILURE
}
