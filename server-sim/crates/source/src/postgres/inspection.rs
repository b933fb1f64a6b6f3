//! Looks up the tables and the publication, and lists everything that prevents their capture.

use super::{
    config::Config,
    publication::{self, Publication},
    refusal::Refusal,
    session,
    slot::Slot,
    table::Table,
};
use crate::catalog::StreamName;
use hstream_airbyte::{
    failure::{Failure, Result},
    output,
    postgres::error::ErrorContext as _,
};
use postgres::Client;
use postgres_protocol::escape::{escape_identifier, escape_literal};
use serde::Deserialize;

/// The first version that can publish partitioned tables.
const OLDEST_VERSION: u32 = 13;

/// Connections of this connector do not count as used senders. Amazon RDS grants a role instead of the attribute.
const SERVER: &str = "
    SELECT json_build_object(
        'version', current_setting('server_version_num')::int / 10000, 'is_standby', pg_is_in_recovery(),
        'wal_level', current_setting('wal_level'),
        'max_slots', current_setting('max_replication_slots')::int, 'slots', (SELECT count(*) FROM pg_replication_slots),
        'max_senders', current_setting('max_wal_senders')::int,
        'senders', (SELECT count(*) FROM pg_stat_replication WHERE application_name IS DISTINCT FROM $1),
        'is_reading', EXISTS (SELECT FROM pg_stat_replication WHERE application_name = $1),
        'may_replicate', EXISTS (SELECT FROM pg_roles WHERE rolname = session_user AND (rolsuper OR rolreplication)
                                 OR rolname = 'rds_replication' AND pg_has_role(oid, 'USAGE')),
        'may_create', has_database_privilege(current_database(), 'CREATE'))::text";

#[derive(Debug, Deserialize)]
struct ServerFacts {
    version: u32,
    is_standby: bool,
    wal_level: String,
    max_slots: u32,
    slots: u32,
    max_senders: u32,
    senders: u32,
    is_reading: bool,
    may_replicate: bool,
    may_create: bool,
}

#[derive(Debug)]
pub struct Inspection {
    pub tables: Vec<Table>,
    pub publication: Option<Publication>,
    /// The problems of configured names that are not in `tables`.
    pub unresolved: Vec<String>,
}

impl Inspection {
    /// Looks up the configured tables. With `selected`, it keeps only those streams.
    pub fn of(client: &mut Client, config: &Config, selected: Option<&[StreamName]>) -> Result<Inspection> {
        let publication = Publication::find(client, config.publication_name())?;
        let (mut tables, mut unresolved) = (Vec::<Table>::new(), Vec::new());
        for name in &config.tables {
            let Some(mut table) = Table::find(client, name)? else {
                unresolved.push(format!(
                    "the database {:?} has no table {name}: create it, or correct \"table\" or \"tables\"",
                    config.server.database
                ));
                continue;
            };
            if let Some(problem) = table.unsuitability() {
                unresolved.push(problem);
            } else if tables.iter().all(|other| other.oid != table.oid) {
                publication.iter().for_each(|publication| publication.narrow(&mut table));
                if config.publication.is_none() {
                    table.capture_generated_identity();
                }
                tables.push(table);
            }
        }
        if let Some(selected) = selected {
            tables.retain(|table| selected.contains(&table.stream()));
            let unknown =
                selected.iter().find(|stream| tables.iter().all(|table| table.stream() != **stream));
            if let Some(stream) = unknown.filter(|_| unresolved.is_empty()) {
                unresolved.push(format!("the selected stream {stream} is not in \"table\" or \"tables\""));
            }
        }
        Ok(Inspection { tables, publication, unresolved })
    }

    /// Runs all checks, and fails with every problem. It changes nothing.
    pub fn checked(
        client: &mut Client,
        config: &Config,
        selected: Option<&[StreamName]>,
    ) -> Result<Inspection> {
        let server = ServerFacts::of(client, config)?;
        let inspection = Inspection::of(client, config, selected)?;
        let slot = Slot::find(client, config.slot_name())?;
        let mut problems = server.problems(config, slot.is_some());
        problems.extend(inspection.table_problems(config));
        problems.extend(inspection.ownership_problems(config, &server));
        problems.extend(config.slot.as_ref().and_then(|name| slot_problem(name, slot.as_ref())));
        // `read` waits for the slot instead, and a source may be checked while it is running.
        if let Some(Slot { holder: Some(pid), holder_name: Some(holder), .. }) = &slot
            && selected.is_none()
            && *holder != config.own_name
        {
            problems.push(format!(
                "the process {pid} of another client ({holder:?}) uses the replication slot {}: stop that client, or \
                 give this source its own slot",
                config.slot_name()
            ));
        }
        // `read` opens its own connection next, and a running one may have the last sender.
        if selected.is_none()
            && server.may_replicate
            && server.senders < server.max_senders
            && !server.is_reading
        {
            match session::replication(config) {
                Ok(connection) => connection.close(),
                Err(failure) => problems.push(failure.message),
            }
        }
        refuse(problems)?;
        inspection.refusals().iter().try_for_each(|warning| output::log("WARN", warning))?;
        Ok(inspection)
    }

