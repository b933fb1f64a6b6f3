//! The name by which a connector knows one of its streams.

use serde::{Deserialize, Serialize};
use std::fmt;

/// Name and namespace, in every message exactly as in the catalog. A namespace that is null is one that is missing; an empty
/// one is a namespace.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct StreamName {
    /// Such as the schema of a database.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// Unique within its namespace.
    pub name: String,
}

impl StreamName {
    /// A name without a namespace.
    pub fn new(name: impl Into<String>) -> StreamName {
        StreamName { namespace: None, name: name.into() }
    }

    /// The same name, borrowed.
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

/// A borrowed [`StreamName`], in the same order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct StreamRef<'a> {
    /// Such as the schema of a database.
    pub namespace: Option<&'a str>,
    /// Unique within its namespace.
    pub name: &'a str,
}

impl StreamRef<'_> {
    /// A name that outlives this one.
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
