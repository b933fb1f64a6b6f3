//! The position of a nested value, for error messages.

use std::fmt;

/// A path such as `lines[2].price`. It is built from the inside out as an error propagates, so it costs nothing for
/// valid values.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FieldPath(String);

impl FieldPath {
    /// Prepends a field name to the path.
    #[must_use]
    pub fn in_field(self, name: &str) -> Self {
        FieldPath(format!(".{name}{}", self.0))
    }

    /// Prepends a list index to the path.
    #[must_use]
    pub fn in_item(self, index: usize) -> Self {
        FieldPath(format!("[{index}]{}", self.0))
    }

    /// Formats `field "lines[2].price": REASON`, or just the reason if the path is empty.
    pub fn describe(&self, reason: &str) -> String {
        if self.0.is_empty() { reason.to_owned() } else { format!("field {:?}: {reason}", self.to_string()) }
    }
}

impl fmt::Display for FieldPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.strip_prefix('.').unwrap_or(&self.0))
    }
}
