//! Tests of the parser and the binder.

mod declarations;
mod declared_types;
mod dialects;
mod errors;
mod meaning;
mod statements;
