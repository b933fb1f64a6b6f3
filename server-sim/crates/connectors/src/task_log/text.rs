//! One log message, and the truncation of long messages.

use crate::secrets::Secrets;
use std::time::SystemTime;
use tracing::Level;

/// Most bytes of one text; the rest is left out.
const MAX_TEXT: usize = 64 << 10;
/// Longest secret that is masked for certain where a text was cut.
const MAX_SECRET: usize = 16 << 10;

#[derive(Debug)]
pub(super) struct Text {
    pub time: SystemTime,
    pub level: Level,
    pub text: String,
    /// Size of what was said, if only its beginning was kept.
    pub whole: Option<usize>,
    pub secrets: Secrets,
}

/// What is kept of a text until it is masked.
pub(super) fn beginning(text: &str) -> &str {
    text.get(..text.floor_char_boundary(MAX_TEXT + MAX_SECRET)).unwrap_or_default()
}

/// What is shown of a beginning: where the text was cut, the first half of a secret may stand, which no mask finds.
pub(super) fn without_end(masked: &str) -> &str {
    masked.get(..masked.floor_char_boundary(masked.len().saturating_sub(MAX_SECRET))).unwrap_or_default()
}
