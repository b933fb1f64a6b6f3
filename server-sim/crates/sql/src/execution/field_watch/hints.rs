//! Guesses what a statement meant by a field that no record has.

use crate::syntax::suggest::{as_string, nearest};

/// The pseudo-columns of ksqlDB, and their spellings here.
const PSEUDO_COLUMNS: [(&str, &str); 6] = [
    ("ROWTIME", "@time"),
    ("ROWKEY", "@key"),
    ("ROWOFFSET", "@id"),
    ("ROWPARTITION", "@id"),
    ("WINDOWSTART", "window_start"),
    ("WINDOWEND", "window_end"),
];

/// The names that a missing field may have been meant as.
#[derive(Debug, Default)]
pub(super) struct Candidates<'a> {
    /// The statement.
    pub(super) text: &'a str,
    /// The fields that the records have.
    pub(super) fields: Vec<&'a str>,
    /// The result columns.
    pub(super) aliases: Vec<&'a str>,
    /// The qualifiers of the statement's tables.
    pub(super) qualifiers: Vec<&'a str>,
    /// The qualifier of another source that has the field.
    pub(super) other_source: Option<&'a str>,
}

impl Candidates<'_> {
    /// Returns the end of a warning, which starts with a semicolon. It is empty if nothing is likely.
    pub(super) fn hint(&self, field: &str) -> String {
        let in_other_case = |name: &&&str| **name != field && name.eq_ignore_ascii_case(field);
        if let Some(name) = self.fields.iter().find(in_other_case) {
            return format!("; did you mean {name}?");
        }
        if let Some(alias) = self.aliases.iter().find(in_other_case) {
            return format!("; did you mean the result column {alias}? Names are case-sensitive");
        }
        if let Some((_, own)) = PSEUDO_COLUMNS.iter().find(|(name, _)| name.eq_ignore_ascii_case(field)) {
            return format!("; did you mean {own}?");
        }
        if let Some(object) = self.occurrences(field).find_map(|(before, _)| object_before_arrow(before)) {
            return format!(
                "; for a field of the object {object}, write {object}.{field} or {object}->'{field}'"
            );
        }
        if let Some(other) = self.other_source {
            return format!("; did you mean {other}.{field}?");
        }
        let near = nearest(field, self.fields.iter().copied());
        if !near.is_empty() {
            return near;
        }
        if self.occurrences(field).any(|(_, after)| after.starts_with('.')) {
            return match self.qualifiers.contains(&field) {
                true => format!(
                    "; {field} is a table here, and a whole row is not a value: name one of its columns"
                ),
                false => format!("; it is not a table either: FROM names {}", self.qualifiers.join(", ")),
            };
        }
        if let Some(hint) = as_string(field, self.text) {
            return hint;
        }
        // One letter too many or too few makes a short name dissimilar.
        let is_near =
            |name: &&&str| name.len().abs_diff(field.len()) == 1 && strsim::levenshtein(name, field) == 1;
        self.fields.iter().find(is_near).map(|name| format!("; did you mean {name}?")).unwrap_or_default()
    }

    /// Like [`Candidates::hint`] for a declared column. The fields are those without a column.
    pub(super) fn hint_for_column(&self, column: &str) -> String {
        let near = nearest(column, self.fields.iter().copied());
        near.strip_suffix('?').map(|near| format!("{near}, which is not declared?")).unwrap_or_default()
    }

    /// Returns the text before and after each occurrence of a word.
    fn occurrences<'s>(&'s self, word: &'s str) -> impl Iterator<Item = (&'s str, &'s str)> {
        let around =
            self.text.match_indices(word).map(|(at, word)| (&self.text[..at], &self.text[at + word.len()..]));
        around.filter(|(before, after)| !before.ends_with(is_in_word) && !after.starts_with(is_in_word))
    }
}

fn is_in_word(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

/// Returns `c` if the text ends with `c->` or `c->>`.
fn object_before_arrow(text: &str) -> Option<&str> {
    let text = text.trim_end();
    let text = text.strip_suffix("->>").or_else(|| text.strip_suffix("->"))?.trim_end();
    text.rsplit(|character| !is_in_word(character)).next().filter(|word| !word.is_empty())
}
