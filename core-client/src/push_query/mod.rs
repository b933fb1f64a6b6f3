//! Queries that return rows to the client: push queries, which last until they are closed, and finite results.

mod handle;
mod parameters;
mod remote;
mod rows;
mod statement;
mod temporary;

pub use handle::{PushQuery, rows_of, typed_rows_of};
pub use parameters::Parameters;
pub use rows::Rows;
