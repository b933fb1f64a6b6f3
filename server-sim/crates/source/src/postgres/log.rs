//! Follows the log, and decides when to emit states and snapshots.

use super::{
    changes::Changes,
    context::Context,
    feedback::Feedback,
    preparation::Preparation,
    progress::{LsnText, Position},
    roster::Roster,
    slot::cell,
    snapshot::Request,
    start::Started,
    watch::Watch,
    wire::Connection,
};
use crate::{confirmations, order};
use bytes::{Buf as _, Bytes};
use hstream_airbyte::failure::{Failure, Result};
use pg_walstream::{LogicalReplicationMessage as Message, LogicalReplicationParser, Lsn};
use postgres_protocol::escape::escape_identifier;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

/// The least time between two states. Each costs the runtime a durable write.
const STATE_INTERVAL: Duration = Duration::from_millis(500);
/// The same if only other tables have changed.
const QUIET_STATE_INTERVAL: Duration = Duration::from_secs(3);
/// The same with very many tables.
const LONGEST_STATE_INTERVAL: Duration = Duration::from_secs(5);
/// How long a read waits before the timers are checked.
const TICK: Duration = Duration::from_millis(250);
/// The least time between two rounds over all tables.
const ROUND_INTERVAL: Duration = Duration::from_millis(50);
/// The longest interval between status updates.
const FEEDBACK_INTERVAL: Duration = Duration::from_secs(5);
/// The connection counts as dead after this long without an answer. A server that decodes a large transaction is slow
/// to answer.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(300);
/// The positions and the time before the payload of an XLogData message.
const DATA_HEADER_BYTES: usize = 24;

struct Follower<'a> {
    connection: Connection,
    parser: LogicalReplicationParser,
    changes: Changes,
    context: Context<'a>,
    roster: Roster,
    watch: Arc<Watch>,
    preparation: Option<Preparation>,
    last_round: Instant,
    /// The commit of the last transaction that has begun.
    last_commit: Lsn,
    /// The position of the last emitted state.
    stated: Position,
    last_state: Instant,
    /// All transactions that committed before this have been emitted.
    position: Lsn,
    /// Whether a transaction has arrived since the last state.
    has_commits: bool,
    /// Whether the timers are checked at the end of the open transaction. That happens once per read.
    are_timers_due: bool,
}

/// Emits changes until the program is stopped. Under a runtime without confirmations, it returns when it has caught up.
pub fn follow(started: Started<'_>, feedback: &Arc<Feedback>) -> Result<()> {
    let Started { client, mut connection, context, roster, position: stated, saved, end } = started;
    let interval = feedback_interval(&mut connection)?;
    let config = context.config;
    let position = stated.lsn.0;
    let sql = format!(
        "START_REPLICATION SLOT {} LOGICAL {position} (proto_version '1', publication_names '{}')",
        escape_identifier(config.slot_name()),
        escape_identifier(config.publication_name()).replace('\'', "''")
    );
    connection.start_stream(&sql, &format!("read the replication slot {}", config.slot_name()))?;
    connection.set_read_timeout(TICK)?;
    feedback.start(connection.transport(), interval);
    saved.into_iter().for_each(|saved| feedback.confirm(saved));
    let watch = Watch::spawn(client, config.clone(), connection.transport());
    let follower = Follower {
        connection,
        parser: LogicalReplicationParser::with_protocol_version(1),
        changes: Changes::default(),
        context,
        roster,
        watch: watch.clone(),
        preparation: None,
        last_round: Instant::now(),
        last_commit: Lsn(0),
        stated,
        last_state: Instant::now(),
        position,
        has_commits: false,
        are_timers_due: false,
    };
    follower
        .run((!confirmations::are_sent()).then_some(end))
        .map_err(|failure| watch.problem().unwrap_or(failure))
}

/// PostgreSQL ends a connection that sends nothing for `wal_sender_timeout`.
fn feedback_interval(connection: &mut Connection) -> Result<Duration> {
    const DOING: &str = "read wal_sender_timeout";
    let rows =
        connection.query("SELECT setting FROM pg_settings WHERE name = 'wal_sender_timeout'", DOING)?;
    let timeout = Duration::from_millis(cell(&rows, 0, DOING)?);
    Ok(if timeout.is_zero() { FEEDBACK_INTERVAL } else { FEEDBACK_INTERVAL.min(timeout / 5) })
}

