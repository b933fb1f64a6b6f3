//! [`Mismatch`]: a value that cannot be converted, and its position in the record.

use hstreamdb::bindings::FieldPath;
use std::fmt;

/// Boxed, so that the result of converting a value stays small.
#[derive(Debug)]
pub struct Mismatch(Box<Details>);

#[derive(Debug)]
struct Details {
    path: FieldPath,
    reason: String,
    takes_advice: bool,
}

impl Mismatch {
    #[cold]
    pub fn new(reason: impl Into<String>) -> Self {
        Mismatch(Box::new(Details { path: FieldPath::default(), reason: reason.into(), takes_advice: true }))
    }

    /// Marks a reason that has its own remedy, because the usual ones would not help.
    pub fn without_advice(mut self) -> Self {
        self.0.takes_advice = false;
        self
    }

    pub fn takes_advice(&self) -> bool {
        self.0.takes_advice
    }

    /// Prepends a field name to the path.
    #[cold]
    pub fn in_field(mut self, name: &str) -> Self {
        self.0.path = std::mem::take(&mut self.0.path).in_field(name);
        self
    }

    /// Prepends a list index to the path.
    #[cold]
    pub fn in_item(mut self, index: usize) -> Self {
        self.0.path = std::mem::take(&mut self.0.path).in_item(index);
        self
    }
}

impl fmt::Display for Mismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.path.describe(&self.0.reason))
    }
}
