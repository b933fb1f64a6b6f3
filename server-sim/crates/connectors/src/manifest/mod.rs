//! Airbyte's manifest sources: a YAML file that a generic runner executes (decision 0120).
//!
//! The runner answers `spec` without reading its manifest, so the server reads that file itself.
//!
//! | module | job |
//! | --- | --- |
//! | `file` | reads the specification from a manifest |
//! | `injected` | the configuration fields that carry a manifest or code to the runner |
//! | `stored` | keeps the secret paths of stored connectors up to date |

mod file;
mod injected;
mod stored;

pub(crate) use file::{describe, path, version};
pub(crate) use injected::{INJECTED_MANIFEST, check_config, injected_secrets, without_injected};
pub(crate) use stored::keep_following;
