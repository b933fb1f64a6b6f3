//! The operator of a table's owner, which also evaluates statements with an outcome.

mod constraints;
mod draft;
mod echo;
mod evaluation;
mod operator;
mod selection;
mod stream_insert;

pub(crate) use operator::OwnedTable;
pub(crate) use selection::with_reads;
pub(crate) use stream_insert::write_selected;
