//! Groups binlog events into transactions.

use super::{
    binlog::{BeforeWait, Binlog, FORMAT_DESCRIPTION, Interruption, ROTATE, SIGNALS},
    changes::{Changes, is_table_event},
    gtid::Gtid,
    position::Location,
    statement::{Captured, Effect},
    token::{Token, tokens},
    variables::Variables,
    wire::{Input, inflate},
};
use mysql_async::binlog::events::{Event, EventData};

const QUERY: u8 = 2;
const XID: u8 = 16;
const EXECUTE_LOAD_QUERY: u8 = 18;
const INCIDENT: u8 = 26;
const GTID: u8 = 33;
const ANONYMOUS_GTID: u8 = 34;
const XA_PREPARE: u8 = 38;
const TRANSACTION_PAYLOAD: u8 = 40;
const TAGGED_GTID: u8 = 42;
const MARIADB_GTID: u8 = 162;
const COMPRESSED_QUERY: u8 = 165;
/// Events that change no rows: the server's stop, the variables and files of a statement, the text of a statement in
/// row format, lists of GTIDs, the messages of group replication, and checkpoints.
const WITHOUT_ROWS: [u8; 14] = [3, 5, 9, 11, 13, 14, 17, 29, 35, 36, 37, 160, 161, 163];
/// The flag by which a server allows readers to skip an event that they do not know.
const IGNORABLE: u16 = 0x80;
/// The flag of a MariaDB transaction that is one statement without a commit.
const STANDALONE: u8 = 1;
/// Its flags for a commit id and for an XA id, which precede the further flags.
const GROUP_COMMIT: u8 = 2;
const XA: u8 = 0xc0;
/// The further flags for the start and the rollback of an `ALTER TABLE`, which `binlog_alter_two_phase` logs too.
const UNCOMMITTED_ALTER: u8 = 0x0a;

/// The end of a transaction. The strings are XA ids.
#[derive(Debug)]
pub enum Outcome {
    Commit,
    Rollback,
    /// The changes take effect if a later transaction commits them.
    Prepare(String),
    CommitPrepared(String),
    RollBackPrepared(String),
}

#[derive(Debug)]
pub struct Transaction {
    pub gtid: Option<Gtid>,
    pub changes: Changes,
    pub outcome: Outcome,
    /// The time of its commit.
    pub unix_micros: i64,
}

/// After each step, the binlog's location is between two transactions.
#[derive(Debug)]
pub enum Step {
    Transaction(Box<Transaction>),
    /// A heartbeat, or another event outside of transactions.
    Idle,
    End,
}

/// A transaction whose end has not arrived.
#[derive(Debug)]
struct Unfinished {
    gtid: Option<Gtid>,
    changes: Changes,
    /// MariaDB logs only the second.
    unix_micros: Option<i64>,
    /// It ends with a commit, and not with its first statement.
    has_begun: bool,
    is_compressed: bool,
    /// Its statement has not taken effect.
    is_void: bool,
    xa_id: String,
}

pub struct Transactions {
    pub binlog: Binlog,
    /// It may be replaced between two steps.
    pub captured: Captured,
    unfinished: Option<Unfinished>,
}

impl Transactions {
    pub fn new(binlog: Binlog, captured: Captured) -> Transactions {
        Transactions { binlog, captured, unfinished: None }
    }

    pub async fn next(&mut self, before_wait: BeforeWait<'_>) -> Result<Step, Interruption> {
        while let Some(event) = self.binlog.next(before_wait).await? {
            let seconds = i64::from(event.header().timestamp());
            let outcome = self.accept(event)?;
            match (outcome, self.unfinished.is_some()) {
                (None, true) => {}
                (None, false) => return Ok(Step::Idle),
                (Some(outcome), _) => {
                    let Unfinished { gtid, changes, unix_micros, .. } =
                        self.unfinished.take().ok_or_else(|| self.binlog.malformed())?;
                    let unix_micros = unix_micros.unwrap_or(seconds * 1_000_000);
                    return Ok(Step::Transaction(Box::new(Transaction {
                        gtid,
                        changes,
                        outcome,
                        unix_micros,
                    })));
                }
            }
        }
        Ok(Step::End)
    }

    /// Returns the outcome if the event ends a transaction.
    fn accept(&mut self, event: Event) -> Result<Option<Outcome>, Interruption> {
        let code = event.header().event_type_raw();
        let flags = event.header().flags_raw();
        let location = &self.binlog.location;
        let outcome = match (code, &mut self.unfinished) {
            (GTID | ANONYMOUS_GTID | TAGGED_GTID | MARIADB_GTID, None) => {
                self.unfinished = Unfinished::begin(&event, location);
                self.unfinished.as_ref().map(|_| None)
            }
            // The client library skips the content of a compressed transaction that it cannot decompress.
            (ROTATE | FORMAT_DESCRIPTION, Some(Unfinished { is_compressed: true, .. })) => None,
            // A crash can leave the start of a transaction at the end of a file. The server has rolled it back.
            (ROTATE | FORMAT_DESCRIPTION, unfinished) => {
                *unfinished = None;
                Some(None)
            }
            (TRANSACTION_PAYLOAD, Some(unfinished)) => {
                unfinished.is_compressed = true;
                Some(None)
            }
            (QUERY | EXECUTE_LOAD_QUERY | COMPRESSED_QUERY, Some(unfinished)) => {
                query(&event).map(|(database, sql, status)| {
                    unfinished.add_statement(&database, &sql, status, &self.captured)
                })
            }
            (XID, Some(_)) => Some(Some(Outcome::Commit)),
            (XA_PREPARE, Some(unfinished)) => event.data().first().map(|is_one_phase| match is_one_phase {
                0 => Some(Outcome::Prepare(std::mem::take(&mut unfinished.xa_id))),
                _ => Some(Outcome::Commit),
            }),
            (code, Some(unfinished)) if is_table_event(code) => {
                unfinished.changes.add(event, &self.captured).map(|()| None)
            }
            (INCIDENT, _) => {
                return Err(Interruption::Gap(format!(
                    "the server reports at {location} that it could not log some changes"
                )));
            }
            _ if WITHOUT_ROWS.contains(&code) || SIGNALS.contains(&code) || flags & IGNORABLE != 0 => {
                Some(None)
            }
            _ => {
                return Err(Interruption::Gap(format!(
                    "the binlog has an unexpected event of type {code} at {location}"
                )));
            }
        };
        outcome.ok_or_else(|| self.binlog.malformed())
    }
}

