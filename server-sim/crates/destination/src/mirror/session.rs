//! The `write` command of a mirror.

use super::{
    engine::{Engine, Member, Opened},
    ledger::{Condition, Ledger, Outage, table_name},
    migration::{Contents, Migration},
    ownership::{Claim, Owner},
};
use crate::{
    bookkeeping::{Position, send_position},
    catalog::{Catalog, Peers, Stream},
    input::{Event, TimedStdin, read_messages},
    message::{self, Control, Message, state_of},
    notices,
    snapshot::Bound,
};
use hstream_airbyte::{
    failure::{Failure, Result},
    output,
};
use hstreamdb_proto::change::TableState;
use serde_json::json;
use std::time::{Duration, Instant};

/// The size of the records between two flushes.
const MAX_BUFFERED_BYTES: usize = 4 << 20;
/// How long a commit is put off for rows that need a later part of a snapshot.
const MAX_HOLD: Duration = Duration::from_secs(30);
/// The interval at which tables without records are compared with their definitions.
const INSPECTION_INTERVAL: Duration = Duration::from_secs(5);

struct Session<E: Engine> {
    engine: E,
    members: Vec<Member<E::Table>>,
    ledger: Ledger,
    peers: Peers,
    /// The entries of the other mirrors, once this transaction has read them.
    owners: Option<Vec<Owner>>,
    /// Whether this transaction has called [`Engine::lock_claims`].
    may_claim: bool,
    position: Position,
    continues: bool,
    in_transaction: bool,
    /// Whether messages have followed the last state, so that a commit could split a transaction of the source.
    is_past_state: bool,
    is_linked: bool,
    buffered_bytes: usize,
    /// The line of the newest state that is not committed, and the time of the oldest.
    held: Option<(String, Instant)>,
    inspected: Instant,
}

/// Processes the messages on stdin. Those after the last state are rolled back.
pub fn run<E: Engine>(mut engine: E, catalog: &Catalog) -> Result<()> {
    engine.begin()?;
    let position = Position::read(engine.bookkeeping(), "")?;
    let ledger = Ledger::read(engine.bookkeeping())?;
    let mut session = Session {
        engine,
        members: Vec::new(),
        ledger,
        peers: catalog.peers.clone(),
        owners: None,
        may_claim: false,
        position,
        continues: catalog.extension.continues,
        in_transaction: true,
        is_past_state: false,
        is_linked: false,
        buffered_bytes: 0,
        held: None,
        inspected: Instant::now(),
    };
    for stream in &catalog.streams {
        // No state covers a migration at the start, so the table may be ahead of its rows.
        let entry = session.ledger.entry(&table_name(stream.namespace.as_deref(), &stream.name));
        if entry.declaration != stream.declaration {
            entry.upstream.take_if(|upstream| upstream.state == TableState::InSync);
        }
        session.declare(stream.clone())?;
    }
    session.commit()?;
    send_position(if catalog.extension.keep_position { session.position.state() } else { "null" })?;
    read_messages(TimedStdin::start(), |event| match event {
        Event::Message { message, line, .. } => session.take(message, line),
        Event::Idle if session.is_past_state => Ok(()),
        Event::Idle => session.commit(),
    })
}

impl<E: Engine> Session<E> {
    fn take(&mut self, message: Message<'_>, line: &str) -> Result<()> {
        self.is_past_state |= matches!(message, Message::Record(_) | Message::Control(_));
        match message {
            Message::Record(record) => {
                let index =
                    self.find(&message::Stream { name: record.stream, namespace: record.namespace })?;
                self.write(index, record.data.get())
            }
            Message::State(_) => {
                let since = self.held.take().map_or_else(Instant::now, |(_, since)| since);
                (self.held, self.is_past_state) = (Some((line.to_owned(), since)), false);
                self.commit()
            }
            Message::Control(Control::Snapshot(snapshot)) => {
                self.snapshot(self.find(&snapshot.stream_descriptor)?, snapshot.bound)
            }
            Message::Control(Control::Catalog(catalog)) => {
                let Catalog { streams, peers, .. } = Catalog::of_mirror(catalog.get())?;
                self.peers = peers;
                streams.into_iter().try_for_each(|stream| self.declare(stream))
            }
            Message::Control(Control::Table(table)) => self.set_upstream(table),
            Message::Control(Control::Uncaptured(tables)) => {
                self.ledger.set_uncaptured(tables);
                Ok(())
            }
            Message::Control(Control::Resume(stream)) => self.resume(self.find(&stream)?),
            Message::Ended(..) | Message::Other => Ok(()),
        }
    }

