//! Notices changes that the log does not report, such as a dropped table.

use super::{
    config::Config,
    inspection::{Inspection, refuse},
    progress::{Progress, TableIdentity},
    protection, session,
    table::Table,
    wire::Transport,
};
use crate::catalog::StreamName;
use hstream_airbyte::{
    failure::{Failure, FailureKind, Result},
    output,
};
use postgres::Client;
use std::{
    collections::HashSet,
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};

const INTERVAL: Duration = Duration::from_secs(3);
/// With many tables, the pause grows so that the checks take at most one part in this many of the time.
const IDLE_FACTOR: u32 = 50;
const LONGEST_INTERVAL: Duration = Duration::from_secs(60);

/// Looks up the tables again. Fails if the log no longer continues one of them.
pub fn unchanged_tables(client: &mut Client, config: &Config, progress: &Progress) -> Result<Vec<Table>> {
    verify(inspect(client, config, progress)?, config, progress)
}

fn inspect(client: &mut Client, config: &Config, progress: &Progress) -> Result<Inspection> {
    let selected: Vec<StreamName> = progress.tables.keys().cloned().collect();
    protection::protect(client, config, Some(&selected))
}

/// Its failures are transient: a migration may be under way, and the next start decides.
fn verify(inspection: Inspection, config: &Config, progress: &Progress) -> Result<Vec<Table>> {
    refuse(inspection.table_problems(config))
        .map_err(|failure| Failure { kind: FailureKind::Transient, ..failure })?;
    for table in &inspection.tables {
        let now = TableIdentity::of(table, inspection.publication.as_ref());
        if let Some(change) =
            progress.tables.get(&table.stream()).and_then(|saved| saved.identity.change(&now))
        {
            return Err(Failure::transient(format!(
                "the table {} {change}; the source starts again",
                table.sql_name
            )));
        }
    }
    Ok(inspection.tables)
}

/// Dropping old partitions is routine, so it does not cause a new snapshot.
fn warn_of_removed_partitions(before: &[Table], now: &[Table]) -> Result<()> {
    for (before, now) in before.iter().zip(now) {
        let remaining: HashSet<u32> = now.parts.iter().map(|part| part.oid).collect();
        for part in before.parts.iter().filter(|part| !remaining.contains(&part.oid)) {
            let (part, table) = (&part.sql_name, &now.sql_name);
            let warning =
                format!("{part} is no longer a partition of {table}; reset the stream to remove its rows");
            output::log("WARN", &warning)?;
        }
    }
    Ok(())
}

/// Checks the tables periodically on a new thread. At a problem, it fills the returned cell and closes `transport`.
///
/// That also happens when PostgreSQL shuts down, which would otherwise wait for a source that is under backpressure.
pub fn spawn(
    mut client: Client,
    config: Config,
    progress: Progress,
    mut tables: Vec<Table>,
    transport: Arc<Transport>,
) -> Arc<OnceLock<Failure>> {
    let problem = Arc::new(OnceLock::new());
    let found = problem.clone();
    std::thread::spawn(move || {
        let mut pause = INTERVAL;
        let failure = loop {
            std::thread::sleep(pause);
            let began = Instant::now();
            let checked = match inspect(&mut client, &config, &progress) {
                Ok(inspection) => verify(inspection, &config, &progress).and_then(|now| {
                    warn_of_removed_partitions(&std::mem::replace(&mut tables, now), &tables)
                }),
                // A lock timeout or a terminated session does not concern the replication connection.
                Err(_) => session::ordinary(&config).map(|new| client = new),
            };
            if let Err(failure) = checked {
                break failure;
            }
            pause = (began.elapsed() * IDLE_FACTOR).clamp(INTERVAL, LONGEST_INTERVAL);
        };
        let _ = found.set(failure);
        transport.close();
    });
    problem
}
