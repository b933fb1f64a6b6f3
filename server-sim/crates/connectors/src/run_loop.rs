//! The run loop of a connector on the node that owns it.

use super::connector::{Connector, can_catch_up};
use super::context::{ConnectorContext, ConnectorsStart};
use super::definition::Definition;
use super::registry::{ConnectorKind, Program};
use super::run::{End, Failure, Run};
use super::run_slots::RunSlot;
use super::schedule::{MAX_ENDLESS_RETRY_DELAY, MIN_HEALTHY_RUN, delay_after};
use super::settings::merge;
use super::source_schemas::SourceSchemas;
use super::task_log::{Level, TaskLog};
use super::view_sinks::not_exported;
use super::{manifest, restored, sink, source, webhook};
use bytes::Bytes;
use futures::FutureExt as _;
use hstream_cluster::ownership::Claim;
use hstream_store::{StoreError, now_ms};
use hstream_streams::auth::Tokens;
use hstream_task::{Activity, DesiredState, Progress, Runner, Status, StopSignal, TaskHandle as _};
use serde_json::Value;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};

/// Interval between status writes while a connector runs. An unchanged status is not written.
const STATUS_INTERVAL: Duration = Duration::from_secs(10);
/// Shortest interval between status writes, when the health changes.
const HEALTH_INTERVAL: Duration = Duration::from_millis(250);
/// A longer wait for a slot or the next run is recorded in the stored status.
const MAX_UNREPORTED_WAIT: Duration = Duration::from_secs(1);
/// Time for a run to stop gracefully after the claim is lost.
const LOST_CLAIM_GRACE: Duration = Duration::from_secs(5);

/// Runs one connector repeatedly, according to its schedule.
struct RunLoop {
    connector: Arc<Connector>,
    claim: Claim,
    progress: Arc<Progress>,
    stop_signal: StopSignal,
    /// The previous run loop, if its program is still flushing.
    before: Option<Arc<Runner>>,
}

impl Connector {
    /// Starts a run loop that continues from the `earlier` status. It waits for the previous loop
    /// to end, and then for `pause`. The caller holds the connector's lock.
    pub fn start(self: &Arc<Self>, claim: Claim, earlier: Status, pause: Duration) {
        let delivered = earlier.delivered();
        let progress = Arc::new(Progress::after(earlier));
        progress.set_health(self.health());
        let before = self.runner().filter(|runner| !runner.has_ended());
        let runs = |stop_signal| {
            let connector = self.clone();
            let claim = claim.clone();
            let progress = progress.clone();
            RunLoop { connector, claim, progress, stop_signal, before }.run_all(pause)
        };
        let runner = Runner::start(claim.clone(), progress.clone(), runs);
        self.replace_runs(runner, delivered);
    }
}

impl RunLoop {
    fn name(&self) -> &str {
        self.connector.name()
    }

    fn context(&self) -> &ConnectorContext {
        &self.connector.context
    }

    /// Waits until the previous run loop has ended.
    async fn follow(&mut self) {
        let Some(runner) = self.before.take() else { return };
        // If its claim is lost, another node has run the connector and reported newer positions.
        let counts = runner.is_current();
        let what = "the program of the last run is still flushing its records";
        self.progress.begin(Activity::New, |status| status.waits_for = Some((what.to_owned(), None)));
        tokio::select! {
            () = runner.ended() => {}
            () = self.stop_signal.cut.cancelled() => runner.end(Duration::ZERO).await,
        }
        if counts {
            self.progress.go_on_from(runner.progress());
        }
        self.progress.begin(Activity::New, |_| {});
    }

