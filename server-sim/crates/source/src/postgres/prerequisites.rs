//! Checks the server, the role, the slot and the tables before a source is created or started. It changes nothing.

use super::{
    config::Config,
    inspection::{GENERATED, Inspection, generated_warning, refuse},
    publication::Publication,
    session,
    slot::Slot,
};
use crate::policy::CONTINUE_REMEDY;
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
/// The first version with failover slots.
const FAILOVER_VERSION: u32 = 17;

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
        'commits_asynchronously', current_setting('synchronous_commit') = 'off',
        'synchronizes_slots', (current_setting('synchronized_standby_slots', true) <> '') IS TRUE,
        'may_create', has_database_privilege(current_database(), 'CREATE'))::text";

#[derive(Debug, Deserialize)]
pub struct ServerFacts {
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
    synchronizes_slots: bool,
    commits_asynchronously: bool,
}

/// Answers `check`: it fails with every problem, or sends the warnings.
pub fn check(client: &mut Client, config: &Config) -> Result<()> {
    let server = ServerFacts::of(client, config)?;
    let found = Inspection::of(client, config)?;
    let slot = Slot::find(client, config.slot_name())?;
    let mut problems = server.all_problems(config, &found, found.table_problems(config), slot.as_ref());
    if found.tables.is_empty() && found.unresolved.is_empty() {
        problems.push("\"table_pattern\" matches no table that can be captured".to_owned());
        problems.extend(found.skipped.iter().map(|(_, problem)| problem.clone()));
    }
    // `read` waits for the slot instead, and a source may be checked while it is running.
    if let Some(Slot { holder: Some(pid), holder_name: Some(holder), .. }) = &slot
        && *holder != config.own_name
    {
        problems.push(format!(
                "the process {pid} of another client ({holder:?}) uses the replication slot {}: stop that client, or \
                 give this source its own slot",
                config.slot_name()
            ));
    }
    // A running `read` may have the last sender.
    if server.may_replicate && server.senders < server.max_senders && !server.is_reading {
        match session::replication(config) {
            Ok(connection) => connection.close(),
            Err(failure) => problems.push(failure.message),
        }
    }
    refuse(problems)?;
    let mut warnings = [found.refusals(), found.setting_warnings(config)].concat();
    if let Some(warning) = generated_warning(found.tables.iter(), config) {
        output::warn(GENERATED, &warning)?;
    }
    warnings.extend(
        found.skipped.iter().map(|(stream, problem)| format!("{stream} is skipped, because {problem}")),
    );
    if server.synchronizes_slots && config.slot.is_none() && config.has_failover_slot.is_none() {
        warnings.push(
            "this server has standbys for failover slots, but the source's slot is lost in a failover: set \
             \"failover_slot\" to true"
                .to_owned(),
        );
    }
    if server.commits_asynchronously
        && found.tables.iter().any(|table| table.part_without_old_rows().is_some())
    {
        warnings.push(
            "synchronous_commit is off, so a crash of PostgreSQL can leave a wrong row in the copies if the row has large values, \
             and its key changes or its snapshot is interrupted: ALTER TABLE <table> REPLICA IDENTITY FULL prevents this"
                .to_owned(),
        );
    }
    warnings.iter().try_for_each(|warning| output::warn(warning, warning))
}

impl ServerFacts {
    pub fn of(client: &mut Client, config: &Config) -> Result<ServerFacts> {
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

    /// Returns whether the source can have a second replication connection.
    pub fn has_spare_sender(&self) -> bool {
        self.senders + 2 <= self.max_senders
    }

    /// Fails with every problem that keeps a `read` from starting.
    pub fn admit(&self, config: &Config, found: &Inspection, slot: Option<&Slot>) -> Result<()> {
        let of_tables = if config.policy.isolates_tables { Vec::new() } else { found.table_problems(config) };
        let has_table_problems = !of_tables.is_empty();
        refuse(self.all_problems(config, found, of_tables, slot))
            .map_err(|failure| if has_table_problems { naming_the_option(failure, config) } else { failure })
    }

    fn all_problems(
        &self,
        config: &Config,
        found: &Inspection,
        of_tables: Vec<String>,
        slot: Option<&Slot>,
    ) -> Vec<String> {
        let needs_owner =
            !of_tables.is_empty() && found.tables.iter().any(|table| found.needs_owner(table, config));
        let mut problems =
            [self.problems(config, slot.is_some()), of_tables, found.publication_problems(config)].concat();
        let missing_right = self.missing_right(config, found.publication.as_ref());
        let cannot_publish = needs_owner || missing_right.is_some();
        problems.extend(missing_right);
        if let Some(last) = problems.last_mut().filter(|_| cannot_publish) {
            let creation = found.creation("hstream");
            *last +=
                &format!(" (or set \"publication\" = 'hstream', and let the tables' owner run {creation})");
        }
        problems.extend(config.slot.as_ref().and_then(|name| slot_problem(name, slot)));
        problems
    }

    /// Returns the right that the user lacks for maintaining the source's own publication.
    fn missing_right(&self, config: &Config, publication: Option<&Publication>) -> Option<String> {
        let role = escape_identifier(&config.server.user);
        let database = escape_identifier(&config.server.database);
        match publication {
            _ if config.publication.is_some() => None,
            None if !self.may_create => Some(format!(
                "the user cannot create a publication: GRANT CREATE ON DATABASE {database} TO {role}"
            )),
            Some(Publication { is_owned: false, sql_name, .. }) => Some(format!(
                "another role owns the connector's publication: ALTER PUBLICATION {sql_name} OWNER TO {role}"
            )),
            _ => None,
        }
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
        if config.has_failover_slot == Some(true) && self.version < FAILOVER_VERSION {
            problems
                .push(format!("failover slots need PostgreSQL {FAILOVER_VERSION}: remove \"failover_slot\""));
        }
        if !self.may_replicate {
            let role = escape_identifier(&config.server.user);
            problems.push(format!("the user may not replicate: ALTER ROLE {role} REPLICATION"));
        }
        problems
    }
}

/// Adds to the failure of a table how the other tables can continue, if there can be any.
pub fn naming_the_option(mut failure: Failure, config: &Config) -> Failure {
    if config.tables.len() > 1 || config.selection.has_pattern() {
        failure.message += &format!("; {CONTINUE_REMEDY}");
    }
    failure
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
