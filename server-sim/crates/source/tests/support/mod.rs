//! A small runtime: it starts the program, stores its records and confirms its states.

mod connector;
mod frames;
pub mod renaming;
mod run;
mod store;

pub use connector::Connector;
pub use run::Run;
pub use store::declared_columns;
