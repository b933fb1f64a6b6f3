//! Finds the schema and the name of a stream's table.

use super::connection::Connection;
use crate::{
    catalog::{RECORD_ID, Stream},
    name::{fit_to_limit, quoted},
    policy::{CREATED, Options},
};
use hstream_airbyte::{failure::Result, postgres::error::ErrorContext as _};

/// PostgreSQL truncates longer names, which could make two names collide.
pub const MAX_NAME: usize = 63;

/// Finds a schema by its exact name, or else by the name that it has if it was created without quotes.
const SCHEMA: &str = "SELECT nspname::text FROM pg_namespace WHERE nspname::text IN ($1, lower($1)) ORDER BY nspname::text = $1 DESC";

/// Finds a table in the same way. A table of another sink must match exactly, because streams are case-sensitive.
const TABLE: &str = "SELECT relname::text FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
    WHERE nspname = $1::name AND relname IN ($2::name, lower($2)::name) AND (relname::text = $2
        OR (strpos(coalesce(obj_description(c.oid, 'pg_class'), ''), $3) <> 1
            AND NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = c.oid AND attname = $4::name AND $5 <> 'named')))
    ORDER BY relname::text = $2 DESC";

const DOING: &str = "look for the table";

#[derive(Debug, Clone)]
pub struct Location {
    pub schema: String,
    pub name: String,
}

impl Location {
    /// Returns the existing table of a stream, or the place for a new one.
    pub fn find(connection: &mut Connection, options: &Options, stream: &Stream) -> Result<Location> {
        let name = options.table.as_deref().unwrap_or(&stream.name);
        let schemas = match stream.namespace.as_ref().or(connection.server.schema.as_ref()) {
            Some(schema) => vec![schema.clone()],
            None => search_path(connection)?,
        };
        let searched = if options.is_included { schemas.len() } else { 1 };
        for schema in schemas.iter().take(searched) {
            if let Some(found) = Location::new(schema, name).existing(connection, options)? {
                return Ok(found);
            }
        }
        if let Some((schema, name)) = options.table.as_deref().and_then(split) {
            let qualified = Location::new(schema, name);
            if let Some(found) = qualified.existing(connection, options)? {
                return Ok(found);
            }
            if options.is_included {
                let schema =
                    connection.value(SCHEMA, &[&qualified.schema], DOING)?.unwrap_or(qualified.schema);
                return Ok(Location { schema, ..qualified });
            }
        }
        Ok(Location::new(schemas.first().map_or("public", String::as_str), name))
    }

    /// Returns the place of a table with the sink's own state, and whether it exists.
    pub fn of_own_table(connection: &mut Connection, name: &str) -> Result<(Location, bool)> {
        let options = Options { table: Some(name.to_owned()), is_included: true, ..Options::default() };
        let location = Location::find(connection, &options, &Stream::unknown())?;
        let schema = connection.value(SCHEMA, &[&location.schema], DOING)?.unwrap_or(location.schema);
        let location = Location { schema, ..location };
        let exists = location.existing(connection, &options)?.is_some();
        Ok((location, exists))
    }

    fn new(schema: &str, name: &str) -> Location {
        Location {
            schema: fit_to_limit(schema, MAX_NAME).into_owned(),
            name: fit_to_limit(name, MAX_NAME).into_owned(),
        }
    }

    fn existing(&self, connection: &mut Connection, options: &Options) -> Result<Option<Location>> {
        let Some(schema) = connection.value::<String>(SCHEMA, &[&self.schema], DOING)? else {
            return Ok(None);
        };
        // A table that the setting names may have got its record ids from this sink.
        let source = if options.table.is_some() { "named" } else { "" };
        let name = connection.value(TABLE, &[&schema, &self.name, CREATED, RECORD_ID, source], DOING)?;
        Ok(name.map(|name| Location { schema, name }))
    }

    /// Returns the quoted, schema-qualified name.
    pub fn sql(&self) -> String {
        format!("{}.{}", quoted(&self.schema), quoted(&self.name))
    }
}

fn search_path(connection: &mut Connection) -> Result<Vec<String>> {
    let rows = connection.rows("SELECT unnest(current_schemas(false))::text", &[], DOING)?;
    rows.iter().map(|row| row.try_get(0).reason(DOING)).collect()
}

/// Splits `schema.table`. Either part may be in double quotes.
fn split(name: &str) -> Option<(&str, &str)> {
    let (schema, table) = match name.strip_prefix('"') {
        Some(rest) => rest.split_once("\".")?,
        None => name.split_once('.')?,
    };
    let table = table.strip_prefix('"').and_then(|table| table.strip_suffix('"')).unwrap_or(table);
    (!schema.is_empty() && !table.is_empty()).then_some((schema, table))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_split_at_the_first_dot_outside_quotes() {
        assert_eq!(split("sales.orders"), Some(("sales", "orders")));
        assert_eq!(split(r#""a.b"."Orders""#), Some(("a.b", "Orders")));
        assert_eq!(split("sales.orders.2026"), Some(("sales", "orders.2026")));
        assert_eq!([split("orders"), split(".orders"), split("orders.")], [None; 3]);
    }
}
