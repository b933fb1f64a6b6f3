//! Runs a `read`: takes the missing snapshots, and follows the binlog.

use super::{
    apply::{Commit, require_key},
    binlog::{Binlog, Interruption},
    check,
    config::Config,
    definition::describe,
    gaps::{self, Gaps},
    name::TableName,
    origin::Origin,
    position::Position,
    prepared::Prepared,
    resume,
    session::Session,
    snapshot,
    statement::{Effect, Selection},
    table::{Table, TableState},
    transaction::{Outcome, Step, Transaction, Transactions},
};
use crate::{confirmations, emitter::Emitter, state::State};
use hstream_airbyte::{
    failure::{Failure, Result},
    output,
};
use serde_json::json;
use std::{
    cell::RefCell,
    time::{Duration, Instant},
};
use tokio::sync::watch;

/// Shortest interval between states while captured tables change, and while only others do.
const STATE_INTERVAL: Duration = Duration::from_millis(400);
const QUIET_STATE_INTERVAL: Duration = Duration::from_secs(3);
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(120);

struct Capture<'a> {
    origin: Origin<'a>,
    /// It is `None` before the first snapshot.
    position: Option<Position>,
    /// One entry for each table of the selection. `None` needs a snapshot.
    tables: Vec<Option<Table>>,
    /// The primary keys at the start of the run, which the runtime's catalog has.
    keys: Vec<Vec<String>>,
    gaps: Gaps,
    prepared: Prepared,
    emitter: Emitter,
    /// The last state that the runtime has saved, if it confirms states.
    confirmed: Option<watch::Receiver<State>>,
    has_warned_of_statements: bool,
}

/// The reason why the reader has stopped following the log.
enum Stop {
    AtEnd,
    ForSnapshot,
}

pub async fn read(config: &Config, names: &[TableName], state: &State) -> Result<()> {
    let mut session = Session::open(config).await?;
    check::require_log_settings(&session)?;
    let selection =
        Selection { tables: names, ignores_case: session.variable("lower_case_table_names") != "0" };
    let origin = Origin {
        config,
        selection,
        server: session.server.clone(),
        is_mariadb: session.is_mariadb,
        charsets: RefCell::default(),
    };
    let mut capture = Capture {
        origin,
        position: resume::saved_position(state)?,
        tables: Vec::new(),
        gaps: Gaps::of(state),
        keys: Vec::new(),
        prepared: Prepared::default(),
        emitter: Emitter::default(),
        confirmed: confirmations::are_sent().then(confirmed_states),
        has_warned_of_statements: false,
    };
    for name in names {
        // The log may still have changes of a table that is gone now. Its snapshot reports the error.
        let description = describe(&mut session, name).await.ok();
        description
            .iter()
            .flat_map(|table| &table.warnings)
            .try_for_each(|warning| output::log("WARN", warning))?;
        let mut table = restore(name, state, &capture.origin).await?;
        if let Some((table, current)) = table.as_mut().zip(description.as_ref()) {
            table.state.definition.complete(&current.definition);
        }
        capture.tables.push(table);
        capture.keys.push(description.map(|table| table.definition.key).unwrap_or_default());
    }
    let has_tables = capture.tables.iter().any(Option::is_some);
    if let Some(saved) = capture.position.as_ref().filter(|_| has_tables)
        && let Err(interruption) = resume::verify(config, &mut session, saved).await
    {
        capture.recover(interruption).await?;
    }
    session.close().await;

    let mut has_caught_up = false;
    loop {
        capture.take_snapshots(std::mem::take(&mut has_caught_up)).await?;
        match capture.follow().await {
            Ok(Stop::AtEnd) if capture.has_outdated() => has_caught_up = true,
            Ok(Stop::AtEnd) => return Ok(()),
            Ok(Stop::ForSnapshot) => {}
            Err(interruption) => capture.recover(interruption).await?,
        }
    }
}

fn confirmed_states() -> watch::Receiver<State> {
    let (sender, receiver) = watch::channel(State::default());
    confirmations::listen(move |state| drop(sender.send_replace(state)));
    receiver
}

