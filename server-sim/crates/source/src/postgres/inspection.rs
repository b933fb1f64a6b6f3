//! Looks up the tables and the publication, and lists what prevents their capture.

use super::{
    config::Config,
    listing::Listing,
    names::TableName,
    publication::{self, Publication},
    refusal::Refusal,
    table::Table,
};
use crate::catalog::StreamName;
use hstream_airbyte::failure::{Failure, Result};
use postgres::Client;
use postgres_protocol::escape::escape_identifier;

/// The subject of [`generated_warning`].
pub const GENERATED: &str = "generated columns";

#[derive(Debug)]
pub struct Inspection {
    pub tables: Vec<Table>,
    pub publication: Option<Publication>,
    /// The configured names that are not in `tables`, with their problems.
    pub unresolved: Vec<(TableName, String)>,
    /// The tables of the pattern that have no usable key, or that the user's publication lacks.
    pub skipped: Vec<(StreamName, String)>,
}

impl Inspection {
    pub fn of(client: &mut Client, config: &Config) -> Result<Inspection> {
        let publication = Publication::find(client, config.publication_name())?;
        let Listing { named, matched } = Listing::of(client, config)?;
        let mut found =
            Inspection { tables: Vec::new(), publication, unresolved: Vec::new(), skipped: Vec::new() };
        for (name, table) in named {
            let Some(table) = table else {
                let problem = format!(
                    "the database {:?} has no table {name}: create it, or correct \"table\" or \"tables\"",
                    config.server.database
                );
                found.unresolved.push((name, problem));
                continue;
            };
            match table.unsuitability() {
                Some(problem) => found.unresolved.push((name, problem)),
                None => found.tables.extend(found.narrowed(table, config)),
            }
        }
        for table in matched {
            let Some(table) = found.narrowed(table, config) else { continue };
            match found
                .identity_problems(&table, config)
                .into_iter()
                .next()
                .or_else(|| found.absence(&table, config))
            {
                Some(problem) => found.skipped.push((table.stream(), problem)),
                None => found.tables.push(table),
            }
        }
        Ok(found)
    }

    /// Returns `None` for a table that is already known, or not selected.
    fn narrowed(&self, mut table: Table, config: &Config) -> Option<Table> {
        table.narrow(config, self.publication.as_ref());
        let is_new = self.tables.iter().all(|other| other.oid != table.oid);
        (is_new && !config.unselected.contains(&table.stream())).then_some(table)
    }

    /// Returns the problems that stop a running source.
    pub fn fatal_problems(&self, config: &Config) -> Vec<String> {
        let mut problems =
            if config.policy.isolates_tables { Vec::new() } else { self.table_problems(config) };
        problems.extend(self.publication_problems(config));
        problems
    }

    /// Returns the problems that concern single tables.
    pub fn table_problems(&self, config: &Config) -> Vec<String> {
        let unresolved = self.unresolved.iter().map(|(_, problem)| problem.clone());
        unresolved.chain(self.tables.iter().flat_map(|table| self.problems_of(table, config))).collect()
    }

    pub fn publication_problems(&self, config: &Config) -> Vec<String> {
        match (&config.publication, &self.publication) {
            (_, Some(publication)) => publication.option_problems(&self.tables),
            (Some(name), None) => vec![format!("there is no publication {name:?}: {}", self.creation(name))],
            (None, None) => Vec::new(),
        }
    }

    /// Returns the statement that publishes all tables.
    pub fn creation(&self, name: &str) -> String {
        publication::creation(name, &Vec::from_iter(&self.tables))
    }

    /// Returns the tables that have no problem.
    pub fn sound_tables(&self, config: &Config) -> Vec<&Table> {
        self.tables.iter().filter(|table| self.problems_of(table, config).is_empty()).collect()
    }

    pub fn problems_of(&self, table: &Table, config: &Config) -> Vec<String> {
        let name = &table.sql_name;
        let role = escape_identifier(&config.server.user);
        let mut problems = self.identity_problems(table, config);
        problems.extend(table.missing_grants(&role));
        let contains = |other: &&Table| {
            let has = |oid| other.parts.iter().skip(1).any(|part| part.oid == oid);
            other.oid != table.oid && (has(table.oid) || table.parts.last().is_some_and(|part| has(part.oid)))
        };
        if let Some(other) = self.tables.iter().find(contains) {
            problems.push(format!("{name} and {} share a partition: capture only one", other.sql_name));
        }
        problems.extend(self.absence(table, config));
        if self.needs_owner(table, config) {
            problems.push(format!("only its owner can publish {name}: ALTER TABLE {name} OWNER TO {role}"));
        }
        problems
    }

