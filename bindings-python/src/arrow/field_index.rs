//! [`FieldIndex`]: finds the column of a field by its name.

use std::collections::HashMap;

#[derive(Debug, Default)]
pub struct FieldIndex {
    names: Vec<String>,
    positions: HashMap<String, usize>,
    /// For each position plus one, the position that followed it last time. Most records have the same order.
    successors: Vec<usize>,
}

impl FieldIndex {
    /// Adds a name that is not there yet, and returns its position.
    pub fn add(&mut self, name: &str) -> usize {
        let position = self.names.len();
        self.names.push(name.to_owned());
        self.positions.insert(name.to_owned(), position);
        self.successors.resize(position + 2, 0);
        position
    }

    /// Returns the position of a name. `previous` is the position of the field before it in the record.
    #[inline]
    pub fn find(&mut self, name: &str, previous: Option<usize>) -> Option<usize> {
        let guess = self.successors.get_mut(previous.map_or(0, |previous| previous + 1))?;
        if self.names.get(*guess).is_none_or(|guessed| guessed != name) {
            *guess = *self.positions.get(name)?;
        }
        Some(*guess)
    }

    pub fn names(&self) -> &[String] {
        &self.names
    }
}
