//! Backs up and restores a NATS store, and prints progress.

use super::catalog::{adapt_to_nats, streams_with};
use super::output::{
    PROGRESS_INTERVAL, print_contents, print_line, print_losses, print_progress, print_restored,
    print_written, unfinished,
};
use crate::query::{QuiesceRequest, journals};
use crate::signals::Signals;
use crate::store::jetstream::JetStreamOptions;
use crate::store::jetstream::backup::{
    Backup, BackupError, Progress, Restore, Restored, SnapshotPoint, Survey, format_bytes,
};
use crate::store::{Backoff, Versioned};
use crate::task::checkpoint::is_number_of_run;
use bytes::Bytes;
use hstream_streams::named_producer;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::{Instant, interval_at, sleep};
use tokio_util::sync::CancellationToken;

/// A copy pass shorter than this leaves little new data, so no further pass is needed.
const SHORT_PASS: Duration = Duration::from_secs(2);
/// Maximum number of copy passes. Data that arrives faster than it is copied is copied after the snapshot
/// point.
const MAX_PASSES: usize = 10;
/// Time that nodes get to quiesce their queries in the first attempt.
const FIRST_QUIESCE_DELAY: Duration = Duration::from_millis(50);
/// Time that nodes get to quiesce their queries in the last attempt.
const MAX_QUIESCE_DELAY: Duration = Duration::from_secs(2);

/// Returns the streams of which the backup lacks records.
pub(super) async fn back_up(
    store: &JetStreamOptions,
    folder: &Path,
    skip_unreachable: bool,
) -> Result<Vec<String>, String> {
    let survey = Survey::of(store).await.map_err(|error| error.to_string())?;
    let metadata = survey.meta().list("").await.map_err(|error| error.to_string())?;
    let incomplete = streams_with(values(&metadata), &survey.unreachable_shards().into_iter().collect());
    let lanes = survey.unreachable_lanes();
    if !lanes.is_empty() && !skip_unreachable {
        return Err(format!(
            "nothing was backed up, because NATS does not answer for {}, which hold records of these streams: {}; start the \
             missing NATS servers, or give --skip-unreachable to back up everything else",
            lanes.join(", "),
            incomplete.join(", ")
        ));
    }
    let backup = Backup::begin_with(survey, folder, incomplete).await.map_err(|error| error.to_string())?;
    write(backup, store, folder).await.map_err(|error| unfinished(error, folder))
}

async fn write(
    mut backup: Backup,
    store: &JetStreamOptions,
    folder: &Path,
) -> Result<Vec<String>, BackupError> {
    let began = Instant::now();
    let progress = backup.progress();
    print_line(&format!(
        "copying {} from {} to {}",
        format_bytes(progress.total()),
        store.url,
        folder.display()
    ));
    let copied = async {
        for _ in 0..MAX_PASSES {
            let pass = Instant::now();
            backup.copy().await?;
            if pass.elapsed() < SHORT_PASS {
                break;
            }
        }
        let moment = complete(&mut backup).await?;
        let repaired = backup.repaired_streams().join(", ");
        if !repaired.is_empty() {
            print_line(&format!(
                "warning: a replica of {repaired} lacks messages, which were read from the others; run `hstream scrub`"
            ));
        }
        let incomplete = streams_with(values(moment.metadata()), &backup.incomplete_shards());
        backup.set_incomplete_streams(incomplete.clone());
        backup.finish(moment).await.map(|written| (written, incomplete))
    };
    let (written, incomplete) = tokio::select! {
        written = copied => written?,
        never = report_progress(&progress) => match never {},
    };
    print_losses(&incomplete, 0);
    print_written(folder, &written, began.elapsed());
    Ok(incomplete)
}

fn values(metadata: &[(String, Versioned)]) -> impl Iterator<Item = (&String, &Bytes)> {
    metadata.iter().map(|(key, found)| (key, &found.value))
}

/// Takes a snapshot point at which all queries are quiesced, and copies everything up to it.
async fn complete(backup: &mut Backup) -> Result<SnapshotPoint, BackupError> {
    let meta = backup.meta();
    let mut backoff = Backoff::new(FIRST_QUIESCE_DELAY, MAX_QUIESCE_DELAY);
    loop {
        let delay = backoff.next_delay();
        let has_queries = !journals(&*meta).await?.is_empty();
        let since = Instant::now();
        let moment = if has_queries {
            let requested = QuiesceRequest::new(meta.clone()).await?;
            // Nodes do not confirm the request. Their journals show whether the delay was long enough.
            sleep(delay).await;
            let moment = backup.moment(must_not_lag).await;
            requested.withdraw().await?;
            print_line(&format!("queries were suspended for {:.2} s", since.elapsed().as_secs_f32()));
            moment?
        } else {
            backup.moment(must_not_lag).await?
        };
        let journals = journals(&*meta).await?;
        let is_still = backup.complete(&moment, &journals).await?;
        if is_still && (journals.is_empty() || QuiesceRequest::journals_are_kept(since)) {
            return Ok(moment);
        }
        if delay >= MAX_QUIESCE_DELAY {
            return Err(BackupError::Restless);
        }
    }
}

pub(super) async fn restore(store: &JetStreamOptions, folder: PathBuf) -> Result<(), String> {
    let mut signals = Signals::new()?;
    print_line(&format!("checking {}", folder.display()));
    let restore = tokio::select! {
        checked = tokio::task::spawn_blocking(move || Restore::check(&folder)) => {
            checked.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?.adapting(adapt_to_nats)
        }
        signal = signals.next() => return Err(format!("{signal} received; nothing was restored")),
    };
    print_contents("restoring", &restore, &format!(" to {}", store.url));
    let stop = CancellationToken::new();
    let second_signal = async {
        print_line(&format!("{} received, cleaning up", signals.next().await));
        stop.cancel();
        signals.next().await
    };
    let Restored { streams, warnings } = tokio::select! {
        restored = restore.run(store, &stop, &print_line) => restored.map_err(|error| error.to_string())?,
        signal = second_signal => {
            return Err(format!(
                "{signal} received again, stopped at once; streams may be left in {}, and the next restore to it deletes them",
                store.url
            ));
        }
    };
    for warning in warnings {
        print_line(&format!("warning: {warning}"));
    }
    print_restored(&format!("{streams} NATS streams were created; start the nodes with this --store"));
    Ok(())
}

async fn report_progress(progress: &Progress) -> std::convert::Infallible {
    let mut due = interval_at(Instant::now() + PROGRESS_INTERVAL, PROGRESS_INTERVAL);
    loop {
        due.tick().await;
        print_progress(progress);
    }
}

/// Whether a key describes the epochs of stored batches, and so must not be older than the records.
fn must_not_lag(key: &str) -> bool {
    is_number_of_run(key) || key.starts_with(named_producer::PREFIX)
}
