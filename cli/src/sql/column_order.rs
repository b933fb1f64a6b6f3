//! The order in which the columns of a result are printed.

use std::collections::HashMap;

/// The positions of the names in a select list.
#[derive(Debug, Default)]
pub(super) struct ColumnOrder(HashMap<String, usize>);

impl ColumnOrder {
    pub fn new(names: Vec<String>) -> Self {
        ColumnOrder(names.into_iter().enumerate().rev().map(|(position, name)| (name, position)).collect())
    }

    /// Adopts the columns that the server has reported, if any. With `*`, a scan finds them one by one.
    pub fn update(&mut self, columns: &[String]) {
        if !columns.is_empty() {
            *self = ColumnOrder::new(columns.to_vec());
        }
    }

    /// Returns the sort key of a column. Columns that the list does not name go at the position of `*`, or last.
    pub fn position(&self, name: &str) -> usize {
        let without_spaces = || self.0.get(&name.split_whitespace().collect::<String>());
        self.0.get(name).or_else(without_spaces).or_else(|| self.0.get("*")).copied().unwrap_or(usize::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unlisted_columns_take_the_position_of_the_star() {
        let order = ColumnOrder::new(["n m", "*", "a+1"].map(str::to_owned).into());
        assert_eq!(["n m", "b", "a + 1"].map(|name| order.position(name)), [0, 1, 2]);
    }
}
