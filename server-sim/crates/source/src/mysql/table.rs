//! A table whose changes are being captured.

use super::{
    clause::Clause,
    column::{Column, Kind},
    config::Config,
    definition::{Definition, Description},
    foreign_key::ForeignKey,
    identity::Identity,
    layout::Layout,
    name::{TableName, quote},
    origin::Origin,
    position::Position,
    record::RecordWriter,
    rows::RowsType,
};
use crate::{
    condition::Condition,
    declaration::{self, Comparison, Declaration, DeclaredColumn},
    emitter::Emitter,
    lineage::Lineage,
    parts::Bookmark,
    state::State,
};
use hstream_airbyte::failure::{Failure, Result};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// The table's entry in the state.
#[derive(Debug, Serialize, Deserialize)]
pub struct TableState {
    /// The stream's name does not have the default database, which can be changed.
    pub database: String,
    pub definition: Definition,
    /// The position of the snapshot, while the reader is still before it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<Position>,
    /// The columns that were dropped since the snapshot. Earlier records still have their values.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dropped: Vec<String>,
    #[serde(default)]
    pub basis: Basis,
    #[serde(default)]
    pub identity: Identity,
    #[serde(default, skip_serializing_if = "Lineage::is_empty")]
    pub lineage: Lineage,
    /// See [`Description::folded`].
    #[serde(skip)]
    pub folded: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub foreign_keys: Vec<ForeignKey>,
    /// The columns that the records lack because of `omit_columns`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub omitted: Vec<String>,
    /// The reason why earlier records no longer equal the rows. Only a snapshot ends it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stale: Option<Staleness>,
    /// A snapshot follows once the reader has caught up.
    #[serde(skip)]
    pub is_outdated: bool,
    /// The place at which an unfinished snapshot continues, unless the table is outdated.
    #[serde(skip)]
    pub bookmark: Option<Bookmark>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Staleness {
    cause: Cause,
    change: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Cause {
    /// A write that the log lacks. It can recur at any rate, so `on_schema_change` starts no snapshot for it.
    Unlogged,
    Migration,
}

/// The source of a table's definition.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Basis {
    #[default]
    Server,
    Statement,
    /// The definition is an earlier one, and must not be used for rows.
    Unknown,
}

impl TableState {
    pub fn new(name: &TableName, definition: Definition, config: &Config) -> TableState {
        TableState {
            database: name.database.clone(),
            omitted: omitted_columns(name, &definition, config),
            definition,
            snapshot: None,
            dropped: Vec::new(),
            basis: Basis::Server,
            identity: Identity::default(),
            lineage: Lineage::default(),
            folded: Vec::new(),
            foreign_keys: Vec::new(),
            stale: None,
            is_outdated: false,
            bookmark: None,
        }
    }

    pub fn described(name: &TableName, description: &Description, config: &Config) -> TableState {
        TableState {
            foreign_keys: description.foreign_keys.clone(),
            folded: description.folded.clone(),
            ..TableState::new(name, description.definition.clone(), config)
        }
    }

    /// Returns the state after `clauses` have led to `definition`.
    pub fn after(
        &self,
        clauses: &[Clause],
        definition: Definition,
        basis: Basis,
        name: &TableName,
        config: &Config,
    ) -> TableState {
        let newly_dropped = clauses.iter().filter_map(|clause| match clause {
            Clause::Drop(column) if self.definition.has_column(column) => Some(column),
            _ => None,
        });
        let applied = if basis == Basis::Unknown { &[] } else { clauses };
        TableState {
            dropped: self
                .dropped
                .iter()
                .chain(newly_dropped)
                .filter(|_| config.takes_snapshots)
                .cloned()
                .collect(),
            basis,
            identity: self.identity.after(&self.definition, applied, &definition),
            foreign_keys: self.foreign_keys.clone(),
            lineage: self.lineage.clone(),
            folded: self.folded.clone(),
            stale: self.stale.clone(),
            is_outdated: self.needs_snapshot(),
            ..TableState::new(name, definition, config)
        }
    }

    pub fn needs_snapshot(&self) -> bool {
        self.is_outdated || self.bookmark.is_some()
    }

    pub fn captured_columns(&self) -> impl Iterator<Item = &Column> {
        self.definition.columns.iter().filter(|column| !self.omitted.contains(&column.name))
    }