    async fn run_all(mut self, mut pause: Duration) {
        self.follow().await;
        let status = self.progress.status();
        let mut failures = status.failures;
        let mut last_failed = status.activity == Activity::Failed;
        // Set if the connector's token lacked a right after the last run.
        let mut denied: Option<Arc<Definition>> = None;
        let mut slot = None;
        loop {
            let is_allowed =
                |tokens: &Tokens| denied.as_ref().map_or(Ok(()), |last| last.check_maker(tokens));
            let begins = async {
                self.context().is_swept.cancelled().await;
                tokio::select! {
                    () = sleep(pause) => {}
                    () = self.context().tokens.until_allowed(is_allowed), if denied.is_some() => {}
                }
            };
            tokio::select! {
                biased;
                () = self.stop_signal.stop.cancelled() => break,
                () = begins => {}
            }
            let Some(definition) = self.connector.definition() else { break };
            // Without the program, another node may take over. This node resumes if the program
            // reappears.
            let Some(program) = self.context().runnable_program(&definition) else {
                break;
            };
            let (outcome, advanced) = self.run_once(&definition, program, last_failed, &mut slot).await;
            if self.stop_signal.stop.is_cancelled() {
                break;
            }
            let interval = definition.settings().ok().and_then(|settings| settings.interval);
            let mut next = delay_after(&outcome, advanced, interval, &mut failures, rand::random());
            if definition.extension.confirmations && outcome.is_err() {
                next = next.map(|next| next.min(MAX_ENDLESS_RETRY_DELAY));
            }
            last_failed = outcome.is_err();
            if last_failed {
                self.mark_behind(&definition, next.is_some());
            }
            self.report_end(&outcome, next, failures);
            let Some(next) = next else { return self.stop_signal.retry_write(|| self.write()).await };
            denied = definition.check_maker(&self.context().tokens).is_err().then_some(definition);
            if next > MAX_UNREPORTED_WAIT || denied.is_some() {
                self.write().await;
            }
            pause = next;
        }
        if let Some(paused) =
            self.connector.definition().filter(|one| one.intent.wanted == DesiredState::Paused)
        {
            self.mark_behind(&paused, false);
        }
        self.write().await;
    }

    fn mark_behind(&self, definition: &Definition, is_retried: bool) {
        let is_behind = can_catch_up(definition, &self.progress.health());
        if is_behind && is_retried {
            self.progress.set_behind_while_retrying();
        } else {
            self.progress.set_behind(is_behind);
        }
    }

    /// Waits for a slot and runs the program once. The flag is true if the run made progress.
    ///
    /// An endless source that has failed leaves its slot in `slot`, so that its next attempt is not queued.
    async fn run_once(
        &self,
        definition: &Definition,
        program: Arc<Program>,
        last_failed: bool,
        slot: &mut Option<RunSlot>,
    ) -> (Result<End, Failure>, bool) {
        let is_endless = definition.kind == ConnectorKind::Source && definition.extension.confirmations;
        self.progress.begin(Activity::InLine, |_| {});
        let report_later = async {
            sleep(MAX_UNREPORTED_WAIT).await;
            if is_endless {
                tracing::warn!(connector = self.name(), "a source is queued, because max-running is reached");
            }
            self.write().await;
            std::future::pending::<std::convert::Infallible>().await
        };
        let held = tokio::select! {
            biased;
            () = self.stop_signal.stop.cancelled() => return (Ok(End::Stopped), false),
            // A webhook has no process, and its run never ends.
            () = std::future::ready(()), if webhook::is(&program) || slot.is_some() => slot.take(),
            granted = self.context().run_slots.run(&program, is_endless) => Some(granted),
            never = report_later => match never {},
        };
        self.progress.begin_run();
        self.progress.begin(Activity::Running, |status| status.restarts += u32::from(last_failed));
        let started = Instant::now();
        let outcome = self.run(definition, definition.program_for(&program)).await;
        *slot = held.filter(|_| is_endless && outcome.is_err());
        // An aborted run may have left a wait reason behind.
        self.progress.waits(None);
        self.progress.end_retry();
        // An endless source of an idle database may send no state.
        let was_healthy = is_endless && started.elapsed() >= MIN_HEALTHY_RUN;
        (outcome, was_healthy || self.progress.has_advanced())
    }

    /// Stores the current key and columns of a sink's view, if a restore is about to reset the sink.
    async fn adopt_restored_view(&self, sink: &Definition) -> Result<Option<Arc<Definition>>, Failure> {
        let context = self.context();
        if !sink.replaces_rows()
            || !restored::is_new(&*context.meta, &context.saved(&self.claim, sink)).await?
        {
            return Ok(None);
        }
        let current = context.with_current_view(sink).await.map_err(not_exported)?;
        let changed = self.connector.change(&self.claim, |stored| {
            (stored.view_key, stored.view_columns) = (current.view_key, current.view_columns);
            Ok(())
        });
        changed.await.map(Some).map_err(not_exported)
    }

