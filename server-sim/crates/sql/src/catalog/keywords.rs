//! PostgreSQL's keywords.
//!
//! `keywords.txt` has a paragraph for each category: its code and its description, then its words. `*` marks a word
//! that needs `AS` to be a label.

use super::rows::{Rows, text};
use crate::values::Value;
use std::collections::BTreeMap;
use std::sync::LazyLock;

struct Keyword {
    category: &'static str,
    description: &'static str,
    is_bare_label: bool,
}

static KEYWORDS: LazyLock<BTreeMap<&str, Keyword>> = LazyLock::new(|| {
    let categories = include_str!("keywords.txt").split("\n\n").filter_map(|paragraph| {
        let (head, words) = paragraph.split_once('\n')?;
        let (category, description) = head.split_once(' ')?;
        Some(words.split_whitespace().map(move |word| {
            (
                word.trim_end_matches('*'),
                Keyword { category, description, is_bare_label: !word.ends_with('*') },
            )
        }))
    });
    categories.flatten().collect()
});

pub(super) fn needs_quotes(name: &str) -> bool {
    KEYWORDS.get(name).is_some_and(|keyword| keyword.category != "U")
}

/// Adds the rows of `pg_get_keywords()`.
pub(super) fn fill(rows: &mut Rows<'_>) {
    for (word, keyword) in KEYWORDS.iter() {
        rows.add(&|column| match column {
            "word" => text(word),
            "catcode" => text(keyword.category),
            "catdesc" => text(keyword.description),
            "barelabel" => Value::Boolean(keyword.is_bare_label),
            _ => text(if keyword.is_bare_label { "can be bare label" } else { "requires AS" }),
        });
    }
}
