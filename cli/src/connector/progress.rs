//! What a person sees while a connector begins.

use crate::show::Show;
use crate::text::plain;
use anyhow::{Result, bail};
use hstreamdb::{Client, ConnectorInfo, ConnectorState, bindings::Value};
use std::io::{IsTerminal as _, Write as _};
use std::process::ExitCode;
use std::time::Duration;
use tokio::time::Instant;

/// Pause between two looks.
const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// Longest wait for the first records.
const FIRST_RECORDS_TIMEOUT: Duration = Duration::from_secs(60);
/// So many looks in a row have to show that there is nothing to do: a sink says so for a moment before it reads.
const IDLE_POLLS: u32 = 4;

/// Shows one line in place of the last one, if a person can see it.
pub(crate) fn print_line(text: &str) {
    let mut out = std::io::stderr().lock();
    if out.is_terminal() {
        // Fails if stderr is closed.
        let _ = write!(out, "\r\x1b[K{}", plain(text)).and_then(|()| out.flush());
    }
}

/// Takes the line away.
pub(crate) fn clear() {
    print_line("");
}

/// Shows how a connector does until records have arrived, there are none, or it has failed; a minute at most.
///
/// # Errors
/// Why the connector has failed, with what to do; those of the calls.
pub(crate) async fn until_first_records(
    client: &Client,
    mut connector: ConnectorInfo,
    show: Show,
) -> Result<ExitCode> {
    let until = Instant::now() + FIRST_RECORDS_TIMEOUT;
    let mut idle = 0;
    loop {
        let (name, said) = (&connector.name, &connector.docker_status);
        let records = records(&connector);
        idle = if is_idle(said) { idle + 1 } else { 0 };
        let text = match connector.state {
            ConnectorState::Failed => {
                clear();
                bail!(
                    "{name} was created and has failed: {said}. `hstream connector logs {name}` tells more, \
                     `hstream connector alter-config {name}` corrects it, and `hstream connector delete {name}` deletes it"
                );
            }
            ConnectorState::Completed => Some(format!("{name}: completed, {records} records")),
            ConnectorState::New | ConnectorState::Running if records == 0 => {
                let is_over = idle >= IDLE_POLLS || Instant::now() >= until;
                is_over.then(|| {
                    format!(
                        "{name}: no records so far; {said}. `hstream connector list` shows how it goes on"
                    )
                })
            }
            _ => Some(format!("{name}: {}, {records} records so far", connector.state.name().to_lowercase())),
        };
        if let Some(text) = text {
            clear();
            return show.either(Value::from(connector), || plain(&text));
        }
        print_line(&format!("{name}: waits for the first records; {said}"));
        tokio::time::sleep(POLL_INTERVAL).await;
        connector = client.get_connector(name).await?;
    }
}

/// Whether a connector that has delivered nothing rests: a source after its run, or a sink without new records. The protocol has no field
/// for that, only the line that people read.
fn is_idle(said: &str) -> bool {
    said.contains("next run at ") || said.contains("there are no new records")
}

/// Records that it has delivered for good.
fn records(connector: &ConnectorInfo) -> u64 {
    connector.offsets.iter().filter_map(|row| row.get("records")?.as_u64()).sum()
}
