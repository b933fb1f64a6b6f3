//! The replicated store: records and metadata on a NATS JetStream cluster. Nodes keep no data of their own.
//!
//! | file | job |
//! | --- | --- |
//! | `url`, `options` | the store's address and connection options |
//! | `opening` | opens and closes the store |
//! | `connection`, `outage`, `credentials` | the connections to the servers; their loss; login with a credentials file |
//! | `checks`, `metadata_check`, `attempt`, `open_error` | start-up checks and their errors |
//! | `backoff`, `failure` | retry delays and request failures |
//! | `consumers` | creates consumers at a pace that the servers can follow |
//! | `account`, `payload_limit`, `inventory` | the limits of the NATS account; the NATS streams of the store |
//! | `space` | checks that a restore or additional replicas fit |
//! | `lowering` | removes added replicas without a node |
//! | `agreement` | asks several replicas before a message counts as absent |
//! | `meta` | the metadata store: streams, subscriptions and leases |
//! | `log` | the record log |
//! | `backup` | consistent backup and restore of both |
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod account;
mod agreement;
mod attempt;
mod backoff;
pub mod backup;
mod checks;
pub(crate) mod connection;
mod consumers;
mod credentials;
mod failure;
mod inventory;
pub mod log;
mod lowering;
mod meta;
mod metadata_check;
mod open_error;
mod opening;
mod options;
mod outage;
mod payload_limit;
mod space;
#[cfg(test)]
mod tests;
mod url;

pub use lowering::lower_replicas;
pub use open_error::OpenError;
pub use opening::JetStreamStore;
pub use options::{JetStreamOptions, REPLICAS};
pub use url::StoreUrl;
