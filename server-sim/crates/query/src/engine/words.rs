//! The words of a statement, which are known before it is parsed.

use std::collections::BTreeSet;

/// The parts of a statement's text that can refer to streams, views and their columns.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Words {
    /// Every name and keyword, without quotes.
    pub names: BTreeSet<String>,
    /// Whether the statement reads columns that it does not name, as `SELECT *` does.
    pub reads_all_columns: bool,
    /// Whether the statement is a `SELECT` that ends.
    pub is_read: bool,
}

impl Words {
    /// Whether the statement has this name or keyword, in any case.
    pub fn has(&self, word: &str) -> bool {
        let word = word.to_lowercase();
        self.names.iter().any(|name| name.to_lowercase() == word)
    }
}
