//! Logs and metadata on a NATS JetStream cluster, which replicates them: nodes keep nothing themselves.
//!
//! | file | what |
//! | --- | --- |
//! | `url`, `options` | where the store is and how it is reached |
//! | `opening` | the store as a whole |
//! | `connection`, `credentials` | the connections to the servers; login with a credentials file |
//! | `checks`, `metadata_check`, `attempt`, `open_error` | what is looked at before the store is used |
//! | `backoff` | delays between the attempts of a request |
//! | `account`, `inventory` | the limits of the NATS account; the NATS streams of the store |
//! | `meta` | streams, subscriptions, leases: everything but records |
//! | `log` | the records |
//! | `backup` | copies of both at one moment |
#![warn(missing_docs)]

mod account;
mod attempt;
mod backoff;
pub mod backup;
mod checks;
pub(crate) mod connection;
mod credentials;
mod failure;
mod inventory;
pub mod log;
mod meta;
mod metadata_check;
mod open_error;
mod opening;
mod options;
#[cfg(test)]
mod tests;
mod url;

pub use open_error::OpenError;
pub use opening::JetStreamStore;
pub use options::{JetStreamOptions, REPLICAS};
pub use url::StoreUrl;
