//! Provides the rows of tables and views to a scan.
//!
//! Those that run on this node are taken at one instant. Any other is read when the scan gets to it, by the keys found
//! until then.

use super::pages::{Pages, Source};
use super::selection::{Opened, ReadOrigin, Selection};
use super::snapshot::Snapshot;
use crate::error::{Class, Result, ServerError};
use crate::node_state::access::Access;
use crate::operations::query::queries;
use crate::query::{
    Action, Definition, HeldViews, ScanView, Settings, SharedSource, SqlText, Tails, ViewPages,
};
use futures::future::try_join_all;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use hstream_query::engine::{Context, ViewFetch, Warning};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

/// Maximum time for which a statement holds views, including its wait for other statements.
const MAX_HOLD: Duration = Duration::from_secs(2);
/// The report of another node can be outdated, so its view counts as at least this large.
const MIN_REPORTED_BYTES: usize = 1 << 20;
const NO_COMMON_SNAPSHOT: &str = "the views of this SELECT were read at different moments, because they were too busy or too large \
                                  to be held together; try again";

/// Prepares the read of a part of a view, with a statement that a client could send.
fn selection(node: &Access, view: &Definition, fetch: ViewFetch, skips_errors: bool) -> Result<Selection> {
    let queries = queries(node)?;
    let name = &view.result.name;
    let ViewFetch { items, filter, parameters } = fetch;
    let option = queries.dialect_option(&Context::latest());
    let sql = format!("SELECT {items} FROM \"{}\"{filter}{option};", name.replace('"', "\"\""));
    let settings = Settings { skips_errors, ..queries.settings() };
    let text = SqlText { parameters: &parameters, ..SqlText::new(&sql, settings) };
    let (Action::Select { query, .. }, parsed) = queries.parse_cached(node.caller(), text)? else {
        return Err(ServerError::new(Class::ViewNotFound, name.as_str()));
    };
    Ok(Selection { query, parsed })
}

/// Opens views by the indexes of their sources. `fetches` describes the parts that the scan can need of all sources.
pub(super) async fn open_all(
    node: &Access,
    call: &ReadOrigin,
    views: BTreeMap<usize, Arc<Definition>>,
    skips_errors: bool,
    fetches: impl FnOnce() -> Vec<ViewFetch>,
) -> Result<BTreeMap<usize, ScanView>> {
    let queries = queries(node)?;
    let deadline = Instant::now() + MAX_HOLD;
    let (sources, local): (Vec<usize>, Vec<Arc<Definition>>) = views
        .clone()
        .into_iter()
        .filter(|(_, view)| queries.runs_here(view) && !queries.is_rebuilding(view))
        .unzip();
    let all = Vec::from_iter(views.values().cloned());
    let shared = Arc::new(queries.shared_sources(&all).await);
    let mut opened = BTreeMap::new();
    let mut held = None;
    if local.iter().all(|view| view.is_table())
        && let Ok(Some(pinned)) = timeout_at(deadline, queries.pin_tables(&local)).await
    {
        opened.extend(sources.iter().copied().zip(pinned.into_iter().map(ScanView::Pinned)));
    } else if local.len() > 1 {
        let fetches = fetches();
        let mut reads = Vec::new();
        for (source, view) in sources.iter().zip(&local) {
            reads.push((
                view,
                selection(node, view, fetches.get(*source).cloned().unwrap_or_default(), skips_errors)?,
            ));
        }
        let deadline = Instant::now() + MAX_HOLD;
        held = timeout_at(deadline, queries.hold_views(&local)).await.ok().transpose()?;
        if let Some(held) = &mut held {
            let taken = timeout_at(deadline, read_held(node, &reads, held.tails())).await;
            let taken = taken.ok().flatten().filter(|_| held.is_intact() && !queries.has_resumed_table(held));
            opened.extend(sources.iter().copied().zip(taken.into_iter().flatten()));
            held.release();
        }
    }
    let held = Arc::new(held);
    for (source, view) in views {
        opened.entry(source).or_insert_with(|| {
            let held = (sources.len() > 1 && sources.contains(&source)).then(|| held.clone());
            let bytes = (queries.report_of(&view.id).held_bytes as usize).max(MIN_REPORTED_BYTES);
            let node = node.clone();
            let call = call.clone();
            let shared = shared.clone();
            let read = move |fetch| {
                // Only the read that begins last gets the sources and the hold.
                let shared = Arc::into_inner(shared).unwrap_or_default();
                let pages = stream::once(read_alone(node, call, view, fetch, shared, skips_errors))
                    .try_flatten()
                    .boxed();
                match held.and_then(Arc::into_inner) {
                    Some(held) => with_warning(pages, held),
                    None => pages,
                }
            };
            ScanView::Fetched { bytes, read: Box::new(read) }
        });
    }
    Ok(opened)
}

