//! A statement of a PostgreSQL session, whose types are fixed before it has values.

use super::audit;
use super::prepared::Prepared;
use crate::auth::Right;
use crate::error::{Class, Result};
use crate::node_state::access::Access;
use crate::operations::query::queries;
use crate::query::{Definition, SqlText};
use bytes::Bytes;
use hstream_query::engine::{Command, Context, Output, Statement};
use hstream_query::internal::{Description, RequestDefaults, ResultColumn, SessionUse, session};
use hstreamdb_proto::parse::sql::RowChange;
use hstreamdb_proto::sql_value::Value;
use hstreamdb_proto::sql_value::pg_type::{Base, PgType};
use parking_lot::Mutex;
use std::sync::Arc;

/// A statement that can be bound to values any number of times.
pub(crate) struct Described {
    pub parameters: Vec<PgType>,
    /// The columns of a `SELECT` or of `RETURNING`.
    pub columns: Vec<ResultColumn>,
    /// The statement with stand-ins for its values and without the contents of its rows. It must not be run.
    pub command: Command,
    /// The text with the option `STRICT`.
    pub sql: String,
    /// As in [`Description::parameters`].
    pub types: Vec<Option<PgType>>,
    /// Unless it is `None`, a run needs [`Prepared::with_session`].
    pub session_use: SessionUse,
    /// The session is no part of a stored definition.
    has_session: bool,
    basis: Mutex<Arc<Basis>>,
}

/// The inputs for which the description is known to hold.
struct Basis {
    context: Context,
    views: Vec<Option<Arc<Definition>>>,
    /// Whether it reads a single view. Its runs then need no parse.
    is_view_read: bool,
}

impl Basis {
    fn has_views(&self, current: &[Option<Arc<Definition>>]) -> bool {
        let address = |view: &Option<Arc<Definition>>| view.as_ref().map(Arc::as_ptr);
        self.views.iter().map(address).eq(current.iter().map(address))
    }
}

impl Described {
    /// Describes a statement. `given` has the types that the client has named.
    ///
    /// # Errors
    /// As [`Prepared::new`]; [`Class::StreamNotFound`] or [`Class::TableNotFound`] for a missing source or target.
    pub(crate) async fn new(node: &Access, sql: &str, given: &[Option<PgType>]) -> Result<Described> {
        let queries = queries(node)?;
        let plain = queries.context().engine()?.plain_spelling(sql);
        let sql = plain.as_deref().unwrap_or(sql);
        let sql = queries.with_defaults(sql, RequestDefaults { strict: true, wait: false }).into_owned();
        let mut types =
            Vec::from_iter(given.iter().map(|given| given.filter(|one| one.base != Base::Unknown)));
        let parameters = session::parameters(&types, None);
        let prepared = Prepared::new(node, text(&sql, &parameters)).await;
        // A missing target is bound like an undeclared stream, so its error would mislead.
        if prepared
            .as_ref()
            .is_err_and(|error| matches!(error.class(), Some(Class::InvalidQuerySql | Class::TableNotFound)))
            && let Some(RowChange { target, .. }) = RowChange::of(&sql)
            && queries.view_as_source(&target).is_none()
        {
            queries.check_stream_exists(node.caller(), Right::Write, &target).await?;
        }
        let mut prepared = prepared?;
        // The owner of a view may have changed its columns just now.
        if matches!(&queries.views_of(prepared.parts().0)[..], [Some(view)] if !queries.runs_here(view)) {
            queries.refresh_names().await;
            let text = text(&sql, &parameters);
            prepared = Prepared::of(node, text, queries.parse_cached(node.caller(), text)?);
        }
        let has_session = prepared.takes_parameters();
        let (command, mut context) = prepared.into_parts();
        let command = without_rows(command);
        let views = queries.views_of(&command);
        let described = match has_session {
            true => queries.describe_statement(node.caller(), &sql, (&command, &context), &views).await,
            false => Ok(Description::default()),
        };
        let Description { parameters, columns, plan, session_use } =
            described.inspect_err(|error| audit::refused(node, &sql, error))?;
        types.splice(..parameters.len().min(types.len()), parameters);
        (context.attachment, context.tables) = (plan, Default::default());
        let is_view_read = match (&command, &views[..]) {
            (Command::Statement(Statement::Select { query, emits: false, .. }), [Some(view)]) => {
                // The view can have changed since the statement was parsed.
                queries.schema_of(view)?.as_ref() == context.schemas.get(&view.result.name)
                    && queries.context().engine()?.is_view_read(query, &context)
            }
            _ => false,
        };
        let basis = Mutex::new(Arc::new(Basis { context, views, is_view_read }));
        let parameters = types.iter().map(|known| known.unwrap_or(PgType::TEXT)).collect();
        Ok(Described { parameters, columns, command, sql, types, session_use, has_session, basis })
    }

