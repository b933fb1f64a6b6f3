//! Tracks a session's transaction block.
//!
//! Settings are transactional, as in PostgreSQL. Writes are not: wherever PostgreSQL would undo one, an error says that
//! it stays.

use super::settings::definitions::{DEFINITIONS, TRANSACTION_WRITES};
use super::settings::{self, Settings};
use super::{Assignment, Command, Done, StateCommand, tools};
use crate::error::{Error, Result, code};
use std::mem;

/// The limit on the memory of a transaction's savepoints.
const MAX_SAVEPOINT_BYTES: usize = 1024 * 1024;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Block {
    /// The transaction ends with the Query message, or at Sync.
    None,
    /// Likewise, within a Query message that has several statements.
    Implicit,
    Open,
    Failed,
}

/// The state of a transaction at one point.
#[derive(Debug, Clone)]
struct Snapshot {
    settings: Settings,
    /// The settings without the effects of `SET LOCAL`.
    lasting: Settings,
    /// The number of statements that have stored something.
    writes: u64,
}

impl Snapshot {
    fn new(settings: &Settings) -> Snapshot {
        Snapshot { settings: settings.clone(), lasting: settings.clone(), writes: 0 }
    }
}

#[derive(Debug)]
struct Savepoint {
    name: String,
    snapshot: Snapshot,
    epoch: u64,
    /// The memory of this savepoint and all earlier ones.
    bytes: usize,
}

/// The transaction and the settings of a session.
#[derive(Debug)]
pub(crate) struct SessionState {
    block: Block,
    current: Snapshot,
    savepoints: Vec<Savepoint>,
    /// The settings to which `ROLLBACK` returns.
    committed: Settings,
    /// The settings that the client knows.
    reported: Option<Settings>,
    notices: Vec<Error>,
    has_warned_of_write: bool,
    /// Whether a statement of the transaction has read or written rows. No savepoint restores this.
    has_used_rows: bool,
    /// The writing statements of a refused rollback, until they are logged.
    kept_writes: u64,
    /// The writes since a refused rollback, until the next `BEGIN`, `COMMIT` or `ROLLBACK`. psycopg2 takes its block
    /// for open then.
    writes_since_refusal: Option<u64>,
    /// Grows with each transaction and savepoint.
    epoch: u64,
    /// The epoch in which the transaction began.
    first_epoch: u64,
    ended: Ended,
}

/// Selects the portals that must close, because their transaction or savepoint has ended.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Ended {
    transaction: bool,
    undone_from: Option<u64>,
}

impl Ended {
    /// Whether a portal closes that was opened in this [epoch](SessionState::epoch), with or without `WITH HOLD`.
    pub(crate) fn closes(self, epoch: u64, hold: bool) -> bool {
        (self.transaction && !hold) || self.undone_from.is_some_and(|first| epoch >= first)
    }
}

impl SessionState {
    /// Starts a session with all parameters of its startup message.
    pub(crate) fn new(parameters: &[(&str, &str)]) -> Result<SessionState> {
        let mut notices = Vec::new();
        let initial = Settings::at_startup(parameters, &mut notices)?;
        Ok(SessionState {
            block: Block::None,
            current: Snapshot::new(&initial),
            savepoints: Vec::new(),
            committed: initial,
            reported: None,
            notices,
            has_warned_of_write: false,
            has_used_rows: false,
            kept_writes: 0,
            writes_since_refusal: None,
            epoch: 0,
            first_epoch: 0,
            ended: Ended::default(),
        })
    }

    pub(crate) fn settings(&self) -> &Settings {
        &self.current.settings
    }

    /// The status in ReadyForQuery.
    pub(crate) fn status(&self) -> u8 {
        match self.block {
            Block::None | Block::Implicit => b'I',
            Block::Open => b'T',
            Block::Failed => b'E',
        }
    }

    /// Whether the transaction has stored something.
    pub(crate) fn has_writes(&self) -> bool {
        self.current.writes > 0
    }

    pub(crate) fn epoch(&self) -> u64 {
        self.epoch
    }

    pub(crate) fn take_ended(&mut self) -> Option<Ended> {
        Some(mem::take(&mut self.ended)).filter(|ended| *ended != Ended::default())
    }

    /// Returns the number of statements whose writes a rollback has left since the last call.
    pub(crate) fn take_kept_writes(&mut self) -> u64 {
        mem::take(&mut self.kept_writes)
    }

    /// Ends the session. PostgreSQL would roll back an open block.
    pub(crate) fn close(&mut self) {
        if self.is_explicit() {
            self.kept_writes = self.current.writes;
        }
    }

    /// Returns the warnings since the last call.
    pub(crate) fn take_notices(&mut self) -> Vec<Error> {
        mem::take(&mut self.notices)
    }

