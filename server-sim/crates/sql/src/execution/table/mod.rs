//! The operator of a table's owner, which also evaluates statements with an outcome.

mod draft;
mod echo;
mod evaluation;
mod operator;
mod selection;

pub(crate) use operator::OwnedTable;
pub(crate) use selection::with_reads;
