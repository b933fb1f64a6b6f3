//! Runs a query that has several operators, such as a join or a query with subqueries.

mod affected_rows;
mod catalog_rows;
mod commit_gate;
mod continuous;
mod current_results;
mod graph;
mod stage;
mod table_changes;
mod union;
mod values;
mod view_copy;

pub(crate) use catalog_rows::CatalogRows;
pub(crate) use commit_gate::CommitGate;
pub(crate) use continuous::{Continuous, Schedule};
pub(crate) use current_results::CurrentResults;
pub(crate) use graph::Pipeline;
pub(crate) use graph::add_prefix;
pub(crate) use stage::{Clocks, OldRows, Operation, SourceScan, Stage};
pub(crate) use table_changes::TableChanges;
pub(crate) use union::Union;
pub(crate) use values::Values;
pub(crate) use view_copy::ViewCopy;

#[cfg(test)]
mod tests;
