//! Validates the names of streams, subscriptions, readers, queries, views and connectors.

use std::fmt;

/// Maximum length of a name in characters.
pub const MAX_CHARS: usize = 255;

/// The reason why a name is invalid. It displays as the upstream server's message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BadName {
    /// The name is empty or longer than [`MAX_CHARS`].
    Length,
    /// The name does not begin with a letter.
    FirstCharacter,
    /// The name contains this character, which is not a letter, a digit, `-` or `_`.
    Character(char),
}

impl fmt::Display for BadName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            BadName::Length => write!(f, "The length must be between 1 and {MAX_CHARS} characters."),
            BadName::FirstCharacter => f.write_str("The first character of a name must be a letter"),
            // Escape control characters, which could move the cursor or hide text.
            BadName::Character(illegal) if illegal.is_control() => {
                write!(f, "Illegal character '{}' found", illegal.escape_default())
            }
            BadName::Character(illegal) => write!(f, "Illegal character '{illegal}' found"),
        }
    }
}

impl std::error::Error for BadName {}

/// Checks that a name begins with a letter and has only letters and digits of any script, `-` and `_`.
///
/// # Errors
/// The rule that the name violates.
pub fn check(name: &str) -> Result<(), BadName> {
    check_length(name)?;
    if !name.starts_with(char::is_alphabetic) {
        return Err(BadName::FirstCharacter);
    }
    check_characters(name)
}

/// Checks an id for a lookup. Unlike a name, it need not begin with a letter.
///
/// # Errors
/// As [`check`].
pub fn check_id(id: &str) -> Result<(), BadName> {
    check_length(id)?;
    check_characters(id)
}

fn check_length(name: &str) -> Result<(), BadName> {
    // Stop counting at the limit, because the name may be as long as a whole message.
    match name.chars().take(MAX_CHARS + 1).count() {
        1..=MAX_CHARS => Ok(()),
        _ => Err(BadName::Length),
    }
}

fn check_characters(name: &str) -> Result<(), BadName> {
    match name.chars().find(|c| !(c.is_alphanumeric() || *c == '-' || *c == '_')) {
        Some(illegal) => Err(BadName::Character(illegal)),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn letters_of_any_script_digits_dashes_and_underscores_are_names() {
        for name in ["a", "stream-1", "a_b", "Ünïcode", "流", &"x".repeat(255), &"é".repeat(255)] {
            assert_eq!(check(name), Ok(()), "{name:?}");
        }
        assert_eq!(check_id("123"), Ok(()));
    }

    #[test]
    fn other_texts_are_refused_with_the_published_sentences() {
        let length = "The length must be between 1 and 255 characters.";
        let letter = "The first character of a name must be a letter";
        for (name, sentence) in [
            ("", length),
            (&"x".repeat(256), length),
            ("1a", letter),
            ("-a", letter),
            ("_a", letter),
            (".a", letter),
            (" a", letter),
            ("a.b", "Illegal character '.' found"),
            ("a b/", "Illegal character ' ' found"),
            ("a\u{1b}[31mred", "Illegal character '\\u{1b}' found"),
        ] {
            assert_eq!(check(name).unwrap_err().to_string(), sentence, "{name:?}");
        }
        for id in ["", ".1", "1/2", &"1".repeat(256)] {
            assert!(check_id(id).is_err(), "{id:?}");
        }
    }
}
