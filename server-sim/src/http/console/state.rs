//! State that all console requests share.

use super::cluster::StatsCache;
use super::history::History;
use super::sampler::Sampler;
use crate::store::StorePeer;
use tokio::sync::{Mutex, Semaphore};
use tokio::time::Instant;

/// The store's peers, or the reason why they are unknown.
type Peers = Result<Vec<StorePeer>, String>;

/// The caches, histories and read permits of the console.
#[derive(Debug)]
pub(super) struct Console {
    pub(super) cluster: StatsCache,
    pub(super) history: History,
    pub(super) sampler: Sampler,
    /// The most recently fetched peers.
    pub(super) peers: Mutex<Option<(Instant, Peers)>>,
    pub(super) reads: Semaphore,
}
