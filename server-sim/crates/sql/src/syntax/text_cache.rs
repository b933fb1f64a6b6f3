//! Remembers the results of pure functions of a text. Programs repeat a few short statements with different parameters.

use std::collections::BTreeMap;
use std::sync::RwLock;

/// A full cache starts again.
const MAX_ENTRIES: usize = 128;

pub(crate) struct TextCache<V> {
    entries: RwLock<BTreeMap<String, V>>,
    max_text_bytes: usize,
}

impl<V: Clone> TextCache<V> {
    /// A cache for texts of any length.
    pub(crate) const fn new() -> Self {
        TextCache { entries: RwLock::new(BTreeMap::new()), max_text_bytes: usize::MAX }
    }

    /// A cache that ignores long texts, which rarely repeat.
    pub(crate) const fn of_short_texts() -> Self {
        TextCache { entries: RwLock::new(BTreeMap::new()), max_text_bytes: 512 }
    }

    /// Returns the known value, or computes it. It remembers a new one only if it `is_kept`.
    pub(crate) fn get(&self, text: &str, compute: impl FnOnce() -> V, is_kept: impl FnOnce(&V) -> bool) -> V {
        if text.len() > self.max_text_bytes {
            return compute();
        } else if let Some(known) = self.entries.read().ok().and_then(|entries| entries.get(text).cloned()) {
            return known;
        }
        let value = compute();
        if is_kept(&value)
            && let Ok(mut entries) = self.entries.try_write()
        {
            if entries.len() == MAX_ENTRIES {
                entries.clear();
            }
            entries.insert(text.to_owned(), value.clone());
        }
        value
    }
}
