//! Expressions: their trees, types and evaluation, and the functions, aggregates and windows that they use.

pub(crate) mod adapted;
pub(crate) mod aggregates;
mod arithmetic;
pub(crate) mod cast;
mod evaluate;
pub(crate) mod evaluator;
pub(crate) mod function_entry;
pub(crate) mod functions;
pub(crate) mod sort_key;
mod tree;
pub(crate) mod typing;
pub(crate) mod window;

pub(crate) use arithmetic::{Arithmetic, Width, decimal_overflow};
pub(crate) use evaluate::decide;
pub(crate) use tree::{Comparison, Expression, MAX_LEVELS, Operation};
