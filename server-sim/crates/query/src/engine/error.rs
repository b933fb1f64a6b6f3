//! Errors in statements.

/// An error in a statement, displayed as `Parse exception at <line 1, column 8>: …`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{class} exception{}: {text}", self.place())]
pub struct SqlError {
    /// The stage that refused the statement, such as `Parse`, `Bind` or `Plan`, or the cause of a failure, such as
    /// `Memory`.
    pub class: &'static str,
    /// Line and column, starting at 1.
    pub at: Option<(usize, usize)>,
    /// The message. It may include the expected tokens and the closest known name.
    pub text: String,
}

impl SqlError {
    /// The class of an error for a statement that is valid only in a later dialect. The text names the construct.
    pub const DIALECT: &'static str = "Dialect";

    fn place(&self) -> String {
        self.at.map_or_else(String::new, |(line, column)| format!(" at <line {line}, column {column}>"))
    }
}
