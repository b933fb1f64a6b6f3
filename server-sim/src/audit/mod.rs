//! The audit log: one log line for each call that deletes or configures something.
//!
//! Each entrance describes its call as a [`Change`], and holds an [`Entry`] until the outcome is known. REST and the
//! console make their changes through these entrances.
//!
//! | entrance | classified in |
//! | --- | --- |
//! | RPCs | `api::audit`; an RPC that is missing there does not compile |
//! | admin commands | `api::admin::changes`; a test finds missing commands |
//! | SQL statements | `statement::audit` |
//! | appends | `appends` |

pub(crate) mod appends;
mod change;
mod entry;

pub(crate) use change::Change;
pub(crate) use entry::Entry;
