//! The entry point: parses a statement, and runs it as its caller.

use super::changes::Changes;
use super::outcome::{Outcome, OutcomeKind, Reply};
use super::select::{ReadOrigin, Selection, Streams};
use super::{audit, cascade, definitions, refresh, source_tables, table_change};
use crate::audit::Entry;
use crate::error::{Class, Code, Result, ServerError};
use crate::node_state::access::Access;
use crate::node_state::context::NodeContext;
use crate::operations::query::queries;
use crate::query::{Action, NewStatement, Parsed, QueryTarget, SqlText, in_place};
use crate::routing::call::Call;
use futures::future::BoxFuture;
use hstream_query::engine::{SourceTables, TypedParameters};
use std::sync::Arc;
use tokio::time::{Instant, timeout};

/// The options of one run.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Options {
    /// Shortens the wait of a read for its first rows. It does not apply to changes.
    pub read_deadline: Option<Instant>,
    /// The treatment of streams as sources of a finite `SELECT`.
    pub streams: Streams,
}

/// A statement with its parameters, parsed for one caller. It has had no effect yet.
pub(crate) struct Prepared {
    node: Access,
    pub(super) action: Action,
    pub(super) parsed: Parsed,
    /// It is added to the reply of a checked definition.
    pub(super) warning: Option<String>,
}

impl Prepared {
    /// Parses a statement. Only a finite `SELECT` and a new query may have a namespace.
    ///
    /// # Errors
    /// [`Class::InvalidQuerySql`], [`Class::PermissionDenied`].
    pub(crate) async fn new(node: &Access, text: SqlText<'_>) -> Result<Prepared> {
        // Another node would take these parameters for those of a session.
        if TypedParameters::is_encoded(text.parameters) {
            return Err(ServerError::new(
                Class::InvalidSqlStatement,
                "the parameter name @session is reserved; choose another",
            ));
        }
        let parsed = queries(node)?.parse(node.caller(), text).await;
        Ok(Prepared::of(node, parsed.inspect_err(|error| audit::refused(node, text.text, error))?))
    }

    /// Like [`Prepared::new`], for a call that another node may have made for one of its PostgreSQL sessions.
    pub(crate) async fn of_call(node: &Access, call: &Call, text: SqlText<'_>) -> Result<Prepared> {
        let invalid = || {
            ServerError::new(
                Class::InvalidQuerySql,
                "a parameter of the session is nested too deeply or out of range",
            )
        };
        let decode = || {
            in_place(text.parameters.len(), || TypedParameters::decode(text.parameters)).ok_or_else(invalid)
        };
        let typed =
            (call.is_forwarded && TypedParameters::is_encoded(text.parameters)).then(decode).transpose()?;
        Prepared::new(node, typed.as_ref().map_or(text, |typed| text.in_session(typed))).await
    }

    /// Like [`Prepared::new`], without parameters and with the settings of this node.
    pub(crate) async fn with_defaults(node: &Access, sql: &str) -> Result<Prepared> {
        Prepared::new(node, SqlText::new(sql, queries(node)?.settings())).await
    }

    pub(super) fn of(node: &Access, (action, parsed): (Action, Parsed)) -> Prepared {
        Prepared { node: node.clone(), action, parsed, warning: None }
    }

    /// Gives a statement that was bound earlier the current rights of its caller.
    pub(crate) fn for_caller(self, node: &Access) -> Prepared {
        Prepared { node: node.clone(), ..self }
    }

    pub(crate) fn action(&self) -> &Action {
        &self.action
    }

    /// Whether a failed or missing row is an error.
    pub(crate) fn is_strict(&self) -> bool {
        self.parsed.context.is_strict && !self.parsed.context.skips_errors()
    }

    /// Applies the setting `keeps_totals` to a statement that does not use [`Prepared::run`].
    pub(crate) fn protect_totals(&mut self) -> Result<()> {
        queries(&self.node)?.protect_totals(self.node.caller(), &self.action, &mut self.parsed)
    }

    /// Returns the statement of a query that its caller names itself.
    pub(crate) fn into_new_query(self) -> Result<NewStatement> {
        self.parsed.new_statement(self.action)
    }

    /// Returns the text with its defaults as options.
    pub(crate) fn rendered(&self) -> String {
        self.parsed.rendered()
    }

    /// Returns the name of the query that the statement accepts in place of a new one, unless the two differ.
    pub(crate) fn repeated_query(&self) -> Option<String> {
        let new = self.parsed.new_statement(self.action.clone()).ok()?;
        let (stored, difference) =
            queries(&self.node).ok()?.accepted(self.node.caller(), &new, &self.parsed)?;
        difference.is_none().then(|| stored.id.clone())
    }

    /// Lets a finite `SELECT` read PostgreSQL's catalog. It then runs on this node.
    pub(crate) fn with_session(mut self, session: Arc<hstream_query::engine::Session>) -> Prepared {
        self.parsed.context.session = Some(session);
        self
    }

    /// Returns the kind of the outcome, so that a protocol can refuse the statement or choose its limits.
    pub(crate) fn kind(&self) -> OutcomeKind {
        match self.action {
            Action::Select { emits: true, .. } => OutcomeKind::Changes,
            Action::Select { .. } => OutcomeKind::Rows,
            _ => OutcomeKind::Reply,
        }
    }

    /// Whether the statement may have parameters. Such statements store no definition.
    pub(crate) fn takes_parameters(&self) -> bool {
        matches!(
            self.action,
            Action::Select { .. }
                | Action::Explain(_)
                | Action::Insert { .. }
                | Action::ChangeTable(_)
                | Action::AppendSelected(_)
                | Action::DescribeSelect(_)
        )
    }

