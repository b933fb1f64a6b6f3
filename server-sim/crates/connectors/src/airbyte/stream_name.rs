//! The name and namespace of a stream in the Airbyte protocol.

use serde::{Deserialize, Serialize};
use std::fmt;

/// A stream's name and namespace, which every message must give exactly as the catalog does.
///
/// A null namespace equals a missing one, but differs from an empty one.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct StreamName {
    /// The namespace, such as a database schema.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// The name, unique within its namespace.
    pub name: String,
}

impl StreamName {
    /// A name without a namespace.
    pub fn new(name: impl Into<String>) -> StreamName {
        StreamName { namespace: None, name: name.into() }
    }

    /// Borrows the name.
    pub fn borrowed(&self) -> StreamRef<'_> {
        StreamRef { namespace: self.namespace.as_deref(), name: &self.name }
    }
}

/// `namespace.name`, as users write it.
impl fmt::Display for StreamName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.borrowed().fmt(f)
    }
}

/// A borrowed [`StreamName`] with the same ordering.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct StreamRef<'a> {
    /// The namespace, such as a database schema.
    pub namespace: Option<&'a str>,
    /// The name, unique within its namespace.
    pub name: &'a str,
}

impl StreamRef<'_> {
    /// Copies the name.
    pub fn to_owned(self) -> StreamName {
        StreamName { namespace: self.namespace.map(str::to_owned), name: self.name.to_owned() }
    }
}

impl PartialEq<StreamName> for StreamRef<'_> {
    fn eq(&self, other: &StreamName) -> bool {
        *self == other.borrowed()
    }
}

impl fmt::Display for StreamRef<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(namespace) = self.namespace {
            write!(f, "{namespace}.")?;
        }
        f.write_str(self.name)
    }
}
