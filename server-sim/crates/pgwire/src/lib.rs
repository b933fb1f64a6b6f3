//! Translates between the PostgreSQL wire protocol and the server's statements (decision 0099).
//!
//! The server passes each connection to [`Service::serve`], and implements [`Acceptor`] and [`Backend`].
//!
//! | module | job |
//! | --- | --- |
//! | `service`, `startup` | the sessions of a node, TLS, the login and cancel requests |
//! | `connection` | simple and extended queries, portals and `COPY` |
//! | `wire`, `output` | receiving and sending messages |
//! | `commands` | transactions, settings, and the syntax of other session statements |
//! | `types`, `copy` | the text and binary forms of values, and the formats of `COPY` |
//! | `encoding` | the client's character encoding |
//! | `backend`, `error` | the interface to the server |

mod backend;
mod commands;
mod connection;
pub mod copy;
mod encoding;
mod error;
mod output;
mod service;
mod startup;
pub mod types;
mod wire;

pub use backend::{
    Acceptor, Backend, CancelKey, Column, CopyIn, Description, Handle, Kind, Login, Memory, Outcome, Page,
    Pages, Parameters, Socket, Statement,
};
pub use commands::Settings;
pub use error::{Error, Result, code};
pub use service::Service;
