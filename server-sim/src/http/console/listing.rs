//! Lists that are filtered, sorted and cut into pages, so that a page shows thousands of things as quickly as ten.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// Rows of one page.
const PAGE_ROWS: usize = 50;

/// What a page asks for. `S` says by what a list is sorted.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, bound = "S: Default + DeserializeOwned")]
pub(super) struct Listing<S> {
    /// A part of the name, in any letter case.
    pub(super) filter: String,
    pub(super) sort: S,
    pub(super) descending: bool,
    /// From 1 on; 0 is the first one, too, and a number beyond the last one is the last one.
    pub(super) page: usize,
}

/// A part of a list.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub(super) struct Page<R> {
    /// How many there are that match the filter.
    pub(super) total: usize,
    pub(super) page: usize,
    pub(super) pages: usize,
    pub(super) rows: Vec<R>,
}

impl<S> Listing<S> {
    /// Tells whether a name matches.
    pub(super) fn matcher(&self) -> impl Fn(&str) -> bool + use<S> {
        let wanted = self.filter.trim().to_lowercase();
        move |name| wanted.is_empty() || name.to_lowercase().contains(&wanted)
    }

    /// Sorts rows as asked for and takes the page out of them. `sort` puts the smallest first and keeps equal ones as they were:
    /// they stay in the order of the rows given, whichever way the list goes.
    pub(super) fn cut<R>(&self, mut rows: Vec<R>, sort: impl FnOnce(&mut [R])) -> Page<R> {
        if self.descending {
            rows.reverse();
            sort(&mut rows);
            rows.reverse();
        } else {
            sort(&mut rows);
        }
        cut(rows, self.page)
    }
}

/// One page of a list.
pub(super) fn cut<R>(rows: Vec<R>, page: usize) -> Page<R> {
    let total = rows.len();
    let pages = total.div_ceil(PAGE_ROWS).max(1);
    let page = page.clamp(1, pages);
    Page { total, page, pages, rows: rows.into_iter().skip((page - 1) * PAGE_ROWS).take(PAGE_ROWS).collect() }
}

impl<R> Page<R> {
    pub(super) fn map<T>(self, row: impl FnMut(R) -> T) -> Page<T> {
        let Page { total, page, pages, rows } = self;
        Page { total, page, pages, rows: rows.into_iter().map(row).collect() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listing(page: usize, descending: bool) -> Listing<()> {
        Listing { page, descending, ..Listing::default() }
    }

    #[test]
    fn pages_begin_with_1_and_end_with_the_last_one() {
        let rows: Vec<usize> = (0..120).collect();
        for (asked, page, first, count) in [(0, 1, 0, 50), (1, 1, 0, 50), (3, 3, 100, 20), (9, 3, 100, 20)] {
            let cut = listing(asked, false).cut(rows.clone(), |rows| rows.sort_unstable());
            assert_eq!((cut.total, cut.pages, cut.page), (120, 3, page));
            assert_eq!((cut.rows[0], cut.rows.len()), (first, count));
        }
        let none = Page { total: 0, page: 1, pages: 1, rows: vec![] };
        assert_eq!(listing(7, false).cut::<u8>(vec![], |_| {}), none);
    }

    #[test]
    fn equal_rows_keep_their_order_whichever_way_the_list_goes() {
        let rows = vec![("a", 1), ("b", 2), ("c", 1), ("d", 2)];
        let order = |descending| {
            let cut = listing(1, descending).cut(rows.clone(), |rows| rows.sort_by_key(|row| row.1));
            cut.rows.iter().map(|row| row.0).collect::<String>()
        };
        assert_eq!((order(false), order(true)), ("acbd".to_owned(), "bdac".to_owned()));
    }

    #[test]
    fn a_filter_is_a_part_of_a_name_in_any_letter_case() {
        let matches = Listing::<()> { filter: " ÜBER ".into(), ..Listing::default() }.matcher();
        assert!(matches("die-Über-sicht") && matches("über") && !matches("uber"));
        assert!(listing(1, false).matcher()("anything"));
    }
}
