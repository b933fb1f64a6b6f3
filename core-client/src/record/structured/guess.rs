//! [`Guess`]: the signs that a record was written as another type than the one that has read it.

use super::decoder::Token;
use super::labels::split_label;

/// The fields in which the codec of a union stores the name of a class.
const NAME_FIELDS: [&str; 2] = ["$type", "type"];

/// A decoded value whose type the record does not confirm.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Guess {
    /// This type has read an object as an untagged enum. Serde does not show whether later variants fit too.
    FirstVariant(&'static str),
    /// This struct has read a record that names another class.
    OtherClass(&'static str),
}

/// Watches one deserialisation.
#[derive(Debug, Default)]
pub(super) struct GuessWatch {
    /// The type of the current field or item.
    pub reading: &'static str,
    /// The first struct: the number of tokens that were left, its name and its fields.
    pub first_struct: Option<(usize, &'static str, &'static [&'static str])>,
    pub has_unknown_field: bool,
    untagged: Option<&'static str>,
}

impl GuessWatch {
    /// Notes a visitor that takes any value. An untagged enum copies the value into serde's buffer `Content`. Tagged
    /// enums and flattened structs also use the buffer, but ask for it as the type of a field.
    #[inline]
    pub(super) fn note_any(&mut self, produced: &str, tokens: &[Token<'_>]) {
        if let [Token::Object(count), fields @ ..] = tokens
            && is_buffer(produced)
            && !is_buffer(self.reading)
            && (*count != 1 || split_label(fields).is_none())
        {
            self.untagged = Some(self.reading);
        }
    }

    /// Returns the guess for a record of `length` tokens. `text_of` looks up one of its string fields.
    #[inline]
    pub(super) fn finish<'a>(
        &self,
        length: usize,
        text_of: impl Fn(&str) -> Option<&'a str>,
    ) -> Option<Guess> {
        if self.has_unknown_field
            && let Some((left, name, fields)) = self.first_struct
            && left == length
            && let Some(class) =
                NAME_FIELDS.into_iter().filter(|field| !fields.contains(field)).find_map(text_of)
            && class.starts_with(char::is_uppercase)
            && class.split('[').next() != Some(name)
        {
            return Some(Guess::OtherClass(name));
        }
        self.untagged.map(Guess::FirstVariant)
    }
}

#[inline]
fn is_buffer(rust_type: &str) -> bool {
    rust_type.starts_with("serde")
        && (rust_type.ends_with("::Content") || rust_type.ends_with("::Content<'_>"))
}
