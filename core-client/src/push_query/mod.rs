//! Queries that return rows to the client: push queries, which last until they are closed, and finite results.

mod conversion;
mod delivery;
mod execute;
mod handle;
mod outcome;
mod remote;
mod rows;
mod statement;
mod temporary;
mod unread_error;

pub use conversion::{
    Converted, MAX_PARAMETER_DEPTH, decimal_parameter, integer_parameter, named_parameters,
    positional_parameters,
};
pub use delivery::{QueryDelivery, plain_json, rows_json};
pub use execute::Executed;
pub use handle::{PushQuery, rows_of, typed_rows_of};
pub use rows::Rows;
pub use unread_error::UnreadError;
