//! The PostgreSQL port: connects the crate `hstream-pgwire` to the node's statements.
//!
//! | file | job |
//! | --- | --- |
//! | `port` | accepts connections, and ends them when the node stops |
//! | `login` | TLS, the token, and the reasons to refuse a client |
//! | `session` | its memory, and the events that end it |
//! | `settings` | passes its settings to a statement |
//! | `caller` | the token and the call limits, for each statement |
//! | `statement` | describes a statement, and runs it |
//! | `results` | the pages of `SELECT`, with and without `EMIT CHANGES` |
//! | `reply` | the tags, columns and rows of other statements |
//! | `writes` | `INSERT`, `UPDATE`, `DELETE` and `COPY … FROM` |
//! | `failover` | repeats a change that found no owner |
//! | `errors` | SQLSTATE and position |
//! | `cancel` | cancel requests that arrive at another node |

mod caller;
pub(crate) mod cancel;
mod errors;
mod failover;
mod login;
mod port;
mod reply;
mod results;
mod session;
mod settings;
mod statement;
mod writes;

pub(crate) use login::PostgresContext;
pub(crate) use port::{PostgresListen, PostgresPort, PostgresSocket};
