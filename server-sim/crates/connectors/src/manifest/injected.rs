//! The fields of a configuration that carry a manifest or Python code to the runner.

use super::file::{path, specification};
use crate::registry::Program;
use crate::secrets::SecretPaths;
use crate::settings::Members;
use bytes::Bytes;

const PREFIX: &str = "__injected_";
/// The only field in the runner's own specification.
pub(crate) const INJECTED_MANIFEST: &str = "__injected_declarative_manifest";

/// Refuses injected fields if the operator has chosen the manifest. With components enabled, the runner executes them.
///
/// # Errors
/// A sentence that names the field.
pub(crate) fn check_config(program: &Program, config: &Members) -> Result<(), String> {
    if path(program).is_none() {
        return Ok(());
    }
    let injected = config.iter().find(|(name, value)| name.starts_with(PREFIX) && !value.is_null());
    let Some((name, _)) = injected else { return Ok(()) };
    let name: String = name.chars().take(80).collect();
    Err(format!(
        "the configuration must not have the field {name:?}, because the operator has registered the manifest of {:?}; \
         omit the field, or set it to null in a connector that has it",
        program.target
    ))
}

/// Removes the injected fields from a configuration update. When the runner refreshes a token, it returns the whole
/// manifest with it.
pub(crate) fn without_injected(program: &Program, update: Bytes) -> Bytes {
    if path(program).is_none() {
        return update;
    }
    let Ok(mut config) = serde_json::from_slice::<Members>(&update) else { return update };
    config.retain(|name, _| !name.starts_with(PREFIX));
    serde_json::to_vec(&config).map_or(update, Bytes::from)
}

/// Returns the secret paths of a configuration that only the runner's own specification describes. Unless it includes
/// its manifest, any field may be secret.
pub(crate) fn injected_secrets(config: &Members) -> SecretPaths {
    let schema = config.get(INJECTED_MANIFEST).and_then(|manifest| specification(manifest).ok());
    match schema {
        Some(schema) => SecretPaths::default().with_manifest(&schema),
        None => SecretPaths::all_fields(),
    }
}
