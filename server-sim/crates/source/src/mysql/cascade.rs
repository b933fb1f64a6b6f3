//! Finds the tables that a logged change may have changed through foreign keys, which most servers do not log.

use super::{
    foreign_key::{Action, ForeignKey},
    name::{TableName, quote, same},
};
use std::collections::HashMap;

/// The subject of [`warning`].
pub const SUBJECT: &str = "cascades";
const MAX_NAMED_KEYS: usize = 3;

/// A change of rows that other rows may reference.
#[derive(Debug, Clone, Copy)]
pub enum Trigger<'a> {
    Deletion,
    /// With the columns that have changed.
    Update(&'a [String]),
}

/// The keys that change rows, with their tables, by their parents. Tables are indexes into the roster.
#[derive(Debug, Default)]
pub struct Cascades(HashMap<usize, Vec<(usize, ForeignKey)>>);

impl Cascades {
    pub fn add(&mut self, parent: usize, child: usize, key: &ForeignKey) {
        let children = self.0.entry(parent).or_default();
        let entry = (child, key.clone());
        if !children.contains(&entry) {
            children.push(entry);
        }
    }

    /// Returns the columns of `parent` whose updates cascade.
    pub fn watched_columns(&self, parent: usize) -> impl Iterator<Item = &String> {
        let keys = self.0.get(&parent).into_iter().flatten().filter(|(_, key)| key.on_update.is_some());
        keys.flat_map(|(_, key)| &key.parent_columns)
    }

    /// Returns the tables that a change of `parent` can reach, each with its key.
    pub fn reached<'a>(&'a self, parent: usize, trigger: Trigger<'a>) -> Vec<(usize, &'a ForeignKey)> {
        let mut found = Vec::new();
        let mut open = Vec::new();
        let mut next = Some((parent, trigger));
        while let Some((parent, trigger)) = next {
            for (child, key) in self.0.get(&parent).into_iter().flatten() {
                let is_referenced =
                    |column: &String| key.parent_columns.iter().any(|own| same(own, column, true));
                let deletes = match trigger {
                    Trigger::Deletion if key.on_delete.is_some() => key.on_delete == Some(Action::Cascade),
                    Trigger::Update(columns)
                        if key.on_update.is_some() && columns.iter().any(is_referenced) =>
                    {
                        false
                    }
                    _ => continue,
                };
                if !found.contains(&(*child, key, deletes)) {
                    found.push((*child, key, deletes));
                    open.push((
                        *child,
                        if deletes { Trigger::Deletion } else { Trigger::Update(&key.columns) },
                    ));
                }
            }
            next = open.pop();
        }
        found.into_iter().map(|(child, key, _)| (child, key)).collect()
    }
}

/// Names the keys that change rows, if there are any.
pub fn warning<'a>(keys: impl Iterator<Item = (&'a TableName, &'a ForeignKey)>) -> Option<String> {
    let mut names = keys
        .filter(|(_, key)| key.changes_rows())
        .map(|(table, key)| format!("{} of {table}", quote(&key.name)));
    let mut list = names.by_ref().take(MAX_NAMED_KEYS).reduce(|list, name| list + ", " + &name)?;
    if let more @ 1.. = names.count() {
        list += &format!(" and {more} more");
    }
    Some(format!(
        "the database does not log the changes that foreign keys make with CASCADE or SET NULL: {list}. A table is \
         stale once such a key may have changed it, until you reset it"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_spread_along_the_keys_that_act_on_them() {
        let mut cascades = Cascades::default();
        for (parent, child, rest) in [
            (0, 1, "(id) ON DELETE CASCADE"),
            (1, 1, "(id) ON DELETE CASCADE"),
            (1, 2, "(id) ON DELETE SET NULL"),
            (2, 3, "(id) ON DELETE CASCADE ON UPDATE CASCADE"),
            (2, 4, "(LINK) ON UPDATE CASCADE"),
        ] {
            let keys = ForeignKey::all(&format!("CONSTRAINT k FOREIGN KEY (link) REFERENCES p {rest}"), "");
            cascades.add(parent, child, &keys[0]);
        }
        let id = ["id".to_owned()];
        let reached =
            |parent, trigger| Vec::from_iter(cascades.reached(parent, trigger).iter().map(|found| found.0));
        assert_eq!(reached(0, Trigger::Deletion), [1, 2, 4]);
        assert_eq!(reached(2, Trigger::Update(&id)), [3]);
        assert!(reached(0, Trigger::Update(&id)).is_empty());
    }
}
