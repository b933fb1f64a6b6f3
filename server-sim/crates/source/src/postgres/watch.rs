//! Polls the catalog for changes that the log does not report, such as a new table or the migration of an idle one.

use super::{config::Config, session, survey::Survey, watchdog::Watchdog, wire::Transport};
use hstream_airbyte::{
    failure::{Failure, Result},
    output,
    postgres::error::ErrorContext as _,
};
use postgres::Client;
use std::{
    sync::{
        Arc, Mutex, OnceLock, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

/// The interval between two fingerprints.
const INTERVAL: Duration = Duration::from_millis(500);
/// The interval between two surveys while the fingerprint stays the same. It does not cover roles and schemas.
const SURVEY_INTERVAL: Duration = Duration::from_secs(10);
/// With a large catalog, the intervals grow so that the checks take at most one part in this many of the time.
const IDLE_FACTOR: u32 = 50;
const LONGEST_INTERVAL: Duration = Duration::from_secs(60);
/// The time limit of a login or of one statement. PostgreSQL itself cancels a statement after 60 s.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(75);
/// The time limit of a survey, which has many statements.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(300);
/// The status warns after this many failed checks in a row.
const TOLERATED_FAILURES: u32 = 3;
const SUBJECT: &str = "catalog";

/// Every migration replaces a row of one of these catalogs. `$1` lists the tables of the last survey.
const FINGERPRINT: &str = "
    SELECT coalesce(sum(hashtext(version::text)), 0)::int8 FROM (
        SELECT xmin FROM pg_class WHERE relkind IN ('r', 'p') AND relpersistence <> 't'
        UNION ALL SELECT xmin FROM pg_attribute WHERE attrelid = ANY ($1) AND attnum > 0
        UNION ALL SELECT xmin FROM pg_index WHERE indisprimary OR indisreplident
        UNION ALL SELECT xmin FROM pg_enum
        UNION ALL SELECT xmin FROM pg_publication
        UNION ALL SELECT xmin FROM pg_publication_rel
    ) versions (version)";

/// The results of a thread that checks the tables.
#[derive(Debug, Default)]
pub struct Watch {
    newest: Mutex<Option<Survey>>,
    is_requested: AtomicBool,
    problem: OnceLock<Failure>,
}

struct Poller {
    client: Client,
    config: Config,
    tables: Vec<u32>,
    fingerprint: Option<i64>,
    next_survey: Instant,
    pause: Duration,
    watchdog: Watchdog,
}

impl Watch {
    /// Starts the thread. It closes `transport` at a problem that stops the source.
    ///
    /// That also happens when PostgreSQL shuts down, which would otherwise wait for a source that is under
    /// backpressure.
    pub fn spawn(client: Client, config: Config, transport: Arc<Transport>) -> Arc<Watch> {
        let watch = Arc::new(Watch::default());
        let results = watch.clone();
        let next_survey = Instant::now();
        let poller = Poller {
            client,
            config,
            tables: Vec::new(),
            fingerprint: None,
            next_survey,
            pause: INTERVAL,
            watchdog: Watchdog::start(),
        };
        std::thread::spawn(move || {
            let Err(failure) = poller.run(&results);
            let _ = results.problem.set(failure);
            transport.close();
        });
        watch
    }

    pub fn take(&self) -> Option<Survey> {
        self.newest.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    /// Asks for another survey, even if the catalog is unchanged.
    pub fn request(&self) {
        self.is_requested.store(true, Ordering::Relaxed);
    }

    /// Returns why the thread has closed the connection.
    pub fn problem(&self) -> Option<Failure> {
        self.problem.get().cloned()
    }
}

impl Poller {
    fn run(mut self, watch: &Watch) -> Result<std::convert::Infallible> {
        let mut failures = 0;
        loop {
            std::thread::sleep(self.pause);
            if watch.is_requested.swap(false, Ordering::Relaxed) {
                self.fingerprint = None;
            }
            match self.poll() {
                Ok(None) => {}
                Ok(Some(survey)) => {
                    let survey = survey?;
                    self.tables = survey.tables.iter().map(|(table, _)| table.oid).collect();
                    *watch.newest.lock().unwrap_or_else(PoisonError::into_inner) = Some(survey);
                    if std::mem::take(&mut failures) >= TOLERATED_FAILURES {
                        output::resolved(SUBJECT, "the source checks its tables again")?;
                    }
                }
                // A lock timeout or a terminated session does not concern the replication connection.
                Err(failure) => {
                    self.watchdog.within(ANSWER_TIMEOUT, || {
                        session::ordinary(&self.config).map(|client| self.client = client)
                    })?;
                    self.fingerprint = None;
                    failures += 1;
                    if failures == TOLERATED_FAILURES {
                        output::warn(
                            SUBJECT,
                            &format!("new tables and migrations are noticed late: {failure}"),
                        )?;
                    }
                }
            }
        }
    }

    fn poll(&mut self) -> Result<Option<Result<Survey>>> {
        let began = Instant::now();
        let pause = |least: Duration| (began.elapsed() * IDLE_FACTOR).clamp(least, LONGEST_INTERVAL);
        let row =
            self.watchdog.within(ANSWER_TIMEOUT, || self.client.query_one(FINGERPRINT, &[&self.tables]));
        let fingerprint = row.and_then(|row| row.try_get(0)).reason("check the catalog for changes")?;
        // One slow answer does not mean that the catalog is large.
        self.pause = pause(INTERVAL).min(self.pause * 2);
        if self.fingerprint.replace(fingerprint) == Some(fingerprint) && began < self.next_survey {
            return Ok(None);
        }
        let survey = self.watchdog.within(SURVEY_TIMEOUT, || Survey::take(&mut self.client, &self.config))?;
        self.next_survey = Instant::now() + pause(SURVEY_INTERVAL);
        self.pause = self.pause.max(began.elapsed().min(LONGEST_INTERVAL));
        Ok(Some(survey))
    }
}
