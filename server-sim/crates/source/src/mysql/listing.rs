//! Lists the tables that the settings choose.

use super::{
    cascade,
    config::Config,
    definition::{Description, describe},
    name::TableName,
    record::RecordWriter,
    session::{Session, field},
    table::TableState,
};
use hstream_airbyte::failure::Result;
use serde_json::Value;

/// The server shows only the tables on which the user has a privilege.
const TABLES: &str = "SELECT table_schema, table_name FROM information_schema.tables \
    WHERE table_type IN ('BASE TABLE', 'SYSTEM VERSIONED') \
    AND table_schema NOT IN ('mysql', 'sys', 'performance_schema', 'information_schema') ORDER BY 1, 2";

/// Returns the tables that only the pattern chooses.
pub async fn matching(config: &Config, session: &mut Session) -> Result<Vec<TableName>> {
    if !config.selection.has_pattern() {
        return Ok(Vec::new());
    }
    let rows = session.rows(TABLES, "list the tables").await?;
    let names =
        rows.iter().map(|row| TableName { database: field(row, 0).into(), table: field(row, 1).into() });
    let is_named = |name: &TableName| {
        config.tables.iter().any(|named| named.is(&name.database, &name.table, session.ignores_case()))
    };
    Ok(names.filter(|name| config.matches(name) && !is_named(name)).collect())
}

/// Returns the catalog entries of the tables that can be captured. A `read` reports the others.
pub async fn discover(config: &Config) -> Result<Vec<Value>> {
    let mut session = Session::open(config).await?;
    let mut entries = Vec::new();
    let matching = matching(config, &mut session).await?;
    for name in config.tables.iter().chain(&matching) {
        match describe(&mut session, name, config).await? {
            Ok(description) => {
                let writer = RecordWriter::new(name, &description.definition, config)?;
                entries
                    .push(TableState::described(name, &description, config).catalog_entry(&writer, config));
            }
            Err(unfit) if config.tables.contains(name) => config.tolerate(&unfit.failure)?,
            Err(_) => {}
        }
    }
    session.close().await;
    Ok(entries)
}

/// Returns each subject on which the captured tables as a whole can need a warning, with that warning.
pub fn warnings(
    config: &Config,
    tables: &[(&TableName, &Description)],
    logs_cascades: bool,
) -> [(&'static str, Option<String>); 3] {
    let mut keys = Vec::new();
    let mut columns = Vec::new();
    for (name, table) in tables {
        keys.extend(table.foreign_keys.iter().map(|key| (*name, key)));
        columns.extend(
            table.definition.columns.iter().map(|column| [&*name.database, &*name.table, &*column.name]),
        );
    }
    let omissions = config.selection.omitted.warnings(&columns);
    let no_match = "\"table_pattern\" matches no table that can be captured; the user sees only the tables for which it has a grant";
    [
        (cascade::SUBJECT, cascade::warning(keys.into_iter()).filter(|_| !logs_cascades)),
        ("omit_columns", (!omissions.is_empty()).then(|| omissions.join("; "))),
        ("table_pattern", (tables.is_empty() && config.selection.has_pattern()).then(|| no_match.to_owned())),
    ]
}
