//! Internal: the management calls of `hstream.extension.Extensions`, as the client and the server make them.
//!
//! The `.proto` files are the public contract. These Rust types gain fields with it, in any release.

mod calls;
mod chosen;
mod command;
pub mod jobs;
mod messages;
mod order;

pub use calls::{ManagementCall, redrive_all};
pub use chosen::{ChosenStreamSettings, ChosenSubscriptionSettings, Comparison};
pub use command::is_usage_text;
pub use messages::*;
