//! Tests of the webhook source and the HTTP sink. Python's `hmac` computes the senders' signatures.

mod changes;
mod guards;
mod node;
mod receiving;
mod relaying;
