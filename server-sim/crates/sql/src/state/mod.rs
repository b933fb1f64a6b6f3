//! The parts that all stateful code shares.

pub(crate) mod changes;
pub(crate) mod growth;
pub(crate) mod index;
mod jump;
pub(crate) mod key_range;
pub(crate) mod key_set;
mod lag_clock;
pub(crate) mod ordered_key;
pub(crate) mod packed_row;
pub(crate) mod row_store;
pub(crate) mod row_tree;
pub(crate) mod state_codec;
pub(crate) mod watermark;
