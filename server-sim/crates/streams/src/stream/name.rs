//! Validation of resource names.

use crate::error::{Class, Result, ServerError};
use hstreamdb_proto::parse::name::{self, BadName};

/// Returns whether a stream is internal to the server.
///
/// Client names start with a letter, so clients cannot refer to such a stream, and lists omit it.
pub fn is_hidden(name: &str) -> bool {
    name.starts_with('.')
}

/// Validates the name of a stream, subscription, reader, query, view or connector.
///
/// # Errors
/// Returns an error of `class`, with the upstream server's message as its detail.
pub fn check_name(class: Class, name: &str) -> Result<()> {
    name::check(name).map_err(|bad| refused(class, bad))
}

/// Validates an id in a lookup. Unlike a name, it may start with a digit.
///
/// # Errors
/// As [`check_name`].
pub fn check_lookup_id(class: Class, id: &str) -> Result<()> {
    name::check_id(id).map_err(|bad| refused(class, bad))
}

fn refused(class: Class, bad: BadName) -> ServerError {
    ServerError::new(class, bad.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_name_is_refused_with_the_given_error_class() {
        let class = Class::InvalidStreamName;
        for name in ["1a", "a b", ""] {
            assert_eq!(check_name(class, name).unwrap_err().class(), Some(class), "{name:?}");
        }
        assert_eq!(check_lookup_id(class, "1a"), Ok(()));
        assert_eq!(check_lookup_id(class, "1/a").unwrap_err().class(), Some(class));
    }
}
