//! Who may call, and what they may do.
//!
//! | file | what |
//! | --- | --- |
//! | `token` | one token: as it is written, as it is kept |
//! | `token_file` | the file or folder of `--token-path` |
//! | `tokens` | all of them, from options and a file, and changes to them |
//! | `rights` | what a token allows |
//! | `principal` | who calls, with these rights |
//!
//! Rights are checked where names become resources: `node::access`.

mod principal;
mod rights;
mod token;
mod token_file;
mod tokens;

pub use principal::Principal;
pub use rights::{ParseRightError, Right, Rights, StreamPattern};
pub use token::Token;
pub use tokens::Tokens;
pub use tokens::credentials;

#[doc(hidden)]
#[deprecated(note = "renamed to `ParseRightError`")]
pub type WrongRight = ParseRightError;

#[doc(hidden)]
#[deprecated(note = "renamed to `StreamPattern`")]
pub type Names = StreamPattern;
