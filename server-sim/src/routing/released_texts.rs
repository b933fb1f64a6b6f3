//! Finds the fields of an error that a node of release 0.9 sends only as text.
//!
//! This file is frozen. It goes away with the support for such nodes.

use crate::error::{Class, ServerError};

/// See [`ServerError::is_explained`].
pub(super) fn is_explained(error: &ServerError) -> bool {
    if let Some(subject) = error.subject() {
        return subject.contains(' ');
    }
    let detail = error.detail();
    error.class() == Some(Class::ServerNotAvailable)
        && detail.starts_with("view ")
        && detail.contains(" is not ready: ")
}
