//! Server-side filtering, sorting and pagination of the console's lists.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// Rows per page.
const PAGE_ROWS: usize = 50;

/// The query parameters of a list. `S` is the sort key.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, bound = "S: Default + DeserializeOwned")]
pub(super) struct Listing<S> {
    /// A case-insensitive substring of the name.
    pub(super) filter: String,
    pub(super) sort: S,
    pub(super) descending: bool,
    /// Page number from 1, clamped to the existing pages.
    pub(super) page: usize,
}

/// One page of a list.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(super) struct Page<R> {
    /// Number of rows that match the filter.
    pub(super) total: usize,
    pub(super) page: usize,
    pub(super) pages: usize,
    pub(super) rows: Vec<R>,
    /// Whether the caller's token may hide further rows.
    pub(super) is_restricted: bool,
}

impl<S> Listing<S> {
    /// Returns a predicate that tests a name against the filter.
    pub(super) fn matcher(&self) -> impl Fn(&str) -> bool + use<S> {
        let wanted = self.filter.trim().to_lowercase();
        move |name| wanted.is_empty() || name.to_lowercase().contains(&wanted)
    }

    /// Sorts the rows and returns the requested page. `sort` must be stable and ascending. Equal rows keep
    /// their input order in both directions.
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

/// Returns one page of `rows`.
pub(super) fn cut<R>(rows: Vec<R>, page: usize) -> Page<R> {
    let total = rows.len();
    let pages = total.div_ceil(PAGE_ROWS).max(1);
    let page = page.clamp(1, pages);
    Page {
        total,
        page,
        pages,
        rows: rows.into_iter().skip((page - 1) * PAGE_ROWS).take(PAGE_ROWS).collect(),
        is_restricted: false,
    }
}

impl<R> Page<R> {
    pub(super) fn map<T>(self, row: impl FnMut(R) -> T) -> Page<T> {
        let Page { total, page, pages, rows, is_restricted } = self;
        Page { total, page, pages, rows: rows.into_iter().map(row).collect(), is_restricted }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listing(page: usize, descending: bool) -> Listing<()> {
        Listing { page, descending, ..Listing::default() }
    }

    #[test]
    fn page_numbers_are_clamped_to_the_valid_range() {
        let rows: Vec<usize> = (0..120).collect();
        for (asked, page, first, count) in [(0, 1, 0, 50), (1, 1, 0, 50), (3, 3, 100, 20), (9, 3, 100, 20)] {
            let cut = listing(asked, false).cut(rows.clone(), |rows| rows.sort_unstable());
            assert_eq!((cut.total, cut.pages, cut.page), (120, 3, page));
            assert_eq!((cut.rows[0], cut.rows.len()), (first, count));
        }
        let none = Page { total: 0, page: 1, pages: 1, rows: vec![], is_restricted: false };
        assert_eq!(listing(7, false).cut::<u8>(vec![], |_| {}), none);
    }

    #[test]
    fn sorting_is_stable_in_both_directions() {
        let rows = vec![("a", 1), ("b", 2), ("c", 1), ("d", 2)];
        let order = |descending| {
            let cut = listing(1, descending).cut(rows.clone(), |rows| rows.sort_by_key(|row| row.1));
            cut.rows.iter().map(|row| row.0).collect::<String>()
        };
        assert_eq!((order(false), order(true)), ("acbd".to_owned(), "bdac".to_owned()));
    }

    #[test]
    fn filter_matches_substrings_case_insensitively() {
        let matches = Listing::<()> { filter: " ÜBER ".into(), ..Listing::default() }.matcher();
        assert!(matches("die-Über-sicht") && matches("über") && !matches("uber"));
        assert!(listing(1, false).matcher()("anything"));
    }
}
