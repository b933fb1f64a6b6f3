//! Reads the rows of views for a scan.
//!
//! The views that run on this node are read at the same batches of their streams. Any other view is read when the scan gets to it.

use super::pages::{Pages, Source};
use super::selection::{Opened, ReadOrigin, Selection};
use super::snapshot::Snapshot;
use crate::error::{Class, Result, ServerError};
use crate::node_state::access::Access;
use crate::operations::query::queries;
use crate::query::{Definition, HeldViews, SqlText, Tails, ViewPages};
use futures::future::try_join_all;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use hstream_query::engine::{Command, Context, Statement};
use hstream_query::internal::ViewFetch;
use hstreamdb_proto::extension::QueryWarning;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

/// Maximum time for which a statement holds views, including its wait for other statements.
const MAX_HOLD: Duration = Duration::from_secs(2);
const NO_COMMON_SNAPSHOT: &str = "the views of this SELECT were read at different moments, because they were too busy or too large \
                                  to be held together; try again";

/// The read of one view.
pub(super) struct ViewRead {
    view: Arc<Definition>,
    selection: Selection,
}

impl ViewRead {
    /// Prepares the read of a part of a view, with a statement that a client could send.
    pub(super) fn new(node: &Access, view: Arc<Definition>, fetch: ViewFetch) -> Result<ViewRead> {
        let (queries, name) = (queries(node)?, &view.result.name);
        let ViewFetch { items, filter, parameters } = fetch;
        let option = queries.dialect_option(&Context::latest());
        let sql = format!("SELECT {items} FROM \"{}\"{filter}{option};", name.replace('"', "\"\""));
        let text = SqlText { parameters: &parameters, ..SqlText::new(&sql, queries.default_dialect()) };
        let (Command::Statement(Statement::Select { query, .. }), context) =
            queries.parse_cached(node.caller(), text)?
        else {
            return Err(ServerError::new(Class::ViewNotFound, name.as_str()));
        };
        Ok(ViewRead { selection: Selection { sql, query, context, namespace: String::new() }, view })
    }

    /// Returns the pages. Without a snapshot, the read begins when the first one is polled.
    fn into_pages(self, node: &Access, call: &ReadOrigin, snapshot: Option<Snapshot>) -> ViewPages {
        let (ViewRead { view, selection }, node, call) = (self, node.clone(), call.clone());
        let opened = stream::once(async move {
            match snapshot {
                Some(rows) => {
                    Pages::open(&node, move |node| view.check_read(node.caller()), Source::Local(rows)).await
                }
                None => selection.read_view(&node, &call.renewed()).await,
            }
        });
        let pages = opened.flat_map(|opened| match opened {
            Ok((first, rest)) => stream::iter([Ok(first)]).chain(stream::try_unfold(rest, next_page)).boxed(),
            Err(error) => stream::iter([Err(error)]).boxed(),
        });
        pages.boxed()
    }
}

/// Returns the pages of each view, and their size if it is known. If several run on this node, it takes their snapshots now.
pub(super) async fn open_all(
    node: &Access,
    call: &ReadOrigin,
    reads: Vec<ViewRead>,
) -> Result<Vec<(Option<usize>, ViewPages)>> {
    let queries = queries(node)?;
    let local: BTreeMap<usize, &ViewRead> =
        reads.iter().enumerate().filter(|(_, read)| queries.runs_here(&read.view)).collect();
    let last = local.keys().last().copied().filter(|_| local.len() > 1);
    let (mut snapshots, mut held) = (BTreeMap::new(), None);
    if last.is_some() {
        let (views, deadline) =
            (Vec::from_iter(local.values().map(|read| read.view.clone())), Instant::now() + MAX_HOLD);
        held = timeout_at(deadline, queries.hold_views(&views)).await.ok().transpose()?;
        if let Some(held) = &mut held {
            let taken =
                timeout_at(deadline, read_held(node, local.values().copied().collect(), held.tails())).await;
            let taken = taken.ok().flatten().filter(|_| held.is_intact());
            snapshots.extend(local.keys().copied().zip(taken.into_iter().flatten()));
            held.release();
        }
    }
    let last_separate = last.filter(|_| snapshots.is_empty());
    let pages = reads.into_iter().enumerate().map(|(index, read)| {
        let bytes = snapshots.get(&index).map(Snapshot::held_bytes);
        let pages = read.into_pages(node, call, snapshots.remove(&index));
        (bytes, if last_separate == Some(index) { with_warning(pages, held.take()) } else { pages })
    });
    Ok(pages.collect())
}

/// Takes the snapshots of held views. Returns `None` if a view fails: its own read then waits for it, or reports the reason.
async fn read_held(node: &Access, reads: Vec<&ViewRead>, tails: &Tails) -> Option<Vec<Snapshot>> {
    let (lacks_memory, mut all) = (Notify::new(), Vec::new());
    for ViewRead { view, selection: Selection { query, context, .. } } in reads {
        all.push(Snapshot::of_view(node, view, query, context, Some(tails), || lacks_memory.notify_one()));
    }
    tokio::select! {
        // The statement could wait for the memory of its own snapshots.
        () = lacks_memory.notified() => None,
        snapshots = try_join_all(all) => snapshots.ok(),
    }
}

/// Adds a warning to the last of several views that are read one by one, unless their streams have got no record meanwhile.
fn with_warning(pages: ViewPages, held: Option<HeldViews>) -> ViewPages {
    let warning =
        QueryWarning { reason: "snapshot".to_owned(), rows: 0, message: NO_COMMON_SNAPSHOT.to_owned() };
    let mut is_common = None;
    let pages = pages.map_ok(move |mut page| {
        if !*is_common.get_or_insert_with(|| held.as_ref().is_some_and(HeldViews::is_intact)) {
            page.warnings.push(warning.clone());
        }
        page
    });
    pages.boxed()
}

async fn next_page(pages: Option<Pages>) -> Result<Option<Opened>> {
    let Some(mut pages) = pages else { return Ok(None) };
    let page = pages.next().await?;
    let rest = (!page.end).then_some(pages);
    Ok(Some((page, rest)))
}