    /// Returns the problems that can also arise while the source runs.
    pub fn table_problems(&self, config: &Config) -> Vec<String> {
        let mut problems = self.unresolved.clone();
        for table in &self.tables {
            problems.extend(self.identity_problems(table, config));
            problems.extend(table.missing_grants(&escape_identifier(&config.server.user)));
            let contains = |other: &&Table| {
                let has = |oid| other.parts.iter().skip(1).any(|part| part.oid == oid);
                other.oid != table.oid
                    && (has(table.oid) || table.parts.last().is_some_and(|part| has(part.oid)))
            };
            if let Some(other) = self.tables.iter().find(contains) {
                problems.push(format!(
                    "{} and {} share a partition: capture only one",
                    table.sql_name, other.sql_name
                ));
            }
        }
        problems.extend(
            self.publication.iter().flat_map(|publication| publication.option_problems(&self.tables)),
        );
        match (&config.publication, &self.publication) {
            (Some(name), None) => {
                problems.push(format!(
                    "there is no publication {name:?}: {}",
                    publication::creation(name, &self.tables)
                ));
            }
            (Some(_), Some(publication)) => {
                let is_absent =
                    |table: &&Table| !publication.includes(table) && publication.entry(table).is_none();
                problems.extend(self.tables.iter().filter(is_absent).map(|table| {
                    let (name, table, entry) = (&publication.sql_name, &table.sql_name, table.row_source());
                    format!("the publication {name} does not include {table}: ALTER PUBLICATION {name} ADD TABLE {entry}")
                }));
                let is_covered =
                    |table: &&Table| !publication.includes(table) && publication.entry(table).is_some();
                if problems.is_empty() {
                    problems.extend(self.tables.iter().filter(is_covered).map(|Table { sql_name, .. }| {
                        format!("the publication sends the changes of {sql_name} under its parent's name: capture the parent")
                    }));
                }
            }
            (None, _) => {}
        }
        problems
    }

    /// Returns why the log would not identify the table's rows, or why publishing it would stop the application's writes.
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

    /// Describes the tables whose writes the publication blocks now.
    pub fn refusals(&self) -> Vec<String> {
        let Some(publication) = &self.publication else { return Vec::new() };
        let published = self.tables.iter().filter(|table| publication.includes(table));
        published.filter_map(|table| Some(Refusal::of(table, Some(publication))?.message(true))).collect()
    }

    /// Returns the rights that the user lacks for maintaining the source's own publication.
    fn ownership_problems(&self, config: &Config, server: &ServerFacts) -> Vec<String> {
        let mut problems = Vec::new();
        if config.publication.is_some() {
            return problems;
        }
        let (role, database) =
            (escape_identifier(&config.server.user), escape_identifier(&config.server.database));
        match &self.publication {
            None if !server.may_create => problems.push(format!(
                "the user cannot create a publication: GRANT CREATE ON DATABASE {database} TO {role}"
            )),
            Some(Publication { is_owned: false, sql_name, .. }) => problems.push(format!(
                "another role owns the connector's publication: ALTER PUBLICATION {sql_name} OWNER TO {role}"
            )),
            _ => {}
        }
        let is_new =
            |table: &Table| self.publication.as_ref().is_none_or(|found| found.entry(table).is_none());
        for Table { sql_name, .. } in self.tables.iter().filter(|table| !table.is_owned && is_new(table)) {
            problems.push(format!(
                "only its owner can publish {sql_name}: ALTER TABLE {sql_name} OWNER TO {role}"
            ));
        }
        if let Some(last) = problems.last_mut() {
            *last += &format!(
                " (or set \"publication\" = 'hstream', and let the tables' owner run {})",
                publication::creation("hstream", &self.tables)
            );
        }
        problems
    }
}

impl ServerFacts {
    fn of(client: &mut Client, config: &Config) -> Result<ServerFacts> {
        const DOING: &str = "read the server's settings";
        let row = client.query_one(SERVER, &[&config.own_name]).reason(DOING)?;
        let facts: ServerFacts = serde_json::from_str(row.try_get(0).reason(DOING)?)
            .map_err(|error| Failure::system(format!("cannot {DOING}: {error}")))?;
        if facts.version < OLDEST_VERSION {
            return Err(Failure::config(format!(
                "change capture needs PostgreSQL {OLDEST_VERSION} or later, and this server has version {}",
                facts.version
            )));
        }
        if facts.is_standby {
            // It may be promoted soon.
            return Err(Failure::transient(
                "this PostgreSQL server is a standby; set \"host\" to the primary",
            ));
        }
        Ok(facts)
    }

    fn problems(&self, config: &Config, has_slot: bool) -> Vec<String> {
        let restart = |problem: &str, setting: &str, value: &dyn std::fmt::Display| {
            format!("{problem}: ALTER SYSTEM SET {setting} = {value}, then restart PostgreSQL")
        };
        let mut problems = Vec::new();
        if self.wal_level != "logical" {
            problems.push(restart(&format!("wal_level is {}", self.wal_level), "wal_level", &"logical"));
        }
        if !has_slot && self.slots >= self.max_slots {
            problems.push(restart("no replication slot is free", "max_replication_slots", &(self.slots + 2)));
        }
        if self.senders >= self.max_senders {
            problems.push(restart("no WAL sender is free", "max_wal_senders", &(self.senders + 2)));
        }
        if !self.may_replicate {
            let role = escape_identifier(&config.server.user);
            problems.push(format!("the user may not replicate: ALTER ROLE {role} REPLICATION"));
        }
        problems
    }
}

fn slot_problem(name: &str, slot: Option<&Slot>) -> Option<String> {
    let literal = escape_literal(name);
    let creation = format!("SELECT pg_create_logical_replication_slot({literal}, 'pgoutput')");
    match slot {
        None => Some(format!("there is no replication slot {name:?}: {creation}")),
        Some(Slot { is_compatible: false, .. }) => Some(format!(
            "the replication slot {name:?} is not a permanent pgoutput slot of this database without two_phase: name another"
        )),
        Some(Slot { is_invalid: true, .. }) => Some(format!(
            "PostgreSQL has invalidated the replication slot {name:?}: SELECT pg_drop_replication_slot({literal}), then {creation}"
        )),
        Some(_) => None,
    }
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
