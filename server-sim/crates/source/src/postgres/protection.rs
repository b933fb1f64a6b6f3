//! Changes the source's own publication when it would make the application's writes fail.

use super::{
    config::Config, inspection::Inspection, publication::GENERATED_OPTION, refusal::Refusal, table::Table,
};
use hstream_airbyte::{failure::Result, output, postgres::error::ErrorContext as _};
use postgres::Client;

/// Publishes generated columns, and withdraws each table that PostgreSQL cannot update while it is published. Returns
/// the tables as they are afterwards.
pub fn protect(client: &mut Client, config: &Config) -> Result<Inspection> {
    let found = Inspection::of(client, config)?;
    let Some(own) = found.publication.as_ref().filter(|own| config.publication.is_none() && own.is_owned)
    else {
        return Ok(found);
    };
    let name = &own.sql_name;
    let mut is_changed = false;
    let others = own.other_tables(client, &found.tables)?;
    let tables = || found.tables.iter().chain(&others);
    if !own.has_generated && tables().any(|table| table.can_publish_generated) {
        let sql = format!("ALTER PUBLICATION {name} SET ({GENERATED_OPTION})");
        client.batch_execute(&sql).reason(&format!("add generated columns to the publication {name}"))?;
        is_changed = true;
    }
    for table in tables().filter(|table| own.entry(table).is_some() && is_refused(table)) {
        withdraw(client, name, table)?;
        is_changed = true;
    }
    if is_changed { Inspection::of(client, config) } else { Ok(found) }
}

fn is_refused(table: &Table) -> bool {
    Refusal::of(table, None).is_some()
}

fn withdraw(client: &mut Client, publication: &str, table: &Table) -> Result<()> {
    let doing = format!("remove {} from the publication {publication}", table.sql_name);
    let sql = format!("BEGIN; ALTER PUBLICATION {publication} DROP TABLE ONLY {}", table.sql_name);
    // The statement may have waited for a migration that has repaired the table.
    let is_needed = client.batch_execute(&sql).reason(&doing).and_then(|()| {
        let now = Table::describe(client, &[table.oid])?.pop();
        Ok(now.is_some_and(|now| now.sql_name == table.sql_name && is_refused(&now)))
    });
    client.batch_execute(if matches!(is_needed, Ok(true)) { "COMMIT" } else { "ROLLBACK" }).reason(&doing)?;
    if is_needed? { output::log("WARN", &withdrawal(table)) } else { Ok(()) }
}

/// Describes a table that has left the source's own publication.
pub fn withdrawal(table: &Table) -> String {
    format!(
        "{} is no longer published, so its changes are not captured; it gets a new snapshot once the connector's test passes \
         and the source runs",
        table.sql_name
    )
}