async fn restore(name: &TableName, state: &State, origin: &Origin<'_>) -> Result<Option<Table>> {
    let config = origin.config;
    let Some(saved) = state.streams.get(&config.stream(name)).filter(|_| !state.shared.is_null()) else {
        return Ok(None);
    };
    let saved = TableState::of_entry(saved)
        .map_err(|error| Failure::system(format!("the saved state of {name} is malformed: {error}")))?;
    if saved.database != name.database {
        return Ok(None);
    }
    Table::new(name, saved, origin).await.map(Some)
}

impl Capture<'_> {
    /// Prepares new snapshots after a gap, if the settings allow that.
    async fn recover(&mut self, interruption: Interruption) -> Result<()> {
        self.emitter.flush()?;
        match interruption {
            Interruption::Failed(failure) => Err(failure),
            Interruption::Gap(reason) if self.origin.config.recovers_by_snapshot => {
                self.gaps.report(format!(
                    "{reason}. The streams lack the changes from there to their new snapshots"
                ))?;
                self.forget_tables().await
            }
            Interruption::Gap(reason) => Err(Failure::config(format!(
                "{reason}. To start again, reset every table of the connector, or set \"on_lost_position\" to snapshot"
            ))),
        }
    }

    /// Saves a state without tables. A gap can close again, for example when a replica catches up, and the old state must
    /// not be used once a snapshot has emptied a stream.
    async fn forget_tables(&mut self) -> Result<()> {
        self.tables.fill_with(|| None);
        self.confirmed.iter_mut().for_each(watch::Receiver::mark_unchanged);
        self.save()?;
        let Some(confirmed) = &mut self.confirmed else { return Ok(()) };
        let saved =
            async { while confirmed.changed().await.is_ok() && !confirmed.borrow().streams.is_empty() {} };
        let result = tokio::time::timeout(CONFIRMATION_TIMEOUT, saved).await;
        result
            .map_err(|_| Failure::transient("the runtime has not confirmed the state before a new snapshot"))
    }

    fn has_outdated(&self) -> bool {
        self.tables.iter().flatten().any(|table| table.state.is_outdated)
    }

    /// Copies the new tables, and the outdated ones once the reader has caught up.
    ///
    /// Each table has its own read view, so that the server keeps old row versions only for the time of one table.
    async fn take_snapshots(&mut self, has_caught_up: bool) -> Result<()> {
        let config = self.origin.config;
        if self.tables.iter().all(Option::is_none) {
            (self.position, self.prepared) = (None, Prepared::default());
        }
        for (index, name) in self.origin.selection.tables.iter().enumerate() {
            if self.tables[index].as_ref().is_some_and(|table| !(table.state.is_outdated && has_caught_up)) {
                continue;
            }
            let mut session = self.origin.session().await?;
            let with_gtids =
                self.position.as_ref().map_or(session.has_gtids(), |position| position.gtids.is_some());
            let (definition, position) = snapshot::begin(&mut session, name, with_gtids, config).await?;
            if self.position.as_ref().is_some_and(|reader| !position.includes(reader)) {
                return Err(Failure::transient(format!(
                    "the snapshot of {name} would lack transactions that are still committing"
                )));
            }
            require_key(name, &definition, &self.keys[index])?;
            let table =
                Table::new(name, TableState::new(name, definition, Some(position.clone())), &self.origin)
                    .await?;
            if config.takes_snapshots {
                snapshot::copy(&mut session, name, &table.writer, config, &mut self.emitter).await?;
            }
            session.close().await;
            match &mut self.tables[index] {
                // The reader skips nothing: the snapshot lacks a row that was inserted and deleted just before it.
                Some(followed) => {
                    (followed.state.is_outdated, followed.is_declared, followed.has_gap) =
                        (false, false, false);
                    followed.state.dropped.clear();
                }
                new => *new = Some(table),
            }
            self.position.get_or_insert(position);
            self.save()?;
        }
        Ok(())
    }

    /// Emits changes until a table needs a snapshot. Without confirmations or with an outdated table, it reads only to
    /// the current end of the log.
    async fn follow(&mut self) -> std::result::Result<Stop, Interruption> {
        let Some(mut saved) = self.position.clone() else { return Ok(Stop::AtEnd) };
        let mut session = self.origin.session().await?;
        let end = if confirmations::are_sent() && !self.has_outdated() {
            None
        } else {
            Some(session.end_of_log().await?.location)
        };
        let replica = end.is_none().then_some(self.origin.config.server_id);
        let mut reader =
            Transactions::new(Binlog::after(session, &saved, replica).await?, self.origin.selection);
        let (mut saved_at, mut interval) = (Instant::now(), Duration::ZERO);
        let stop = loop {
            let step = reader.next(&mut || self.emitter.flush()).await?;
            let binlog = &reader.binlog;
            let gtid = match step {
                Step::End if end.is_some() => break Stop::AtEnd,
                Step::End => {
                    return Err(Failure::transient("the server has stopped sending its binlog").into());
                }
                Step::Idle if binlog.created.is_none() => continue,
                Step::Idle => None,
                Step::Transaction(mut transaction) => {
                    // A migration can end the run, and the changes before it need not repeat.
                    if transaction.changes.effects.iter().any(|(_, effect)| *effect != Effect::Truncated) {
                        self.save()?;
                    }
                    if self.apply(&mut transaction, binlog).await? {
                        interval = interval.min(STATE_INTERVAL);
                    }
                    transaction.gtid
                }
            };
            let must_catch_up = end.is_none() && self.has_outdated();
            let Some(position) = &mut self.position else { break Stop::AtEnd };
            position.server.clone_from(&self.origin.server);
            (position.location, position.created) = (binlog.location.clone(), binlog.created);
            if let Some((gtids, gtid)) = position.gtids.as_mut().zip(gtid) {
                gtids.add(&gtid);
            }
            if must_catch_up || self.tables.iter().any(Option::is_none) {
                break Stop::ForSnapshot;
            }
            if end.as_ref().is_some_and(|end| binlog.location.has_reached(end)) {
                break Stop::AtEnd;
            }
            if saved_at.elapsed() >= interval && *position != saved {
                saved.clone_from(position);
                self.save()?;
                (saved_at, interval) = (Instant::now(), QUIET_STATE_INTERVAL);
            }
        };
        self.save()?;
        Ok(stop)
    }

    /// Returns whether the transaction has changed a captured table.
    async fn apply(
        &mut self,
        transaction: &mut Transaction,
        binlog: &Binlog,
    ) -> std::result::Result<bool, Interruption> {
        let count = self.tables.len();
        let mut commit = Commit {
            origin: &self.origin,
            tables: &mut self.tables,
            emitter: &mut self.emitter,
            gaps: &mut self.gaps,
            keys: &self.keys,
            gtid: transaction.gtid.as_ref(),
            end: &binlog.location,
        };
        let changes = &mut transaction.changes;
        match &transaction.outcome {
            Outcome::Commit => {}
            Outcome::CommitPrepared(id) if (0..count).any(|table| commit.concerns(table)) => {
                *changes = self.prepared.take(id, &changes.start, &self.origin).await?;
            }
            Outcome::Prepare(id) => {
                self.prepared.insert(id.clone(), std::mem::take(changes));
                return Ok(false);
            }
            Outcome::CommitPrepared(id) | Outcome::RollBackPrepared(id) => {
                self.prepared.remove(id);
                return Ok(false);
            }
            Outcome::Rollback => return Ok(false),
        }
        commit.apply(changes).await?;
        if changes.has_statement_write && !std::mem::replace(&mut self.has_warned_of_statements, true) {
            let warning = format!(
                "the write at {} is logged as a statement, so changes that it makes through triggers, views or functions \
                 are not captured; keep binlog_format at ROW in every session",
                changes.start
            );
            output::log("WARN", &warning)?;
        }
        Ok(changes.count > 0 || !changes.effects.is_empty())
    }

    fn save(&mut self) -> Result<()> {
        let Some(position) = &self.position else { return Ok(()) };
        let mut state = State { shared: json!(position), ..State::default() };
        state.shared[gaps::FIELD] = json!(self.gaps);
        for (name, table) in self.origin.selection.tables.iter().zip(&mut self.tables) {
            let Some(table) = table else { continue };
            table.state.snapshot.take_if(|snapshot| position.includes(snapshot));
            state.streams.insert(self.origin.config.stream(name), table.state.entry());
        }
        self.emitter.state(&state)
    }
}
