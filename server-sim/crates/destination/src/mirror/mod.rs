//! Writes all tables of a source in shared transactions, for any database.
//!
//! | module | job |
//! | --- | --- |
//! | `session` | handles the runtime's messages, and sets failed tables aside |
//! | `engine` | the operations of a database |
//! | `ledger`, `last_commit`, `checked_at` | store the state of each table, and its two times |
//! | `ownership` | keeps two mirrors from writing one table |
//! | `migration` | compares two declarations of a table |

mod checked_at;
mod engine;
mod last_commit;
mod ledger;
mod migration;
mod ownership;
mod session;

pub use engine::{Engine, Member, Opened};
pub use ledger::TABLES;
pub use migration::{Alteration, Migration, Recreated, unfit_fill};
pub use ownership::warn_of_owners;
pub use session::run;