    /// The same with their ids.
    pub fn numbered_columns(&self) -> impl Iterator<Item = (u32, &Column)> {
        let all = self.identity.columns.iter().copied().zip(&self.definition.columns);
        all.filter(|(_, column)| !self.omitted.contains(&column.name))
    }

    pub fn captured_column(&self, id: u32) -> Option<&Column> {
        self.numbered_columns().find(|(own, _)| *own == id).map(|(_, column)| column)
    }

    /// `writer` must have been made from this definition.
    pub fn catalog_entry(&self, writer: &RecordWriter, config: &Config) -> Value {
        let column = |&index: &usize| {
            let column = &self.definition.columns[index];
            let kind = &writer.fields[index].kind;
            DeclaredColumn {
                name: column.name.clone(),
                schema: kind.schema(),
                sql_type: column.declared.clone(),
                base_type: None,
                not_null: column.is_required,
                id: self.identity.columns.get(index).copied(),
                comparison: self.comparison(&column.name, kind),
            }
        };
        let foreign_key = |key: &ForeignKey| declaration::ForeignKey {
            name: key.name.clone(),
            columns: key.columns.clone(),
            parent: config.stream(&key.parent),
            parent_columns: key.parent_columns.clone(),
        };
        let declaration = Declaration {
            stream: &writer.stream,
            columns: writer.captured.iter().map(column).collect(),
            key: &self.definition.key,
            system: "mysql",
            table_id: Some(self.identity.table.clone()).filter(|id| !id.is_empty()),
            foreign_keys: &Vec::from_iter(self.foreign_keys.iter().map(foreign_key)),
            missing_columns: Vec::new(),
            lineage: &self.lineage,
            policy: config.policy,
        };
        declaration.entry()
    }

    /// The default collation ignores case, so only the columns of keys are worth a note.
    fn comparison(&self, name: &String, kind: &Kind) -> Option<Comparison> {
        let is_key = self.definition.key.contains(name)
            || self.foreign_keys.iter().any(|key| key.columns.contains(name));
        match kind {
            Kind::Enum(_) => Some(Comparison::ByLabel),
            _ => (is_key && self.folded.contains(name)).then_some(Comparison::Folded),
        }
    }

    /// Keeps the first migration, or else the first other change.
    pub fn mark_stale(&mut self, cause: Cause, change: String, config: &Config) {
        self.is_outdated |=
            cause == Cause::Migration && (config.policy.repairs_by_snapshot || self.bookmark.is_some());
        if self.stale.as_ref().is_none_or(|known| known.cause < cause) {
            self.stale = Some(Staleness { cause, change });
        }
    }

    /// Applies settings that have changed since the state was saved.
    fn reconfigure(&mut self, name: &TableName, config: &Config) {
        if self.basis != Basis::Unknown {
            config.track_omissions(name, &self.definition, true);
        }
        self.is_outdated &= config.takes_snapshots;
        self.bookmark.take_if(|_| !config.takes_snapshots);
        if let Some(Staleness { cause, change }) = self.stale.take() {
            self.mark_stale(cause, change, config);
        }
        let before = std::mem::replace(&mut self.omitted, omitted_columns(name, &self.definition, config));
        let differs = |column: &&String| before.contains(column) != self.omitted.contains(column);
        if let Some(column) = before.iter().chain(&self.omitted).find(differs) {
            let change = format!("\"omit_columns\" has changed for the column {} of {name}", quote(column));
            self.mark_stale(Cause::Migration, change, config);
        }
    }

    /// An entry that 0.7 must not continue is wrapped in one for no database, for which that release takes a snapshot.
    pub fn entry(&self, bookmark: Option<&Bookmark>) -> Value {
        if !self.is_outdated && bookmark.is_none() && self.basis != Basis::Unknown {
            return json!(self);
        }
        let mut entry = TableState::unfollowed_entry();
        (entry["migrating"], entry["is_outdated"]) = (json!(self), json!(self.is_outdated));
        if let Some(bookmark) = bookmark {
            entry["bookmark"] = json!(bookmark);
        }
        entry
    }

    /// Returns an entry from which no release continues, but which tells a table that was set aside from one that was
    /// reset.
    pub fn unfollowed_entry() -> Value {
        json!({"database": "", "definition": {"columns": [], "key": []}})
    }

