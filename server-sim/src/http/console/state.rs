//! State that all console requests share.

use super::cluster::StatsCache;
use super::history::History;
use tokio::sync::Semaphore;

/// What the calls of all pages share.
#[derive(Debug)]
pub(super) struct Console {
    pub(super) cluster: StatsCache,
    pub(super) history: History,
    pub(super) reads: Semaphore,
}
