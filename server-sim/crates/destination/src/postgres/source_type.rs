//! Chooses the PostgreSQL type for the copy of a source's column.

use super::{column::Column, connection::Connection};
use crate::{declaration::SourceColumn, schema::ColumnKind};
use hstream_airbyte::failure::Result;

/// The input of these types depends on the database, or differs from the form in the records.
const NOT_PORTABLE: [&str; 3] = ["money", "reg", "box["];

/// Returns the suitable types that this database has, spelled as it does: the source's own, a built-in one in place
/// of a user-defined one, and the one for the column's JSON Schema. `is_exact` allows user-defined types.
pub fn types_for(
    connection: &mut Connection,
    system: &str,
    column: &SourceColumn,
    is_exact: bool,
) -> Result<Vec<String>> {
    let names = match system {
        "postgresql" => {
            let own = column.sql_type().filter(|_| is_exact || column.base_type().is_none());
            let built_in = column.base_type().or(column.sql_type()).unwrap_or_default();
            let is_portable = !NOT_PORTABLE.iter().any(|start| built_in.starts_with(start));
            own.into_iter().chain(column.base_type()).filter(|_| is_portable).map(str::to_owned).collect()
        }
        "mysql" => Vec::from_iter(column.sql_type().and_then(|name| of_mysql(name, column.kind()))),
        _ => Vec::new(),
    };
    let mut types = Vec::new();
    for name in names.into_iter().filter(|name| is_plain(name)) {
        // PostgreSQL parses the text as one type, and fails or returns NULL for anything else.
        let found = connection.in_savepoint(|client| {
            let row = client
                .query_typed_one("SELECT to_regtype($1)::text", &[(&name, postgres::types::Type::TEXT)])?;
            row.try_get::<_, Option<String>>(0)
        })?;
        types.extend(
            found.ok().flatten().map(|found| {
                if name.contains(['(', ' ']) || name.starts_with("bpchar") { name } else { found }
            }),
        );
    }
    types.push(Column::new(column.kind()).sql_type);
    Ok(types)
}

/// Whether a name has no comment, literal or separator, so that it can be a part of a statement.
fn is_plain(name: &str) -> bool {
    !name.contains("--") && name.chars().all(|one| one.is_alphanumeric() || " _.,()[]\"-".contains(one))
}

/// Returns a type that is narrower than the one for `kind`.
fn of_mysql(name: &str, kind: ColumnKind) -> Option<String> {
    let mut words = name.split(['(', ')', ' ']);
    Some(match (kind, words.next()?, name.contains("unsigned")) {
        (ColumnKind::Integer, "tinyint" | "year", _) | (ColumnKind::Integer, "smallint", false) => {
            "smallint".to_owned()
        }
        (ColumnKind::Integer, "smallint" | "mediumint", _) | (ColumnKind::Integer, "int", false) => {
            "integer".to_owned()
        }
        (ColumnKind::Text, "char" | "varchar", _) => {
            format!("character varying({})", words.next()?.parse::<std::num::NonZeroU32>().ok()?)
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn types_of_mysql_keep_their_range() {
        let integer = |name| of_mysql(name, ColumnKind::Integer).unwrap_or_default();
        assert_eq!(
            ["smallint", "smallint(5) unsigned", "int", "int unsigned"].map(integer),
            ["smallint", "integer", "integer", ""]
        );
        assert_eq!(of_mysql("char(3)", ColumnKind::Text).unwrap(), "character varying(3)");
        assert_eq!(of_mysql("char(0)", ColumnKind::Text), None);
    }

    #[test]
    fn only_names_of_types_are_plain() {
        assert!(["numeric(5,-2)[]", "shop.\"Größe\""].into_iter().all(is_plain));
        assert!(!["int -- a", "int /* a */", "int; SELECT 1"].into_iter().any(is_plain));
    }
}
