//! The placeholder for secrets.

/// The text that replaces every secret.
pub const MASK: &str = "**********";
