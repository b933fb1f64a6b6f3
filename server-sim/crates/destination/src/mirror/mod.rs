//! Writes all tables of a source in shared transactions, for any database.
//!
//! | module | job |
//! | --- | --- |
//! | `session` | handles the runtime's messages, and sets failed tables aside |
//! | `engine` | the operations of a database |
//! | `ledger` | stores the state of each table |
//! | `migration` | compares two declarations of a table |

mod engine;
mod ledger;
mod migration;
mod session;

pub use engine::{Engine, Member, Opened};
pub use ledger::TABLES;
pub use migration::{Alteration, Migration};
pub use session::run;
