//! The tables and views of a scan.

use super::page::ResultPage;
use super::pins::Pins;
use super::tables::PinnedRows;
use crate::error::Result;
use futures::TryStreamExt as _;
use futures::stream::BoxStream;
use hstream_query::engine::{FiniteQuery, ViewFetch, ViewInput, Warning};
use hstream_query::scan::ScanInput;
use std::collections::BTreeMap;

/// The pages of a view read.
pub type ViewPages = BoxStream<'static, Result<ResultPage>>;

/// Begins a read that has at least this part of a view.
type Fetch = Box<dyn FnOnce(ViewFetch) -> ViewPages + Send>;

/// The way in which a scan gets the rows of a table or a view.
pub enum ScanView {
    Pinned(PinnedRows),
    Fetched {
        /// The estimated size.
        bytes: usize,
        read: Fetch,
    },
}

/// The views by the indexes of their sources.
#[derive(Default)]
pub(super) struct ScanViews {
    unread: BTreeMap<usize, Fetch>,
    current: Option<(usize, ViewPages)>,
    warnings: BTreeMap<usize, Vec<Warning>>,
}

impl ScanViews {
    /// Gives the pinned rows to the query, and keeps the other views.
    pub(super) fn new(all: BTreeMap<usize, ScanView>, query: &mut dyn FiniteQuery) -> (ScanViews, Pins) {
        let mut views = ScanViews::default();
        let mut pinned = Vec::new();
        for (source, view) in all {
            query.add_view(match view {
                ScanView::Pinned((rows, warnings)) => {
                    views.warnings.insert(source, warnings);
                    pinned.push(rows.clone());
                    ViewInput { source, bytes: rows.held_bytes(), rows: Some(rows) }
                }
                ScanView::Fetched { bytes, read } => {
                    views.unread.insert(source, read);
                    ViewInput { source, bytes, rows: None }
                }
            });
        }
        (views, Pins::of(&pinned))
    }

    /// Returns the next page, or `None` after the last view. An engine that wants no particular view gets all rows of
    /// each.
    pub(super) async fn next(&mut self, wanted: Option<(usize, ViewFetch)>) -> Result<Option<ScanInput>> {
        let current = self.current.take().or_else(|| {
            let (source, fetch) =
                wanted.or_else(|| Some((*self.unread.keys().next()?, ViewFetch::default())))?;
            Some((source, self.unread.remove(&source)?(fetch)))
        });
        let Some((source, mut pages)) = current else { return Ok(None) };
        let Some(page) = pages.try_next().await? else { return Ok(None) };
        self.warnings.insert(source, page.warnings);
        self.current = (!page.end).then_some((source, pages));
        Ok(Some(ScanInput::of_view(source, page.rows, page.end)))
    }

    pub(super) fn warnings(&self) -> impl Iterator<Item = Warning> {
        self.warnings.values().flatten().cloned()
    }
}
