//! Recognises the statements that change a table by their first words.

use hstream_query::engine::Verb;
use hstreamdb_proto::parse::sql::{code, relation_name};

/// A statement that the parser understands only if it knows the table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TableStatement {
    Insert,
    Update,
    Delete,
    Truncate,
    Alter,
}

const FIRST_WORDS: [(&[&str], TableStatement); 6] = [
    (&["INSERT", "INTO"], TableStatement::Insert),
    (&["UPDATE"], TableStatement::Update),
    (&["DELETE", "FROM"], TableStatement::Delete),
    (&["TRUNCATE", "TABLE"], TableStatement::Truncate),
    (&["TRUNCATE"], TableStatement::Truncate),
    (&["ALTER", "TABLE"], TableStatement::Alter),
];

impl TableStatement {
    /// Returns the kind of a statement and the name that it changes, even if the statement is invalid.
    pub(crate) fn of(sql: &str) -> Option<(TableStatement, String)> {
        FIRST_WORDS.into_iter().find_map(|(words, statement)| {
            let mut tokens = code(sql);
            let is_this = words.iter().all(|word| tokens.next().is_some_and(|token| token.is(word)));
            Some((statement, relation_name(&mut tokens.peekable()).filter(|_| is_this)?))
        })
    }
}

impl From<Verb> for TableStatement {
    fn from(verb: Verb) -> Self {
        match verb {
            Verb::Insert => TableStatement::Insert,
            Verb::Update => TableStatement::Update,
            Verb::Delete => TableStatement::Delete,
            Verb::Truncate => TableStatement::Truncate,
        }
    }
}
