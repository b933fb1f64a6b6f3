//! One log message, and the truncation of long messages.

use crate::secrets::Secrets;
use std::time::SystemTime;
use tracing::Level;

/// Longer messages are truncated.
const MAX_TEXT: usize = 64 << 10;
/// Maximum length of a secret that stays hidden when truncation splits it.
const MAX_SECRET: usize = 16 << 10;

#[derive(Debug)]
pub(super) struct Text {
    pub time: SystemTime,
    pub level: Level,
    pub text: String,
    /// The original size, if the message was truncated.
    pub whole: Option<usize>,
    pub secrets: Secrets,
}

/// Returns the prefix of a message that is kept until it is masked.
pub(super) fn beginning(text: &str) -> &str {
    text.get(..text.floor_char_boundary(MAX_TEXT + MAX_SECRET)).unwrap_or_default()
}

/// Removes the end of a masked prefix. It may hold part of a secret, which masking cannot find.
pub(super) fn without_end(masked: &str) -> &str {
    masked.get(..masked.floor_char_boundary(masked.len().saturating_sub(MAX_SECRET))).unwrap_or_default()
}
