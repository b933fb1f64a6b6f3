//! The entry point: parses a statement, and runs it as its caller.

use super::changes::Changes;
use super::outcome::{Outcome, OutcomeKind, Reply};
use super::refresh::Readers;
use super::select::{ReadOrigin, Selection, Streams};
use super::{audit, cascade, owner, source_tables, table_change};
use crate::audit::Entry;
use crate::error::{Class, Code, Result, ServerError};
use crate::node_state::access::Access;
use crate::node_state::context::NodeContext;
use crate::operations::query::queries;
use crate::query::SqlText;
use crate::routing::call::Call;
use futures::future::BoxFuture;
use hstream_query::engine::{Command, Context, Statement};
use hstream_query::internal::{CatalogCommand, Schema, session};
use std::sync::Arc;
use tokio::time::Instant;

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
    sql: String,
    namespace: String,
    has_parameters: bool,
    command: Command,
    context: Context,
}

impl Prepared {
    /// Parses a statement. Only a finite `SELECT` may have a namespace.
    ///
    /// # Errors
    /// [`Class::InvalidQuerySql`], [`Class::PermissionDenied`]; UNIMPLEMENTED if the node has no SQL engine.
    pub(crate) async fn new(node: &Access, text: SqlText<'_>) -> Result<Prepared> {
        let parsed = queries(node)?.parse_text(node.caller(), text).await;
        Ok(Prepared::of(node, text, parsed.inspect_err(|error| audit::refused(node, text.text, error))?))
    }

    /// Wraps the result of parsing `text`.
    pub(super) fn of(node: &Access, text: SqlText<'_>, (command, context): (Command, Context)) -> Prepared {
        let (sql, namespace) = (text.text.to_owned(), text.namespace.to_owned());
        let has_parameters = !text.parameters.is_empty();
        Prepared { node: node.clone(), sql, namespace, has_parameters, command, context }
    }

    pub(crate) fn parts(&self) -> (&Command, &Context) {
        (&self.command, &self.context)
    }

    pub(crate) fn into_parts(self) -> (Command, Context) {
        (self.command, self.context)
    }

    /// Like [`Prepared::new`], with the default dialect of this node. `parameters` is JSON, or empty.
    pub(crate) async fn with_defaults(node: &Access, sql: &str, parameters: &str) -> Result<Prepared> {
        let text = SqlText::new(sql, queries(node)?.default_dialect());
        Prepared::new(node, SqlText { parameters, ..text }).await
    }

    /// Lets a finite `SELECT` read PostgreSQL's catalog. It then runs on this node.
    pub(crate) fn with_session(mut self, session: Arc<hstream_query::internal::Session>) -> Prepared {
        self.context.session = Some(session);
        self
    }

    /// Lets a finite `SELECT` read a stream with other columns than the declared ones.
    pub(crate) fn with_columns(mut self, stream: &str, schema: Schema) -> Prepared {
        self.context.schemas.insert(stream.to_owned(), Arc::new(schema));
        self.context.attachment = Default::default();
        self
    }

    /// Writes the audit line of a change that its protocol refuses to run.
    pub(crate) fn audit_refusal(&self) {
        let entry = Entry::begin(&self.node, audit::change(&self.node, &self.command, &self.sql));
        entry.finish::<()>(&Call::default(), &Err(ServerError::plain(Code::FailedPrecondition, "refused")));
    }

    /// Returns the kind of the outcome, so that a protocol can refuse the statement or choose its limits.
    pub(crate) fn kind(&self) -> OutcomeKind {
        match self.command {
            Command::Statement(Statement::Select { emits: true, .. }) => OutcomeKind::Changes,
            Command::Statement(Statement::Select { .. }) => OutcomeKind::Rows,
            _ => OutcomeKind::Reply,
        }
    }

    /// Whether the statement may have parameters. Such statements store no definition.
    pub(crate) fn takes_parameters(&self) -> bool {
        matches!(
            self.command,
            Command::Statement(Statement::Select { .. } | Statement::Insert { .. } | Statement::Explain(_))
                | Command::InsertRows { .. }
                | Command::ChangeTable(_)
                | Command::AppendSelected(_)
                | Command::Catalog(CatalogCommand::DescribeSelect(_))
        )
    }

    /// Whether the statement is a change that the owner of a table applies before it returns.
    pub(crate) fn waits_for_outcome(&self) -> bool {
        matches!(self.command, Command::ChangeTable(_))
    }

