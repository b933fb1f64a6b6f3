//! Describes the webhook source as a program would describe itself.

use crate::airbyte::{Catalog, Description, Spec};
use crate::definition::Definition;
use crate::registry::{ConnectorKind, Program, included_name, type_name};
use std::sync::Arc;

/// The connector type that users name.
const TARGET: &str = "webhook";
/// The name of the source's only stream.
pub(super) const STREAM: &str = "events";
/// The JSON Schema of the configuration. It is text, because the order of its fields matters for display.
const SCHEMA: &str = include_str!("spec.json");

/// Returns the registry entry. It has no executable.
pub(crate) fn program() -> Program {
    Program::new(ConnectorKind::Source, included_name(TARGET), "")
}

/// Returns whether `program` is the webhook source, and not a program that the operator has registered under its name.
pub(crate) fn is(program: &Program) -> bool {
    program.is_included() && program.kind == ConnectorKind::Source && type_name(&program.target) == TARGET
}

/// Returns whether a connector uses the webhook source.
pub(super) fn is_webhook(definition: &Definition) -> bool {
    definition.is_included() && definition.kind == ConnectorKind::Source && definition.type_name() == TARGET
}

/// Returns the specification.
pub(crate) fn spec() -> Arc<Description> {
    let spec = Spec {
        schema: serde_json::from_str(SCHEMA).unwrap_or_default(),
        schema_text: SCHEMA.to_owned(),
        destination_sync_modes: Vec::new(),
    };
    Arc::new(Description { spec, extension: Default::default(), is_from_manifest: false })
}

/// Returns the catalog: one stream, whose fields only the sender knows.
///
/// # Errors
/// Not expected, because the catalog is a constant.
pub(crate) fn catalog() -> Result<Catalog, String> {
    let stream = serde_json::json!({
        "name": STREAM,
        "json_schema": {"type": "object"},
        "supported_sync_modes": ["incremental"],
        "source_defined_cursor": true,
    });
    let text = serde_json::json!({"streams": [stream]}).to_string();
    Catalog::parse(text.as_bytes()).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn specification_and_catalog_are_valid() {
        assert_eq!(spec().spec.schema["properties"]["secret"]["airbyte_secret"], true);
        assert_eq!(catalog().unwrap().streams.len(), 1);
    }

    #[test]
    fn registered_program_of_the_same_name_is_not_the_webhook_source() {
        assert!(is(&program()));
        assert!(!is(&Program::new(ConnectorKind::Source, TARGET, "/opt/webhook")));
    }
}
