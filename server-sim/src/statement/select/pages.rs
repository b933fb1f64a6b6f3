//! The pages of an open result.

use super::redaction::Redaction;
use super::snapshot::Snapshot;
use crate::error::{Class, Result, ServerError};
use crate::node_state::access::Access;
use crate::query::ResultPage;
use crate::query::{Pins, RunningScan};
use crate::routing::remote_result::RemoteResult;
use futures::future::BoxFuture;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// A result is abandoned if its client takes no page for this long, even if no other read needs the memory.
pub(crate) const MAX_STALL: Duration = Duration::from_secs(600);
/// Interval at which a stalled result checks whether another read needs the memory.
const STALL_CHECK_INTERVAL: Duration = Duration::from_millis(500);

pub(super) enum Source {
    Local(Snapshot),
    Remote(Box<RemoteResult>),
    Scan(Box<RunningScan>),
}

/// The pages after the first one. Dropping this cancels a scan, or releases a snapshot on whichever node holds it.
pub(crate) struct Pages {
    node: Access,
    source: Source,
    /// Resolves when the caller loses its right to a source, its snapshots keep too much memory, or this node stops.
    ended: BoxFuture<'static, ServerError>,
    redaction: Option<Redaction>,
}

impl Pages {
    /// Takes the first page, and returns it with the others, if there are any. `check` tests the rights of the caller.
    pub(super) async fn open(
        node: &Access,
        check: impl Fn(&Access) -> Result<()> + Send + Sync + 'static,
        source: Source,
    ) -> Result<(ResultPage, Option<Pages>)> {
        let pins = match &source {
            Source::Local(snapshot) => snapshot.pins(),
            Source::Remote(_) => Pins::default(),
            Source::Scan(scan) => scan.pins.clone(),
        };
        let revoked = node.ends_read(check);
        let ended = Box::pin(async {
            tokio::select! {
                error = revoked => error,
                error = pins.exceeded() => error,
            }
        });
        let mut pages = Pages { node: node.clone(), source, ended, redaction: None };
        let first = pages.next().await?;
        let rest = (!first.end).then_some(pages);
        Ok((first, rest))
    }

    /// Applies a redaction to a result that has just been opened, and to its later pages.
    pub(super) fn redacted(
        opened: Result<(ResultPage, Option<Pages>)>,
        redaction: Option<Redaction>,
    ) -> Result<(ResultPage, Option<Pages>)> {
        let Some(redaction) = redaction else { return opened };
        let (first, rest) = opened.map_err(|error| redaction.error(error))?;
        Ok((redaction.page(Ok(first))?, rest.map(|pages| Pages { redaction: Some(redaction), ..pages })))
    }

    /// Returns the next page. A page of a scan may have no rows. Do not call this after the last page or an error.
    ///
    /// # Errors
    /// A scan has failed, the caller has lost its right, or this node or the view's owner is no longer available.
    pub(crate) async fn next(&mut self) -> Result<ResultPage> {
        let page = async {
            match &mut self.source {
                Source::Local(snapshot) => snapshot.page(&self.node).await,
                Source::Remote(remote) => remote.page().await,
                Source::Scan(scan) => scan.page().await,
            }
        };
        tokio::select! {
            biased;
            error = &mut self.ended => Err(error),
            page = page => match &self.redaction {
                Some(redaction) => redaction.page(page),
                None => page,
            },
        }
    }

    /// Returns the scan, unless this is a view read.
    pub(crate) fn scan(&mut self) -> Option<&mut RunningScan> {
        match &mut self.source {
            Source::Scan(scan) => Some(scan),
            Source::Local(_) | Source::Remote(_) => None,
        }
    }

    /// Awaits the client's readiness for the next page.
    ///
    /// # Errors
    /// The client takes too long, the caller has lost its right, or this node stops.
    pub(crate) async fn wait_for<T>(&mut self, client: impl Future<Output = T>) -> Result<T> {
        let node = &self.node;
        let began = Instant::now();
        let budgets = match self.source {
            Source::Local(_) => vec![&node.snapshots],
            Source::Remote(_) => Vec::new(),
            // A scan may be in the middle of a view's snapshot.
            Source::Scan(_) => vec![&node.snapshots, &node.scans.memory.budget],
        };
        let stalled = async {
            sleep(node.config.limits.stall.min(MAX_STALL)).await;
            // A read that waits for memory takes all that is free.
            while began.elapsed() < MAX_STALL && budgets.iter().all(|budget| budget.has_room(1)) {
                sleep(STALL_CHECK_INTERVAL).await;
            }
        };
        let error = tokio::select! {
            ready = client => return Ok(ready),
            error = &mut self.ended => error,
            () = stalled => stalled_client(began.elapsed()),
        };
        Err(error)
    }
}

pub(crate) fn stalled_client(waited: Duration) -> ServerError {
    let text = format!(
        "the client took no rows for {} s, so the server has released the rest of the result",
        waited.as_secs()
    );
    ServerError::new(Class::ResourceExhausted, text)
}
