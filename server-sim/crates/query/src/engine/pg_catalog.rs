//! The state of a PostgreSQL session, and the relations that it may see, as one statement reads them.

use super::cause::Cause;
use super::error::SqlError;
use super::index::IndexDefinition;
use super::oids;
use super::session_settings::SessionSettings;
use crate::memory::{Holder, StateMemory, step_limit};
use hstream_records::Schema;
use hstreamdb_proto::sql_error::Fault;
use hstreamdb_proto::sql_value::Value;
use hstreamdb_proto::sql_value::declared::ColumnType;
use hstreamdb_proto::sql_value::pg_type::PgType;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Maximum size of the relations and the catalog rows of one statement.
const MAX_CATALOG_BYTES: usize = 256 << 20;
/// Maximum total size of the names and values that one statement passes to `set_config`.
const MAX_CHANGED_BYTES: usize = 64 << 10;

/// The part of a [`Session`] that a statement may read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum SessionUse {
    /// Any node can run the statement.
    #[default]
    None,
    /// A finite `SELECT` reads the [`SessionFacts`]. Any other statement gets their defaults.
    FactsOrDefaults,
    /// The [`SessionFacts`].
    Facts,
    /// Also the relations.
    Relations,
    /// Also the [`SessionFacts::handles`].
    Handles,
}

/// The properties of a connection.
#[derive(Debug, Clone, Default)]
pub struct SessionFacts {
    /// The user name that the client gave.
    pub user: String,
    /// The database name that the client gave.
    pub database: String,
    /// The result of `pg_backend_pid()`.
    pub process_id: i32,
    /// Whether the connection is encrypted.
    pub uses_tls: bool,
    /// The text of the running statement.
    pub statement: Arc<str>,
    /// The prepared statements and cursors: the relation that lists each, and its values by column.
    pub handles: Vec<(&'static str, Vec<(&'static str, Value<'static>)>)>,
    /// `None` stands for the defaults.
    pub settings: Option<Arc<dyn SessionSettings>>,
}

/// The kinds of relations that PostgreSQL distinguishes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RelationKind {
    /// A table or a stream.
    Table,
    /// A view.
    View,
    /// An index, also that of a primary key.
    Index,
}

/// A stream, a table or a view as PostgreSQL's catalog shows it.
#[derive(Debug)]
pub struct Relation {
    /// Its schema.
    pub namespace: &'static str,
    /// Its name.
    pub name: String,
    /// Its kind.
    pub kind: RelationKind,
    /// Empty if they depend on the records, or if the caller may not see them.
    pub columns: Vec<RelationColumn>,
    /// The indexes of the primary key's columns.
    pub primary_key: Vec<usize>,
    /// The `SELECT` of a view.
    pub definition: Option<String>,
    /// The names in the `FROM` of a view. The catalog shows those that are visible, and only with the definition.
    pub sources: Vec<String>,
    /// For the result of `CREATE INDEX`, its table or view and its definition.
    pub index_of: Option<(Arc<Relation>, IndexDefinition)>,
}

/// A column of a [`Relation`].
#[derive(Debug, Clone)]
pub struct RelationColumn {
    /// The name that `SELECT *` gives it.
    pub name: String,
    /// The type that `SELECT *` gives it.
    pub pg_type: PgType,
    /// Whether it is `NOT NULL`.
    pub not_null: bool,
    /// The expression after `DEFAULT`.
    pub default: Option<String>,
}

/// A relation with the rights of the caller.
#[derive(Debug, Clone)]
pub struct VisibleRelation {
    /// The relation.
    pub relation: Arc<Relation>,
    /// Whether the caller may select its rows.
    pub may_read: bool,
    /// Whether the caller may change its rows.
    pub may_write: bool,
}

