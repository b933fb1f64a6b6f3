//! The positions of a query in its sources.

use hstream_store::{Lsn, ShardId};
use std::collections::BTreeMap;

/// For each shard, the LSN of a batch and the index of a record in it.
pub type Positions = BTreeMap<ShardId, (Lsn, u32)>;
