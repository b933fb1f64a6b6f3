//! The statements that load rows into a table: COPY, the upsert and the deletion.

use super::rows::ColumnType;
use crate::{
    catalog::{CHANGE, DELETE},
    columns::Columns,
    name::quoted,
};
use postgres::{Client, Error, Statement};

/// The key by which a row replaces another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Identity {
    None,
    /// The column of the record id. A row without an id is always inserted.
    Record(usize),
    Key {
        columns: Vec<usize>,
        cursor: Option<usize>,
    },
}

impl Identity {
    /// Returns the names of the columns of the unique key.
    pub fn unique<'a>(&self, all: &'a Columns) -> Vec<&'a str> {
        let columns = match self {
            Identity::None => &[][..],
            Identity::Record(column) => std::slice::from_ref(column),
            Identity::Key { columns, .. } => columns,
        };
        columns.iter().map(|column| &*all.names()[*column]).collect()
    }
}

/// The statements that load rows. They are prepared again when the columns change.
pub struct Route {
    pub copy: Statement,
    /// Merges the temporary table into the real one. `None` if COPY writes to the real table.
    pub merge: Option<Statement>,
    /// Removes the merged rows that are deletions. `None` if the records cannot have any.
    pub delete: Option<Statement>,
}

/// The current layout of a table.
pub struct Layout<'a> {
    /// The quoted, schema-qualified name.
    pub sql: &'a str,
    /// The temporary table.
    pub waiting: &'a str,
    pub identity: &'a Identity,
    pub columns: &'a Columns,
    pub types: &'a [(String, ColumnType)],
}

impl Layout<'_> {
    /// Prepares the statements for the current columns.
    pub fn prepare(&self, client: &mut Client) -> Result<Route, Error> {
        let table = self.sql;
        let names: Vec<String> = self.columns.names().iter().map(|name| quoted(name)).collect();
        let all = names.join(", ");
        if *self.identity == Identity::None {
            return Ok(Route {
                copy: client.prepare(&format!("COPY {table} ({all}) FROM STDIN"))?,
                merge: None,
                delete: None,
            });
        }
        let waiting = format!("pg_temp.{}", self.waiting);
        let columns: Vec<String> =
            names.iter().enumerate().map(|(column, name)| format!("{name} AS c{column}")).collect();
        let position =
            if matches!(self.identity, Identity::Key { .. }) { ", 0::bigint AS position" } else { "" };
        client.batch_execute(&format!(
            "DROP TABLE IF EXISTS {waiting};
             CREATE TEMPORARY TABLE {} ON COMMIT DELETE ROWS AS SELECT {}{position} FROM {table} WITH NO DATA",
            self.waiting,
            columns.join(", ")
        ))?;
        let copy = client.prepare(&format!("COPY {waiting} FROM STDIN"))?;
        let delete = self.delete(&waiting, &names).map(|sql| client.prepare(&sql)).transpose()?;
        Ok(Route { copy, merge: Some(client.prepare(&self.merge(&waiting, &names))?), delete })
    }

    /// Builds the statement that removes rows whose latest version is a deletion.
    fn delete(&self, waiting: &str, names: &[String]) -> Option<String> {
        let Identity::Key { columns, .. } = self.identity else { return None };
        let change = self.columns.of_field(CHANGE)?;
        let key: Vec<String> =
            columns.iter().map(|column| format!("kept.{} = sent.c{column}", names[*column])).collect();
        Some(format!(
            "DELETE FROM {} AS kept USING {waiting} AS sent
             WHERE sent.c{change}::text = '{DELETE}' AND kept.{}::text = '{DELETE}' AND {}",
            self.sql,
            names[change],
            key.join(" AND ")
        ))
    }

    /// Builds the upsert from the temporary table. An existing row is updated only if it differs,
    /// so a duplicate creates no new row version.
    fn merge(&self, waiting: &str, names: &[String]) -> String {
        let listed = |columns: &[usize]| {
            columns.iter().map(|column| format!("c{column}")).collect::<Vec<_>>().join(", ")
        };
        let every: Vec<usize> = (0..names.len()).collect();
        let (from, newer) = match self.identity {
            Identity::Key { columns, cursor } => {
                let key = listed(columns);
                let (by_cursor, newer) = match cursor {
                    Some(cursor) => {
                        let (name, ordered) = (&names[*cursor], ordered_as(&self.types[*cursor].0));
                        let newer = format!(
                            "(kept.{name} IS NULL OR excluded.{name}{ordered} >= kept.{name}{ordered}) AND "
                        );
                        (format!("c{cursor}{ordered} DESC NULLS LAST, "), newer)
                    }
                    None => Default::default(),
                };
                let from = format!(
                    "(SELECT DISTINCT ON ({key}) * FROM {waiting} ORDER BY {key}, {by_cursor}position DESC) AS latest"
                );
                (from, newer)
            }
            _ => (waiting.to_owned(), String::new()),
        };
        let unique: Vec<String> = self.identity.unique(self.columns).into_iter().map(quoted).collect();
        let changing: Vec<usize> =
            every.iter().copied().filter(|column| !unique.contains(&names[*column])).collect();
        let action = if changing.is_empty() {
            "NOTHING".to_owned()
        } else {
            let set: Vec<String> =
                changing.iter().map(|column| format!("{0} = excluded.{0}", names[*column])).collect();
            let compared = |row: &str| {
                let values = changing
                    .iter()
                    .map(|column| format!("{row}.{}{}", names[*column], compared_as(&self.types[*column].0)));
                format!("ROW({})", values.collect::<Vec<_>>().join(", "))
            };
            let (kept, new) = (compared("kept"), compared("excluded"));
            format!("UPDATE SET {} WHERE {newer}{kept} IS DISTINCT FROM {new}", set.join(", "))
        };
        format!(
            "INSERT INTO {} AS kept ({}) SELECT {} FROM {from} ON CONFLICT ({}) DO {action}",
            self.sql,
            names.join(", "),
            listed(&every),
            unique.join(", ")
        )
    }
}

/// Returns a cast to text for types that may lack an equality operator.
fn compared_as(sql: &str) -> &'static str {
    const COMPARABLE: [&str; 11] = [
        "text",
        "character varying",
        "boolean",
        "bigint",
        "integer",
        "smallint",
        "numeric",
        "double precision",
        "timestamp",
        "date",
        "jsonb",
    ];
    if COMPARABLE.iter().any(|name| sql.starts_with(name) && !sql.ends_with("[]")) { "" } else { "::text" }
}

/// Returns a bytewise collation for text. A locale's collation may ignore dashes, for example.
fn ordered_as(sql: &str) -> &'static str {
    if sql == "text" || sql.starts_with("character") { " COLLATE \"C\"" } else { "" }
}