    /// Returns the ParameterStatus messages that the client lacks.
    pub(crate) fn take_reports(&mut self) -> Vec<(&'static str, String)> {
        let settings = &self.current.settings;
        if self.reported.as_ref().is_some_and(|known| known.is_shared_with(settings)) {
            return Vec::new();
        }
        let known = self.reported.replace(settings.clone());
        let names = DEFINITIONS.iter().filter(|setting| setting.is_reported).map(|setting| setting.name);
        names
            .filter(|name| known.as_ref().is_none_or(|known| known.get(name) != settings.get(name)))
            .map(|name| (name, settings.get(name).unwrap_or_default().to_owned()))
            .collect()
    }

    /// Refuses a statement in a failed transaction, unless it ends the failure. `None` stands for a statement of the
    /// engine.
    pub(crate) fn admit(&self, command: Option<&Command>) -> Result<()> {
        use StateCommand::{Commit, Rollback, RollbackTo};
        if self.block != Block::Failed
            || matches!(command, Some(Command::State(Commit { .. } | Rollback { .. } | RollbackTo(_))))
        {
            return Ok(());
        }
        let message = "current transaction is aborted, commands ignored until end of transaction block";
        Err(Error::new(code::IN_FAILED_SQL_TRANSACTION, message))
    }

    /// Admits a statement that uses stored rows. `REPEATABLE READ` allows one, which needs no snapshot.
    pub(crate) fn admit_read(&mut self) -> Result<()> {
        let is_repeated = mem::replace(&mut self.has_used_rows, true);
        let settings = self.settings();
        // These tools would otherwise work or fail depending on their plan.
        if settings.is_repeatable_read() && (is_repeated || tools::is_unsupported(settings.application())) {
            return Err(no_snapshot());
        }
        Ok(())
    }

    /// Admits a write with this command tag.
    pub(crate) fn admit_write(&mut self, tag: &str) -> Result<()> {
        let tag = tag.trim_end_matches(" 0");
        if self.settings().is_read_only() {
            let message = format!("cannot execute {tag} in a read-only transaction");
            return Err(Error::new(code::READ_ONLY_SQL_TRANSACTION, message));
        }
        // Tools replace a table with DROP and CREATE, and rely on a rollback if CREATE fails.
        if self.is_explicit() && tag.starts_with("DROP") {
            let message =
                format!("{tag} cannot run inside a transaction block, because ROLLBACK cannot undo it");
            return Err(Error::new(code::ACTIVE_SQL_TRANSACTION, message)
                .with_hint("To replace only the rows of a table, use TRUNCATE or DELETE. To drop it, run DROP outside the block."));
        }
        if self.is_explicit() && !self.settings().allows_transaction_writes() {
            let message = format!(
                "{tag} cannot run inside a transaction block, because ROLLBACK cannot undo it and \
                 {TRANSACTION_WRITES} is off"
            );
            return Err(Error::new(code::ACTIVE_SQL_TRANSACTION, message)
                .with_hint("Nothing was written. Use the driver's autocommit mode."));
        }
        if self.is_explicit() && self.settings().is_repeatable_read() {
            return Err(no_snapshot());
        }
        self.admit_read()
    }

    /// Refuses a cursor that would close with the statement that declares it.
    pub(crate) fn admit_cursor(&self, hold: bool) -> Result<()> {
        if hold || self.block != Block::None { Ok(()) } else { Err(needs_block("DECLARE CURSOR")) }
    }

    /// Records a successful write with its row count.
    pub(crate) fn note_write(&mut self, count: Option<u64>) {
        if count == Some(0) {
            return;
        }
        self.current.writes += 1;
        // A client that abandons a transaction by disconnecting gets no other sign.
        if self.block == Block::Open && !mem::replace(&mut self.has_warned_of_write, true) {
            let message = "this server commits each statement at once, so ROLLBACK cannot undo writes";
            self.notices.push(Error::new(code::WARNING, message));
        }
    }

    /// Fails the transaction, and adds to the error that its earlier writes stay.
    pub(crate) fn fail(&mut self, error: &mut Error) {
        tools::explain(self.settings().application(), error);
        // Drivers hide the error of their own ROLLBACK in favour of this one, and some show only its message.
        if self.block != Block::Failed && self.current.writes > 0 {
            error.message = format!("{} ({})", error.message, staying(self.current.writes));
        }
        self.current.writes += u64::from(error.has_written);
        if self.is_explicit() {
            self.block = Block::Failed;
        } else {
            self.end(false);
        }
    }

    /// Precedes each statement of a Query message that has several.
    pub(crate) fn begin_implicit(&mut self) {
        if self.block == Block::None {
            self.block = Block::Implicit;
        }
    }

