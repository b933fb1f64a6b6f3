//! Job queues. A queue is a stream, a marked subscription of the same name, and a dead-letter stream.
//!
//! The subscription is created last and deleted last, so repeating an interrupted call completes it. See
//! `docs/decisions/0083-job-queues.md`.

mod creation;
mod deletion;
mod parts;

pub(crate) use creation::create;
pub(crate) use deletion::delete;