    fn set_upstream(&mut self, table: message::Table<'_>) -> Result<()> {
        let message::Table { stream_descriptor: stream, state, reason, dropped } = table;
        let name = table_name(stream.namespace.as_deref(), &stream.name);
        let has_returned = dropped.is_none() && self.ledger.entry(&name).dropped.is_some();
        if has_returned && let Ok(index) = self.find(&stream) {
            self.inspect(index)?;
        }
        self.ledger.note_check(&name);
        let entry = self.ledger.entry(&name);
        entry.upstream = Some(Condition { state, reason: reason.unwrap_or_default() });
        (entry.dropped, entry.is_uncaptured) = (dropped, false);
        Ok(())
    }

    fn find(&self, message::Stream { namespace, name }: &message::Stream<'_>) -> Result<usize> {
        self.members.iter().position(|member| member.stream.is(namespace.as_deref(), name)).ok_or_else(|| {
            Failure::system(format!(
                "the input has a message for the stream {name:?}, which the catalog does not have"
            ))
        })
    }

    fn begin(&mut self) -> Result<()> {
        if std::mem::replace(&mut self.in_transaction, true) { Ok(()) } else { self.engine.begin() }
    }

    /// Adds a table, or lets it follow a new declaration.
    fn declare(&mut self, stream: Stream) -> Result<()> {
        let name = table_name(stream.namespace.as_deref(), &stream.name);
        let Some(index) = self.members.iter().position(|member| member.name == name) else {
            let entry = self.ledger.entry(&name);
            entry.is_uncaptured = false;
            let has_failed = entry.outage.is_some();
            let has_table = entry.table_id.is_some();
            self.members.push(Member::new(stream, name, self.continues));
            let index = self.members.len() - 1;
            // No other member may take its table meanwhile.
            if has_failed && has_table {
                self.begin()?;
                self.members[index].target = self.engine.target_name(&self.members[index].stream)?;
            }
            return if has_failed { self.report(index) } else { self.resume(index) };
        };
        if self.members[index].stream == stream {
            return Ok(());
        }
        self.flush()?;
        let member = &mut self.members[index];
        member.attempt(|table| self.engine.give_up(table))?;
        member.stream = stream;
        if member.table.is_some() { self.open(index) } else { Ok(()) }
    }

    /// Returns another member that writes `target`. A table that the source has dropped or renamed does not count.
    fn other_writer(&mut self, index: usize, target: &str) -> Option<String> {
        let others = self.members.iter().enumerate().filter(|(at, one)| *at != index && one.target == target);
        others.map(|(_, one)| one.name.clone()).find(|name| {
            let upstream = self.ledger.entry(name).upstream.as_ref();
            upstream.is_none_or(|upstream| upstream.state != TableState::Failed)
        })
    }

    /// Returns the reason why a member must leave `target` to another mirror. It takes over from dropped mirrors.
    fn other_mirror(&mut self, index: usize, target: &str) -> Result<Option<String>> {
        let Member { stream, name, .. } = &self.members[index];
        let entry = self.ledger.entry(name);
        entry.claim.take_if(|claim| claim.target != target || entry.dropped.is_some());
        if entry.claim.is_none() && !std::mem::replace(&mut self.may_claim, true) {
            self.engine.lock_claims()?;
            self.owners = None;
        }
        if self.owners.is_none() {
            self.owners = Some(Owner::all(self.engine.bookkeeping())?);
        }
        for owner in self.owners.iter().flatten().filter(|owner| owner.has(stream, target)) {
            if owner.is_gone(&self.peers) {
                owner.remove(self.engine.bookkeeping())?;
                owner.warn_of_left_columns(stream)?;
                continue;
            }
            // Otherwise both have written the table under release 0.8, and the other must fail too.
            if owner.claim.is_some() {
                (entry.claim, entry.table_id) = (None, None);
            }
            // The table will need all its records.
            entry.outage = Some(Outage { reason: owner.refusal(target), since: None });
            return Ok(Some(owner.refusal(target)));
        }
        Ok(None)
    }

