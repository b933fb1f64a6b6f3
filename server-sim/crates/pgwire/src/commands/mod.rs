//! The statements that concern the session instead of the SQL engine. This module has no I/O.
//!
//! | file | job |
//! | --- | --- |
//! | `lexer` | tokens, string constants, and the splitting of a message into statements |
//! | `parser` | the elements of the grammar |
//! | `syntax`, `state_syntax`, `copy_syntax` | the grammar of each command |
//! | `state` | transaction blocks and savepoints |
//! | `settings` | the values of a session's settings, and the table of all settings |
//! | `tools` | the errors for unsupported tools |

mod copy_syntax;
mod lexer;
mod parser;
mod settings;
mod state;
mod state_syntax;
mod syntax;
#[cfg(test)]
mod tests;
mod tools;

pub(crate) use lexer::split;
pub use settings::Settings;
pub(crate) use state::SessionState;
pub(crate) use syntax::parse;

use crate::copy::Options;
use hstreamdb_proto::sql_value::pg_type::PgType;
use settings::definitions;

/// A statement that the connection runs itself. A name of `None` stands for `ALL`.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Command {
    State(StateCommand),
    Prepare {
        name: String,
        types: Vec<PgType>,
        query: Fragment,
    },
    Execute {
        name: String,
        arguments: Vec<Fragment>,
    },
    Deallocate(Option<String>),
    Declare {
        name: String,
        binary: bool,
        hold: bool,
        query: Fragment,
    },
    /// `FETCH` or `MOVE`, forwards. Without a count, it takes all rows.
    Fetch {
        name: String,
        count: Option<u64>,
        is_move: bool,
    },
    Close(Option<String>),
    DiscardAll,
    /// `relation` is SQL text.
    CopyIn {
        relation: String,
        columns: Vec<String>,
        options: Options,
    },
    /// For a relation, the query is generated.
    CopyOut {
        query: Fragment,
        options: Options,
    },
}

/// A part of a command that the engine parses.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Fragment {
    pub sql: String,
    /// The byte offset in the command. `None` for generated text.
    pub offset: Option<usize>,
}

impl Fragment {
    /// Moves the position of an error from this text to the command.
    pub(crate) fn locate(&self, mut error: crate::Error) -> crate::Error {
        error.offset = self.offset.zip(error.offset).map(|(start, offset)| start + offset);
        error
    }
}

/// A command that needs only the [`SessionState`].
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum StateCommand {
    Begin {
        tag: &'static str,
        modes: Vec<Assignment>,
    },
    Commit {
        chain: bool,
    },
    Rollback {
        chain: bool,
    },
    Savepoint(String),
    Release(String),
    RollbackTo(String),
    Set {
        assignments: Vec<Assignment>,
        is_local: bool,
    },
    /// `SET name FROM CURRENT`.
    Keep {
        name: String,
        is_local: bool,
    },
    SetTransaction(Vec<Assignment>),
    Reset(Option<String>),
    Show(Option<String>),
    /// Concerns objects that no session can have, as `UNLISTEN` does. It has this tag.
    Vacuous(&'static str),
}

/// The name of a setting, and its new value or `None` for `DEFAULT`.
type Assignment = (String, Option<String>);

impl StateCommand {
    /// The names of the result's columns, which are all text.
    pub(crate) fn columns(&self) -> Vec<&str> {
        match self {
            StateCommand::Show(Some(name)) => vec![definitions::find(name).map_or(name, |found| found.name)],
            StateCommand::Show(None) => vec!["name", "setting", "description"],
            _ => Vec::new(),
        }
    }
}

/// The result of a [`StateCommand`].
#[derive(Debug)]
pub(crate) struct Done {
    pub tag: &'static str,
    pub rows: Vec<Vec<String>>,
}
