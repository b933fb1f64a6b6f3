//! The session of a client that has logged in.

use super::caller::Caller;
use super::settings::{for_statement, outside_search_path};
use super::statement::SessionStatement;
use super::writes;
use crate::auth::Principal;
use crate::node_state::context::NodeContext;
use crate::node_state::postgres_sessions::PostgresSessions;
use futures::future::BoxFuture;
use hstream_pgwire::{Backend, CopyIn, Error, Kind, Login, Memory, Result, Settings, Statement, code};
use hstreamdb_proto::parse::sql;
use hstreamdb_proto::sql_value::pg_type::PgType;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

/// Time that running statements get to send their outcome when the node stops.
pub(super) const SHUTDOWN_GRACE: Duration = Duration::from_secs(2);

pub(super) struct Session(Arc<Caller>);

impl Session {
    pub(super) fn begin(node: Arc<NodeContext>, principal: Principal, login: &Login<'_>) -> Session {
        node.postgres.open.fetch_add(1, Relaxed);
        Session(Arc::new(Caller {
            node,
            principal,
            user: login.user.to_owned(),
            database: login.database.to_owned(),
            process_id: login.process_id,
            uses_tls: login.uses_tls,
            stalled: CancellationToken::new(),
        }))
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.0.node.postgres.open.fetch_sub(1, Relaxed);
    }
}

impl Backend for Session {
    fn prepare<'a>(
        &'a self,
        sql: &'a str,
        given: &'a [Option<PgType>],
        settings: &'a Settings,
    ) -> BoxFuture<'a, Result<Arc<dyn Statement>>> {
        Box::pin(async move {
            let statement = SessionStatement::prepare(self.0.clone(), sql, given, settings).await?;
            Ok(Arc::new(statement) as Arc<dyn Statement>)
        })
    }

    fn copy_in<'a>(
        &'a self,
        relation: &'a str,
        columns: &'a [String],
        settings: &'a Settings,
    ) -> BoxFuture<'a, Result<Box<dyn CopyIn>>> {
        Box::pin(async move {
            let (node, _permit) = self.0.begin(Kind::Write)?;
            if settings.hides_public() && sql::code(relation).count() == 1 {
                return Err(outside_search_path(relation));
            }
            writes::copy_in(&node, relation, columns, for_statement(settings)).await
        })
    }

    fn reserve(&self, bytes: usize) -> BoxFuture<'_, Result<Memory>> {
        Box::pin(async move {
            let node = &self.0.node;
            let reservation = node.calls.request_memory().reserve(bytes);
            match timeout(node.config.limits.complete_within, reservation).await {
                Ok(charge) => Ok(Box::new(charge) as Memory),
                Err(_) => Err(Error::new(
                    code::OUT_OF_MEMORY,
                    "other large requests are using this node's memory; try again later",
                )),
            }
        })
    }

    fn retain(&self, bytes: usize) -> Result<Memory> {
        match self.0.node.postgres.memory.try_reserve(bytes) {
            Some(charge) => Ok(Box::new(charge)),
            None => Err(Error::new(
                code::OUT_OF_MEMORY,
                "the sessions of this node keep too many prepared statements and cursors",
            )
            .with_hint(
                "Release them with DEALLOCATE and CLOSE, or lower the driver's statement cache size.",
            )),
        }
    }

    fn ended(&self) -> BoxFuture<'static, Error> {
        let caller = self.0.clone();
        Box::pin(async move {
            let node = &caller.node;
            // A token that is only replaced lets the running statement finish, as on the other ports.
            let removed = node.for_caller(caller.principal.clone()).revoked(|_| Ok(()));
            let stopped = async {
                node.stop.cancelled().await;
                sleep(SHUTDOWN_GRACE).await;
            };
            let error = tokio::select! {
                _ = removed => caller.revoked(),
                () = stopped => Error::new(code::ADMIN_SHUTDOWN, "the server is stopping; retry on another node or later"),
                () = node.isolated(node.config.cluster.lease / 2) => isolated(),
                () = caller.stalled.cancelled() => {
                    Error::new(code::OUT_OF_MEMORY, "this session left rows unread while other reads needed their memory")
                }
            };
            error.fatal()
        })
    }

    fn note_error(&self, error: &Error) {
        *self.0.node.postgres.errors.lock().entry(error.code).or_default() += 1;
    }

    fn note_kept_writes(&self, statements: u64, application: &str) {
        const CASE: &str = "a PostgreSQL client rolled back or abandoned a transaction, but its writes stay";
        let cases = &self.0.node.postgres.kept_writes;
        cases.note(CASE.to_owned());
        if let Some(times) = cases.log.due() {
            let remedy = PostgresSessions::ROLLBACK_REMEDY;
            tracing::warn!(user = ?self.0.user, ?application, statements, "{CASE}; {remedy}{times}");
        }
    }
}

pub(super) fn isolated() -> Error {
    Error::new(code::CANNOT_CONNECT_NOW, "this node does not reach its store; connect to another node")
}
