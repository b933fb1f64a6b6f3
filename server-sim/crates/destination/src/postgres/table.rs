//! The PostgreSQL table of one stream: converts its records to rows, and buffers them.

use super::{
    batch::Batch,
    candidates::Candidates,
    column::TIMESTAMP,
    connection::{CREATION_LOCK, Connection},
    layout::Layout,
    references::ForeignKey,
    relation::Relation,
    rows::ConversionError,
    sender::{Conflict, Sender},
};
use crate::{
    catalog::Stream,
    columns::Cell,
    notices::{Notices, send_target},
    plan::Step,
    policy::Options,
    snapshot::{Phase, Sweeps},
};
use hstream_airbyte::failure::Result;
use std::borrow::Cow;

/// Limits for the rows that wait for a later batch of their transaction to resolve a conflict.
const MAX_POSTPONED_ROWS: usize = 1000;
const MAX_POSTPONED_BYTES: usize = 1 << 20;

pub struct Table {
    pub layout: Layout,
    /// The version of the definition that `layout` describes.
    version: Option<String>,
    pub(super) batch: Batch,
    pub(super) conflicts: Vec<Conflict>,
    pub(super) expects_new_rows: bool,
    pub(super) candidates: Option<Candidates>,
    pub(super) sweeps: Sweeps,
    /// Whether the transaction must last until the end of the snapshot.
    pub(super) defers_commit: bool,
    /// The reason why any write makes the table of a mirror stale.
    pub(super) interference: Option<String>,
    notices: Notices,
}

impl Table {
    /// Creates or extends the table as far as allowed, in a transaction of its own. `previous` is the table that the
    /// stream had earlier in this run.
    pub fn open(
        connection: &mut Connection,
        options: &Options,
        stream: &Stream,
        previous: Option<&Table>,
    ) -> Result<Table> {
        connection.begin()?;
        let mut layout = Layout::read(connection, options, stream)?;
        let doing = format!("look at the table {}", layout.sql);
        if layout.is_new {
            // Other sinks may be creating the same schema or table.
            connection.execute(CREATION_LOCK, &doing)?;
            layout = Layout::read(connection, options, stream)?;
        }
        let mut table = Table::new(connection, layout)?;
        if table.layout.relation.is_referenced {
            table.layout.children = ForeignKey::of_table(connection, &table.layout.relation.oid)?.0;
        }
        connection.execute("COMMIT", "create the tables")?;
        let id = &table.layout.relation.id;
        if options.is_included && previous.is_none_or(|previous| previous.layout.relation.id != *id) {
            send_target(stream, Some(id), table.expects_new_rows, connection.timeline.as_deref())?;
        }
        table.sweeps = previous.map(|previous| previous.sweeps).unwrap_or_default();
        Ok(table)
    }

    /// Applies the pending changes of `layout`, within the caller's transaction.
    pub fn new(connection: &mut Connection, mut layout: Layout) -> Result<Table> {
        layout.apply(connection)?;
        layout.match_keys(connection)?;
        if std::mem::take(&mut layout.is_new) {
            layout.relation = Relation::read(connection, &layout.location)?.unwrap_or_default();
        }
        let is_empty = layout.is_empty(connection)?;
        let mut candidates = Candidates::find(connection, &layout)?;
        if let Some(useless) = candidates.take_if(|found| is_empty || !layout.plan.has_key(&found.key)) {
            useless.discard(connection, &layout)?;
            if !is_empty {
                layout.plan.note_lost_candidates(&layout.rejections)?;
            }
        }
        layout.plan.is_replacing = candidates.as_ref().is_some_and(|found| found.phase == Phase::Copying);
        Ok(Table {
            version: Relation::version(connection, &layout.location)?,
            layout,
            batch: Batch::default(),
            conflicts: Vec::new(),
            expects_new_rows: is_empty,
            candidates,
            sweeps: Sweeps::default(),
            defers_commit: false,
            interference: None,
            notices: Notices::default(),
        })
    }

    /// Whether the table was dropped or its definition has changed since it was opened.
    pub fn is_outdated(&self, connection: &mut Connection) -> Result<bool> {
        Ok(Relation::version(connection, &self.layout.location)? != self.version)
    }

    /// The memory of the buffered rows.
    pub fn buffered_bytes(&self) -> usize {
        self.batch.bytes()
    }

    /// Buffers or applies a record, within the caller's transaction. Returns whether it was a truncation.
    pub fn write(&mut self, connection: &mut Connection, record: &str) -> Result<bool> {
        loop {
            let step = self.layout.plan.read(record, &self.layout.rejections)?;
            if matches!(step, Step::Delete | Step::DeleteWhere(_) | Step::Truncate) {
                self.layout.check_deletions()?;
            }
            match step {
                Step::Grow(fields) => {
                    self.flush(connection, true)?;
                    self.layout.grow(&fields)?;
                    if self
                        .candidates
                        .as_ref()
                        .is_some_and(|candidates| !self.layout.plan.has_key(&candidates.key))
                    {
                        self.abandon_candidates(connection)?;
                    }
                    self.layout.apply(connection)?;
                    continue;
                }
                Step::Upsert => _ = self.buffer(connection, record, None)?,
                Step::Delete => self.delete(connection, record)?,
                Step::DeleteWhere(columns) => {
                    self.flush(connection, true)?;
                    if self.buffer(connection, record, Some(&columns))? {
                        self.sender(connection).delete_where(&columns)?;
                    }
                }
                Step::Truncate => return self.truncate(connection).map(|()| true),
                Step::Rekey => {
                    self.flush(connection, true)?;
                    if self.layout.plan.may_replace_key() {
                        self.abandon_candidates(connection)?;
                    }
                    self.layout.replace_key(connection)?;
                    continue;
                }
                Step::Reject(failure) => {
                    self.layout.rejections.reject(self.layout.plan.columns.id(record), failure)?
                }
            }
            return Ok(false);
        }
    }

