//! Expressions: their trees, their operators, and their evaluation for one row.

mod arithmetic;
pub(crate) mod cast;
mod evaluate;
pub(crate) mod function;
mod tree;

pub(crate) use arithmetic::Arithmetic;
pub(crate) use evaluate::decide;
pub(crate) use tree::{Comparison, Expression, MAX_LEVELS, Operation};
