//! The webhook source, which stores the requests that other systems send to the HTTP port.
//!
//! It is a connector without a program. Every node stores the requests that it receives, so they do not depend on the
//! connector's owner. The owner only reports the status.
//!
//! | module | job |
//! | --- | --- |
//! | `description` | the registry entry, the specification and the catalog |
//! | `config` | validates the configuration |
//! | `signature` | verifies the signatures of senders |
//! | `payload` | converts a request body to a record |
//! | `delivery_id` | finds the id that identifies a repeated request |
//! | `escaping` | keeps a body from being applied as a change |
//! | `receiving` | authenticates and answers a request |
//! | `storing` | builds and appends its records |
//! | `traffic` | counts the requests that this node has received |
//! | `loss` | stores the last lost event of any node |
//! | `target` | opens the stream |
//! | `reporting` | the run, which keeps the status up to date |

mod config;
mod delivery_id;
mod description;
mod escaping;
mod loss;
mod payload;
mod receiving;
mod reporting;
mod signature;
mod storing;
mod target;
pub(crate) mod traffic;

pub(crate) use config::check;
pub(crate) use description::{catalog, is, program, spec};
pub use receiving::{Receipt, Refusal, Request};
pub(crate) use reporting::run;
pub(crate) use target::{prepare, stream};