/// Reads a view on any node. Its pages warn about those of the `shared` sources that have committed changes by then.
async fn read_alone(
    node: Access,
    call: ReadOrigin,
    view: Arc<Definition>,
    fetch: ViewFetch,
    shared: Vec<SharedSource>,
    skips_errors: bool,
) -> Result<ViewPages> {
    let call = call.renewed();
    let whole = (fetch.items == "*").then(|| fetch.clone());
    let mut opened = selection(&node, &view, fetch, skips_errors)?.read_view(&node, &call).await?;
    // The scan would take a column that previous rows lack for NULL. A read that names it waits for the new rows.
    if let Some(fetch) = whole.filter(|_| opened.0.has_previous_rows()) {
        let names = Vec::from_iter(queries(&node)?.columns_of(&view)?.into_iter().map(|(name, _)| name));
        if names != opened.0.columns {
            let item = |name: &String| match name.as_str() {
                "*" => name.clone(),
                _ => format!("\"{0}\" AS \"{0}\"", name.replace('"', "\"\"")),
            };
            let items = Vec::from_iter(names.iter().map(item)).join(", ");
            drop(opened);
            opened = selection(&node, &view, ViewFetch { items, ..fetch }, skips_errors)?
                .read_view(&node, &call)
                .await?;
        }
    }
    let warnings = queries(&node)?.changed_sources(&shared).await;
    let pages = pages(async { Ok(opened) }).map_ok(move |mut page| {
        page.warnings.extend_from_slice(&warnings);
        page
    });
    Ok(pages.boxed())
}

/// Takes the snapshots of held views. Returns `None` if a view fails: its own read then waits for it, or reports the
/// reason.
async fn read_held(
    node: &Access,
    reads: &[(&Arc<Definition>, Selection)],
    tails: &Tails,
) -> Option<Vec<ScanView>> {
    let lacks_memory = Notify::new();
    let mut all = Vec::new();
    for (view, Selection { query, parsed }) in reads {
        all.push(Snapshot::of_view(node, view, query, &parsed.context, Some(tails), || {
            lacks_memory.notify_one()
        }));
    }
    let snapshots = tokio::select! {
        // The statement could wait for the memory of its own snapshots.
        () = lacks_memory.notified() => return None,
        snapshots = try_join_all(all) => snapshots.ok()?,
    };
    let opened = snapshots.into_iter().zip(reads).map(|(rows, (view, _))| {
        if let Some(pinned) = rows.unread_rows() {
            return ScanView::Pinned(pinned);
        }
        let node = node.clone();
        let view = Arc::clone(view);
        let bytes = rows.held_bytes();
        let check = move |node: &Access| view.check_select(node.caller());
        let pages = pages(async move { Pages::open(&node, check, Source::Local(rows)).await });
        ScanView::Fetched { bytes, read: Box::new(|_| pages) }
    });
    Some(opened.collect())
}

fn pages(open: impl Future<Output = Result<Opened>> + Send + 'static) -> ViewPages {
    let pages = stream::once(open).flat_map(|opened| match opened {
        Ok((first, rest)) => stream::iter([Ok(first)]).chain(stream::try_unfold(rest, next_page)).boxed(),
        Err(error) => stream::iter([Err(error)]).boxed(),
    });
    pages.boxed()
}

/// Adds a warning to the last of several views that are read one by one, unless their streams have got no record
/// meanwhile.
fn with_warning(pages: ViewPages, held: Option<HeldViews>) -> ViewPages {
    let warning = Warning::new("snapshot", NO_COMMON_SNAPSHOT.to_owned());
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