    async fn run(&self, definition: &Definition, program: Arc<Program>) -> Result<End, Failure> {
        let ConnectorsStart { records, streams, .. } = &**self.context();
        definition.check_maker(&self.context().tokens).map_err(Failure::passing)?;
        let adopted = self.adopt_restored_view(definition).await?;
        let definition = adopted.as_deref().unwrap_or(definition);
        let followed = self.connector.follow_manifest(&self.claim, &program, definition).await?;
        let definition = followed.as_deref().unwrap_or(definition);
        manifest::check_config(&program, &definition.config.own).map_err(Failure::lasting)?;
        let settings = definition.settings().map_err(Failure::lasting)?;
        let saved = self.context().saved(&self.claim, definition);
        if definition.has_cleanup() {
            restored::check(&*self.context().meta, &saved).await?;
        }
        if settings.view.is_some() {
            // Other sinks would get the view's rows as duplicates, or lose the history that they keep.
            let resets = definition.replaces_rows();
            restored::check_view_sink(&*self.context().meta, &saved, &settings.streams, resets).await?;
        }
        let number = saved.next_run().await?;
        let folder_error = |error| Failure::passing(self.context().folder_error(&error));
        let files = self.connector.files(&definition.task).await.map_err(folder_error)?;
        files.folder.end_leftovers().await.map_err(|error| {
            Failure::passing(format!("cannot kill the processes of an earlier run: {error}"))
        })?;
        let log = files.log;
        log.report_to(self.progress.clone());
        log.set_secrets(self.connector.secrets(&definition.secret_texts()));
        let (controls, configurations) = mpsc::channel(1);
        let config = serde_json::to_vec(&definition.config.own).map_err(|error| {
            // Not expected: the configuration was parsed from JSON.
            Failure::lasting(format!("its configuration cannot be written: {error}"))
        })?;
        let me = self.context().ownership.me();
        if let Some(before) = self.progress.status().node.filter(|node| *node != me) {
            log.line(Level::INFO, &format!("earlier runs were on node {before}, which has their log"));
        }
        self.progress.begin(Activity::Running, |status| status.node = Some(me));
        log.line(Level::INFO, &format!("run {number} begins: {}", program.file_name()));
        let run = Run {
            name: definition.name.clone(),
            number,
            program,
            config: config.into(),
            settings,
            sync_modes: definition.sync_modes.clone(),
            launcher: self.context().launcher().map_err(|error| Failure::passing(error.to_string()))?,
            folder: files.folder.clone(),
            log: log.clone(),
            saved,
            producer: definition.producer(),
            claim: self.claim.clone(),
            records: records.clone(),
            streams: streams.clone(),
            max_record_size: self.context().max_record_size,
            stop: self.stop_signal.stop.clone(),
            progress: self.progress.clone(),
            controls,
        };
        let kind = definition.kind;
        let sources = SourceSchemas::new(&self.connector.context, definition);
        let run = async move {
            match kind {
                ConnectorKind::Source if webhook::is(&run.program) => {
                    webhook::run(self.context(), definition, run).await
                }
                ConnectorKind::Source => {
                    let meta = self.context().meta.clone();
                    let catalog = self.context().catalog.clone();
                    let ownership = self.context().ownership.clone();
                    let context = source::SourceContext { meta, catalog, ownership };
                    source::run_extended(run, &definition.extension, Some(context)).await
                }
                ConnectorKind::Sink => sink::run_with_sources(run, Some(sources)).await,
            }
        };
        let run = AssertUnwindSafe(Box::pin(run)).catch_unwind();
        // Dropping the run kills its program. Configuration updates that it has sent are still
        // stored.
        let mut is_revoked = false;
        let run = async {
            tokio::select! {
                biased;
                // No grace period: the program has lost the right to move records.
                why = self.context().tokens.until_refused(|tokens| definition.check_maker(tokens)) => {
                    is_revoked = true;
                    Err(Failure::passing(why))
                }
                outcome = run => outcome.unwrap_or_else(|_| {
                    Err(Failure::passing("the run failed with an internal error; see the server's log"))
                }),
                () = self.is_cut_off() => Err(Failure::passing("it did not end in time and was killed")),
            }
        };
        let whole = async { tokio::join!(run, self.store(configurations, &log)).0 };
        let outcome = tokio::select! {
            biased;
            outcome = whole => outcome,
            never = self.keep_writing() => match never {},
        };
        let (level, how) = match &outcome {
            Ok(End::Completed) => (Level::INFO, "ended: everything is moved".to_owned()),
            Ok(End::Stopped) => (Level::INFO, "ended: it was stopped".to_owned()),
            Err(failure) => (Level::ERROR, format!("failed: {failure}")),
        };
        log.line(level, &format!("run {number} has {how}"));
        if (is_revoked || self.stop_signal.cut.is_cancelled())
            && let Err(error) = files.folder.end_leftovers().await
        {
            tracing::warn!(connector = self.name(), %error, "cannot kill a process of a stopped connector");
        }
        outcome
    }