    fn delete(&mut self, connection: &mut Connection, record: &str) -> Result<()> {
        let plan = &self.layout.plan;
        let last = self.batch.len().checked_sub(1);
        // Without a cursor value, the deletion would sort before the buffered rows of its key.
        if let (Some(cursor), Some(last)) = (plan.identity.cursor(), last)
            && plan.columns.value(record, cursor).is_none()
            && self.batch.value(last, cursor).is_some()
        {
            self.flush(connection, true)?;
        }
        self.buffer(connection, record, Some(&[])).map(drop)
    }

    /// Adds the record that was read last to the batch, and widens its columns if necessary. A deletion has only its
    /// key, its cursor and the columns in `deleted_by`. Returns false if the record is rejected.
    fn buffer(
        &mut self,
        connection: &mut Connection,
        record: &str,
        deleted_by: Option<&[usize]>,
    ) -> Result<bool> {
        let replaced = self.notices.replaced;
        while let Err((column, misfit)) = self.convert(record, deleted_by) {
            let stored = self.layout.column(column);
            let (wider, may_widen) = match misfit {
                ConversionError::TooLarge => ("numeric", stored.may_become_numeric()),
                ConversionError::HasTime => (TIMESTAMP, stored.may_become_timestamp()),
                ConversionError::Type => ("text", self.layout.may_become_text(column)),
            };
            if !may_widen || !self.layout.may_widen() {
                let id = self.layout.plan.columns.id(record);
                return self
                    .layout
                    .rejections
                    .reject(id, self.layout.conversion_error(column, id, wider))
                    .map(|()| false);
            }
            self.flush(connection, false)?;
            self.layout.widen(connection, column, wider)?;
        }
        if self.notices.replaced > replaced && deleted_by.is_none() {
            self.layout.rejections.note_altered(self.layout.plan.columns.id(record));
        }
        Ok(true)
    }

    fn convert(
        &mut self,
        record: &str,
        deleted_by: Option<&[usize]>,
    ) -> std::result::Result<(), (usize, ConversionError)> {
        let layout = &self.layout;
        let replaced = &mut self.notices.replaced;
        let columns = &layout.plan.columns;
        let identity = &layout.plan.identity;
        let identifies =
            |column: usize| identity.columns().contains(&column) || identity.cursor() == Some(column);
        self.batch.push(columns.id(record), deleted_by.is_some(), layout.width(), |column, text| {
            if deleted_by.is_some_and(|by| !by.contains(&column) && !identifies(column)) {
                return Ok(Cell::Null);
            }
            let json_null = || {
                (columns.cell(column) == Cell::Null && layout.stores_json_null(column))
                    .then_some(Cow::Borrowed("null"))
            };
            let Some(value) = columns.stored_value(record, column).or_else(json_null) else {
                // Without a key, there is no stored row whose value could stay.
                return Ok(match columns.cell(column) {
                    Cell::Unchanged if !identity.is_key() => Cell::Missing,
                    cell => cell,
                });
            };
            let start = text.len();
            layout.push(column, text, &value, replaced).map_err(|misfit| (column, misfit))?;
            Ok(Cell::Value(start, text.len()))
        })
    }

    pub(super) fn sender<'a>(&'a mut self, connection: &'a mut Connection) -> Sender<'a> {
        let Table { layout, batch, conflicts, candidates, expects_new_rows, notices, .. } = self;
        Sender { connection, layout, batch, conflicts, candidates, notices, expects_new_rows }
    }

    /// Sends the buffered rows, which become visible at the commit. Unless `is_last`, some that conflict may stay.
    fn flush(&mut self, connection: &mut Connection, is_last: bool) -> Result<()> {
        self.send(connection)?;
        if is_last || self.has_too_many_waiting() { self.sender(connection).give_up() } else { Ok(()) }
    }

    /// Sends the buffered rows and sweeps. All rows that conflict stay.
    pub fn send(&mut self, connection: &mut Connection) -> Result<()> {
        self.sender(connection).send_deletions()?;
        self.sender(connection).send()?;
        let is_due = self.is_sweep_due();
        while is_due && self.sweep(connection)? {
            self.sender(connection).send()?;
        }
        Ok(())
    }

    /// Whether the rows that stay after they were sent exceed the limits.
    pub fn has_too_many_waiting(&self) -> bool {
        self.batch.len() > MAX_POSTPONED_ROWS || self.batch.bytes() > MAX_POSTPONED_BYTES
    }

    /// Whether a commit after a flush must wait for more of a snapshot.
    pub fn awaits_snapshot(&self) -> bool {
        self.defers_commit || (self.phase() == Some(Phase::Copying) && !self.conflicts.is_empty())
    }

    /// Logs the warnings of the transaction that was committed.
    pub fn committed(&mut self) -> Result<()> {
        self.layout.plan.is_replacing = self.phase() == Some(Phase::Copying);
        let has_leftovers = self.phase() == Some(Phase::Sweeping) && !self.layout.plan.policy.is_mirror;
        self.sweeps.report(&self.layout.sql, has_leftovers)?;
        self.notices.send("PostgreSQL", &self.layout.sql)
    }
}