impl Unfinished {
    /// Reads the GTID event that ends at `end`.
    fn begin(event: &Event, end: &Location) -> Option<Unfinished> {
        let header = event.header();
        let mut input = Input(event.data());
        let mut is_void = false;
        let mut micros = 0;
        let (gtid, has_begun) = match header.event_type_raw() {
            MARIADB_GTID => {
                let number = input.little(8)?;
                let domain = input.little(4)? as u32;
                let flags = input.byte()?;
                let further = input.0.get(if flags & GROUP_COMMIT == 0 { 0 } else { 8 });
                is_void = flags & XA == 0 && further.is_some_and(|further| further & UNCOMMITTED_ALTER != 0);
                (Some(Gtid::Mariadb { domain, server: header.server_id(), number }), flags & STANDALONE == 0)
            }
            ANONYMOUS_GTID => {
                if let Ok(Some(EventData::AnonymousGtidEvent(event))) = event.read_data() {
                    micros = event.0.immediate_commit_timestamp();
                }
                (None, false)
            }
            _ => {
                let EventData::GtidEvent(event) = event.read_data().ok()?? else { return None };
                micros = event.immediate_commit_timestamp();
                (Some(Gtid::mysql(event.sid(), event.tag().map(|tag| tag.as_str()), event.gno())), false)
            }
        };
        let start =
            Location { file: end.file.clone(), offset: end.offset.checked_sub(header.event_size().into())? };
        Some(Unfinished {
            gtid,
            changes: Changes::starting_at(start),
            unix_micros: i64::try_from(micros).ok().filter(|micros| *micros > 0),
            has_begun,
            is_compressed: false,
            is_void,
            xa_id: String::new(),
        })
    }

    /// Returns the outcome if the statement ends the transaction.
    fn add_statement(
        &mut self,
        database: &str,
        sql: &str,
        status: Input<'_>,
        captured: &Captured,
    ) -> Option<Outcome> {
        let savepoint = |name| tokens(name).first().and_then(Token::name).unwrap_or(name).to_lowercase();
        // The server writes these statements itself, so their spelling is fixed.
        if sql == "BEGIN" || sql.starts_with("XA START ") {
            self.has_begun = true;
        } else if sql == "COMMIT" {
            return Some(Outcome::Commit);
        } else if sql == "ROLLBACK" {
            return Some(Outcome::Rollback);
        } else if let Some(name) = sql.strip_prefix("SAVEPOINT ") {
            self.changes.set_savepoint(savepoint(name));
        } else if let Some(name) = sql.strip_prefix("ROLLBACK TO ") {
            self.changes.roll_back_to(&savepoint(name));
        } else if let Some(id) = sql.strip_prefix("XA END ") {
            id.clone_into(&mut self.xa_id);
        } else if let Some(id) = sql.strip_prefix("XA COMMIT ") {
            return Some(Outcome::CommitPrepared(id.to_owned()));
        } else if let Some(id) = sql.strip_prefix("XA ROLLBACK ") {
            return Some(Outcome::RollBackPrepared(id.to_owned()));
        } else if !self.is_void {
            let mut statement = captured.examine(database, sql);
            for (_, effect) in &mut statement.effects {
                if let Effect::Altered(clauses) = effect {
                    let variables = Variables::parse(status, matches!(self.gtid, Some(Gtid::Mariadb { .. })));
                    clauses.iter_mut().for_each(|clause| variables.apply(clause));
                }
            }
            self.changes.has_statement_write |= statement.is_write;
            self.changes.may_add_tables |= statement.may_add_tables;
            self.changes.renames.extend(statement.renames);
            self.changes.add_effects(statement.effects);
            if sql.contains(char::REPLACEMENT_CHARACTER) {
                // The session has not used UTF-8, so the statement may name any table whose name is not ASCII.
                let tables =
                    captured.tables.iter().enumerate().filter(|(_, name)| !name.to_string().is_ascii());
                self.changes.add_effects(tables.map(|(table, _)| (table, Effect::Replaced)).collect());
            }
        }
        (!self.has_begun).then_some(Outcome::Commit)
    }
}

/// Returns the default database, the text and the status variables of a query event.
fn query(event: &Event) -> Option<(String, String, Input<'_>)> {
    let code = event.header().event_type_raw();
    // The thread and the duration come first.
    let mut input = Input(event.data().get(8..)?);
    let database_length = input.size(1)?;
    let _error = input.take(2)?;
    let status_length = input.size(2)?;
    input.take(if code == EXECUTE_LOAD_QUERY { 13 } else { 0 })?;
    let status = Input(input.take(status_length)?);
    let database = input.take(database_length)?;
    let _end = input.byte()?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    Some((
        text(database),
        if code == COMPRESSED_QUERY { text(&inflate(input)?) } else { text(input.0) },
        status,
    ))
}
