//! Parses table names as users type them.

use crate::{
    catalog::StreamName,
    identifier::{self, Identifier},
    selection,
};
use hstream_airbyte::failure::{Failure, Result};
use serde_json::Value;
use std::fmt;

/// The streams of this schema have no namespace.
const DEFAULT_SCHEMA: &str = "public";

/// A name as it was typed, and as PostgreSQL would read it. The first one wins if both exist.
pub type Spellings = [String; 2];

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableName {
    pub schemas: Spellings,
    pub tables: Spellings,
}

impl TableName {
    pub fn is(&self, stream: &StreamName) -> bool {
        self.tables.contains(&stream.name) && self.schemas.iter().any(|schema| schema == schema_of(stream))
    }

    /// Returns the likely stream of a table that does not exist.
    pub fn stream(&self) -> StreamName {
        stream(&self.schemas[1], &self.tables[1])
    }
}

impl fmt::Display for TableName {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}.{}", self.schemas[0], self.tables[0])
    }
}

pub fn stream(schema: &str, table: &str) -> StreamName {
    StreamName { namespace: (schema != DEFAULT_SCHEMA).then(|| schema.to_owned()), name: table.to_owned() }
}

pub fn schema_of(stream: &StreamName) -> &str {
    stream.namespace.as_deref().unwrap_or(DEFAULT_SCHEMA)
}

/// Parses the setting `schema`.
pub fn schema(text: Option<&str>) -> Result<Spellings> {
    match split(text.unwrap_or(DEFAULT_SCHEMA)).as_deref() {
        Some([parts]) if parts.len() == 1 => Ok(spellings(&parts[0])),
        _ => Err(Failure::config("\"schema\" must name one schema")),
    }
}

/// Parses the setting `key`: names with commas between them, or a JSON list, which may itself be in a string.
pub fn tables(key: &str, value: &Value, schema: &Spellings) -> Result<Vec<TableName>> {
    let invalid = || {
        Failure::config(format!("{key:?} must name tables, such as orders, sales.items or \"Order Lines\""))
    };
    let names = selection::list_text(value).and_then(|text| split(&text)).ok_or_else(invalid)?;
    let qualified = |parts: &Vec<Identifier>| match parts.as_slice() {
        [table] => Ok(TableName { schemas: schema.clone(), tables: spellings(table) }),
        [schema, table] => Ok(TableName { schemas: spellings(schema), tables: spellings(table) }),
        _ => Err(invalid()),
    };
    names.iter().map(qualified).collect()
}

fn split(text: &str) -> Option<Vec<Vec<Identifier>>> {
    identifier::split(text, &['"'])
}

fn spellings(Identifier { text, is_quoted }: &Identifier) -> Spellings {
    [text.clone(), if *is_quoted { text.clone() } else { text.to_ascii_lowercase() }]
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn folded(value: Value) -> Option<Vec<String>> {
        let text = |name: &TableName| format!("{}|{}", name.schemas[1], name.tables[1]);
        Some(tables("tables", &value, &schema(Some("Shop")).ok()?).ok()?.iter().map(text).collect())
    }

    #[test]
    fn lists_have_three_forms() {
        for value in [json!("A, sales . b"), json!(["A", "sales.b"]), json!(r#" ["A", "sales.b"]"#)] {
            assert_eq!(folded(value).unwrap(), ["shop|a", "sales|b"]);
        }
    }

    #[test]
    fn quotes_keep_case_and_punctuation() {
        assert_eq!(folded(json!(r#""A.b"."c,""D""",Ä"#)).unwrap(), [r#"A.b|c,"D""#, "shop|Ä"]);
    }

    #[test]
    fn malformed_names_are_refused() {
        for value in
            [json!("a,"), json!("a.b.c"), json!("\"a"), json!("\"a\"b"), json!([]), json!([1]), json!(".a")]
        {
            assert_eq!(folded(value.clone()), None, "{value}");
        }
    }
}