    fn open(&mut self, index: usize) -> Result<()> {
        self.begin()?;
        let target = self.engine.target_name(&self.members[index].stream)?;
        let refusal = match self.other_writer(index, &target) {
            Some(other) => Some(format!(
                "the tables {other} and {} both lead to {target}; rename one, or leave it out of the source",
                self.members[index].name
            )),
            None => self.other_mirror(index, &target)?,
        };
        let member = &mut self.members[index];
        if let Some(refusal) = refusal {
            (member.target, member.id) = (String::new(), None);
            return member.fail(Failure::config(refusal));
        }
        member.target = target;
        let entry = self.ledger.entry(&member.name);
        (member.table, member.is_current, self.is_linked) = (None, true, false);
        let migration = Migration::between(&entry.declaration, &member.stream.declaration)
            .with_recreated(entry.recreated.clone());
        let Opened { table, id, is_empty, is_referenced, lacking, recreated } =
            match self.engine.open(&member.stream, &migration, &member.rejections) {
                Ok(opened) => opened,
                Err(failure) => return member.fail(failure),
            };
        (entry.recreated, member.is_written) = (recreated, false);
        if is_empty {
            entry.recreated.clear();
        }
        if let Some(column) = migration.guessed.filter(|_| !is_empty) {
            member
                .rejections
                .note_lasting(|| format!("the column {column:?} has the values of the one that it replaces"));
        }
        if member.id.as_ref() != Some(&id) {
            let mut message = notices::target(&member.stream, Some(&id), is_empty, self.engine.timeline());
            message["target"]["is_referenced"] = json!(is_referenced);
            output::send_json(&message)?;
        }
        entry.declaration.clone_from(&member.stream.declaration);
        entry.claim.get_or_insert_with(|| Claim::new(&member.target, &self.peers));
        let name = &member.name;
        let was_lacking = !std::mem::replace(&mut entry.lacking, lacking).is_empty();
        let subject = format!("missing columns of {name}");
        // The table of a copy is stale instead.
        match entry.lacking_reason().filter(|_| !entry.declaration.is_in_place) {
            Some(reason) => output::warn(&subject, &format!("table {name}: {reason}"))?,
            None if was_lacking => {
                output::resolved(&subject, &format!("the columns of {name} were compared again"))?
            }
            None => {}
        }
        // A restored dump has other ids too, but it has the rows.
        if entry.table_id.take_if(|known| *known != id && is_empty).is_some() {
            let reason =
                "the table was dropped in the destination, so it needs all its records again".to_owned();
            (entry.outage, member.reported) = (Some(Outage { reason, since: None }), None);
        } else {
            (member.table, member.id) = (Some(table), Some(id));
        }
        Ok(())
    }

    /// Opens a table unless it is open, and reports its condition.
    fn resume(&mut self, index: usize) -> Result<()> {
        if self.members[index].table.is_none() {
            self.note_failures();
            self.open(index)?;
            self.note_failures();
        }
        self.members[index].reported = None;
        self.report(index)
    }

    /// Opens a table again if the user has altered it. It looks once in each transaction.
    fn inspect(&mut self, index: usize) -> Result<()> {
        if std::mem::replace(&mut self.members[index].is_current, true) {
            return Ok(());
        }
        self.begin()?;
        // Another mirror may have taken a table that was dropped.
        let was_dropped = self.is_dropped(index);
        if self.members[index].attempt(|table| Ok(was_dropped || self.engine.is_outdated(table)?))? {
            self.open(index)
        } else {
            Ok(())
        }
    }

    fn is_dropped(&mut self, index: usize) -> bool {
        self.ledger.entry(&self.members[index].name).dropped.is_some()
    }

    fn link(&mut self) -> Result<()> {
        if std::mem::replace(&mut self.is_linked, true) {
            Ok(())
        } else {
            self.engine.link(&mut self.members)
        }
    }

    fn write(&mut self, index: usize, record: &str) -> Result<()> {
        self.inspect(index)?;
        self.link()?;
        let member = &mut self.members[index];
        if member.table.is_some() && !std::mem::replace(&mut member.is_written, true) {
            self.ledger.entry(&member.name).recreated.values_mut().for_each(|one| *one = Contents::Partial);
        }
        if member.attempt(|table| self.engine.write(table, record))? {
            let entry = self.ledger.entry(&member.name);
            entry.is_copying = false;
            entry.recreated.clear();
        }
        self.buffered_bytes += record.len();
        if self.buffered_bytes > MAX_BUFFERED_BYTES { self.flush().map(drop) } else { Ok(()) }
    }

