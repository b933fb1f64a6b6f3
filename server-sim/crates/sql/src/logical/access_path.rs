//! Chooses how a statement finds its rows: by the key, by an index, or by a scan. Decision 0111 has the reasons.

use super::key_ranges::{is_ordered, key_ranges, keys_of, prefixes};
use crate::expressions::Expression;
use crate::expressions::sort_key::SortKey;
use crate::state::index::Index;
use crate::state::key_range::KeyRange;
use crate::values::{Types, Value};
use std::cmp::Reverse;

/// Sorting fewer rows than this is safer than searching for them in the wanted order.
const FEW_ROWS: usize = if cfg!(test) { 32 } else { 4096 };
/// The cost of finding a row through an index, relative to that of scanning it.
const LOOKUP_COST: usize = 4;

/// The position of each column among those that the expressions read, and its types.
pub(crate) type TypedColumns = Vec<(usize, Types)>;

/// The clauses that decide which rows a statement needs.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Search<'a> {
    /// A folded condition.
    pub(crate) filter: Option<&'a Expression>,
    pub(crate) order: &'a [SortKey],
    /// Whether it needs only the first rows in that order.
    pub(crate) has_limit: bool,
}

/// A superset of the needed rows. The statement still evaluates its whole condition.
#[derive(Debug, Clone)]
pub(crate) struct AccessPath {
    /// The position of the index. `None` is the key.
    pub(crate) index: Option<usize>,
    /// Disjoint ranges. A descending read begins with the last.
    pub(crate) ranges: Vec<KeyRange>,
    pub(crate) is_descending: bool,
    /// The number of leading sort keys in whose order the rows come.
    pub(crate) sorted_keys: usize,
    /// Whether the condition excludes any keys.
    pub(crate) is_narrow: bool,
}

impl AccessPath {
    pub(crate) fn scan() -> AccessPath {
        AccessPath {
            index: None,
            ranges: vec![KeyRange::ALL],
            is_descending: false,
            sorted_keys: 0,
            is_narrow: false,
        }
    }
}

/// Finds the leading columns of an index. `find` returns the position of a column and the types that its schema has.
pub(crate) fn typed_columns(
    index: &Index,
    mut find: impl FnMut(&String) -> Option<(usize, Types)>,
) -> TypedColumns {
    let columns = index.typed_columns().map_while(|(name, present)| {
        let (position, known) = find(name)?;
        Some((
            position,
            if known.declared().is_some() && known.or(present) == known { known } else { present },
        ))
    });
    columns.collect()
}

impl Search<'_> {
    /// Returns the path over the key, or over the index at a position.
    pub(crate) fn path(self, index: Option<usize>, columns: &[(usize, Types)]) -> AccessPath {
        let ranges = self.filter.map_or_else(|| vec![KeyRange::ALL], |filter| key_ranges(filter, columns));
        let mut path = AccessPath {
            index,
            is_narrow: ranges != [KeyRange::ALL],
            ranges,
            is_descending: false,
            sorted_keys: 0,
        };
        let Some(&SortKey { is_descending, nulls_first, .. }) = self.order.first() else { return path };
        // Leading columns with a single value do not affect the order.
        let orders = (0..columns.len()).filter_map(|first| {
            let keys = Some(self.sorted_keys(&columns[first..], is_descending)).filter(|keys| *keys > 0)?;
            Some((keys, self.only_value(&columns[..first])?))
        });
        let Some((keys, prefix)) = orders.max() else { return path };
        if keys == self.order.len() || (self.has_limit && index.is_some()) {
            (path.sorted_keys, path.is_descending) = (keys, is_descending);
            if nulls_first != is_descending {
                let nulls = keys_of(&prefix, &Value::Null);
                let others = KeyRange { start: prefix, end: Some(nulls.start.clone()) };
                path.ranges =
                    [nulls, others].map(|part| KeyRange::intersection(&path.ranges, &[part])).concat();
            }
        }
        path
    }

    /// Counts the leading sort keys that are these columns in one direction. Only the first can move its NULLs.
    fn sorted_keys(self, columns: &[(usize, Types)], is_descending: bool) -> usize {
        let keys =
            self.order.iter().zip(columns).enumerate().take_while(|(position, (key, (column, types)))| {
                key.expression == Expression::Column(*column)
                    && key.is_descending == is_descending
                    && (*position == 0 || key.nulls_first == is_descending)
                    && is_ordered(*types)
            });
        keys.count()
    }

    /// The encoded values of some columns, if the condition allows at most one combination.
    fn only_value(self, columns: &[(usize, Types)]) -> Option<Vec<u8>> {
        let (fixed, mut values) = self.filter.map(|filter| prefixes(filter, columns)).unwrap_or_default();
        (fixed == columns.len() && values.len() <= 1).then(|| values.pop().unwrap_or_default())
    }

    /// Whether the condition lists values for a whole key. No index is better then.
    pub(crate) fn fixes(self, key: &[(usize, Types)]) -> bool {
        !key.is_empty() && self.filter.is_some_and(|filter| prefixes(filter, key).0 == key.len())
    }

    /// Whether a path can be better than a scan.
    pub(crate) fn gains_from(self, path: &AccessPath) -> bool {
        path.is_narrow || (self.has_limit && path.sorted_keys > 0)
    }

    /// Returns the best path. `count_keys` counts the rows in ranges of the key, up to a maximum. See [`typed_columns`]
    /// for `find`.
    pub(crate) fn choose(
        self,
        key: &[(usize, Types)],
        count_keys: impl Fn(&[KeyRange], usize) -> usize,
        indexes: &[Index],
        find: impl Fn(&String) -> Option<(usize, Types)>,
    ) -> AccessPath {
        let mut by_key = self.path(None, key);
        // Hardly any key is NULL, and a view is faster to scan than to read by its key.
        let is_not_null =
            |range: &KeyRange| range.start.is_empty() && range.end == Some(keys_of(&[], &Value::Null).start);
        if by_key.sorted_keys == 0 && by_key.ranges.first().is_some_and(is_not_null) {
            by_key = AccessPath::scan();
        }
        if indexes.is_empty() || self.fixes(key) {
            return by_key;
        }
        let complete = indexes.iter().enumerate().filter(|(_, index)| index.is_complete);
        let paths = complete.map(|(position, index)| self.path(Some(position), &typed_columns(index, &find)));
        let mut paths = Vec::from_iter([by_key].into_iter().chain(paths));
        let useful = || paths.iter().enumerate().filter(|(_, path)| self.gains_from(path));
        let cheapest = |max_rows: usize| {
            let costs = useful().filter(|(_, path)| path.is_narrow).map(|(position, path)| {
                let cost = match path.index {
                    Some(index) => LOOKUP_COST * indexes[index].count(&path.ranges, max_rows),
                    None => count_keys(&path.ranges, LOOKUP_COST * max_rows),
                };
                (cost, Reverse(path.sorted_keys), position)
            });
            costs.min().filter(|(cost, ..)| *cost < LOOKUP_COST * max_rows).map(|(.., position)| position)
        };
        let ends_early = || {
            let sorted = useful().filter(|(_, path)| self.has_limit && path.sorted_keys > 0);
            sorted
                .min_by_key(|(_, path)| (!path.is_narrow, Reverse(path.sorted_keys)))
                .map(|(position, _)| position)
        };
        let rows = indexes.iter().map(Index::len).max().unwrap_or(0);
        let best = cheapest(FEW_ROWS).or_else(ends_early).or_else(|| cheapest(rows / LOOKUP_COST));
        paths.swap_remove(best.unwrap_or(0))
    }
}
