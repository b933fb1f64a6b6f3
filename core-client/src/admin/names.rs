//! Client-side validation of resource names.

use crate::error::{Error, ErrorKind, Result};
use hstreamdb_proto::api::ErrorCode;

/// Longest name, in characters.
const MAX_LENGTH: usize = 255;

/// Rejects a name that no server accepts, without sending a request.
///
/// Calls that look up an owner check the name first. Servers permanently store an assignment for every name that is
/// looked up, even if the resource does not exist.
///
/// # Errors
/// `InvalidArgument` with `code`, as the server would return it.
pub(super) fn check(operation: &'static str, code: ErrorCode, name: &str) -> Result<()> {
    let Some(reason) = fault(name) else { return Ok(()) };
    let shown: String = name.chars().take(80).collect();
    Err(Error::new(ErrorKind::InvalidArgument, operation)
        .with_resource(shown)
        .with_code(code as i32)
        .with_message(reason))
}

fn fault(name: &str) -> Option<String> {
    // Stop counting at the limit, because the name may be very long.
    if !(1..=MAX_LENGTH).contains(&name.chars().take(MAX_LENGTH + 1).count()) {
        return Some(format!("a name must have 1 to {MAX_LENGTH} characters"));
    }
    if !name.starts_with(char::is_alphabetic) {
        return Some("a name must begin with a letter".to_owned());
    }
    let illegal = name.chars().find(|c| !(c.is_alphanumeric() || matches!(c, '-' | '_')))?;
    Some(format!("{illegal:?} is not allowed in a name; use letters, digits, '-' and '_'"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn letters_digits_dashes_and_underscores_are_accepted() {
        for name in ["a", "Zähler-1_x", "ключ", "中文", &"n".repeat(255), &"ü".repeat(255)] {
            assert_eq!(fault(name), None, "{name}");
        }
    }

    #[test]
    fn other_names_are_refused_with_the_servers_code() {
        for name in ["", "1a", "_a", "-", "a.b", "a b", "a/b", "a:b", "a\0", &"n".repeat(256)] {
            let error = check("get query", ErrorCode::QueryInvalidObjectIdentifier, name).unwrap_err();
            assert_eq!((error.kind(), error.code()), (ErrorKind::InvalidArgument, Some(404)), "{name}");
            assert!(!error.message().is_empty() && !error.may_have_been_applied());
        }
    }
}
