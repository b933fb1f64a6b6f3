//! PostgreSQL as the database of a mirror.
//!
//! Readers see only commits, so the changes of a transaction are batched by table. Where foreign keys are enforced,
//! deletions go children first and upserts parents first, in rounds, until no row that waits can be applied.

use super::{
    column::ColumnDefault,
    connection::{CREATION_LOCK, Connection},
    cycles, hazards,
    layout::Layout,
    location::Location,
    migration::migrate,
    references::{ForeignKey, ancestors, parents_first},
    table::Table,
    watchdog,
};
use crate::{
    bookkeeping::Bookkeeping,
    catalog::Stream,
    mirror::{Engine, Member, Migration, Opened},
    policy::Options,
    skipped::Rejections,
    snapshot::{Bound, Phase},
};
use hstream_airbyte::{
    failure::{Failure, Result},
    postgres::Server,
};
use hstreamdb_proto::change::{TableState, field::TRUNCATE_RECORD};
use std::collections::HashMap;

pub struct Mirror<'a> {
    connection: Connection,
    options: &'a Options,
    /// For each member, those that it refers to. Tables of one cycle are left out, so that they never wait for each
    /// other.
    parents: Vec<Vec<usize>>,
    order: Vec<usize>,
    /// The triggers that the status warns of.
    triggers: Vec<String>,
    /// Whether the status warns of the columns of a table.
    warned: HashMap<String, bool>,
}

fn tables(members: &[Member<Table>]) -> impl Iterator<Item = &Table> {
    members.iter().filter_map(|member| member.table.as_ref())
}

fn buffered_rows(members: &[Member<Table>]) -> usize {
    tables(members).map(|table| table.batch.len()).sum()
}

/// Finds the member for one end of a foreign key. Only the name is known of one that is set aside.
fn find(members: &[Member<Table>], oid: &str, name: &str) -> Option<usize> {
    members.iter().position(|member| match &member.table {
        Some(table) => table.layout.relation.oid == oid,
        None => member.stream.name.eq_ignore_ascii_case(name),
    })
}

impl<'a> Mirror<'a> {
    pub fn connect(server: &Server, options: &'a Options) -> Result<Mirror<'a>> {
        watchdog::start();
        let mut connection = Connection::open(server)?;
        connection.watch_timeline()?;
        connection.serve_mirror()?;
        connection.yields_to_locks = options.runtime.continues;
        Ok(Mirror {
            connection,
            options,
            parents: Vec::new(),
            order: Vec::new(),
            triggers: Vec::new(),
            warned: HashMap::new(),
        })
    }

    /// Sends every table's rows once. Returns whether another round may apply more.
    fn round(&mut self, members: &mut [Member<Table>], sweeps: bool) -> Result<bool> {
        let connection = &mut self.connection;
        let before = buffered_rows(members);
        for index in self.order.iter().rev() {
            members[*index].attempt(|table| table.sender(connection).send_deletions())?;
        }
        for index in &self.order {
            // Its rows would be skipped one by one, although they fit once the parent has caught up.
            let is_ahead = members[*index].input == TableState::InSync;
            let late = self.parents[*index].iter().map(|parent| &members[*parent]).find(|parent| {
                parent.table.is_none() || (is_ahead && parent.input == TableState::CatchingUp)
            });
            let orphaned = late.map(|parent| {
                Failure::config(format!(
                    "its rows refer to rows that the table {} does not have yet; it continues once that table is in sync",
                    parent.stream
                ))
            });
            members[*index].attempt(|table| {
                table.layout.orphaned = orphaned;
                table.sender(connection).send()
            })?;
        }
        let after = buffered_rows(members);
        let mut has_swept = false;
        for index in self.order.iter().rev().filter(|_| sweeps || after > 0) {
            has_swept |= members[*index].attempt(|table| table.sweep(connection))?;
        }
        Ok(has_swept || (1..before).contains(&after))
    }
}

impl Engine for Mirror<'_> {
    type Table = Table;

    fn bookkeeping(&mut self) -> &mut dyn Bookkeeping {
        &mut self.connection
    }

    fn timeline(&self) -> Option<&str> {
        self.connection.timeline.as_deref()
    }

    fn begin(&mut self) -> Result<()> {
        self.connection.begin()
    }

    fn lock_claims(&mut self) -> Result<()> {
        self.connection.execute(CREATION_LOCK, "wait for other sinks that add tables")
    }

    fn commit(&mut self, members: &mut [Member<Table>]) -> Result<()> {
        self.connection.execute("COMMIT", "commit")?;
        members.iter_mut().filter_map(|member| member.table.as_mut()).try_for_each(Table::committed)
    }

