//! Opens the result of a `SELECT` on the owner of its view, and waits if that view is failing over.

use super::pages::{Pages, Source};
use crate::routing::remote_result::{self, RemoteResult};
use super::snapshot::Snapshot;
use crate::routing::forwarded_identity::is_forwarded;
use crate::routing::origin::Origin;
use crate::routing::peer::Peer;
use crate::operations::query::queries;
use crate::routing::placement;
use crate::api::response;
use crate::cluster::ownership::Kind;
use crate::error::{Class, Result, ServerError};
use crate::node_state::access::Access;
use crate::query::{Definition, SqlText};
use hstream_query::engine::{Context, Dialect, Query};
use hstream_streams::status::status;
use hstreamdb_proto::api::{ErrorCode, ExecuteViewQueryWithNamespaceRequest};
use hstreamdb_proto::error_body::ErrorBody;
use hstreamdb_proto::extension::{SelectRequest, SelectResponse};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};
use tonic::{Code, Request, Status};

/// Maximum wait for the first page. It is above the wait of a view's owner, and below the 25 s of our client.
const MAX_WAIT: Duration = Duration::from_secs(22);
/// The share of a call's own timeout that a read may wait. The rest is for the response with the reason.
const TIMEOUT_SHARE: f64 = 0.85;
/// Delay before the owner is looked up again.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The call on whose behalf a statement reads.
#[derive(Debug, Clone)]
pub(crate) struct ReadOrigin {
    origin: Arc<Origin>,
    /// Whether another node has forwarded the call. That node also retries it.
    pub(super) is_forwarded: bool,
    /// The deadline for the first page.
    pub(crate) deadline: Instant,
    /// The deadline for the response of a unary call, if its client has set a timeout.
    pub(super) response_deadline: Option<Instant>,
}

impl ReadOrigin {
    pub(crate) fn of<T>(request: &Request<T>) -> ReadOrigin {
        let timeout = response::timeout_of(request.metadata()).map(|timeout| timeout.mul_f64(TIMEOUT_SHARE));
        let deadline = Instant::now() + timeout.map_or(MAX_WAIT, |timeout| timeout.min(MAX_WAIT));
        ReadOrigin {
            origin: Arc::new(Origin::of(request)),
            is_forwarded: is_forwarded(request.metadata()),
            deadline,
            response_deadline: timeout.and_then(|timeout| Instant::now().checked_add(timeout)),
        }
    }

    /// Returns the same call, for a view read that begins now.
    pub(super) fn renewed(self) -> ReadOrigin {
        ReadOrigin { deadline: Instant::now() + MAX_WAIT, ..self }
    }
}

/// A parsed `SELECT` without `EMIT`.
#[derive(Debug)]
pub(crate) struct Selection {
    /// The statement as the caller sent it.
    pub sql: String,
    pub query: Query,
    pub context: Context,
    /// Prefix of the names of the sources.
    pub namespace: String,
}

/// The first page of a result, and the others if there are any.
pub(super) type Opened = (SelectResponse, Option<Pages>);

impl Selection {
    /// Returns the name of the view, or `None` for a `SELECT` without `FROM`.
    fn view(&self) -> Option<String> {
        self.query.sources.first().map(|name| format!("{}{name}", self.namespace))
    }

    /// Takes a snapshot of the result and returns its first page.
    ///
    /// # Errors
    /// The statement's error. [`Class::ServerNotAvailable`] with the reason if the view does not answer in time.
    pub(super) async fn read_view(&self, node: &Access, call: &ReadOrigin) -> Result<Opened, Status> {
        let Some(name) = self.view() else {
            let snapshot = Snapshot::evaluate(node, &self.query, &self.context).map_err(status)?;
            return Pages::open(node, |_| Ok(()), Source::Local(snapshot)).await;
        };
        let queries = queries(node).map_err(status)?;
        let (mut reason, mut readable) = (None, None);
        let attempts = async {
            loop {
                let view = queries.view(&name).await.map_err(status)?;
                node.view_rows(&view.id).await.map_err(status)?;
                readable = Some(view.clone());
                match self.attempt(node, call, &view, &mut reason).await {
                    Err(error) if is_failover(&error) && retries_here(node, call) => {
                        reason = Some(detail(&error))
                    }
                    outcome => return outcome,
                }
                sleep(RETRY_DELAY).await;
            }
        };
        let Ok(outcome) = timeout_at(call.deadline, attempts).await else {
            let trouble = readable.and_then(|view| queries.trouble_of(&view.id));
            let reason = trouble
                .or(reason)
                .unwrap_or_else(|| "it has not caught up with earlier appends yet".to_owned());
            // The owner's own error is already a whole sentence.
            let prefix = format!("view {name} is not ready");
            let text =
                if reason.starts_with(&prefix) { reason } else { format!("{prefix}: {reason}; try again") };
            return Err(status(ServerError::new(Class::ServerNotAvailable, text)));
        };
        outcome
    }