    fn snapshot(&mut self, index: usize, bound: Bound) -> Result<()> {
        self.inspect(index)?;
        // Buffered rows of other tables may need those of this one.
        self.flush()?;
        let member = &mut self.members[index];
        if member.attempt(|table| self.engine.snapshot(table, bound).map(|()| true))? {
            let entry = self.ledger.entry(&member.name);
            entry.is_copying = bound == Bound::Begin;
            if entry.is_copying {
                entry.recreated.clear();
            }
        }
        Ok(())
    }

    /// Returns whether rows still wait.
    fn flush(&mut self) -> Result<bool> {
        self.begin()?;
        self.link()?;
        for member in &mut self.members {
            let entry = self.ledger.entry(&member.name);
            member.input = match (&member.table, &entry.outage) {
                (None, _) => TableState::Failed,
                (Some(_), Some(_)) => TableState::CatchingUp,
                (Some(_), None) => entry.condition_of_input().state,
            };
        }
        self.buffered_bytes = 0;
        self.engine.flush(&mut self.members)
    }

    /// Moves new failures into the ledger.
    fn note_failures(&mut self) {
        for member in &mut self.members {
            let Some(failure) = member.failure.take() else { continue };
            let entry = self.ledger.entry(&member.name);
            let last_commit = || entry.table_id.as_ref().map(|_| self.position.state().to_owned());
            let since = entry.outage.take().map_or_else(last_commit, |earlier| earlier.since);
            entry.outage = Some(Outage { reason: failure.message, since });
            member.rejections.discard();
        }
    }

    /// Commits and echoes the held state, unless rows wait for a snapshot. Without one, it commits only the ledger,
    /// definitions and sweeps.
    fn commit(&mut self) -> Result<()> {
        if self.inspected.elapsed() > INSPECTION_INTERVAL {
            for index in 0..self.members.len() {
                // The user may remove its copy.
                if !self.is_dropped(index) {
                    self.inspect(index)?;
                }
            }
            self.inspected = Instant::now();
        }
        if self.flush()? {
            let is_copying = self.members.iter().any(|member| member.input == TableState::Copying);
            if is_copying && self.held.as_ref().is_some_and(|(_, since)| since.elapsed() < MAX_HOLD) {
                return Ok(());
            }
            self.members
                .iter_mut()
                .try_for_each(|member| member.attempt(|table| self.engine.give_up(table)))?;
        }
        self.note_failures();
        let state = self.held.take().map(|(line, _)| line);
        for member in &mut self.members {
            let entry = self.ledger.entry(&member.name);
            member.rejections.conclude(&mut entry.defects);
            member.is_current = false;
            let Some(table) = &member.table else { continue };
            entry.has_leftovers = E::has_leftovers(table);
            if state.is_some() {
                (entry.outage, entry.table_id) = (None, member.id.clone());
            }
        }
        match &state {
            Some(line) => self.position.store(self.engine.bookkeeping(), state_of(line))?,
            None => self.position.verify(self.engine.bookkeeping())?,
        }
        self.ledger.store(self.engine.bookkeeping(), self.position.state())?;
        self.engine.commit(&mut self.members)?;
        (self.in_transaction, self.may_claim, self.owners) = (false, false, None);
        (0..self.members.len()).try_for_each(|index| self.report(index))?;
        state.map_or(Ok(()), |line| output::send(line.as_bytes()))
    }

    /// Sends a TABLE message if the table's own condition has changed.
    fn report(&mut self, index: usize) -> Result<()> {
        let member = &mut self.members[index];
        let entry = self.ledger.entry(&member.name);
        let outage = entry.outage.as_ref().filter(|_| member.table.is_none());
        let condition = if outage.is_some() { entry.condition_of_input() } else { entry.condition_of_rows() };
        if member.reported.as_ref() == Some(&condition) {
            return Ok(());
        }
        let since =
            outage.and_then(|outage| serde_json::from_str::<serde_json::Value>(outage.since.as_ref()?).ok());
        let Condition { state, reason } = member.reported.insert(condition);
        let descriptor = member.stream.descriptor();
        let table =
            json!({"stream_descriptor": descriptor, "state": state, "reason": reason, "since": since});
        output::send_json(&json!({"type": "TABLE", "table": table}))
    }
}
