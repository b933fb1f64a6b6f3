//! [`Mismatch`]: a value that cannot be converted, and its position in the record.

use hstreamdb::bindings::FieldPath;
use std::fmt;

/// Boxed, so that the result of converting a value stays small.
#[derive(Debug)]
pub struct Mismatch(Box<(FieldPath, String)>);

impl Mismatch {
    #[cold]
    pub fn new(reason: impl Into<String>) -> Self {
        Mismatch(Box::new((FieldPath::default(), reason.into())))
    }

    /// Prepends a field name to the path.
    #[cold]
    pub fn in_field(mut self, name: &str) -> Self {
        self.0.0 = std::mem::take(&mut self.0.0).in_field(name);
        self
    }

    /// Prepends a list index to the path.
    #[cold]
    pub fn in_item(mut self, index: usize) -> Self {
        self.0.0 = std::mem::take(&mut self.0.0).in_item(index);
        self
    }
}

impl fmt::Display for Mismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.0.describe(&self.0.1))
    }
}