    /// Whether the statement creates a query that writes to a stream.
    pub(crate) fn creates_stream_query(&self) -> bool {
        matches!(
            self.command,
            Command::Statement(Statement::CreateStreamAs { .. } | Statement::InsertSelect { .. })
        )
    }

    /// Runs the statement on the node that must run it, and writes the audit log.
    ///
    /// # Errors
    /// The statement's error, with its class on whichever node it ran. [`Class::WrongServer`] if the owner of its target is silent
    /// or changing: nothing was applied then.
    pub(crate) async fn run(self, call: &Call, options: Options) -> Result<Outcome> {
        if self.has_parameters && !self.takes_parameters() {
            return Err(ServerError::new(
                Class::InvalidSqlStatement,
                "this kind of statement takes no parameters",
            ));
        }
        // The statement then has stand-ins for its values.
        if self.context.rules().session && !self.context.parameters.contains(session::VALUES) {
            let text = format!("the parameter name {} is reserved; choose another", session::TYPES);
            return Err(ServerError::new(Class::InvalidSqlStatement, text));
        }
        let has_reply = self.kind() == OutcomeKind::Reply;
        let Prepared { node, sql, namespace, command, context, .. } = self;
        let _running = has_reply.then(|| node.statements.track());
        let change = audit::change(&node, &command, &sql);
        let (has_entry, mut entry) = (change.is_some(), Entry::begin(&node, change));
        let read = ReadOrigin::new(call, options.read_deadline);
        let outcome = match command {
            Command::Statement(Statement::Select { query, emits: true, options }) => {
                Box::pin(Changes::open(&node, &query, &context, &options))
                    .await
                    .map(Box::new)
                    .map(Outcome::Changes)
            }
            Command::Statement(Statement::Select { query, .. }) => {
                let selection = Selection { sql, query, context, namespace };
                selection.open(&node, &read, options.streams).await.map(Box::new).map(Outcome::Rows)
            }
            Command::Catalog(CatalogCommand::DropCascade { kind, name, if_exists }) => {
                let reply = cascade::drop_cascade(&node, (kind, &name), if_exists, &sql, run_step);
                Box::pin(reply)
                    .await
                    .inspect_err(|error| call.note_refused_step(&node, error))
                    .map(Outcome::Reply)
            }
            Command::Catalog(CatalogCommand::CreateTables(tables, options)) => {
                Box::pin(source_tables::create(&node, tables, options, &sql, run_step))
                    .await
                    .inspect_err(|error| call.note_refused_step(&node, error))
                    .map(Outcome::Reply)
            }
            Command::ChangeTable(statement) => {
                let text = SqlText::parsed_as(&sql, &context);
                Box::pin(table_change::run(&node, call, statement, text, &mut entry))
                    .await
                    .map(Outcome::Reply)
            }
            command => {
                let is_read = reads_catalog(&command);
                let reply = Box::pin(run_with_readers(&node, call, command, &sql, &context));
                // The general error for an expired deadline says that a change may have been applied.
                let reply = if is_read { read.await_store(reply).await } else { reply.await };
                if let (Err(error), false) = (&reply, has_entry) {
                    audit::refused(&node, &sql, error);
                }
                reply.map(Outcome::Reply)
            }
        };
        entry.finish(call, &outcome);
        outcome
    }
}

/// Runs a statement on its owner. The node that the client has called then applies the option `CASCADE`.
async fn run_with_readers(
    node: &Access,
    call: &Call,
    command: Command,
    sql: &str,
    context: &Context,
) -> Result<Reply> {
    let readers = if call.is_forwarded { None } else { Readers::of(node, &command, sql).await? };
    let reply = owner::run(node, call, command, sql, context).await?;
    match readers {
        Some(readers) => readers.refresh(node, reply, run_step).await,
        None => Ok(reply),
    }
}

fn reads_catalog(command: &Command) -> bool {
    matches!(
        command,
        Command::Statement(Statement::Show(_))
            | Command::Describe(..)
            | Command::Catalog(CatalogCommand::ShowCreate(..))
    )
}

/// Starts the background work for the tables that follow capture sources, which runs statements of its own.
pub(crate) fn follow_sources(node: &Arc<NodeContext>) {
    source_tables::follow_sources(node, run_step);
}

/// Runs one step of a larger change like a statement of the caller. The future is boxed, because statements call this.
pub(crate) fn run_step(node: &Access, sql: String) -> BoxFuture<'_, Result<Reply>> {
    Box::pin(async move {
        let statement = Prepared::with_defaults(node, &sql, "").await?;
        statement.run(&Call::default(), Options::default()).await?.into_reply()
    })
}
