//! The placeholder for secrets.

/// What is shown in place of every secret.
pub const MASK: &str = "**********";