    /// Binds the statement to values of its parameter types. Returns `None` if its columns have changed.
    ///
    /// # Errors
    /// As [`Described::new`].
    pub(crate) async fn bind(&self, node: &Access, values: &[Value<'_>]) -> Result<Option<Prepared>> {
        self.bind_encoded(node, self.encoded(values)).await
    }

    /// Like [`Described::bind`], with [`Context::parameters`], which can be several sets.
    pub(crate) async fn bind_encoded(&self, node: &Access, parameters: String) -> Result<Option<Prepared>> {
        let (queries, basis) = (queries(node)?, self.basis.lock().clone());
        let is_current = |command| basis.has_views(&queries.views_of(command));
        if basis.is_view_read && is_current(&self.command) {
            let parsed = (self.command.clone(), basis.context.clone().with_parameters(parameters));
            return Ok(Some(Prepared::of(node, text(&self.sql, ""), parsed)));
        }
        let prepared = Box::pin(Prepared::new(node, text(&self.sql, &parameters))).await?;
        let (command, context) = prepared.parts();
        if self.columns.is_empty() || (is_current(command) && context.schemas == basis.context.schemas) {
            return Ok(Some(prepared));
        }
        let current = Box::pin(Described::new(node, &self.sql, &self.types)).await?;
        if current.columns != self.columns {
            return Ok(None);
        }
        // The plan of the new description may rely on further parameter types.
        if current.types == self.types {
            *self.basis.lock() = current.basis.into_inner();
        }
        Ok(Some(prepared))
    }

    /// Whether a result with these fields is the described one. The owner of a view may know a newer definition than this node.
    pub(crate) fn fits(&self, fields: &[String]) -> bool {
        let described = || self.columns.iter().map(|column| column.field.as_ref());
        fields.is_empty() || described().any(|field| field.is_none()) || described().flatten().eq(fields)
    }

    fn encoded(&self, values: &[Value<'_>]) -> String {
        if self.has_session { session::parameters(&self.types, Some(values)) } else { String::new() }
    }
}

/// Frees the bound rows of a change. With all columns of their target, they can be hundreds of times larger than their text.
fn without_rows(mut command: Command) -> Command {
    match &mut command {
        Command::InsertRows { records, .. } => {
            records.fill(Output { key: String::new(), record: Bytes::new() })
        }
        Command::ChangeTable(statement) => statement.bound = Arc::new(()),
        _ => {}
    }
    command
}

/// A session has the latest dialect, whatever the default of its node is.
fn text<'a>(sql: &'a str, parameters: &'a str) -> SqlText<'a> {
    SqlText { parameters, ..SqlText::new(sql, None) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_described_insert_keeps_only_the_number_of_its_rows() {
        let insert = |record: &'static str| Command::InsertRows {
            stream: "s".to_owned(),
            records: vec![Output { key: String::new(), record: record.into() }; 2],
        };
        assert_eq!(without_rows(insert("row")), insert(""));
    }
}