/// The input of the catalog's relations and functions for one run of a statement.
#[derive(Debug, Default)]
pub struct Session {
    /// The properties of the connection when the statement began.
    pub facts: SessionFacts,
    /// Whether the caller may create a relation with some name.
    pub may_create: bool,
    /// The relations and their indexes, by OID.
    pub relations: BTreeMap<u32, VisibleRelation>,
    oids: BTreeMap<String, u32>,
    /// The relations with an index besides that of their primary key.
    indexed: BTreeSet<String>,
    changes: Mutex<Vec<(String, String, bool)>>,
    /// The sum of all charges, and their share of the node's memory.
    memory: Mutex<Option<(usize, StateMemory)>>,
}

impl Relation {
    /// Creates a relation in the schema `public`, without columns.
    pub fn new(name: &str, kind: RelationKind) -> Relation {
        let columns = Vec::new();
        let primary_key = Vec::new();
        Relation {
            namespace: "public",
            name: name.to_owned(),
            kind,
            columns,
            primary_key,
            definition: None,
            sources: Vec::new(),
            index_of: None,
        }
    }

    /// Like [`Relation::new`], with the columns of a schema. One without a type is `text`.
    pub fn of_schema(name: &str, kind: RelationKind, schema: Option<&Schema>) -> Relation {
        let Some(schema) = schema else { return Relation::new(name, kind) };
        let columns = schema.columns.iter().map(|column| RelationColumn {
            name: column.name.clone(),
            pg_type: ColumnType::parse(&column.data_type).map_or(PgType::TEXT, PgType::from),
            not_null: column.not_null || schema.primary_key.contains(&column.name),
            default: None,
        });
        let primary_key = schema.primary_key.iter().filter_map(|name| schema.position(name, true)).collect();
        Relation { columns: columns.collect(), primary_key, ..Relation::new(name, kind) }
    }

    /// Returns the name of the primary key's index and constraint.
    pub fn key_name(&self) -> String {
        format!("{}_pkey", self.name)
    }

    /// Returns the columns of the primary key.
    pub fn key_columns(&self) -> impl Iterator<Item = &RelationColumn> {
        self.primary_key.iter().filter_map(|index| self.columns.get(*index))
    }

    /// Returns the OID of a column's default.
    pub fn default_oid(&self, column: &RelationColumn) -> u32 {
        oids::of_default(&self.name, &column.name)
    }

    /// Estimates its size in a session. Defaults and definitions are shared between sessions.
    fn held_bytes(&self) -> usize {
        let columns = self.columns.iter().map(|column| size_of::<RelationColumn>() + column.name.len());
        2 * (size_of::<Relation>() + self.name.len()) + columns.sum::<usize>()
    }

    /// Describes an index of this relation. Returns `None` if one of its columns is hidden.
    pub fn index(self: &Arc<Self>, index: &IndexDefinition) -> Option<Relation> {
        let columns =
            index.columns.iter().map(|own| self.columns.iter().find(|column| column.name == own.name));
        let relation = Relation::of_index(&index.name, columns.collect::<Option<Vec<_>>>()?);
        Some(Relation { index_of: Some((self.clone(), index.clone())), ..relation })
    }

    fn key_index(&self) -> Option<Relation> {
        (!self.primary_key.is_empty()).then(|| Relation::of_index(&self.key_name(), self.key_columns()))
    }

    fn of_index<'a>(name: &str, columns: impl IntoIterator<Item = &'a RelationColumn>) -> Relation {
        let plain =
            |column: &RelationColumn| RelationColumn { not_null: false, default: None, ..column.clone() };
        Relation {
            columns: columns.into_iter().map(plain).collect(),
            ..Relation::new(name, RelationKind::Index)
        }
    }
}

impl Session {
    /// The distance from the OID of a table to that of its index.
    pub const INDEX: u32 = 1;
    /// The distance from the OID of a table to that of its primary key constraint.
    pub const CONSTRAINT: u32 = 2;
    /// The distance from the OID of a view to that of its rule.
    pub const RULE: u32 = 3;

    /// Creates a session without relations.
    pub fn new(facts: SessionFacts, may_create: bool) -> Session {
        Session { facts, may_create, ..Session::default() }
    }

