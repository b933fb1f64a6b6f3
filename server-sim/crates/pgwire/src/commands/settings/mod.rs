//! The settings of a session. Each is honoured, accepted because it has no effect, or refused (decision 0115).
//!
//! | file | job |
//! | --- | --- |
//! | `values` | the values of one session |
//! | `startup` | the values in a startup message |
//! | `catalog` | the rows of `pg_settings` |
//! | `definitions`, `inert` | the tables of the settings with and without an effect |
//! | `rule` | validates a value |
//! | `quantity`, `time_zone`, `date_style`, `search_path` | the syntax of these values |

mod catalog;
mod date_style;
pub(super) mod definitions;
mod inert;
mod quantity;
mod rule;
mod search_path;
mod startup;
pub(super) mod time_zone;
mod values;

pub use values::Settings;
pub(super) use values::{misspelled, unknown};
