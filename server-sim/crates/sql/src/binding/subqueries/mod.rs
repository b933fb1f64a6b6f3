//! Turns the subqueries of expressions, and `LATERAL` subqueries, into joins. Decision 0072 has the reasons.
//!
//! The simplest forms become tables of their `SELECT` at once. Every other subquery is a `placeholder` until the whole
//! query is bound. The `rewriter` then replaces the placeholders from the outermost block inwards, so planning sees
//! only joins and groups.

mod array;
pub(super) mod blocks;
mod correlation;
mod expressions;
mod forms;
mod functions;
mod joins;
pub(super) mod placeholder;
mod rewriter;
mod summary;
#[cfg(test)]
mod tests;
