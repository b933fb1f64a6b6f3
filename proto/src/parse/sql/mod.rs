//! Tokenises and classifies SQL text, as far as a client needs. Only the server parses statements.
//!
//! Internal to this repository's crates: it can change in any release. The tests of `hstream-sql` compare it with the
//! server's lexer and parser.

mod options;
mod row_change;
mod statement_kind;
mod token;

#[doc(hidden)]
pub use options::{sets_option, with_option};
#[doc(hidden)]
pub use row_change::{RowChange, relation_name};
pub use statement_kind::{StatementKind, is_read};
pub use token::{Token, TokenKind, code, quote_name, tokens, without_comments};
