//! The failures of a space check.

use hstream_store::StoreError;

/// The reason why a space check did not pass.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SpaceError {
    /// The data does not fit. Holds the limit and the sizes involved.
    #[error("{0}")]
    NoSpace(String),
    /// The free storage could not be measured.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The caller has stopped the check.
    #[error("the space check was interrupted")]
    Interrupted,
}