    /// Whether the statement is a change that the owner of a table applies before it returns.
    pub(crate) fn waits_for_outcome(&self) -> bool {
        matches!(self.action, Action::ChangeTable(_))
    }

    /// Whether the statement creates a query that writes to a stream.
    pub(crate) fn creates_stream_query(&self) -> bool {
        matches!(
            &self.action,
            Action::CreateQuery(creation) if creation.into != QueryTarget::View
        )
    }

    /// Runs the statement on the node that must run it, and writes the audit log.
    ///
    /// # Errors
    /// The statement's error, with its class on whichever node it ran. [`Class::WrongServer`] if the owner of its
    /// target is silent or changing: nothing was applied then.
    pub(crate) async fn run(self, call: &Call, options: Options) -> Result<Outcome> {
        if !self.parsed.context.parameters.is_empty() && !self.takes_parameters() {
            return Err(ServerError::new(
                Class::InvalidSqlStatement,
                "this kind of statement takes no parameters",
            ));
        }
        if self.parsed.settings.checks_definitions && !self.takes_parameters() && !reads_catalog(&self.action)
        {
            return self.run_checked(call).await.map(Outcome::Reply);
        }
        let has_reply = self.kind() == OutcomeKind::Reply;
        let Prepared { node, action, mut parsed, .. } = self;
        let _running = has_reply.then(|| node.statements.track());
        let change = audit::change(&node, &action, &parsed);
        let has_entry = change.is_some();
        let mut entry = Entry::begin(&node, change);
        let read = ReadOrigin::new(call, options.read_deadline);
        let outcome = match action {
            Action::Select { query, emits: true, options } => {
                Box::pin(Changes::open(&node, &query, &parsed.context, &options))
                    .await
                    .map(Box::new)
                    .map(Outcome::Changes)
            }
            Action::Select { query, .. } => {
                let opened =
                    Selection { query, parsed }.open_with_current_columns(&node, &read, options.streams);
                opened.await.map(Box::new).map(Outcome::Rows)
            }
            Action::DropCascade { kind, name, if_exists, with_subscriptions } => {
                let names_table = parsed.outline.names_table;
                let target = cascade::Target { kind, name: &name, names_table, with_subscriptions };
                Box::pin(cascade::drop_cascade(&node, target, if_exists, run_step))
                    .await
                    .inspect_err(|error| call.note_refused_step(&node, error))
                    .map(Outcome::Reply)
            }
            Action::CreateTables(mut tables, options) => {
                if let SourceTables::One { if_not_exists, .. } = &mut tables {
                    *if_not_exists |= parsed.accepts_existing();
                }
                Box::pin(source_tables::create(&node, tables, options, parsed.options, run_step))
                    .await
                    .inspect_err(|error| call.note_refused_step(&node, error))
                    .map(Outcome::Reply)
            }
            Action::ChangeTable(statement) => {
                Box::pin(table_change::run(&node, call, statement, &parsed, &mut entry))
                    .await
                    .map(Outcome::Reply)
            }
            action => {
                let is_read = reads_catalog(&action);
                let reply = Box::pin(refresh::run_with_readers(&node, call, action, &mut parsed, run_step));
                // The general error for an expired deadline says that a change may have been applied.
                let reply = if is_read { read.await_store(reply).await } else { reply.await };
                if let (Err(error), false) = (&reply, has_entry) {
                    audit::refused(&node, &parsed.text, error);
                }
                reply.map(Outcome::Reply)
            }
        };
        entry.finish(call, &outcome);
        outcome
    }

    /// Runs a definition with its checks. The future is boxed, because it runs the statement again without them.
    fn run_checked(mut self, call: &Call) -> BoxFuture<'_, Result<Reply>> {
        Box::pin(async move {
            let node = self.node.clone();
            let warning = self.warning.take();
            let readers =
                definitions::check(&node, &mut self.action, &mut self.parsed).await.inspect_err(|_| {
                    let entry = Entry::begin(&node, audit::change(&node, &self.action, &self.parsed));
                    entry.finish::<()>(call, &Err(ServerError::plain(Code::FailedPrecondition, "refused")));
                })?;
            self.parsed.settings.checks_definitions = false;
            let late = |_| {
                ServerError::plain(
                    Code::DeadlineExceeded,
                    format!("the statement did not end within {:?}", definitions::TIMEOUT),
                )
            };
            let reply = timeout(definitions::TIMEOUT, self.run(call, Options::default()))
                .await
                .map_err(late)??
                .into_reply()?;
            definitions::refresh(&node, &readers, reply.with_warnings(warning), run_step).await
        })
    }
}

fn reads_catalog(action: &Action) -> bool {
    matches!(action, Action::Show(_) | Action::Describe(..) | Action::ShowCreate(..))
}

/// Starts the background work that runs statements of its own, so that tables and views follow their sources.
pub(crate) fn follow_sources(node: &Arc<NodeContext>) {
    source_tables::follow_sources(node, run_step);
    refresh::finish_interrupted(node, run_step);
}

/// Runs one step of a larger change like a statement of the caller. The future is boxed, because statements call this.
pub(crate) fn run_step(node: &Access, sql: String) -> BoxFuture<'_, Result<Reply>> {
    Box::pin(async move {
        let statement = Prepared::with_defaults(node, &sql).await?;
        statement.run(&Call::default(), Options::default()).await?.into_reply()
    })
}
