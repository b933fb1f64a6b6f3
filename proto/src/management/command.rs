//! The refusals of admin commands.

/// Returns whether the text of an INTERNAL error says that the server cannot parse an admin command.
pub fn is_usage_text(text: &str) -> bool {
    text.starts_with("error: ") || text.contains("Usage: ")
}
