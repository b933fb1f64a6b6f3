//! The parts that all stateful code shares.

pub(crate) mod changes;
pub(crate) mod growth;
mod jump;
pub(crate) mod key_set;
mod lag_clock;
pub(crate) mod state_codec;
pub(crate) mod watermark;