    /// Resolves when the run must be aborted, on request or after the claim is lost.
    async fn is_cut_off(&self) {
        let lost = async {
            self.claim.lost().cancelled().await;
            sleep(LOST_CLAIM_GRACE).await;
        };
        tokio::select! {
            () = self.stop_signal.cut.cancelled() => {}
            () = lost => {}
        }
    }

    /// Stores every configuration update from the program, because the old configuration may hold
    /// an expired token.
    async fn store(&self, mut configurations: mpsc::Receiver<Bytes>, log: &TaskLog) {
        while let Some(text) = configurations.recv().await {
            let Ok(Value::Object(own)) = serde_json::from_slice(&text) else {
                log.line(Level::WARN, "the program sent a configuration that is not a JSON object");
                continue;
            };
            let stored = self.connector.change(&self.claim, |definition| {
                merge(&mut definition.config.own, own);
                log.set_secrets(self.connector.secrets(&definition.secret_texts()));
                Ok(())
            });
            match stored.await {
                Ok(_) => log.line(Level::INFO, "a new configuration of the program is stored"),
                Err(error) => {
                    let text = format!("a new configuration of the program could not be stored: {error}");
                    log.line(Level::ERROR, &text);
                }
            }
        }
    }

    /// Updates the status after a run. `pause` is the delay before the next run, if there is one.
    fn report_end(&self, outcome: &Result<End, Failure>, pause: Option<Duration>, failures: u32) {
        let activity = match (outcome, pause) {
            (Err(_), _) => Activity::Failed,
            (Ok(_), Some(_)) => Activity::Resting,
            (Ok(_), None) => Activity::Completed,
        };
        let pause_ms = pause.map(|pause| u64::try_from(pause.as_millis()).unwrap_or(u64::MAX));
        let next_ms = pause_ms.map(|pause| now_ms().saturating_add(pause));
        if *outcome == Ok(End::Completed) {
            self.progress.complete_run();
        }
        self.progress.begin(activity, |status| {
            (status.next_ms, status.failures) = (next_ms, failures);
            if let Err(failure) = outcome {
                status.why = Some(failure.why.clone());
            }
        });
        if let Err(failure) = outcome {
            tracing::warn!(connector = self.name(), failures, ?pause, "a connector has failed: {failure}");
        }
    }

    /// Writes the status periodically while the run lasts, and when its health changes.
    async fn keep_writing(&self) -> std::convert::Infallible {
        let mut written = None;
        let mut health = self.progress.watch_health();
        loop {
            let status = self.progress.status();
            if written.as_ref() != Some(&status) {
                written = self.write().await.then_some(status);
            }
            sleep(HEALTH_INTERVAL).await;
            if timeout(STATUS_INTERVAL - HEALTH_INTERVAL, health.changed()).await.is_ok() {
                written = None;
            }
        }
    }

    async fn write(&self) -> bool {
        let status = self.progress.status();
        let health = self.connector.masked_health(&self.progress);
        match self.context().write_status(&self.claim, self.name(), &status, &health).await {
            Ok(()) | Err(StoreError::Conflict { .. }) => true,
            Err(error) => {
                tracing::debug!(connector = self.name(), %error, "cannot store the status of a connector");
                false
            }
        }
    }
}
