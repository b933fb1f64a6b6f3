//! Authentication by token, and authorisation by rights on streams.
//!
//! | module | purpose |
//! | --- | --- |
//! | `token` | parses and hashes one token |
//! | `token_file` | reads the file or folder of `--token-path` |
//! | `tokens` | the set of valid tokens, and its reloading |
//! | `rights` | the permissions that a token grants |
//! | `principal` | an authenticated caller and its rights |
//! | `client_address` | passes a caller's address to the node that runs its call |
//! | `maker` | the rights of work that continues after its call |
//!
//! The server checks rights in `node::access`, where it resolves names to resources.

pub mod client_address;
mod maker;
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
