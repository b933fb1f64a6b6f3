//! Tests of the parser and the binder.

mod errors;
mod meaning;
mod statements;
