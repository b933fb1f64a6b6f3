//! The stages and causes for which a statement fails.

use super::error::SqlError;
use super::tagged_name::{state_of, tagged};
use hstreamdb_proto::sql_error::Fault;

macro_rules! causes {
    (@class $name:ident) => { stringify!($name) };
    (@class $name:ident $class:path) => { $class };
    ($($(#[$doc:meta])* $name:ident $(= $class:path)?,)*) => {
        /// The [class](SqlError::class) of an error. It decides the code that a client gets.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Cause {
            $($(#[$doc])* $name,)*
        }

        impl Cause {
            /// Returns `None` for the class of another engine.
            pub fn of(error: &SqlError) -> Option<Cause> {
                match error.class {
                    $(causes!(@class $name $($class)?) => Some(Cause::$name),)*
                    _ => None,
                }
            }

            fn class(self) -> &'static str {
                match self {
                    $(Cause::$name => causes!(@class $name $($class)?),)*
                }
            }
        }
    };
}

causes! {
    /// The text is not a valid statement.
    Parse,
    /// A name or a type in the statement is wrong.
    Bind,
    /// The statement is valid only in a later dialect.
    Version = SqlError::DIALECT,
    /// The statement asks for something that cannot be run.
    Plan,
    /// An expression has no value, and there is no row to drop instead.
    Evaluation,
    /// The table that the statement changes does not exist.
    NoTable,
    /// A new row has the primary key of an existing one.
    DuplicateKey,
    /// A `NOT NULL` column would be NULL.
    NotNull,
    /// `ON CONFLICT DO UPDATE` would change a row twice.
    Cardinality,
    /// The node has too little memory left.
    Memory,
    /// The store has too little space left.
    Space,
    /// The rows or the state exceed a limit.
    Limit,
    /// Stored state cannot be decoded.
    State,
    /// The query needs a later release.
    Release,
    /// A fault of the engine.
    Internal,
}

impl Cause {
    /// Creates an error without a position.
    pub fn error(self, why: impl Into<Fault>) -> SqlError {
        let why = why.into();
        SqlError { class: tagged(self.class(), why.state), at: None, text: why.into() }
    }
}

impl SqlError {
    /// Returns the message with its kind.
    pub fn fault(&self) -> Fault {
        Fault::new(state_of(self.class), self.text.as_str())
    }
}
