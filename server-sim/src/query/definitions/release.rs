//! The stored form of the release that a node runs, or that a query needs.

use hstream_query::internal::Release;
use serde::{Deserialize, Serialize};

/// The major and the minor version.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct StoredRelease(u32, u32);

impl StoredRelease {
    /// Returns `None` for [`Release::BASE`], so that entries of that release stay as they are.
    pub fn of(release: Release) -> Option<StoredRelease> {
        (release > Release::BASE).then_some(StoredRelease(release.major, release.minor))
    }
}
