//! The tables of a run: those that are followed, those that wait for a snapshot, and those that are set aside.

use super::{
    cascade::Cascades,
    config::Config,
    definition::{Description, Unfit, describe},
    listing,
    name::{TableName, quote},
    origin::Origin,
    session::Session,
    statement::Captured,
    table::{Cause, Table, TableState},
};
use crate::{
    condition::{self, Condition},
    emitter::{self, Emitter},
    order::parents_first,
    warnings::Warnings,
};
use hstream_airbyte::{
    failure::{Failure, Result},
    output,
};
use std::time::Instant;

#[derive(Debug)]
pub struct Entry {
    pub name: TableName,
    /// It is `None` while the table's changes are not followed.
    pub table: Option<Table>,
    /// Reads the changes of a table that waits for its snapshot, only to find cascades.
    pub observer: Option<Table>,
    /// The server's description, which can be ahead of the log. It is `None` if the table cannot be captured.
    pub current: Option<Description>,
    /// A statement may have outdated that description.
    pub is_altered: bool,
    /// The source has stopped following the table for a while.
    pub has_lost_changes: bool,
    /// The time of the next attempt at its snapshot, and the number of failed ones.
    pub postponed: Option<(Instant, u32)>,
    /// The name that the last statement has given it.
    pub renamed_to: Option<TableName>,
    /// The primary key at the start of the run, which the runtime's catalog has.
    catalog_key: Vec<String>,
    is_dropped: bool,
}

impl Entry {
    pub fn new(name: TableName, table: Option<Table>) -> Entry {
        Entry {
            name,
            table,
            observer: None,
            current: None,
            is_altered: false,
            has_lost_changes: false,
            postponed: None,
            renamed_to: None,
            catalog_key: Vec::new(),
            is_dropped: false,
        }
    }

    pub fn needs_snapshot(&self) -> bool {
        self.table.as_ref().map_or(self.current.is_some(), |table| table.state.needs_snapshot())
    }

    /// Stops following the table until its next snapshot.
    pub fn unfollow(&mut self) {
        if let Some(table) = self.table.take() {
            (self.observer, self.has_lost_changes) = (Some(table), true);
        }
    }

    pub fn report_waiting(&self, config: &Config, emitter: &mut Emitter) -> Result<()> {
        emitter.condition(
            &config.stream(&self.name),
            Condition::Copying,
            &format!("{} waits for its snapshot", self.name),
        )
    }

    /// Gives up a table that cannot be captured until it is repaired, or fails if the settings do not allow that.
    pub fn set_aside(&mut self, unfit: &Unfit, config: &Config, emitter: &mut Emitter) -> Result<()> {
        let stream = config.stream(&self.name);
        self.is_dropped = unfit.is_missing && !config.tables.contains(&self.name);
        if self.is_dropped {
            let reason = match &self.renamed_to {
                Some(new) => condition::renaming(&self.name, new),
                None => format!("{} was dropped or renamed", self.name),
            };
            emitter.condition(&stream, Condition::Dropped, &reason)?;
        } else {
            config.tolerate(&unfit.failure)?;
            emitter.condition(&stream, Condition::Failed, &unfit.failure.message)?;
        }
        self.unfollow();
        self.current = None;
        Ok(())
    }

    /// Returns whether the runtime can take records with this key. Without the extension, it reads keys only at the
    /// start.
    pub fn allows_key(&self, key: &[String]) -> bool {
        emitter::has_transactions() || self.catalog_key == key
    }

    pub fn require_key(&self, key: &[String]) -> Result<()> {
        let failure = || {
            Failure::transient(format!("{} has a new primary key, which the next run will use", self.name))
        };
        self.allows_key(key).then_some(()).ok_or_else(failure)
    }

    async fn adopt(
        &mut self,
        current: Description,
        origin: &Origin<'_>,
        emitter: &mut Emitter,
    ) -> Result<()> {
        let config = origin.config;
        if self.catalog_key.is_empty() {
            self.catalog_key.clone_from(&current.definition.key);
            current.warnings.iter().try_for_each(|warning| output::log("WARN", warning))?;
        }
        if let Some(table) = &mut self.table {
            table.state.definition.complete(&current.definition);
            table.state.folded.clone_from(&current.folded);
            if self.is_altered || table.state.foreign_keys.is_empty() {
                table.state.foreign_keys.clone_from(&current.foreign_keys);
            }
        } else {
            let state = TableState::new(&self.name, current.definition.clone(), config);
            self.observer = Some(Table::new(&self.name, state, origin).await?);
            if config.takes_snapshots {
                self.report_waiting(config, emitter)?;
            }
        }
        (self.current, self.renamed_to) = (Some(current), None);
        Ok(())
    }
}

#[derive(Debug, Default)]
pub struct Roster {
    /// In the order of [`Origin::captured`].
    pub entries: Vec<Entry>,
    pub cascades: Cascades,
    /// The tables that match the pattern, but cannot be captured.
    skipped: Vec<TableName>,
    warnings: Warnings,
}

