//! Tests of the parser and the binder.

mod dialects;
mod errors;
mod meaning;
mod statements;
