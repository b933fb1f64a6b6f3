//! The SPEC message, which describes a program's configuration.

use super::damaged::Damaged;
use super::extension::Extension;
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

/// The answer to `spec`.
#[derive(Clone, Debug, PartialEq)]
pub struct Spec {
    /// The JSON Schema of its configuration, `connectionSpecification`.
    pub schema: Value,
    /// The original text of the schema. It preserves the field order, which matters for display.
    pub schema_text: String,
    /// Destinations: the supported sync modes, such as `append_dedup`.
    pub destination_sync_modes: Vec<String>,
}

impl Spec {
    /// Parses the `spec` field of a message.
    pub(super) fn parse(text: &[u8]) -> Result<Spec, Damaged> {
        #[derive(Deserialize)]
        struct Wire<'a> {
            #[serde(rename = "connectionSpecification", borrow)]
            schema: &'a RawValue,
            supported_destination_sync_modes: Option<Vec<String>>,
        }
        let damaged = |error| Damaged::new("SPEC", error);
        let wire: Wire<'_> = serde_json::from_slice(text).map_err(damaged)?;
        let schema: Value = serde_json::from_str(wire.schema.get()).map_err(damaged)?;
        if !schema.is_object() {
            return Err(Damaged::new("SPEC", "its connectionSpecification is not an object"));
        }
        Ok(Spec {
            schema,
            schema_text: wire.schema.get().to_owned(),
            destination_sync_modes: wire.supported_destination_sync_modes.unwrap_or_default(),
        })
    }
}

/// A specification and the extension that it declares.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Description {
    pub spec: Spec,
    pub extension: Extension,
    /// Whether it comes from the manifest in the program's command.
    pub is_from_manifest: bool,
}

impl Description {
    /// Adds the extension to the specification that was parsed from `line`.
    pub(super) fn new(spec: Spec, line: &[u8]) -> Result<Description, Damaged> {
        #[derive(Deserialize)]
        struct Wire {
            spec: Body,
        }
        #[derive(Deserialize)]
        struct Body {
            hstream: Option<Value>,
        }
        let wire: Wire = serde_json::from_slice(line).map_err(|error| Damaged::new("SPEC", error))?;
        let extension = wire.spec.hstream.map(Extension::parse).transpose();
        let extension =
            extension.map_err(|why| Damaged::new("SPEC", format!("its field \"hstream\": {why}")))?;
        Ok(Description { spec, extension: extension.unwrap_or_default(), is_from_manifest: false })
    }
}