    /// Reads from the current owner. `reason` receives the cause of a long wait.
    async fn attempt(
        &self,
        node: &Access,
        call: &ReadOrigin,
        view: &Arc<Definition>,
        reason: &mut Option<String>,
    ) -> Result<Opened, Status> {
        let owner = placement::owner(node, Kind::Query, &view.id).await.map_err(status)?;
        let checked = view.clone();
        let check = move |node: &Access| checked.check_read(node.caller());
        if owner == node.me() {
            let on_wait =
                || *reason = Some("other large results are using this node's memory for views".to_owned());
            let snapshot = Snapshot::of_view(node, view, &self.query, &self.context, None, on_wait).await;
            return Pages::open(node, check, Source::Local(snapshot.map_err(status)?)).await;
        }
        if call.is_forwarded {
            return Err(status(placement::wrong_node(Kind::View)));
        }
        let queries = queries(node).map_err(status)?;
        let text = SqlText { namespace: &self.namespace, ..SqlText::parsed_as(&self.sql, &self.context) };
        queries.check_forwarding(node.caller(), owner, text).map_err(status)?;
        let owner = Peer::find(node, owner, "serves the view").ok_or_else(|| {
            let text = format!("its node {owner} is down, and no other node has taken it over yet");
            status(ServerError::new(Class::ServerNotAvailable, text))
        })?;
        if self.namespace.is_empty() {
            let (sql, parameters) = (self.sql.clone(), self.context.parameters.clone());
            match RemoteResult::open(
                &owner,
                &call.origin,
                SelectRequest { sql, parameters, ..Default::default() },
            )
            .await
            {
                Ok(remote) => return Pages::open(node, check, Source::Remote(Box::new(remote))).await,
                // The owner runs an earlier release.
                Err(error) if error.code() == Code::Unimplemented && self.context.parameters.is_empty() => {}
                Err(error) => return Err(error),
            }
        }
        let request = ExecuteViewQueryWithNamespaceRequest {
            sql: self.terminated_sql(queries.dialect()),
            namespace: self.namespace.clone(),
        };
        Ok((remote::single_page(&owner, &call.origin, request).await?, None))
    }

    /// Returns the statement with the semicolon that earlier releases require, if the cluster has such a node.
    fn terminated_sql(&self, cluster_dialect: Dialect) -> String {
        match cluster_dialect == Dialect::FIRST && !self.query.text.trim_end().ends_with(';') {
            true => format!("{}\n;", self.query.text),
            false => self.sql.clone(),
        }
    }
}

/// Whether the view may answer once its owner has recovered or changed.
fn is_failover(error: &Status) -> bool {
    let has_moved = |body: ErrorBody| body.code() == Some(ErrorCode::WrongServer);
    error.code() == Code::Unavailable || ErrorBody::parse(error.message()).is_some_and(has_moved)
}

/// Whether this node waits for a failover. If it is stopping or isolated, the client is better served elsewhere.
fn retries_here(node: &Access, call: &ReadOrigin) -> bool {
    !call.is_forwarded && !node.stop.is_cancelled() && !node.is_isolated()
}

fn detail(error: &Status) -> String {
    let body = ErrorBody::parse(error.message());
    body.as_ref().and_then(|body| body.extra.as_str()).unwrap_or(error.message()).to_owned()
}