    fn of_entry(entry: &Value) -> serde_json::Result<TableState> {
        let state = TableState::deserialize(entry.get("migrating").unwrap_or(entry))?;
        let bookmark = Option::deserialize(&entry["bookmark"])?;
        Ok(TableState { is_outdated: entry["is_outdated"] == true, bookmark, ..state })
    }
}

fn omitted_columns(name: &TableName, definition: &Definition, config: &Config) -> Vec<String> {
    definition
        .columns
        .iter()
        .map(|column| &column.name)
        .filter(|column| config.omits(name, column))
        .cloned()
        .collect()
}

#[derive(Debug)]
pub struct Table {
    pub state: TableState,
    pub writer: RecordWriter,
    /// The layout of the last table map, if that agrees with the definition.
    pub layout: Option<Layout>,
    /// Whether a change that does not fit this definition was reported.
    pub has_gap: bool,
    last_map: Vec<u8>,
}

impl Table {
    pub async fn new(name: &TableName, state: TableState, origin: &Origin<'_>) -> Result<Table> {
        let writer = origin.writer(name, &state.definition).await?;
        Ok(Table { state, writer, layout: None, has_gap: false, last_map: Vec::new() })
    }

    /// Returns `None` if the saved state has no entry to continue from.
    pub async fn restore(name: &TableName, state: &State, origin: &Origin<'_>) -> Result<Option<Table>> {
        let config = origin.config;
        let Some(entry) = state.streams.get(&config.stream(name)).filter(|_| !state.shared.is_null()) else {
            return Ok(None);
        };
        let mut saved = TableState::of_entry(entry)
            .map_err(|error| Failure::system(format!("the saved state of {name} is malformed: {error}")))?;
        if saved.database != name.database || config.omitted_key(name, &saved.definition).is_some() {
            return Ok(None);
        }
        if saved.identity.table.is_empty() {
            saved.identity = Identity::new(format!("{:016x}", rand::random::<u64>()), &saved.definition);
        }
        saved.reconfigure(name, config);
        Table::new(name, saved, origin).await.map(Some)
    }

    /// Tells the runtime whether the table is stale, and the columns of its next records.
    pub fn announce(&self, config: &Config, emitter: &mut Emitter) -> Result<()> {
        self.report(config, emitter)?;
        emitter.declare(&self.writer.stream, self.state.catalog_entry(&self.writer, config))
    }

    pub fn mark_stale(
        &mut self,
        cause: Cause,
        change: String,
        config: &Config,
        emitter: &mut Emitter,
    ) -> Result<()> {
        self.state.mark_stale(cause, change, config);
        self.report(config, emitter)
    }

    fn report(&self, config: &Config, emitter: &mut Emitter) -> Result<()> {
        let Some(Staleness { cause, change }) = &self.state.stale else { return Ok(()) };
        let reason = match cause {
            _ if self.state.is_outdated => format!("{change}; a new snapshot will repair the copies"),
            _ if !config.takes_snapshots => {
                format!("{change}; to repair the copies, set \"snapshot\" to true and reset the table")
            }
            Cause::Migration => config.policy.stale_reason(change),
            Cause::Unlogged => {
                format!(
                    "{change}; to repair the copies, reset the table with `hstream connector reset SOURCE TABLE`"
                )
            }
        };
        emitter.condition(&self.writer.stream, Condition::Stale, &reason)
    }

    /// Returns those of `columns` that an update has changed, or `None` if it cannot be read.
    pub fn changed_columns(&self, rows: RowsType, data: &[u8], columns: &[&String]) -> Option<Vec<String>> {
        let definition = &self.state.definition;
        let places = columns.iter().filter_map(|name| definition.place(name)).collect();
        let changed = rows.changed(data, self.layout.as_ref()?, places)?;
        Some(changed.into_iter().map(|place| definition.columns[place].name.clone()).collect())
    }

    /// Adopts the columns of a table map event.
    pub fn map(&mut self, columns: &[u8], is_mariadb: bool) {
        if self.last_map != columns && self.state.basis != Basis::Unknown {
            self.layout = Layout::new(columns, &self.writer.fields, is_mariadb);
            columns.clone_into(&mut self.last_map);
        }
    }
}
