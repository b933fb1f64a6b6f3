//! Asks sources how much log the other system retains for them, and stores the answers for all nodes to show.

use super::definition::Definition;
use super::manager::Connectors;
use super::registry::ConnectorKind;
use super::restored;
use super::status::{size, time};
use futures::stream::{self, StreamExt as _};
use hstream_cluster::ownership::Kind;
use hstream_store::now_ms;
use hstream_streams::error::Result;
use hstream_task::{Activity, DesiredState, checkpoint};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

/// Checkpoint key of the [`Report`].
const KEY: &str = "retention";
/// Interval between the `status` commands of one source.
const STATUS_INTERVAL: Duration = Duration::from_secs(30);
/// An older answer is shown with its time.
const MAX_CURRENT_AGE: Duration = Duration::from_secs(90);
/// Delay from a user's request to the next `status`. A new source needs a moment to create its slot.
const FIRST_STATUS_DELAY: Duration = Duration::from_secs(2);
/// Interval between searches for sources that are due.
const SEARCH_INTERVAL: Duration = Duration::from_secs(1);
/// The other command slots stay free for users' requests.
const MAX_CONCURRENT_COMMANDS: usize = 2;
/// `hstream connector pause` looks for "keeps its log while".
const PAUSE_WARNING: &str = "the database keeps its log while this source is paused, and its disk can fill up; resume or delete the source";

/// The outcome of a source's `status` commands.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Report {
    /// From the last answer. It stays after a failure, so that an alert does not end without a reason.
    retained_bytes: Option<u64>,
    warning: Option<String>,
    /// The time of the last answer, in milliseconds since the Unix epoch.
    answered_ms: u64,
    /// The reason why the last command failed.
    failure: Option<String>,
}

impl Report {
    /// Returns the sentences for the status line.
    fn sentences(self, activity: Activity, now_ms: u64) -> impl Iterator<Item = String> {
        let age = Duration::from_millis(now_ms.saturating_sub(self.answered_ms));
        let is_current = self.failure.is_none() && age <= MAX_CURRENT_AGE;
        let retained = self.retained_bytes.map(|bytes| match is_current {
            true => format!("the database retains {} of log for it", size(bytes)),
            false => {
                format!("the database retained {} of log for it at {}", size(bytes), time(self.answered_ms))
            }
        });
        // A failed run has the same reason.
        let failure = self.failure.filter(|_| activity != Activity::Failed);
        [retained, self.warning, failure]
            .into_iter()
            .flatten()
            .map(|text| text.trim_end_matches('.').to_owned())
    }
}

fn has_status(definition: &Definition) -> bool {
    definition.kind == ConnectorKind::Source && definition.extension.status
}

impl Connectors {
    /// Returns the bytes of log that the other system retains for a source, as last reported. Works on any node.
    pub async fn retained_bytes(&self, connector: &Definition) -> Option<u64> {
        self.report(connector).await.retained_bytes
    }

