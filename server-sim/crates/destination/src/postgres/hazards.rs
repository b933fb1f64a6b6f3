//! Warns of the foreign keys and triggers that can make a copy fail or differ.

use super::{
    connection::Connection,
    layout::Layout,
    references::{ForeignKey, ancestors},
};
use hstream_airbyte::{failure::Result, output};

/// The triggers of a table and its partitions that have one of these modes.
const TRIGGERS: &str = "SELECT string_agg(DISTINCT quote_ident(tgname), ', ') FROM pg_trigger
    WHERE (tgrelid = $1::oid OR tgrelid IN (SELECT inhrelid FROM pg_inherits WHERE inhparent = $1::oid))
        AND NOT tgisinternal AND strpos($2, tgenabled::text) > 0";

const AS_REPLICA: &str = "let the sink write as a replica with GRANT SET ON PARAMETER session_replication_role, or as a superuser before PostgreSQL 15";

/// For the existing table of one captured stream.
pub fn warn_of_parents(connection: &mut Connection, layout: &Layout) -> Result<()> {
    let (_, keys) = ForeignKey::of_table(connection, &layout.relation.oid)?;
    let Some(ForeignKey { name, parent, .. }) = keys.first() else { return Ok(()) };
    let table = &layout.sql;
    let message = format!(
        "the foreign key {name:?} of {table} refuses a row that arrives before its row in {parent:?}; a sink with the \
         setting \"source\" writes all tables in the same transactions"
    );
    output::warn(&format!("foreign keys of {table}"), &message)
}

/// Returns the triggers that fire for the rows of a mirror, with the name of their table.
pub fn firing_triggers(connection: &mut Connection, layout: &Layout) -> Result<Option<String>> {
    let modes = if connection.is_replica { "AR" } else { "AO" };
    let names: Option<String> =
        connection.value(TRIGGERS, &[&layout.relation.oid, modes], "look at the triggers")?;
    Ok(names.map(|names| format!("{names} on {:?}", layout.location.name)))
}

/// Warns of the results of [`firing_triggers`], or withdraws the warning if there are none.
pub fn report_triggers(connection: &Connection, triggers: &[String]) -> Result<()> {
    const SUBJECT: &str = "triggers";
    if triggers.is_empty() {
        return output::resolved(SUBJECT, "no trigger fires for the mirrored rows");
    }
    warn(
        connection,
        SUBJECT,
        "triggers fire for the mirrored rows, and can make them differ from the source; disable them",
        triggers,
    )
}

fn warn(connection: &Connection, subject: &str, problem: &str, names: &[String]) -> Result<()> {
    if names.is_empty() {
        return Ok(());
    }
    let or_replica = if connection.is_replica { String::new() } else { format!(", or {AS_REPLICA}") };
    output::warn(subject, &format!("{problem}{or_replica}: {}", names.join("; ")))
}

/// For the existing tables of a mirror.
pub fn warn_of_mirrored(connection: &mut Connection, layouts: &[Layout]) -> Result<()> {
    let (mut triggers, mut keys) = (Vec::new(), Vec::new());
    for layout in layouts {
        triggers.extend(firing_triggers(connection, layout)?);
        keys.push(ForeignKey::of_table(connection, &layout.relation.oid)?.1);
    }
    report_triggers(connection, &triggers)?;
    let parent_of =
        |key: &ForeignKey| layouts.iter().position(|layout| layout.relation.oid == key.parent_oid);
    let parents: Vec<Vec<usize>> =
        keys.iter().map(|keys| keys.iter().filter_map(parent_of).collect()).collect();
    let (mut outside, mut cyclic) = (Vec::new(), Vec::new());
    for (child, key) in
        keys.iter().enumerate().flat_map(|(child, keys)| keys.iter().map(move |key| (child, key)))
    {
        let described = format!("{:?} of {:?}", key.name, key.child);
        match parent_of(key) {
            None => outside.push(described),
            Some(parent) if ancestors(&parents, parent).contains(&child) => cyclic.push(described),
            Some(_) => {}
        }
    }
    let problem =
        "foreign keys refer to tables that the source does not capture, so rows can be skipped; drop them";
    warn(connection, "outside keys", problem, &outside)?;
    let problem = "foreign keys form a cycle, so rows of a snapshot can be skipped; drop one in each cycle";
    warn(connection, "cyclic keys", problem, &cyclic)
}
