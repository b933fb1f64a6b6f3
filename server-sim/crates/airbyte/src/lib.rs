//! The parts that `hstream-source` and `hstream-destination` share.
//!
//! | module | job |
//! | --- | --- |
//! | `failure` | the error type, whose kind tells the runtime whether to retry |
//! | `output` | writes messages of the Airbyte protocol |
//! | `permissions` | the hosts and the folder that the operator allows |
//! | `settings` | reads a configuration |
//! | `tls` | TLS clients |
//! | `postgres` | connections to PostgreSQL |
#![forbid(unsafe_code)]

pub mod failure;
pub mod output;
pub mod permissions;
pub mod postgres;
pub mod settings;
pub mod tls;
