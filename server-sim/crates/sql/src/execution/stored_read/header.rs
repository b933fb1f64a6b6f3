//! The column names of a result.

use crate::state::key_set::KeySet;
use crate::values::struct_codec::entries;

/// The names in order. With `*`, it learns them from the rows.
#[derive(Debug)]
pub(super) struct Header {
    names: Vec<String>,
    /// Set for `*`. It has the same names.
    known: Option<KeySet>,
    /// The position of `*`, until the first row has put its fields there. Later fields go to the end, so that no column
    /// moves.
    star: Option<usize>,
}

impl Header {
    /// `star` is the number of names that precede `*`, if the select list has one.
    pub(super) fn new(names: Vec<String>, star: Option<usize>) -> Header {
        let known = star.map(|_| {
            let mut known = KeySet::default();
            names.iter().for_each(|name| _ = known.insert(name.as_bytes()));
            known
        });
        Header { names, known, star }
    }

    pub(super) fn names(&self) -> &[String] {
        &self.names
    }

    /// Adds the new field names of a Struct.
    pub(super) fn note(&mut self, fields: &[u8]) {
        let Some(known) = &mut self.known else { return };
        let before = self.names.len();
        let new = entries(fields).flatten().filter(|(name, _)| known.insert(name).1);
        self.names.extend(new.map(|(name, _)| String::from_utf8_lossy(name).into_owned()));
        if let Some(star) = self.star.take() {
            self.names[star..].rotate_left(before - star);
        }
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.known.as_ref().map_or(0, |known| 2 * known.held_bytes() + size_of_val(&self.names[..]))
    }
}
