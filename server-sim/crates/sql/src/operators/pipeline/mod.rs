//! Runs a query that has several operators, such as a join or a query with subqueries.

mod continuous;
mod graph;
mod stage;
mod union;
mod values;
mod view_copy;

pub(crate) use continuous::{Continuous, Schedule};
pub(crate) use graph::Pipeline;
pub(crate) use stage::{Clocks, Operation, SourceScan, Stage};
pub(crate) use union::Union;
pub(crate) use values::Values;
pub(crate) use view_copy::ViewCopy;

#[cfg(test)]
mod tests;
