//! The known columns of a stream, a table or a view.

use hstreamdb_proto::sql_value::declared::{ColumnType, DeclaredColumn};
use serde::{Deserialize, Serialize};
use std::fmt;

/// Maximum number of declared columns.
const MAX_COLUMNS: usize = 1000;
/// Maximum size of a declaration as text, so that one statement can recreate it.
const MAX_BYTES: usize = 60 << 10;
/// The words that a statement can take for something other than a name.
const KEYWORDS: &str = "SELECT FROM WHERE GROUP HAVING AS AND OR NOT BETWEEN IN IS EMIT NULL TRUE FALSE IF CASE DISTINCT \
                        PRIMARY CONSTRAINT UNIQUE CHECK FOREIGN WATERMARK STREAM TABLE VIEW MATERIALIZED QUERY CONNECTOR";

/// The columns that a name stands for. The catalog and the definitions of queries store this as JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schema {
    /// What has these columns.
    pub kind: SchemaKind,
    /// The columns, in the order of `*`.
    pub columns: Vec<SchemaColumn>,
    /// The columns of a table's primary key. Empty for other kinds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub primary_key: Vec<String>,
}

/// The origin of a [`Schema`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SchemaKind {
    /// A stream with declared columns. Its records are converted when they are read.
    Stream,
    /// A table.
    Table,
    /// A view whose sources all have declared columns.
    DeclaredView,
    /// Any other view. Only the names of its columns are known, and they are case-sensitive.
    View,
}

/// One column of a [`Schema`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SchemaColumn {
    /// The name as it was declared, which is also the name of the field.
    pub name: String,
    /// The SQL type in its canonical spelling, such as `DECIMAL(12,2)`. Empty if a view's column can have several
    /// types.
    #[serde(rename = "type", default, skip_serializing_if = "String::is_empty")]
    pub data_type: String,
    /// Whether the column is `NOT NULL`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub not_null: bool,
    /// Whether the name was declared in quotes. Only a field with exactly that spelling then has its value.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_quoted: bool,
}

impl Schema {
    /// Whether statements over these columns follow PostgreSQL's rules for names and types.
    pub fn is_declared(&self) -> bool {
        self.kind != SchemaKind::View
    }

    /// Returns the index of the column that a name in a statement means. A name without quotes ignores case.
    pub fn position(&self, name: &str, is_quoted: bool) -> Option<usize> {
        let is_folded = |column: &SchemaColumn| match is_quoted {
            // PostgreSQL keeps a name that was declared without quotes in lower case.
            true => !column.is_quoted && column.name.to_ascii_lowercase() == name,
            false => column.name.eq_ignore_ascii_case(name),
        };
        let exact = self.columns.iter().position(|column| column.name == name);
        exact.or_else(|| self.columns.iter().position(is_folded))
    }

    /// Appends a column.
    ///
    /// # Errors
    /// The name is taken, or the declaration would exceed a limit.
    pub fn add(&mut self, column: SchemaColumn) -> Result<(), String> {
        match self.clash(&column) {
            Some(known) if known.name == column.name => {
                return Err(format!("column {} is already declared", column.name));
            }
            Some(known) => {
                return Err(format!(
                    "the columns {} and {} differ only in case: put both names in double quotes, or keep one",
                    known.name, column.name
                ));
            }
            None => {}
        }
        if self.columns.len() >= MAX_COLUMNS {
            return Err(format!("at most {MAX_COLUMNS} columns can be declared"));
        }
        let bytes =
            |column: &SchemaColumn| column.name.len() + column.data_type.len() + r#""" NOT NULL, "#.len();
        if self.columns.iter().chain([&column]).map(bytes).sum::<usize>() > MAX_BYTES {
            return Err(format!(
                "a declaration can have at most {MAX_BYTES} bytes: use shorter names or fewer columns"
            ));
        }
        self.columns.push(column);
        Ok(())
    }

    /// Returns a column that would read the same field as `other`.
    pub fn clash(&self, other: &SchemaColumn) -> Option<&SchemaColumn> {
        self.columns.iter().find(|known| match known.is_quoted && other.is_quoted {
            true => known.name == other.name,
            false => known.name.eq_ignore_ascii_case(&other.name),
        })
    }

    /// Formats the columns and the primary key as `CREATE` takes them, with the parentheses.
    pub fn column_list(&self) -> String {
        let mut items: Vec<String> = self.columns.iter().map(SchemaColumn::to_string).collect();
        let key = self
            .primary_key
            .iter()
            .filter_map(|name| self.columns.iter().find(|column| column.name == *name));
        let key: Vec<String> = key.map(SchemaColumn::spelling).collect();
        items.extend((!key.is_empty()).then(|| format!("PRIMARY KEY ({})", key.join(", "))));
        format!("({})", items.join(", "))
    }
}

impl SchemaColumn {
    /// Creates a column without `NOT NULL` for a field. It is quoted if SQL needs quotes around that name.
    pub fn of_field(name: &str, data_type: &str) -> SchemaColumn {
        let (name, data_type, is_quoted) = (name.to_owned(), data_type.to_owned(), !is_plain(name));
        SchemaColumn { name, data_type, not_null: false, is_quoted }
    }

    /// Returns the name as its declaration has it.
    pub fn spelling(&self) -> String {
        if self.is_quoted { in_quotes(&self.name) } else { self.name.clone() }
    }
}

/// Fails if the column's type is unknown.
impl TryFrom<&SchemaColumn> for DeclaredColumn {
    type Error = String;

    fn try_from(column: &SchemaColumn) -> Result<DeclaredColumn, String> {
        let SchemaColumn { name, data_type, not_null, is_quoted } = column;
        let data_type = (!data_type.is_empty()).then(|| ColumnType::parse(data_type)).transpose();
        let data_type = data_type.map_err(|why| format!("column {name}: {why}"))?;
        Ok(DeclaredColumn { name: name.clone(), data_type, not_null: *not_null, is_quoted: *is_quoted })
    }
}

/// The definition of the column, such as `id BIGINT NOT NULL`.
impl fmt::Display for SchemaColumn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}{}", self.spelling(), self.data_type, if self.not_null { " NOT NULL" } else { "" })
    }
}

/// Returns a name as a statement must spell it: in double quotes, unless it is a plain word.
pub fn quoted_name(name: &str) -> String {
    if is_plain(name) { name.to_owned() } else { in_quotes(name) }
}

fn is_plain(name: &str) -> bool {
    name.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_')
        && name.chars().all(|next| next.is_ascii_alphanumeric() || next == '_')
        && !KEYWORDS.split(' ').any(|keyword| keyword.eq_ignore_ascii_case(name))
}

fn in_quotes(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}
