//! The stored form of the release that a node runs, or that a query needs.

use crate::cluster::releases::PRECEDING;
use hstream_query::engine::Release;
use serde::{Deserialize, Serialize};

/// The major and the minor version.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct StoredRelease(u32, u32);

impl StoredRelease {
    pub const PRECEDING: StoredRelease = StoredRelease(PRECEDING.0, PRECEDING.1);

    /// Returns the name of the feature that stands for the new functions of this release.
    pub fn feature(self) -> String {
        format!("release {}.{}", self.0, self.1)
    }

    /// Returns `None` for [`Release::BASE`], so that entries of that release stay as they are.
    pub fn of(release: Release) -> Option<StoredRelease> {
        (release > Release::BASE).then_some(StoredRelease(release.major, release.minor))
    }
}
