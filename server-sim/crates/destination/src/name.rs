//! Shortens and quotes the names of tables, columns and files.

use std::borrow::Cow;
use xxhash_rust::xxh3::xxh3_64;

/// Length of the suffix that [`with_checksum`] adds.
const CHECKSUM_SUFFIX_BYTES: usize = 9;

/// Returns `name` unchanged, unless it is empty, longer than `limit` bytes or contains a NUL. Such
/// a name is shortened and gets a checksum that keeps it distinct.
pub fn fit_to_limit(name: &str, limit: usize) -> Cow<'_, str> {
    if name.is_empty() || name.len() > limit || name.contains('\0') {
        Cow::Owned(with_checksum(name, limit))
    } else {
        Cow::Borrowed(name)
    }
}

/// Returns a prefix of `name` followed by a checksum of the whole name, in at most `limit` bytes.
pub fn with_checksum(name: &str, limit: usize) -> String {
    let start = &name[..name.floor_char_boundary(limit - CHECKSUM_SUFFIX_BYTES)];
    format!("{}_{:08x}", start.replace('\0', "_"), xxh3_64(name.as_bytes()) as u32)
}

/// Quotes a name as a SQL identifier.
pub fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// Quotes names, and separates them with commas.
pub fn quoted_list(names: &[String]) -> String {
    names.iter().map(|name| quoted(name)).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_changed_only_if_too_long_or_invalid() {
        assert_eq!(fit_to_limit("Order \"id\"; DROP", 63), "Order \"id\"; DROP");
        assert_eq!(quoted("Order \"id\"; DROP"), "\"Order \"\"id\"\"; DROP\"");
        let long = "ä".repeat(40);
        let (one, other) = (fit_to_limit(&long, 63), format!("{long}b"));
        assert!(one.starts_with(&"ä".repeat(27)) && one.len() == 63, "{one}");
        assert_ne!(one, fit_to_limit(&other, 63), "two long names that begin alike stay two");
        assert_eq!(one, fit_to_limit(&long, 63));
        assert!(fit_to_limit("", 63).starts_with('_') && !fit_to_limit("a\0b", 63).contains('\0'));
    }
}