impl Roster {
    /// Describes new, altered and failed tables. The indexes change if `origin` gets other tables.
    pub async fn refresh(
        &mut self,
        session: &mut Session,
        origin: &mut Origin<'_>,
        emitter: &mut Emitter,
    ) -> Result<()> {
        let config = origin.config;
        self.mark_children_as_altered(&origin.captured);
        for entry in self
            .entries
            .iter_mut()
            .filter(|entry| !entry.is_dropped && (entry.is_altered || entry.current.is_none()))
        {
            match describe(session, &entry.name, config).await? {
                Ok(current) => entry.adopt(current, origin, emitter).await?,
                // The log may still have changes of a table that is gone now.
                Err(_) if entry.table.is_some() => entry.current = None,
                Err(unfit) => entry.set_aside(&unfit, config, emitter)?,
            }
            entry.is_altered = false;
            entry.table.iter().try_for_each(|table| table.announce(config, emitter))?;
        }
        self.entries.retain(|entry| !entry.is_dropped);
        origin.captured = Captured::new(
            self.entries.iter().map(|entry| entry.name.clone()).collect(),
            session.ignores_case(),
        );
        // Another runtime takes only the tables of its catalog.
        if emitter::has_transactions() {
            self.add_matching(session, origin, emitter).await?;
        }
        self.link(origin, emitter)?;
        self.warn(origin)
    }

    /// A foreign key changes when its parent, or a column of that, is renamed.
    fn mark_children_as_altered(&mut self, captured: &Captured) {
        let altered: Vec<bool> = self.entries.iter().map(|entry| entry.is_altered).collect();
        for entry in &mut self.entries {
            let mut keys = entry.current.iter().flat_map(|current| &current.foreign_keys);
            entry.is_altered |=
                keys.any(|key| captured.index(&key.parent).is_some_and(|parent| altered[parent]));
        }
    }

    async fn add_matching(
        &mut self,
        session: &mut Session,
        origin: &mut Origin<'_>,
        emitter: &mut Emitter,
    ) -> Result<()> {
        let config = origin.config;
        let mut matching = listing::matching(config, session).await?;
        matching.retain(|name| origin.captured.index(name).is_none());
        for gone in std::mem::take(&mut self.skipped).iter().filter(|name| !matching.contains(name)) {
            emitter.condition(&config.stream(gone), Condition::Dropped, "")?;
        }
        for name in matching {
            match describe(session, &name, config).await? {
                Ok(current) => {
                    let mut entry = Entry::new(name, None);
                    entry.adopt(current, origin, emitter).await?;
                    self.entries.push(entry);
                }
                Err(unfit) => {
                    emitter.condition(&config.stream(&name), Condition::Skipped, &unfit.failure.message)?;
                    self.skipped.push(name);
                }
            }
        }
        origin.captured = Captured::new(
            self.entries.iter().map(|entry| entry.name.clone()).collect(),
            session.ignores_case(),
        );
        Ok(())
    }

    /// Collects the cascades. A table is stale if the source cannot see when they happen.
    pub fn link(&mut self, origin: &Origin<'_>, emitter: &mut Emitter) -> Result<()> {
        self.cascades = Cascades::default();
        for (child, entry) in self.entries.iter_mut().enumerate().filter(|_| !origin.logs_cascades) {
            let saved = entry.table.iter().flat_map(|table| &table.state.foreign_keys);
            let current = entry.current.iter().flat_map(|current| &current.foreign_keys);
            let mut unseen = None;
            for key in saved.chain(current).filter(|key| key.changes_rows()) {
                match origin.captured.index(&key.parent) {
                    Some(parent) => self.cascades.add(parent, child, key),
                    None => {
                        unseen = Some(format!(
                            "the foreign key {} can change {} unnoticed through CASCADE or SET NULL, unless {} is captured too",
                            quote(&key.name),
                            entry.name,
                            key.parent
                        ));
                    }
                }
            }
            if let Some((table, change)) = entry.table.as_mut().zip(unseen) {
                table.mark_stale(Cause::Unlogged, change, origin.config, emitter)?;
            }
        }
        Ok(())
    }

    pub fn warn(&mut self, origin: &Origin<'_>) -> Result<()> {
        let tables: Vec<_> =
            self.entries.iter().filter_map(|entry| Some((&entry.name, entry.current.as_ref()?))).collect();
        for (subject, warning) in listing::warnings(origin.config, &tables, origin.logs_cascades) {
            self.warnings.set(subject, warning)?;
        }
        Ok(())
    }

    /// Returns the time at which the next snapshot is due.
    pub fn next_snapshot_at(&self) -> Option<Instant> {
        let waiting = self.entries.iter().filter(|entry| entry.needs_snapshot());
        waiting.map(|entry| entry.postponed.map_or_else(Instant::now, |(time, _)| time)).min()
    }

    /// Returns the table to copy now. Parents precede their children.
    pub fn next_snapshot(&self, config: &Config) -> Option<usize> {
        let is_due = |entry: &Entry| {
            entry.needs_snapshot() && entry.postponed.is_none_or(|(time, _)| time <= Instant::now())
        };
        let due = self.entries.iter().enumerate().filter(|(_, entry)| is_due(entry)).collect();
        let ordered = parents_first(due, |(_, entry): &(usize, &Entry)| {
            let keys = entry.current.iter().flat_map(|current| &current.foreign_keys);
            (config.stream(&entry.name), keys.map(|key| config.stream(&key.parent)).collect())
        });
        ordered.first().map(|(index, _)| *index)
    }
}
