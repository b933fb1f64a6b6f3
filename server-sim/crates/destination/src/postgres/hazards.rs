//! Warns of the foreign keys, triggers and columns that can make a copy fail or differ.

use super::{
    column::ColumnDefault,
    connection::Connection,
    layout::Layout,
    references::{ForeignKey, ancestors},
    source_type::types_for,
};
use crate::catalog::Stream;
use hstream_airbyte::{failure::Result, output};

/// The triggers of a table and its partitions that have one of these modes. With `$3`, only those that run before
/// a row is changed.
const TRIGGERS: &str = "SELECT string_agg(DISTINCT quote_ident(tgname), ', ') FROM pg_trigger
    WHERE (tgrelid = $1::oid OR tgrelid IN (SELECT inhrelid FROM pg_inherits WHERE inhparent = $1::oid))
        AND NOT tgisinternal AND strpos($2, tgenabled::text) > 0 AND (tgtype & 3 = 3 OR NOT $3::boolean)";

/// The types that round a value without an error.
const ROUNDING: [&str; 6] = ["real", "double precision", "money", "date", "time", "interval"];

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

/// For a sink without a stored position, if its records fill several unique keys.
pub fn warn_of_repeats(layout: &Layout) -> Result<()> {
    let plan = &layout.plan;
    let table = &layout.sql;
    let filled = plan
        .constraints
        .unique
        .iter()
        .filter(|key| key.iter().all(|name| plan.columns.of_name(name).is_some()));
    if !plan.identity.is_key() || filled.count() < 2 {
        return Ok(());
    }
    let message = format!(
        "{table} has several unique keys, so changes that are repeated after a crash can conflict with newer rows; set \
         \"keep_position\" to apply each change once"
    );
    output::warn(&format!("unique keys of {table}"), &message)
}

/// Warns of the columns of a mirrored table that may store other values than the source's. Returns whether it has.
pub fn report_columns(
    connection: &mut Connection,
    layout: &Layout,
    stream: &Stream,
    has_warned: bool,
) -> Result<bool> {
    let mut problems = Vec::new();
    for source in &stream.declaration.columns {
        let name = &source.name;
        let Some(column) = layout.plan.columns.of_field(name).map(|column| layout.column(column)) else {
            let mut alike =
                layout.relation.columns.iter().filter(|(other, _)| other.eq_ignore_ascii_case(name));
            if alike.any(|(_, column)| column.default == ColumnDefault::Generated) {
                problems.push(format!("{name:?} is computed here, so drop its expression"));
            }
            continue;
        };
        if column.is_built_in && ROUNDING.iter().any(|start| column.base_type.starts_with(start)) {
            let suitable = types_for(connection, &stream.declaration.system, source, true)?;
            if !suitable.contains(&column.sql_type) && source.sql_type() != Some(&column.sql_type) {
                problems.push(format!(
                    "{name:?} is {} and may round, so make it {}",
                    column.sql_type, suitable[0]
                ));
            }
        }
    }
    let table = &layout.sql;
    let subject = format!("columns of {}", layout.sql);
    if !problems.is_empty() {
        output::warn(
            &subject,
            &format!("values in {table} can differ from the source: {}", problems.join("; ")),
        )?;
    } else if has_warned {
        output::resolved(&subject, &format!("the columns of {table} take the source's values"))?;
    }
    Ok(!problems.is_empty())
}

/// Returns the triggers that fire for the rows of a mirror, with the name of their table.
pub fn firing_triggers(connection: &mut Connection, layout: &Layout) -> Result<Option<String>> {
    triggers(connection, layout, false)
}

/// Returns why the rows that a mirror writes cannot be trusted, if a trigger can alter or skip them.
pub fn interference(connection: &mut Connection, layout: &Layout) -> Result<Option<String>> {
    let or_replica =
        if connection.is_replica { String::new() } else { format!(", or {AS_REPLICA} and restart it") };
    let reason = |names| format!("triggers may have altered rows ({names}); first disable them{or_replica}");
    Ok(triggers(connection, layout, true)?.map(reason))
}

fn triggers(connection: &mut Connection, layout: &Layout, only_before: bool) -> Result<Option<String>> {
    let modes = if connection.is_replica { "AR" } else { "AO" };
    let names: Option<String> = connection.value(
        TRIGGERS,
        &[&layout.relation.oid, modes, &only_before.to_string()],
        "look at the triggers",
    )?;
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
    let mut triggers = Vec::new();
    let mut keys = Vec::new();
    for layout in layouts {
        triggers.extend(firing_triggers(connection, layout)?);
        keys.push(ForeignKey::of_table(connection, &layout.relation.oid)?.1);
    }
    report_triggers(connection, &triggers)?;
    let parent_of =
        |key: &ForeignKey| layouts.iter().position(|layout| layout.relation.oid == key.parent_oid);
    let parents: Vec<Vec<usize>> =
        keys.iter().map(|keys| keys.iter().filter_map(parent_of).collect()).collect();
    let mut outside = Vec::new();
    let mut cyclic = Vec::new();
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
