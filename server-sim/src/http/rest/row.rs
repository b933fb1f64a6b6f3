//! Serialises the rows of a statement as plain JSON.

use hstreamdb_proto::label::PlainStruct;
use prost_types::Struct;
use prost_types::value::Kind;
use serde::ser::{Serialize, Serializer};

/// A row of an `ExecuteQuery` response.
pub(super) struct Object(pub(super) Struct);

impl Object {
    /// Returns a string field.
    pub(super) fn text(&self, name: &str) -> Option<&str> {
        match &self.0.fields.get(name)?.kind {
            Some(Kind::StringValue(text)) => Some(text),
            _ => None,
        }
    }
}

impl Serialize for Object {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        PlainStruct(&self.0).serialize(serializer)
    }
}
