//! Runs real NATS servers with JetStream for tests.
//!
//! A single server or a cluster runs on free loopback ports and in a temporary folder. The servers are killed on drop,
//! and when the test process exits for any reason.
//!
//! ```no_run
//! # fn main() -> anyhow::Result<()> {
//! use hstream_testkit::nats::{Nats, NatsOptions};
//!
//! let nats = Nats::start(NatsOptions { peers: 3, ..NatsOptions::default() })?;
//! println!("--store {}", nats.store_url("orders"));
//! nats.kill(0)?;
//! nats.restart(0)?;
//! nats.wait_until_ready()?;
//! # Ok(())
//! # }
//! ```

mod binary;
mod damage;
mod monitor;
mod operator;
mod options;
mod peer;
mod ports;
mod servers;
#[cfg(test)]
mod tests;

pub use binary::nats_binary;
pub use damage::BlockDamage;
pub use operator::NatsAccount;
pub use options::{NatsOptions, NatsTls};
pub use servers::Nats;
