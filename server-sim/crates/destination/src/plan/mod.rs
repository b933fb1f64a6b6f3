//! Decides, for any database, which fields get a column, which key identifies a row, and what each record does.

mod effect;
mod failures;
mod fields;
mod key;
mod mapping;

pub use effect::Step;
pub use key::is_same;
pub use mapping::{Constraints, Identity, Plan};
