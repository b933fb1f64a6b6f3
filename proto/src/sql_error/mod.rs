//! The kind and the position of an error in a SQL statement. Internal to this repository's crates.

mod diagnosis;
mod fault;
pub mod released;
mod state;
mod violation;

pub use diagnosis::{Diagnosis, Position, with_position};
pub use fault::Fault;
pub use state::SqlState;
pub use violation::Violation;
