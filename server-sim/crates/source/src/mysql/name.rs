//! The name of a table.

use crate::identifier::{self, Identifier};
use serde::{Deserialize, Serialize};
use std::fmt;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableName {
    pub database: String,
    pub table: String,
}

impl TableName {
    /// Compares names. A server with `lower_case_table_names` ignores their case.
    pub fn is(&self, database: &str, table: &str, ignores_case: bool) -> bool {
        same(&self.table, table, ignores_case) && self.is_in(database, ignores_case)
    }

    pub fn parts(&self) -> [&str; 2] {
        [&self.database, &self.table]
    }

    pub fn is_in(&self, database: &str, ignores_case: bool) -> bool {
        same(&self.database, database, ignores_case)
    }
}

/// Writes the name as SQL.
impl fmt::Display for TableName {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}.{}", quote(&self.database), quote(&self.table))
    }
}

pub fn quote(identifier: &str) -> String {
    format!("`{}`", identifier.replace('`', "``"))
}

pub fn same(one: &str, other: &str, ignores_case: bool) -> bool {
    one == other
        || ignores_case
            && one.chars().flat_map(char::to_lowercase).eq(other.chars().flat_map(char::to_lowercase))
}

/// Parses names such as ``orders, sales.orders, `a.b` ``. A name without a database is in `database`.
pub fn parse_list(text: &str, database: &str) -> Option<Vec<TableName>> {
    let table = |parts: &Vec<Identifier>| match parts.as_slice() {
        [table] => Some(TableName { database: database.to_owned(), table: table.text.clone() }),
        [database, table] => Some(TableName { database: database.text.clone(), table: table.text.clone() }),
        _ => None,
    };
    identifier::split(text, &['`'])?.iter().map(table).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_have_plain_qualified_and_quoted_names() {
        let names = parse_list("a-1, Sales.b,`c,.``d`", "shop").unwrap();
        assert_eq!(
            Vec::from_iter(names.iter().map(ToString::to_string)),
            ["`shop`.`a-1`", "`Sales`.`b`", "`shop`.`c,.``d`"]
        );
        for text in ["a,", "a.b.c", "`a", "`a`b`", "a`b", "``"] {
            assert_eq!(parse_list(text, "shop"), None, "{text}");
        }
    }
}
