//! Guards against formula injection in CSV files.
//!
//! A leading apostrophe marks a cell as text. `hstream read` adds one where needed, and `hstream append` removes it.

use std::borrow::Cow;

/// Characters that start a formula, including their full-width forms.
const FORMULA_PREFIXES: [char; 11] =
    ['=', '+', '-', '@', '\t', '\r', '\0', '\u{ff1d}', '\u{ff0b}', '\u{ff0d}', '\u{ff20}'];

/// The prefix that marks a cell as text.
const TEXT_PREFIX: char = '\'';

/// Prefixes the text if a spreadsheet would run it as a formula.
pub(crate) fn guarded(text: &str) -> Cow<'_, str> {
    if is_dangerous(text) { Cow::Owned(format!("{TEXT_PREFIX}{text}")) } else { Cow::Borrowed(text) }
}

/// The text of a cell that [`guarded`] has marked; `None` for any other cell.
pub(crate) fn unguarded(cell: &str) -> Option<&str> {
    cell.strip_prefix(TEXT_PREFIX).filter(|text| is_dangerous(text))
}

/// Whether the text needs a guard. Already guarded text does, so that unguarding restores it. Negative numbers do not.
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
        for text in ["=1+1", "@x", "+49 30 1234", "-1+1", "\t=1", "＝1+1", "'=1", "-05"] {
            assert_eq!(guarded(text), format!("'{text}"));
            assert_eq!(unguarded(&guarded(text)), Some(text));
        }
        for text in ["", "a=1", "-2.5", "-1e9", "-", "'", "'tis", "1-1"] {
            assert_eq!(guarded(text), text);
            assert_eq!(unguarded(text), None);
        }
    }

    proptest! {
        #[test]
        fn every_text_comes_back(text in "['=+@\t 1a-]{0,5}") {
            let cell = guarded(&text);
            prop_assert_eq!(unguarded(&cell).unwrap_or(&cell), &text);
        }
    }
}
