//! Guards against formula injection in CSV files.
//!
//! A leading apostrophe marks a cell as text. `hstream read` adds one where needed, and `hstream append` removes it.
//!
//! A spreadsheet that splits at another separator than the comma does not recognise the quotes around most cells. It
//! starts a cell after each of its separators and line breaks, so the text after them is marked too.

use std::borrow::Cow;

/// Characters that start a formula, including their full-width forms.
const FORMULA_PREFIXES: [char; 11] =
    ['=', '+', '-', '@', '\t', '\r', '\0', '\u{ff1d}', '\u{ff0b}', '\u{ff0d}', '\u{ff20}'];

/// The prefix that marks a cell as text.
const TEXT_PREFIX: char = '\'';

/// The characters other than the comma at which a spreadsheet may start a cell.
pub(crate) const OTHER_SEPARATORS: [char; 5] = [';', '\t', '|', '\n', '\r'];

/// Prefixes each part of the text that a spreadsheet would run as a formula.
pub(crate) fn guarded(text: &str) -> Cow<'_, str> {
    let mut starts = formula_starts(text).peekable();
    if starts.peek().is_none() {
        return Cow::Borrowed(text);
    }
    let mut cell = String::with_capacity(text.len() + 1);
    let mut copied = 0;
    for start in starts {
        cell.push_str(text.get(copied..start).unwrap_or_default());
        cell.push(TEXT_PREFIX);
        copied = start;
    }
    Cow::Owned(cell + text.get(copied..).unwrap_or_default())
}

/// The text of a cell without the prefixes that [`guarded`] adds.
pub(crate) fn unguarded(cell: &str) -> Cow<'_, str> {
    if !cell.contains(TEXT_PREFIX) {
        return Cow::Borrowed(cell);
    }
    let mut text = String::with_capacity(cell.len());
    let mut copied = 0;
    for start in formula_starts(cell)
        .filter(|start| cell.get(*start..).is_some_and(|rest| rest.starts_with(TEXT_PREFIX)))
    {
        text.push_str(cell.get(copied..start).unwrap_or_default());
        copied = start + TEXT_PREFIX.len_utf8();
    }
    Cow::Owned(text + cell.get(copied..).unwrap_or_default())
}

/// Whether a first cell is harmless by itself, but starts a formula in a spreadsheet that does not split at commas.
pub(crate) fn starts_formula_with_next_cell(cell: &str) -> bool {
    cell.strip_prefix(FORMULA_PREFIXES) == Some("")
}

/// The offsets of the parts of a text that need a guard.
fn formula_starts(text: &str) -> impl Iterator<Item = usize> {
    let mut next = 0;
    text.split(OTHER_SEPARATORS).filter_map(move |part| {
        let start = next;
        next += part.len() + 1;
        // The rest of the row follows a last part, so one character is enough. A spreadsheet may drop leading quotes.
        let inner = part.trim_start_matches([TEXT_PREFIX, '"']);
        let needs_guard = if start == 0 {
            is_dangerous(text)
        } else {
            inner.starts_with(FORMULA_PREFIXES) && !is_number(inner)
        };
        needs_guard.then_some(start)
    })
}

/// Whether the start of a cell needs a guard. Already guarded text does, so that unguarding restores it. Negative
/// numbers do not.
fn is_dangerous(text: &str) -> bool {
    let inner = text.trim_start_matches(TEXT_PREFIX);
    inner.starts_with(FORMULA_PREFIXES) && inner.chars().nth(1).is_some() && !is_number(inner)
}

fn is_number(text: &str) -> bool {
    serde_json::from_str::<serde_json::Number>(text).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn formulas_are_marked_and_other_text_stays() {
        for text in ["=1+1", "@x", "+49 30 1234", "-1+1", "\tx", "＝1+1", "'=1", "-05"] {
            assert_eq!(guarded(text), format!("'{text}"));
            assert_eq!(unguarded(&guarded(text)), text);
        }
        for text in [
            "",
            "a=1",
            "-2.5",
            "-1e9",
            "-",
            "'",
            "'tis",
            "1-1",
            "a;b",
            "a;-2.5;",
            "a,=1",
            "a\t\tb\r\n",
            "a;'tis",
        ] {
            assert_eq!(guarded(text), text);
            assert_eq!(unguarded(text), text);
        }
    }

    #[test]
    fn formulas_after_other_separators_are_marked() {
        for (text, cell) in [
            ("a;=1+1;", "a;'=1+1;"),
            ("=1|@x\t-y", "'=1|'@x\t'-y"),
            ("a\r\n=1\n", "a\r\n'=1\n"),
            ("a;\"=1", "a;'\"=1"),
            ("a;'=1", "a;''=1"),
            ("a;=", "a;'="),
        ] {
            assert_eq!(guarded(text), cell);
            assert_eq!(unguarded(cell), text);
        }
    }

    proptest! {
        #[test]
        fn formula_guard_round_trips_any_text(text in "['\"=+@\t\n;|, 1a＝-]{0,8}") {
            let cell = guarded(&text);
            prop_assert_eq!(&unguarded(&cell), &text);
            for part in cell.split(OTHER_SEPARATORS).skip(1) {
                prop_assert!(!part.starts_with(FORMULA_PREFIXES) || is_number(part), "{:?}", cell);
            }
        }
    }
}
