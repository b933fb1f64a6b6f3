//! The definition of a change record, shared by sources, tables and sinks.

mod attributes;
pub mod field;
pub mod payload;
mod position;
mod table_state;

pub use attributes::{Attributes, Operation, SnapshotMark, attribute};
pub use position::Position;
pub use table_state::TableState;
