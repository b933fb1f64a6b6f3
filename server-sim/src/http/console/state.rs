//! State that all console requests share.

use super::cluster::StatsCache;
use super::history::History;
use tokio::sync::Semaphore;

/// The statistics cache, node history and read permits of the console.
#[derive(Debug)]
pub(super) struct Console {
    pub(super) cluster: StatsCache,
    pub(super) history: History,
    pub(super) reads: Semaphore,
}
