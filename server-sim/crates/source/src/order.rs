//! Orders snapshots so that a destination with foreign keys can apply them.

use crate::catalog::StreamName;
use std::collections::HashMap;

/// Puts each table after those that it references, except within a cycle. Unrelated tables keep their order.
///
/// `describe` returns a table's name and the names of its parents.
pub fn parents_first<T>(tables: Vec<T>, describe: impl Fn(&T) -> (StreamName, Vec<StreamName>)) -> Vec<T> {
    let described: Vec<_> = tables.iter().map(describe).collect();
    let places: HashMap<&StreamName, usize> = described.iter().map(|(name, _)| name).zip(0..).collect();
    let mut waiting: Vec<Option<T>> = tables.into_iter().map(Some).collect();
    let mut enter = |place: usize| Some((waiting[place].take()?, described[place].1.iter()));
    let mut ordered = Vec::new();
    let mut path = Vec::new();
    for place in 0..described.len() {
        path.extend(enter(place));
        while let Some((_, parents)) = path.last_mut() {
            match parents.next() {
                Some(parent) => path.extend(places.get(parent).and_then(|&place| enter(place))),
                None => ordered.extend(path.pop().map(|(table, _)| table)),
            }
        }
    }
    ordered
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parents_come_first_despite_cycles_and_unknown_tables() {
        let name = |letter: char| StreamName { namespace: None, name: letter.into() };
        let tables = vec![('a', "cx"), ('b', "b"), ('c', "d"), ('d', "ce"), ('e', "")];
        let ordered =
            parents_first(tables, |(table, parents)| (name(*table), parents.chars().map(name).collect()));
        assert_eq!(String::from_iter(ordered.iter().map(|(table, _)| table)), "edcab");
    }
}