    /// Returns whether the source would have to publish a table that its user does not own.
    pub fn needs_owner(&self, table: &Table, config: &Config) -> bool {
        let is_new = self.publication.as_ref().is_none_or(|found| found.entry(table).is_none());
        config.publication.is_none() && !table.is_owned && is_new
    }

    /// Returns why the user's publication does not send the table's changes, unless one of its options is the reason.
    fn absence(&self, table: &Table, config: &Config) -> Option<String> {
        let publication = self
            .publication
            .as_ref()
            .filter(|found| config.publication.is_some() && !found.includes(table))?;
        let name = &publication.sql_name;
        let sql_name = &table.sql_name;
        if publication.entry(table).is_none() {
            return Some(format!(
                "the publication {name} does not include {sql_name}: {}",
                publication.addition(table)
            ));
        }
        publication.option_problems(std::slice::from_ref(table)).is_empty().then(|| {
            format!(
                "the publication sends the changes of {sql_name} under its parent's name: capture the parent"
            )
        })
    }

    /// Returns why the log would not identify the table's rows, or why publishing it would stop the application's
    /// writes.
    pub fn identity_problems(&self, table: &Table, config: &Config) -> Vec<String> {
        let mut problems = table.identity_problems();
        let is_published = self.publication.as_ref().is_some_and(|publication| publication.includes(table));
        let of_user = self.publication.as_ref().filter(|_| config.publication.is_some());
        let refusal = Refusal::of(table, of_user).map(|refusal| refusal.message(is_published));
        match (problems.last_mut(), refusal) {
            (Some(last), Some(refusal)) if is_published => *last += &format!(" ({refusal})"),
            // The user may have published a table that gets only inserts. `refusals` warns of it.
            (None, Some(refusal)) if of_user.is_none() || !is_published => problems.push(refusal),
            _ => {}
        }
        problems
    }

    /// Describes the settings that do not have the effect that the user expects.
    pub fn setting_warnings(&self, config: &Config) -> Vec<String> {
        let columns = self.tables.iter().flat_map(|table| {
            table.columns.iter().map(|column| [&*table.schema, &*table.name, &*column.name])
        });
        let mut warnings = config.selection.omitted.warnings(&columns.collect::<Vec<_>>());
        let partial = self
            .tables
            .iter()
            .filter(|_| config.policy.has_old_rows)
            .filter_map(Table::part_without_old_rows);
        let partial: Vec<&str> = partial.map(|part| &*part.sql_name).collect();
        if !partial.is_empty() {
            warnings.push(format!(
                "\"old_rows\" has no effect on {}: ALTER TABLE <table> REPLICA IDENTITY FULL",
                partial.join(", ")
            ));
        }
        warnings
    }

    /// Describes the tables whose writes the publication blocks now.
    pub fn refusals(&self) -> Vec<String> {
        let Some(publication) = &self.publication else { return Vec::new() };
        let published = self.tables.iter().filter(|table| publication.includes(table));
        published.filter_map(|table| Some(Refusal::of(table, Some(publication))?.message(true))).collect()
    }
}

/// Names the [missing columns](Table::missing_columns).
pub fn generated_warning<'a>(tables: impl Iterator<Item = &'a Table>, config: &Config) -> Option<String> {
    let names = tables.flat_map(|table| {
        table.missing_columns(config).into_iter().map(|name| format!("{}.{name}", table.sql_name))
    });
    let names = names.reduce(|list, name| list + ", " + &name)?;
    Some(format!(
        "records lack these generated columns, so compute them in the copies, or list them in \"omit_columns\": {names}"
    ))
}

/// Fails with all problems in one message, if there are any.
pub fn refuse(mut problems: Vec<String>) -> Result<()> {
    let mut seen = std::collections::HashSet::new();
    problems.retain(|problem| seen.insert(problem.clone()));
    match problems.as_slice() {
        [] => Ok(()),
        [only] => Err(Failure::config(only)),
        all => {
            let numbered: Vec<_> =
                all.iter().zip(1..).map(|(problem, number)| format!("({number}) {problem}")).collect();
            Err(Failure::config(format!("PostgreSQL needs {} changes: {}", all.len(), numbered.join("; "))))
        }
    }
}
