//! Logs and metadata on a NATS JetStream cluster, which replicates them: nodes keep nothing themselves.
//!
//! | file | what |
//! | --- | --- |
//! | `url`, `options` | where the store is and how it is reached |
//! | `opening` | the store as a whole |
//! | `connection`, `credentials` | the connections to the servers; login with a credentials file |
//! | `checks`, `founding`, `open_error` | what is looked at before the store is used |
//! | `account`, `inventory` | the limits of the NATS account; the NATS streams of the store |
//! | `meta` | streams, subscriptions, leases: everything but records |
//! | `log` | the records |
//! | `backup` | copies of both at one moment |
//!
//! Without the feature `client` there are only the options and their errors, and nothing of NATS is compiled.
#![warn(missing_docs)]

#[cfg(feature = "client")]
mod account;
#[cfg(feature = "client")]
pub mod backup;
#[cfg(feature = "client")]
mod checks;
#[cfg(feature = "client")]
pub(crate) mod connection;
#[cfg(feature = "client")]
mod credentials;
#[cfg(feature = "client")]
mod failure;
#[cfg(feature = "client")]
mod founding;
#[cfg(feature = "client")]
mod inventory;
#[cfg(feature = "client")]
pub mod log;
#[cfg(feature = "client")]
mod meta;
mod open_error;
#[cfg(feature = "client")]
mod opening;
mod options;
#[cfg(all(test, feature = "client"))]
mod tests;
mod url;

pub use open_error::OpenError;
#[cfg(feature = "client")]
pub use opening::JetStreamStore;
pub use options::{JetStreamOptions, REPLICAS};
pub use url::StoreUrl;

/// What a message holds besides the largest batch: headers, and what stands before the batches of a frame.
pub(crate) const FRAME_ROOM: usize = 4096;
