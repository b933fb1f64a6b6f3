//! Shows the progress of a newly created connector.

use crate::show::Show;
use crate::text::{self, plain};
use anyhow::{Result, bail};
use hstreamdb::admin::{ConnectorInfo, ConnectorState};
use hstreamdb::{Client, bindings::Value};
use std::io::{IsTerminal as _, Write as _};
use std::process::ExitCode;
use std::time::Duration;
use tokio::time::Instant;

/// Interval between status polls.
const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// Longest wait for the first records.
const FIRST_RECORDS_TIMEOUT: Duration = Duration::from_secs(60);
/// Consecutive idle polls required, because a sink briefly reports that it is idle before it starts reading.
const IDLE_POLLS: u32 = 4;

/// Replaces the status line, if stderr is a terminal.
pub(crate) fn print_line(text: &str) {
    let mut out = std::io::stderr().lock();
    if out.is_terminal() {
        // Fails if stderr is closed.
        let _ = write!(out, "\r\x1b[K{}", plain(text)).and_then(|()| out.flush());
    }
}

/// Clears the status line.
pub(crate) fn clear() {
    print_line("");
}

/// Shows progress until the connector delivers records, goes idle or fails, for at most a minute.
///
/// # Errors
/// The connector or a call failed.
pub(crate) async fn until_first_records(
    client: &Client,
    mut connector: ConnectorInfo,
    show: Show,
) -> Result<ExitCode> {
    let mut wait = FirstRecordsWait::begin(Instant::now());
    loop {
        let name = &connector.name;
        let said = &connector.docker_status;
        let records = records(&connector);
        let counted = text::records(records);
        let text = match connector.state {
            ConnectorState::Failed => {
                clear();
                let said = said.strip_prefix("failed: ").unwrap_or(said);
                bail!(
                    "{name} was created and has failed: {said}. `hstream connector logs {name}` shows details, \
                     `hstream connector alter-config {name}` corrects it, and `hstream connector delete {name}` deletes it"
                );
            }
            ConnectorState::Completed => Some(format!("{name}: completed, {counted}")),
            ConnectorState::New | ConnectorState::Running if records == 0 => {
                wait.is_over(said, Instant::now()).then(|| {
                    format!("{name}: no records so far; {said}. `hstream connector list` shows its progress")
                })
            }
            _ => Some(format!("{name}: {}, {counted} so far", connector.state.name().to_lowercase())),
        };
        if let Some(text) = text {
            clear();
            return show.either(Value::from(connector), || plain(&text));
        }
        print_line(&format!("{name}: waiting for the first records; {said}"));
        tokio::time::sleep(POLL_INTERVAL).await;
        connector = client.get_connector(name).await?;
    }
}

/// Decides when to stop waiting for a connector without records.
struct FirstRecordsWait {
    deadline: Instant,
    idle_polls: u32,
}

impl FirstRecordsWait {
    fn begin(now: Instant) -> Self {
        FirstRecordsWait { deadline: now + FIRST_RECORDS_TIMEOUT, idle_polls: 0 }
    }

    /// Counts one poll with its status text.
    fn is_over(&mut self, said: &str, now: Instant) -> bool {
        self.idle_polls = if is_idle(said) { self.idle_polls + 1 } else { 0 };
        self.idle_polls >= IDLE_POLLS || now >= self.deadline
    }
}

/// Whether a connector is idle: a source after its run, a webhook, or a sink without new records or with failing
/// requests. The protocol has no field for this, so the status text is matched.
fn is_idle(said: &str) -> bool {
    ["next run at ", "there are no new records", "requests to POST", "retrying since "]
        .iter()
        .any(|words| said.contains(words))
}

/// Number of records that the connector has committed.
fn records(connector: &ConnectorInfo) -> u64 {
    connector.offsets.iter().filter_map(|row| row.get("records")?.as_u64()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wait_ends_before_its_timeout_only_after_consecutive_idle_polls() {
        let now = Instant::now();
        for idle in ["there are no new records", "next run at 12:00"] {
            let mut wait = FirstRecordsWait::begin(now);
            let polls = [idle, "running", idle, idle, idle, idle];
            assert_eq!(polls.iter().position(|said| wait.is_over(said, now)), Some(5));
        }
        assert!(FirstRecordsWait::begin(now).is_over("running", now + FIRST_RECORDS_TIMEOUT));
    }
}
