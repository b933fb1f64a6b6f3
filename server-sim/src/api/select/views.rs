//! Reads the rows of views for a scan.
//!
//! The views that run on this node are read at the same batches of their streams. Any other view is read when the scan gets to it.

use super::pages::{Pages, Source};
use super::selection::{Opened, ReadOrigin, Selection};
use super::snapshot::Snapshot;
use crate::api::query::queries;
use crate::error::{Class, Result, ServerError};
use crate::node::access::Access;
use crate::query::{Definition, SqlText, ViewPages};
use futures::future::try_join_all;
use futures::{StreamExt as _, stream};
use hstream_query::engine::{Command, Statement};
use hstream_query::internal::ViewFetch;
use hstreamdb_proto::extension::QueryWarning;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};
use tonic::Status;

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
        // A node of an earlier release may give a condition another meaning, and cannot choose a dialect.
        let is_current = queries.has_only_current_nodes();
        let ViewFetch { items, filter, parameters } = if is_current { fetch } else { ViewFetch::default() };
        let option =
            if is_current && queries.default_dialect().is_some() { " WITH (DIALECT = 2)" } else { "" };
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
    pub(super) fn into_pages(
        self,
        node: &Access,
        call: &ReadOrigin,
        snapshot: Option<Snapshot>,
    ) -> ViewPages {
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

/// Takes the snapshots of the views that run on this node, if there are several. Returns them in the order of `reads`, and a
/// warning if they may have processed different records.
pub(super) async fn read_together(
    node: &Access,
    reads: &[ViewRead],
) -> Result<(Vec<Option<Snapshot>>, Option<QueryWarning>)> {
    let queries = queries(node)?;
    let is_local: Vec<bool> = reads.iter().map(|read| queries.runs_here(&read.view)).collect();
    let local: Vec<&ViewRead> =
        reads.iter().zip(&is_local).filter(|(_, is_local)| **is_local).map(|(read, _)| read).collect();
    if local.len() < 2 {
        return Ok((Vec::new(), None));
    }
    let warning =
        QueryWarning { reason: "snapshot".to_owned(), rows: 0, message: NO_COMMON_SNAPSHOT.to_owned() };
    let (views, deadline) =
        (Vec::from_iter(local.iter().map(|read| read.view.clone())), Instant::now() + MAX_HOLD);
    let Ok(held) = timeout_at(deadline, queries.hold_views(&views)).await else {
        return Ok((Vec::new(), Some(warning)));
    };
    let (mut held, lacks_memory) = (held?, Notify::new());
    let tails = held.tails.clone();
    let snapshots = {
        let mut all = Vec::new();
        for ViewRead { view, selection: Selection { query, context, .. } } in local {
            all.push(Snapshot::of_view(node, view, query, context, Some(&tails), || {
                lacks_memory.notify_one()
            }));
        }
        let mut all = pin!(try_join_all(all));
        let read = async {
            if let Ok(snapshots) = timeout_at(deadline, &mut all).await {
                return snapshots;
            }
            held.release();
            all.await
        };
        tokio::select! {
            // The statement could wait for the memory of its own snapshots.
            () = lacks_memory.notified() => None,
            // A view that has failed or moved is left to its own read, which waits for it or reports the reason.
            snapshots = read => snapshots.ok(),
        }
    };
    let Some(mut snapshots) = snapshots.map(Vec::into_iter) else { return Ok((Vec::new(), Some(warning))) };
    let by_read = is_local.into_iter().map(|is_local| is_local.then(|| snapshots.next()).flatten());
    Ok((by_read.collect(), (!held.is_intact()).then_some(warning)))
}

async fn next_page(pages: Option<Pages>) -> Result<Option<Opened>, Status> {
    let Some(mut pages) = pages else { return Ok(None) };
    let page = pages.next().await?;
    let rest = (!page.end).then_some(pages);
    Ok(Some((page, rest)))
}
