//! Opens the result of a `SELECT` on the owner of its view, and waits if that view is failing over.

use super::pages::{Pages, Source};
use super::redaction::Redaction;
use super::snapshot::Snapshot;
use crate::cluster::ownership::Kind;
use crate::error::{Class, Code, Result, ServerError};
use crate::node_state::access::Access;
use crate::operations::query::queries;
use crate::query::Definition;
use crate::query::Parsed;
use crate::query::{ResultPage, view_not_ready};
use crate::routing::call::Call;
use crate::routing::forwarding::{Destination, Role};
use crate::routing::peer::Peer;
use crate::routing::remote_result::{EncodedRows, RemoteResult};
use crate::routing::{paths, placement};
use hstream_query::engine::Query;
use hstreamdb_proto::api::ExecuteViewQueryWithNamespaceRequest;
use hstreamdb_proto::extension::SelectRequest;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// Maximum wait for the first page. It is above the wait of a view's owner, and below the 25 s of our client.
const MAX_WAIT: Duration = Duration::from_secs(22);
/// Delay before the owner is looked up again.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The call on whose behalf a statement reads.
#[derive(Debug, Clone)]
pub(crate) struct ReadOrigin {
    /// Whether another node has forwarded the call. That node also retries it.
    pub(super) is_forwarded: bool,
    /// The deadline for the first page.
    deadline: Instant,
}

impl ReadOrigin {
    pub(crate) fn new(call: &Call, deadline: Option<Instant>) -> ReadOrigin {
        let latest = Instant::now() + MAX_WAIT;
        ReadOrigin {
            is_forwarded: call.is_forwarded,
            deadline: deadline.map_or(latest, |deadline| deadline.min(latest)),
        }
    }

    /// Awaits a read from the store until the deadline.
    pub(crate) async fn await_store<T>(&self, read: impl Future<Output = Result<T>>) -> Result<T> {
        let late =
            |_| ServerError::new(Class::ServerNotAvailable, "the store did not answer in time; try again");
        timeout_at(self.deadline, read).await.map_err(late)?
    }

    pub(super) fn has_expired(&self) -> bool {
        Instant::now() >= self.deadline
    }

    /// Returns the same call, for a view read that begins now.
    pub(super) fn renewed(self) -> ReadOrigin {
        ReadOrigin { deadline: Instant::now() + MAX_WAIT, ..self }
    }
}

/// A parsed `SELECT` without `EMIT`.
#[derive(Debug)]
pub(crate) struct Selection {
    pub query: Query,
    pub parsed: Parsed,
}

/// The first page of a result, and the others if there are any.
pub(crate) type Opened = (ResultPage, Option<Pages>);

impl Selection {
    /// Returns the name of the view, or `None` for a `SELECT` without `FROM`.
    pub(super) fn view(&self) -> Option<String> {
        self.query.sources.first().map(|name| format!("{}{name}", self.parsed.namespace))
    }

    /// Takes a snapshot of the result and returns its first page.
    ///
    /// # Errors
    /// The statement's error. [`Class::ServerNotAvailable`] with the reason if the view does not answer in time.
    pub(super) async fn read_view(&self, node: &Access, call: &ReadOrigin) -> Result<Opened> {
        let Some(name) = self.view() else {
            let snapshot = Snapshot::evaluate(node, &self.query, &self.parsed.context).await?;
            return Pages::open(node, |_| Ok(()), Source::Local(snapshot)).await;
        };
        let queries = queries(node)?;
        let mut delay = None;
        let mut readable = None;
        let attempts = async {
            loop {
                let view = queries.view(&name).await?;
                node.view_rows(&view.id).await?;
                readable = Some(view.clone());
                match self.attempt(node, call, &view, &mut delay).await {
                    Err(error) if is_failover(&error) && retries_here(node, call) => delay = Some(error),
                    outcome => return outcome,
                }
                sleep(RETRY_DELAY).await;
            }
        };
        let outcome = timeout_at(call.deadline, attempts).await;
        let outcome = outcome.unwrap_or_else(|_| {
            let trouble = readable.as_ref().and_then(|view| queries.trouble_of(&view.id));
            Err(match (trouble, delay) {
                (Some(trouble), _) => view_not_ready(&name, &trouble),
                (None, Some(error)) if error.is_explained() => error,
                (None, Some(error)) => view_not_ready(&name, &error.detail()),
                (None, None) => view_not_ready(&name, "it has not caught up with earlier appends yet"),
            })
        });
        Pages::redacted(outcome, Redaction::of(node, readable.as_deref()))
    }

    /// Reads from the current owner. `delay` receives the cause of a long wait.
    async fn attempt(
        &self,
        node: &Access,
        call: &ReadOrigin,
        view: &Arc<Definition>,
        delay: &mut Option<ServerError>,
    ) -> Result<Opened> {
        let owner = placement::owner(node, Kind::Query, &view.id).await?;
        let checked = view.clone();
        let check = move |node: &Access| checked.check_select(node.caller());
        if owner == node.me() {
            let on_wait = || {
                let text = "other large results are using this node's memory for views";
                *delay = Some(ServerError::new(Class::ServerNotAvailable, text));
            };
            let snapshot =
                Snapshot::of_view(node, view, &self.query, &self.parsed.context, None, on_wait).await;
            return Pages::open(node, check, Source::Local(snapshot?)).await;
        }
        if call.is_forwarded {
            return Err(placement::wrong_node(Kind::View));
        }
        // Only the unary call takes a namespace.
        if !self.parsed.namespace.is_empty() {
            let owner = Destination { node: owner, role: Role::Owner(Kind::View) };
            let request = ExecuteViewQueryWithNamespaceRequest {
                sql: self.parsed.rendered(),
                namespace: self.parsed.namespace.clone(),
            };
            let EncodedRows { rows } = Call::default()
                .forward(node, owner, paths::EXECUTE_VIEW_QUERY_WITH_NAMESPACE, request)
                .await?;
            return Ok((ResultPage { rows, end: true, ..ResultPage::default() }, None));
        }
        let owner = Peer::find(node, owner, "serves the view").ok_or_else(|| {
            let text = format!("its node {owner} is down, and no other node has taken it over yet");
            ServerError::new(Class::ServerNotAvailable, text)
        })?;
        let sql = self.parsed.rendered();
        let parameters = self.parsed.parameters_for(owner.id, &node.ownership)?;
        let remote =
            RemoteResult::open(&owner, SelectRequest { sql, parameters, ..Default::default() }).await?;
        Pages::open(node, check, Source::Remote(Box::new(remote))).await
    }
}

/// Whether the view may answer once its owner has recovered or changed.
fn is_failover(error: &ServerError) -> bool {
    error.code() == Code::Unavailable || error.class() == Some(Class::WrongServer)
}

/// Whether this node waits for a failover. If it is stopping or isolated, the client is better served elsewhere.
fn retries_here(node: &Access, call: &ReadOrigin) -> bool {
    !call.is_forwarded && !node.stop.is_cancelled() && !node.is_isolated()
}
