//! The run of a webhook, which moves no records and only keeps the status up to date.

use super::config::Config;
use super::loss;
use super::target::counter;
use super::traffic::{ALLOW_CHANGES, Counts};
use crate::context::ConnectorContext;
use crate::definition::Definition;
use crate::run::{End, Failure, Run};
use crate::status::{grouped, time};
use crate::task_log::Level;
use hstream_store::LogThrottle;
use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;
use tokio::time::timeout;

const REFUSED: &str = "refused requests: ";
const DUPLICATES: &str = "repeated deliveries that were skipped: ";
const WITHOUT_ID: &str = "requests without a delivery id, which are stored each time: ";
const ARRAYS: &str = "arrays, whose elements SQL and table sinks read only with \"split_arrays\": ";
const ESCAPED: &str = "bodies in the form of a change that were stored as data: ";
/// The subject of the warning about a lost event, and the interval between looks for those of other nodes.
const LOSS: &str = "lost event";
const LOSS_INTERVAL: Duration = Duration::from_secs(10);

/// Reports the requests that this node receives, until the run is stopped.
///
/// # Errors
/// The configuration is invalid, or another node has taken the connector over.
pub(crate) async fn run(
    context: &ConnectorContext,
    definition: &Definition,
    run: Run,
) -> Result<End, Failure> {
    let Config { stream, .. } = Config::of(definition).map_err(Failure::lasting)?;
    let mut address = format!("requests to POST /v1/webhooks/{}", run.name);
    if !context.ownership.session().is_exclusive() {
        address += &format!(" on any node, counted here only for node {}", context.ownership.me());
    }
    run.log.line(Level::INFO, &format!("the stream {stream:?} gets the {address}"));
    run.progress.waits(Some((address, None)));
    // A webhook has no position to lose, so the status must not warn of starting over.
    run.progress.state_saved(&stream);
    let counter = counter(context, definition);
    let warnings = LogThrottle::default();
    let mut all_refused = 0;
    let mut all_escaped = 0;
    let mut all_duplicates = 0;
    let mut all_without_id = 0;
    let mut all_arrays = 0;
    let mut losses = pin!(show_losses(context, definition, &run));
    loop {
        let is_stopped = tokio::select! {
            () = counter.changed.notified() => false,
            never = &mut losses => match never {},
            () = run.stop.cancelled() => true,
            () = run.claim.lost().cancelled() => return Err(Failure::lost()),
        };
        let Counts { records, bytes, refused, escaped, duplicates, without_id, arrays, last_refusal } =
            counter.take();
        if records > 0 {
            run.progress.stored(&stream, records, bytes);
            run.progress.heard();
        }
        if escaped > 0 {
            all_escaped += escaped;
            let note = format!("{ESCAPED}{}; {ALLOW_CHANGES}", grouped(all_escaped));
            run.progress.note_instead(|note| note.starts_with(ESCAPED), note);
        }
        for (label, new, all) in [
            (DUPLICATES, duplicates, &mut all_duplicates),
            (WITHOUT_ID, without_id, &mut all_without_id),
            (ARRAYS, arrays, &mut all_arrays),
        ] {
            if new > 0 {
                *all += new;
                run.progress
                    .note_instead(|note| note.starts_with(label), format!("{label}{}", grouped(*all)));
            }
        }
        if let Some((at, why)) = last_refusal {
            all_refused += refused;
            let note = format!("{REFUSED}{}, the last at {} because {why}", grouped(all_refused), time(at));
            run.progress.note_instead(|note| note.starts_with(REFUSED), note);
            if let Some(times) = warnings.due() {
                run.log.line(Level::WARN, &format!("a request was refused: {why}{times}"));
            }
        }
        if is_stopped {
            return Ok(End::Stopped);
        }
    }
}

async fn show_losses(context: &ConnectorContext, definition: &Definition, run: &Run) -> Infallible {
    let counter = counter(context, definition);
    let mut shown = None;
    loop {
        if let Ok(warning) = loss::warning(context, definition).await
            && warning != shown
        {
            match warning.clone() {
                Some(text) => run.progress.warn(LOSS, text),
                None => run.progress.resolve(LOSS),
            }
            shown = warning;
        }
        let _ = timeout(LOSS_INTERVAL, counter.loss_stored.notified()).await;
    }
}