impl Follower<'_> {
    fn run(mut self, end: Option<Lsn>) -> Result<()> {
        let mut silence = Duration::ZERO;
        loop {
            let has_ended = |position: Lsn| end.is_some_and(|end| position >= end);
            while !has_ended(self.position)
                && let Some(message) = self.connection.buffered()?
            {
                self.take(message)?;
            }
            if has_ended(self.position) {
                self.tend_tables()?;
                self.emit_state()?;
                self.connection.close();
                return Ok(());
            }
            self.context.emitter.flush()?;
            self.are_timers_due = true;
            self.between_transactions()?;
            if self.connection.gather()? {
                silence = Duration::ZERO;
                continue;
            }
            self.context.lookup.disconnect();
            silence += TICK;
            if silence >= SILENCE_TIMEOUT {
                return Err(Failure::transient(format!(
                    "PostgreSQL has sent nothing for {} s",
                    silence.as_secs()
                )));
            }
        }
    }

    fn take(&mut self, mut message: Bytes) -> Result<()> {
        let malformed = |cause: &dyn std::fmt::Display| {
            Failure::system(format!("cannot parse PostgreSQL's log: {cause}"))
        };
        match message.try_get_u8() {
            Ok(b'w') if message.len() > DATA_HEADER_BYTES => message.advance(DATA_HEADER_BYTES),
            // A keepalive. The server has sent all transactions that committed before its position.
            Ok(b'k') => {
                let sent = Lsn(message.try_get_u64().map_err(|error| malformed(&error))?);
                if !self.changes.is_in_transaction() {
                    self.reach(sent);
                }
                return Ok(());
            }
            _ => return Err(malformed(&"a message has an unknown form")),
        }
        let parsed = self.parser.parse_wal_message_bytes(message);
        let parsed = parsed.as_ref().map_err(|error| malformed(error))?;
        if let Message::Begin { final_lsn, .. } = parsed.message {
            self.approach(Lsn(final_lsn))?;
        }
        self.changes.apply(&parsed.message, &mut self.roster, &mut self.context)?;
        if let Message::Commit { end_lsn, .. } = parsed.message {
            self.reach(Lsn(end_lsn));
            self.has_commits = true;
            self.between_transactions()?;
        }
        Ok(())
    }

    fn reach(&mut self, position: Lsn) {
        self.position = self.position.max(position);
        self.context.emitter.reach(self.position.0);
    }

    /// Emits a prepared snapshot before the first transaction that it lacks.
    fn approach(&mut self, commit: Lsn) -> Result<()> {
        if let Some(preparation) = &mut self.preparation {
            self.context.emitter.flush()?;
            preparation.locate(commit, &mut self.context.lookup)?;
            self.reach(commit);
            self.emit_snapshot()?;
        }
        self.last_commit = commit;
        Ok(())
    }

    fn between_transactions(&mut self) -> Result<()> {
        if self.changes.is_in_transaction() || !std::mem::take(&mut self.are_timers_due) {
            return Ok(());
        }
        self.emit_snapshot()?;
        if self.last_round.elapsed() >= ROUND_INTERVAL {
            self.tend_tables()?;
        }
        let is_changed = self.context.has_unsaved_progress;
        let interval = if self.has_commits || is_changed { STATE_INTERVAL } else { QUIET_STATE_INTERVAL };
        let interval = (interval * self.roster.state_spacing()).min(LONGEST_STATE_INTERVAL);
        if (is_changed || self.position > self.stated.lsn.0) && self.last_state.elapsed() >= interval {
            self.emit_state()?;
        }
        Ok(())
    }

    /// Applies the newest survey, and starts to prepare the snapshots that are due.
    fn tend_tables(&mut self) -> Result<()> {
        self.last_round = Instant::now();
        if let Some(survey) = self.watch.take()
            && !self.roster.review(survey, &mut self.context)?
        {
            self.watch.request();
        }
        self.roster.advance(self.position, &mut self.context)?;
        if self.preparation.is_some() {
            return Ok(());
        }
        if self.roster.due(&self.context).next().is_none() {
            return self.context.quiet.clear();
        }
        let quiet_end = self.context.quiet.end();
        let is_quiet = quiet_end.is_none_or(|end| end <= Instant::now());
        // A run that ends by itself must not succeed with a snapshot left.
        let due = self
            .roster
            .due(&self.context)
            .filter(|captured| (is_quiet && captured.is_ready_for_snapshot()) || !confirmations::are_sent());
        let mut due: Vec<_> = due.collect();
        if quiet_end.is_some() {
            // Otherwise a table that is often locked would keep the others from ever finishing.
            due = order::parents_first(due, |captured| captured.table.with_parents());
            due.truncate(1);
        }
        let Some(first) = due.first() else { return Ok(()) };
        if !self.context.has_second_connection {
            let cause =
                first.cause.clone().unwrap_or_else(|| format!("{} needs a snapshot", first.table.sql_name));
            self.emit_state()?;
            return Err(Failure::transient(format!("{cause}; the next attempt reads the table")));
        }
        let requests = due.into_iter().map(Request::of).collect();
        self.emit_state()?;
        self.preparation = Some(Preparation::start(self.context.config, requests)?);
        Ok(())
    }

    /// Emits the prepared snapshot if the log has reached it.
    fn emit_snapshot(&mut self) -> Result<()> {
        let Some(preparation) = &mut self.preparation else { return Ok(()) };
        match preparation.take(self.position) {
            None => return Ok(()),
            Some(Ok((mut connection, snapshot))) => {
                // A transaction holds its lock for an instant after its end, so the log can have passed the slot after
                // all.
                if self.last_commit < snapshot.position {
                    self.stated.lsn = LsnText(self.position);
                    snapshot.emit(&mut connection, &mut self.roster, &self.stated, &mut self.context)?;
                }
                connection.close();
            }
            Some(Err(failure)) => {
                for request in &preparation.requests {
                    if let Some(captured) = self.roster.get(request.oid) {
                        captured.postpone(&failure, &mut self.context)?;
                    }
                }
            }
        }
        self.preparation = None;
        Ok(())
    }

    fn emit_state(&mut self) -> Result<()> {
        self.stated.lsn = LsnText(self.position);
        self.roster.save(&self.stated, &mut self.context)?;
        (self.last_state, self.has_commits) = (Instant::now(), false);
        Ok(())
    }
}
