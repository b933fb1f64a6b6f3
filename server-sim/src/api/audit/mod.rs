//! The audit log: one log line for each call that deletes or configures something.
//!
//! Each entrance describes its call as a [`Change`], and holds an [`Entry`] until the outcome is known. REST and the
//! console make their changes through these entrances.
//!
//! | entrance | classified in |
//! | --- | --- |
//! | RPCs | `rpcs`; an RPC that is missing there does not compile |
//! | admin commands | `admin::changes`; a test finds missing commands |
//! | SQL statements | `statement::changes` |

mod change;
mod entry;
mod rpcs;

pub(super) use change::Change;
pub(super) use entry::Entry;
pub(super) use rpcs::{Audited, begin};