    /// Adds the visible relations. `all` has the creation time and the name of the others too, so that no OID depends
    /// on the caller. An entry hides earlier ones of its name.
    ///
    /// # Errors
    /// As [`Session::charge`].
    pub fn with_relations(
        mut self,
        all: Vec<(u64, &str, Option<VisibleRelation>)>,
    ) -> Result<Session, SqlError> {
        let oids =
            oids::of_relations(&Vec::from_iter(all.iter().map(|(created_ms, name, _)| (*created_ms, *name))));
        let mut by_name = BTreeMap::new();
        by_name.extend(
            all.into_iter().zip(oids).filter_map(|((_, name, visible), oid)| Some((name, (oid, visible?)))),
        );
        for (name, (oid, visible)) in by_name {
            self.indexed.extend(visible.relation.index_of.iter().map(|(table, _)| table.name.clone()));
            if let Some(index) = visible.relation.key_index() {
                self.oids.insert(index.name.clone(), oid + Session::INDEX);
                self.relations
                    .insert(oid + Session::INDEX, VisibleRelation { relation: Arc::new(index), ..visible });
            }
            self.oids.insert(name.to_owned(), oid);
            self.relations.insert(oid, visible);
        }
        self.charge(self.relations.values().map(|visible| visible.relation.held_bytes()).sum())?;
        Ok(self)
    }

    /// Counts `bytes` towards the node's memory until the statement ends. It may block.
    ///
    /// # Errors
    /// The statement is above its limit, or the node has no room.
    pub fn charge(&self, bytes: usize) -> Result<(), SqlError> {
        let (mut memory, limit) = (self.memory.lock(), step_limit(MAX_CATALOG_BYTES));
        let (total, share) = memory.get_or_insert_with(|| (0, StateMemory::new(Holder::Statement)));
        *total += bytes;
        if *total > limit {
            return Err(Cause::Limit.error(format!(
                "the statement reads more than {} MiB of the catalog: list the columns instead of *, or name fewer of its relations",
                limit >> 20
            )));
        }
        share.resize_blocking(*total)
    }

    /// Whether a relation has a primary key or another index.
    pub fn has_index(&self, relation: &Relation) -> bool {
        !relation.primary_key.is_empty() || self.indexed.contains(&relation.name)
    }

    /// Returns the OID of a relation in the schema `public`.
    pub fn oid_of(&self, name: &str) -> Option<u32> {
        self.oids.get(name).copied()
    }

    /// Returns the value of a setting, after the changes of this statement.
    pub fn setting(&self, name: &str) -> Option<String> {
        let changes = self.changes.lock();
        match changes.iter().rfind(|(known, ..)| known.eq_ignore_ascii_case(name)) {
            Some((_, value, _)) => Some(value.clone()),
            None => self.facts.settings.as_ref()?.get(name).map(str::to_owned),
        }
    }

    /// Notes a call of `set_config`. The connection validates and applies it.
    ///
    /// # Errors
    /// The statement changes too much.
    pub fn change(&self, name: &str, value: &str, is_local: bool) -> Result<(), Fault> {
        let mut changes = self.changes.lock();
        changes.retain(|change| change.0 != name || change.2 != is_local);
        let bytes: usize = changes.iter().map(|(name, value, _)| name.len() + value.len()).sum();
        if bytes + name.len() + value.len() > MAX_CHANGED_BYTES {
            return Err(
                format!("a statement can change at most {MAX_CHANGED_BYTES} bytes of settings").into()
            );
        }
        changes.push((name.to_owned(), value.to_owned(), is_local));
        Ok(())
    }

    /// Takes the calls of `set_config`: the name, the value, and whether it is local to the transaction.
    pub fn take_changes(&self) -> Vec<(String, String, bool)> {
        std::mem::take(&mut *self.changes.lock())
    }
}

impl PartialEq for Session {
    fn eq(&self, other: &Session) -> bool {
        std::ptr::eq(self, other)
    }
}