    /// Commits at Sync or at the end of a Query message, unless `BEGIN` has opened a block.
    pub(crate) fn end_implicit(&mut self) {
        if !self.is_explicit() {
            self.end(true);
        }
    }

    /// Changes a setting, or resets it for `None`.
    pub(crate) fn set_config(&mut self, name: &str, value: Option<&str>, is_local: bool) -> Result<()> {
        let Snapshot { settings, lasting, .. } = &mut self.current;
        settings.assign(name, value)?;
        self.notices.extend(super::settings::misspelled(name));
        if is_local { Ok(()) } else { lasting.assign(name, value.and(settings.get(name))) }
    }

    /// Resets the settings for `DISCARD ALL`.
    pub(crate) fn discard_all(&mut self) -> Result<()> {
        if self.block != Block::None {
            return Err(Error::new(
                code::ACTIVE_SQL_TRANSACTION,
                "DISCARD ALL cannot run inside a transaction block",
            ));
        }
        self.reset_all();
        Ok(())
    }

    /// Runs an [admitted](SessionState::admit) command.
    pub(crate) fn run(&mut self, command: &StateCommand) -> Result<Done> {
        let tag = match command {
            StateCommand::Begin { tag, modes } => self.begin(modes).map(|()| *tag)?,
            StateCommand::Commit { chain } => self.end_block("COMMIT", *chain)?,
            StateCommand::Rollback { chain } => self.end_block("ROLLBACK", *chain)?,
            StateCommand::Savepoint(name) => self.add_savepoint(name).map(|()| "SAVEPOINT")?,
            StateCommand::Release(name) => {
                self.savepoints.truncate(self.find_savepoint("RELEASE SAVEPOINT", name)?);
                "RELEASE"
            }
            StateCommand::RollbackTo(name) => self.roll_back_to(name).map(|()| "ROLLBACK")?,
            StateCommand::Set { assignments, is_local: false } => {
                self.assign(assignments, false).map(|()| "SET")?
            }
            StateCommand::Set { assignments, is_local: true } => self.set_local("SET LOCAL", assignments)?,
            StateCommand::Keep { name, is_local } => {
                let value = self.settings().get(name).ok_or_else(|| settings::unknown(name))?.to_owned();
                self.set_config(name, Some(&value), *is_local).map(|()| "SET")?
            }
            StateCommand::SetTransaction(modes) => self.set_local("SET TRANSACTION", modes)?,
            StateCommand::Reset(Some(name)) => self.set_config(name, None, false).map(|()| "RESET")?,
            StateCommand::Reset(None) => {
                self.reset_all();
                "RESET"
            }
            StateCommand::Show(name) => return Ok(Done { tag: "SHOW", rows: self.show(name.as_deref())? }),
            StateCommand::Vacuous(tag) => tag,
        };
        Ok(Done { tag, rows: Vec::new() })
    }

    fn show(&self, name: Option<&str>) -> Result<Vec<Vec<String>>> {
        Ok(match name {
            Some(name) => {
                vec![vec![self.settings().get(name).ok_or_else(|| settings::unknown(name))?.into()]]
            }
            None => {
                self.settings().iter().map(|row| vec![row.0.into(), row.1.into(), row.2.into()]).collect()
            }
        })
    }

    fn assign(&mut self, assignments: &[Assignment], is_local: bool) -> Result<()> {
        assignments.iter().try_for_each(|(name, value)| self.set_config(name, value.as_deref(), is_local))
    }

