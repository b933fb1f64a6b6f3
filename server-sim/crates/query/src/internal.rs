//! Items for the server's other crates. They are not part of the API, and can change in any release.

pub use crate::default_dialect::WithDefaultDialect;
pub use crate::engine::release::Release;