    /// Returns a warning if the connector is a paused source for which the other system retains its log.
    pub fn pause_warning(&self, name: &str) -> Option<&'static str> {
        let definition = self.manager.definition(name)?;
        let retains =
            definition.has_cleanup() && definition.extension.confirmations && !definition.is_paused_copy();
        (retains && definition.intent.wanted == DesiredState::Paused).then_some(PAUSE_WARNING)
    }

    /// Describes the effect of a source on the other system, for its status line.
    pub(super) async fn retention_notes(&self, definition: &Definition, activity: Activity) -> Vec<String> {
        let sentences = self.report(definition).await.sentences(activity, now_ms());
        let mut advice = self.pause_warning(&definition.name);
        // A copy that is resumed takes the slot of its original.
        if advice.is_some() && restored::is_pending(&*self.context.meta, &definition.saved()).await {
            advice = Some(restored::WARNING);
        }
        sentences.chain(advice.map(str::to_owned)).collect()
    }

    /// Returns the warning in the last answer to `status`.
    pub(super) async fn status_warning(&self, definition: &Definition) -> Option<String> {
        self.report(definition).await.warning
    }

    async fn report(&self, definition: &Definition) -> Report {
        if !has_status(definition) {
            return Report::default();
        }
        let stored =
            checkpoint::list(&*self.context.meta, &definition.saved(), KEY).await.unwrap_or_default();
        stored.first().and_then(|(_, value)| serde_json::from_slice(value).ok()).unwrap_or_default()
    }

    /// Runs `status` and stores the outcome, if this node owns the source.
    async fn ask_status(&self, definition: &Definition) -> Result<()> {
        let context = &self.context;
        let name = &definition.name;
        let Some(program) = context.runnable_program(definition) else {
            return Ok(());
        };
        let is_owner = context.ownership.owner_of(Kind::Connector, name).await? == context.ownership.me();
        if !is_owner {
            return Ok(());
        }
        // The rights of its token do not matter: `status` moves no records, and an abandoned slot needs the alert most.
        let report = match context.run_status(&program, definition).await {
            Ok(status) => Report {
                retained_bytes: status.retained_bytes,
                warning: status.warning,
                answered_ms: now_ms(),
                failure: None,
            },
            Err(failure) => Report { failure: Some(failure.why), ..self.report(definition).await },
        };
        let connector = self.manager.entry(name);
        // The lock keeps a deletion from missing this write. A request that holds it causes the next `status` soon.
        let Ok(_guard) = connector.turn.try_lock() else { return Ok(()) };
        let current = self.manager.find(name).await?;
        if (&current.task, current.intent) == (&definition.task, definition.intent) {
            // Serialising numbers and strings cannot fail.
            let value = serde_json::to_vec(&report).unwrap_or_default();
            context
                .saved(&self.manager.claim(name).await?, definition)
                .put(vec![(KEY.to_owned(), value.into())])
                .await?;
        }
        Ok(())
    }
}

/// Runs `status` for this node's sources, whatever their state, until `closed` is cancelled.
pub(super) async fn keep_asking(connectors: Weak<Connectors>, closed: CancellationToken) {
    // The time of the next command, by task and revision.
    let mut schedule: HashMap<(String, u64), Instant> = HashMap::new();
    let ask = |definition: Arc<Definition>| {
        let connectors = connectors.upgrade();
        async move {
            if let Some(connectors) = connectors
                && let Err(error) = connectors.ask_status(&definition).await
            {
                tracing::debug!(connector = definition.name, %error, "cannot store the retained log of a source");
            }
        }
    };
    let asking = async {
        while let Some(mut sources) = connectors.upgrade().map(|connectors| connectors.manager.definitions())
        {
            let now = Instant::now();
            let before = std::mem::take(&mut schedule);
            sources.retain(|source| has_status(source) && source.intent.wanted != DesiredState::Deleted);
            sources.retain(|source| {
                let key = (source.task.clone(), source.intent.revision);
                let due = before.get(&key).copied().unwrap_or(now + FIRST_STATUS_DELAY);
                schedule.insert(key, if due <= now { now + STATUS_INTERVAL } else { due });
                due <= now
            });
            stream::iter(sources).for_each_concurrent(MAX_CONCURRENT_COMMANDS, &ask).await;
            sleep(SEARCH_INTERVAL).await;
        }
    };
    closed.run_until_cancelled(asking).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outdated_size_is_shown_with_its_time_and_the_reason() {
        let warning = Some("The slot is inactive.".to_owned());
        let report = Report {
            retained_bytes: Some(2_500_000),
            warning,
            answered_ms: 1_797_854_400_000,
            failure: None,
        };
        let later = |report: &Report, activity, age_ms: u64| {
            report.clone().sentences(activity, report.answered_ms + age_ms).collect::<Vec<_>>().join("; ")
        };
        let line = |report: &Report, activity| later(report, activity, 30_000);
        assert_eq!(
            line(&report, Activity::Running),
            "the database retains 2.5 MB of log for it; The slot is inactive"
        );
        let outdated = Report { warning: None, failure: Some("no answer".to_owned()), ..report };
        let size = "the database retained 2.5 MB of log for it at 2026-12-21T12:00:00Z";
        assert_eq!(line(&outdated, Activity::Paused), format!("{size}; no answer"));
        assert_eq!(line(&outdated, Activity::Failed), size);
        assert_eq!(later(&Report { failure: None, ..outdated }, Activity::Paused, 100_000), size);
        assert_eq!(line(&Report::default(), Activity::Running), "");
    }
}