    fn target_name(&mut self, stream: &Stream) -> Result<String> {
        Ok(Location::find(&mut self.connection, self.options, stream)?.sql())
    }

    fn open(
        &mut self,
        stream: &Stream,
        migration: &Migration<'_>,
        rejections: &Rejections,
    ) -> Result<Opened<Table>> {
        self.connection.atomically(|connection| {
            let mut recreated = migrate(connection, self.options, stream, migration, rejections)?;
            let mut layout = Layout::read(connection, self.options, stream)?;
            layout.plan.check_columns()?;
            recreated.retain(|field, _| layout.plan.columns.of_field(field).is_some());
            let has_warned = self.warned.entry(layout.sql.clone()).or_default();
            *has_warned = hazards::report_columns(connection, &layout, stream, *has_warned)?;
            layout.rejections = rejections.clone();
            let mut table = Table::new(connection, layout)?;
            table.interference = hazards::interference(connection, &table.layout)?;
            let relation = &table.layout.relation;
            let lacking = stream.declaration.lacking(|name| {
                relation.columns.get(name).is_some_and(|column| column.default == ColumnDefault::Generated)
            });
            Ok(Opened {
                id: relation.id.clone(),
                is_empty: table.expects_new_rows,
                is_referenced: relation.is_referenced && !connection.is_replica,
                lacking,
                recreated,
                table,
            })
        })
    }

    fn is_outdated(&mut self, table: &Table) -> Result<bool> {
        table.is_outdated(&mut self.connection)
    }

    fn link(&mut self, members: &mut [Member<Table>]) -> Result<()> {
        let mut triggers = Vec::new();
        for table in tables(members).filter(|table| table.layout.relation.has_hooks) {
            triggers.extend(hazards::firing_triggers(&mut self.connection, &table.layout)?);
        }
        if triggers != self.triggers {
            hazards::report_triggers(&self.connection, &triggers)?;
            self.triggers = triggers;
        }
        self.parents = vec![Vec::new(); members.len()];
        for index in 0..members.len() {
            let Some(table) = &members[index].table else { continue };
            // A migration of one table changes the keys of its neighbours too.
            let (mut children, parents) =
                ForeignKey::of_table(&mut self.connection, &table.layout.relation.oid)?;
            for key in &mut children {
                let child = find(members, &key.child_oid, &key.child);
                key.is_mirrored = child.is_some();
                if let Some(child) = child.filter(|child| members[*child].table.is_none()) {
                    self.parents[child].push(index);
                }
            }
            self.parents[index] =
                parents.iter().filter_map(|key| find(members, &key.parent_oid, &key.parent)).collect();
            if let Some(Table { layout, .. }) = &mut members[index].table {
                layout.is_linked =
                    layout.plan.identity.is_key() && !(children.is_empty() && parents.is_empty());
                layout.children = children;
            }
        }
        self.order = parents_first(&self.parents);
        let above: Vec<Vec<usize>> =
            (0..members.len()).map(|index| ancestors(&self.parents, index)).collect();
        for (child, parents) in self.parents.iter_mut().enumerate() {
            parents.retain(|parent| !above[*parent].contains(&child));
        }
        Ok(())
    }

    fn write(&mut self, table: &mut Table, record: &str) -> Result<bool> {
        if let Some(reason) = &table.interference {
            table.layout.rejections.note_lasting(|| reason.clone());
        }
        table.write(&mut self.connection, record)
    }

    fn snapshot(&mut self, table: &mut Table, bound: Bound) -> Result<()> {
        table.snapshot(&mut self.connection, bound, TRUNCATE_RECORD)
    }

    fn flush(&mut self, members: &mut [Member<Table>]) -> Result<bool> {
        let sweeps = tables(members).any(Table::is_sweep_due);
        while self.round(members, sweeps)? {}
        if buffered_rows(members) > 0 && !self.connection.is_replica {
            cycles::send_together(
                &mut self.connection,
                members.iter_mut().filter_map(|member| member.table.as_mut()),
            )?;
        }
        for member in members.iter_mut() {
            member
                .attempt(|table| if table.has_too_many_waiting() { self.give_up(table) } else { Ok(()) })?;
        }
        Ok(buffered_rows(members) > 0)
    }

    fn give_up(&mut self, table: &mut Table) -> Result<()> {
        table.sender(&mut self.connection).give_up()
    }

    fn has_leftovers(table: &Table) -> bool {
        table.phase() == Some(Phase::Sweeping)
    }
}