    fn set_local(&mut self, command: &str, assignments: &[Assignment]) -> Result<&'static str> {
        if self.block == Block::None {
            self.notices.push(needs_block(command));
        }
        self.assign(assignments, true).map(|()| "SET")
    }

    fn reset_all(&mut self) {
        self.current.settings.reset_all();
        self.current.lasting.reset_all();
    }

    fn is_explicit(&self) -> bool {
        matches!(self.block, Block::Open | Block::Failed)
    }

    fn require_explicit(&self, command: &str) -> Result<()> {
        if self.is_explicit() { Ok(()) } else { Err(needs_block(command)) }
    }

    fn begin(&mut self, modes: &[Assignment]) -> Result<()> {
        self.assign(modes, true)?;
        self.writes_since_refusal = None;
        if mem::replace(&mut self.block, Block::Open) == Block::Open {
            self.notices
                .push(Error::new(code::ACTIVE_SQL_TRANSACTION, "there is already a transaction in progress"));
        }
        Ok(())
    }

    /// Runs `COMMIT` or `ROLLBACK`. The block ends even if writes cannot be undone, so that a pool can reuse the
    /// connection.
    fn end_block(&mut self, command: &str, chain: bool) -> Result<&'static str> {
        if chain {
            self.require_explicit(&format!("{command} AND CHAIN"))?;
        } else if !self.is_explicit() {
            self.notices
                .push(Error::new(code::NO_ACTIVE_SQL_TRANSACTION, "there is no transaction in progress"));
        }
        let commits = command == "COMMIT" && self.block != Block::Failed;
        let last = self.end(commits);
        let writes = self.writes_since_refusal.take().unwrap_or(last.writes);
        if !commits && writes > 0 {
            (self.writes_since_refusal, self.kept_writes) = (Some(0), writes);
            let subject = if command == "COMMIT" { "the failed transaction" } else { "the transaction" };
            return Err(cannot_undo(subject, writes).with_detail("The transaction has ended."));
        }
        if chain {
            self.current.settings.copy_transaction_modes(&last.settings);
            self.block = Block::Open;
        }
        Ok(if commits { "COMMIT" } else { "ROLLBACK" })
    }

    /// Ends the transaction, and returns its last state.
    fn end(&mut self, commits: bool) -> Snapshot {
        if !commits {
            self.ended.undone_from.get_or_insert(self.first_epoch);
        } else if !self.committed.is_shared_with(&self.current.lasting) {
            self.committed = self.current.lasting.clone();
            self.committed.reset_transaction_modes();
        }
        self.writes_since_refusal = self.writes_since_refusal.map(|writes| writes + self.current.writes);
        (self.ended.transaction, self.has_used_rows) = (true, false);
        self.epoch += 1;
        (self.block, self.first_epoch, self.savepoints) = (Block::None, self.epoch, Vec::new());
        mem::replace(&mut self.current, Snapshot::new(&self.committed))
    }

    fn add_savepoint(&mut self, name: &str) -> Result<()> {
        self.require_explicit("SAVEPOINT")?;
        let mut bytes = size_of::<Savepoint>() + name.len();
        if let Some(Savepoint { snapshot, bytes: earlier, .. }) = self.savepoints.last() {
            let added =
                |old: &Settings, new: &Settings| if new.is_shared_with(old) { 0 } else { new.bytes() };
            bytes += earlier
                + added(&snapshot.settings, &self.current.settings)
                + added(&snapshot.lasting, &self.current.lasting);
        }
        if bytes > MAX_SAVEPOINT_BYTES {
            let message =
                format!("the savepoints of a transaction can have at most {MAX_SAVEPOINT_BYTES} bytes");
            return Err(
                Error::new(code::PROGRAM_LIMIT_EXCEEDED, message).with_hint("Release savepoints after use.")
            );
        }
        self.epoch += 1;
        self.savepoints.push(Savepoint {
            name: name.to_owned(),
            snapshot: self.current.clone(),
            epoch: self.epoch,
            bytes,
        });
        Ok(())
    }

    fn find_savepoint(&self, command: &str, name: &str) -> Result<usize> {
        self.require_explicit(command)?;
        self.savepoints.iter().rposition(|savepoint| savepoint.name == name).ok_or_else(|| {
            Error::new(code::INVALID_SAVEPOINT_SPECIFICATION, format!("savepoint \"{name}\" does not exist"))
        })
    }

    fn roll_back_to(&mut self, name: &str) -> Result<()> {
        let index = self.find_savepoint("ROLLBACK TO SAVEPOINT", name)?;
        self.savepoints.truncate(index + 1);
        let Savepoint { snapshot, epoch, .. } = &self.savepoints[index];
        if self.current.writes > snapshot.writes {
            (self.block, self.kept_writes) = (Block::Failed, self.current.writes - snapshot.writes);
            return Err(cannot_undo(&format!("to savepoint \"{name}\""), self.kept_writes));
        }
        self.ended.undone_from = Some(*epoch);
        (self.block, self.current) = (Block::Open, snapshot.clone());
        Ok(())
    }
}

fn needs_block(command: &str) -> Error {
    Error::new(code::NO_ACTIVE_SQL_TRANSACTION, format!("{command} can only be used in transaction blocks"))
}

fn no_snapshot() -> Error {
    let message =
        "the server keeps no snapshot, so a REPEATABLE READ transaction is limited to a single read";
    Error::new(code::FEATURE_NOT_SUPPORTED, message)
        .with_hint("Use READ COMMITTED, or commit after each read.")
}

fn staying(writes: u64) -> String {
    let plural = if writes == 1 { "" } else { "s" };
    format!("the writes of {writes} earlier statement{plural} are not undone")
}

/// Its SQLSTATE is not of class 40, after which programs repeat the transaction.
fn cannot_undo(subject: &str, writes: u64) -> Error {
    let message = format!("cannot roll back {subject}: each statement commits alone, so {}", staying(writes));
    Error::new(code::FEATURE_NOT_SUPPORTED, message).with_hint(format!(
        "Reverse them with further statements, if necessary. {TRANSACTION_WRITES} = off refuses such writes."
    ))
}
