//! The facts about a statement that the server needs in order to choose its context.

use super::context::Dialect;
use super::server_options::ServerOptions;
use super::words::Words;

/// The facts that follow from the tokens of a statement alone. They are known even if it is invalid.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Outline {
    /// Its names and keywords.
    pub words: Words,
    /// The option `DIALECT`.
    pub dialect: Option<Dialect>,
    /// The other options for the server.
    pub options: ServerOptions,
    /// The text without these options, as a definition stores it. `None` if it has none.
    pub plain_text: Option<String>,
    /// The number of tokens that have a syntax tree at the same time.
    pub tokens: usize,
    /// Whether it accepts the option `STRICT`.
    pub accepts_strict: bool,
    /// Whether it is a `SELECT` or creates a view, so that `SKIP_ERRORS` applies to all its rows.
    pub may_skip_errors: bool,
    /// Whether it is `INSERT`, `UPDATE`, `DELETE` or `TRUNCATE`.
    pub changes_rows: bool,
    /// Whether it can create a table, a view or a query.
    pub stores_query: bool,
    /// Whether it begins with `CREATE OR`.
    pub replaces: bool,
    /// Whether it creates or drops a `TABLE`. Its command has only the kind of the view or the stream behind that.
    pub names_table: bool,
    /// Whether it has the option `START`.
    pub has_start: bool,
}
