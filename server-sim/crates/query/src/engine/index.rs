//! The definitions of indexes, and their statements.

use super::context::Context;
use super::statement::Query;
use serde::{Deserialize, Serialize};

/// The names of the columns of an index. Indexes with the same columns share their entries.
pub type IndexKey = Vec<String>;

/// An index of a table or a view. Definitions store it as JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IndexDefinition {
    /// Its name.
    pub name: String,
    /// Its columns in order.
    pub columns: Vec<IndexColumn>,
}

/// A column of an index. Only the catalog uses the direction, because reads can take either.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IndexColumn {
    /// Its name.
    pub name: String,
    /// `DESC`.
    pub is_descending: bool,
    /// `NULLS FIRST`, which is the default of `DESC`.
    pub nulls_first: bool,
}

impl IndexDefinition {
    /// Returns the names of its columns.
    pub fn key(&self) -> IndexKey {
        self.columns.iter().map(|column| column.name.clone()).collect()
    }

    /// Lists the columns as `CREATE INDEX` does.
    pub fn column_list(&self, quote: fn(&str) -> String) -> String {
        let columns = self.columns.iter().map(|column| {
            let direction = match (column.is_descending, column.nulls_first) {
                (false, false) => "",
                (false, true) => " NULLS FIRST",
                (true, true) => " DESC",
                (true, false) => " DESC NULLS LAST",
            };
            quote(&column.name) + direction
        });
        Vec::from_iter(columns).join(", ")
    }
}

/// `CREATE INDEX [IF NOT EXISTS] [name] ON relation (columns)`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateIndex {
    /// Without a name, the server chooses one.
    pub name: Option<String>,
    /// The table or the view.
    pub relation: String,
    /// Each column as it is written, and whether it has quotes.
    pub columns: Vec<(IndexColumn, bool)>,
    /// Whether to leave an existing index unchanged instead of failing.
    pub if_not_exists: bool,
}

/// `DROP INDEX [IF EXISTS] name [ON relation]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DropIndex {
    /// Name of the index.
    pub name: String,
    /// The table or the view.
    pub relation: Option<String>,
    /// Whether to succeed if the index does not exist.
    pub if_exists: bool,
}

/// A table or a view that an explained `SELECT` reads.
#[derive(Debug, Clone)]
pub struct IndexedSource {
    /// The query that maintains it.
    pub query: Query,
    /// The context of that query.
    pub context: Context,
    /// Its indexes.
    pub indexes: Vec<IndexDefinition>,
}
