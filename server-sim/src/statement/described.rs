//! A statement of a PostgreSQL session, whose types are fixed before it has values.

use super::audit;
use super::definitions::converts_in_utc;
use super::prepared::Prepared;
use crate::auth::Right;
use crate::error::{Class, Result, ServerError};
use crate::node_state::access::Access;
use crate::operations::query::queries;
use crate::query::{Action, Definition, Parsed, Settings, SqlText, in_place, without_stalling};
use bytes::Bytes;
use hstream_query::engine::{Description, Output, ResultColumn, SessionUse, TypedParameters, Zone};
use hstreamdb_proto::parse::sql::RowChange;
use hstreamdb_proto::sql_error::SqlState;
use hstreamdb_proto::sql_value::pg_type::{Base, PgType};
use parking_lot::Mutex;
use std::sync::Arc;

/// A statement that can be bound to values any number of times.
pub(crate) struct Described {
    pub parameters: Vec<PgType>,
    /// The columns of a `SELECT` or of `RETURNING`.
    pub columns: Vec<ResultColumn>,
    /// The statement with stand-ins for its values and without the contents of its rows. It must not be run.
    pub action: Action,
    /// The text in our spelling.
    pub sql: Arc<str>,
    /// As in [`Description::parameters`].
    pub types: Arc<[Option<PgType>]>,
    /// Unless it is `None`, a run needs [`Prepared::with_session`].
    pub session_use: SessionUse,
    /// The session is no part of a stored definition.
    has_session: bool,
    basis: Mutex<Arc<Basis>>,
}

/// The inputs for which the description is known to hold.
struct Basis {
    settings: Settings,
    parsed: Parsed,
    views: Vec<Option<Arc<Definition>>>,
    /// Whether it reads a single view or changes a table, and was bound with this definition of it.
    has_plan: bool,
    /// Whether the zone of the session can change its result.
    uses_zone: bool,
    /// Whether that is because it converts between instants and dates or times of day.
    takes_dates: bool,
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
    pub(crate) async fn new(
        node: &Access,
        sql: &str,
        given: &[Option<PgType>],
        settings: Settings,
    ) -> Result<Described> {
        let queries = queries(node)?;
        let engine = queries.context().engine();
        let plain = in_place(sql.len(), || engine.plain_spelling(sql));
        let sql = plain.as_deref().unwrap_or(sql);
        let mut types =
            Vec::from_iter(given.iter().map(|given| given.filter(|one| one.base != Base::Unknown)));
        let parameters = TypedParameters::described(&types);
        let zone_uses = parameters.described.clone().unwrap_or_default();
        let text = SqlText { typed_parameters: Some(&parameters), ..SqlText::new(sql, settings) };
        let prepared = Prepared::new(node, text).await;
        if prepared
            .as_ref()
            .is_err_and(|error| matches!(error.class(), Some(Class::InvalidQuerySql | Class::TableNotFound)))
        {
            Described::check_target(node, sql).await?;
        }
        let mut prepared = prepared?;
        // The owner of a view may have changed its columns just now.
        if matches!(&queries.views_of(&prepared.action)[..], [Some(view)] if !queries.runs_here(view))
            && !prepared.waits_for_outcome()
        {
            queries.refresh_names().await;

            prepared = Prepared::of(node, queries.parse_cached(node.caller(), text)?);
        }
        let has_session = prepared.takes_parameters();
        let Prepared { action, mut parsed, .. } = prepared;
        let action = without_rows(action);
        let views = queries.views_of(&action);
        let described = match has_session {
            true => queries.describe_statement(node.caller(), &action, &parsed, &views).await,
            false => Ok(Description::default()),
        };
        let Description { parameters, columns, plan, session_use } =
            described.inspect_err(|error| audit::refused(node, sql, error))?;
        types.splice(..parameters.len().min(types.len()), parameters);
        let context = &mut parsed.context;
        (context.attachment, context.tables) = (plan, Default::default());
        let has_plan = match (&action, &views[..]) {
            (Action::Select { query, emits: false, .. }, [Some(view)]) => {
                // The view can have changed since the statement was parsed.
                queries.schema_of(view)?.as_ref() == context.schemas.get(&view.result.name)
                    && in_place(sql.len(), || engine.is_view_read(query, context))
            }
            (Action::ChangeTable(change), [Some(table)]) => table.sql == change.definition,
            _ => false,
        };
        let sql = parsed.text.clone();
        let uses_zone = !zone_uses.is_empty() && !settings.session.zone.is_utc();
        let takes_dates = uses_zone && zone_uses.takes_dates();
        let basis = Mutex::new(Arc::new(Basis { settings, parsed, views, has_plan, uses_zone, takes_dates }));
        let parameters = types.iter().map(|known| known.unwrap_or(PgType::TEXT)).collect();
        Ok(Described {
            parameters,
            columns,
            action,
            sql,
            types: types.into(),
            session_use,
            has_session,
            basis,
        })
    }

    /// Fails if the target of a change is missing. It is bound like an undeclared stream, so other errors mislead.
    pub(crate) async fn check_target(node: &Access, sql: &str) -> Result<()> {
        let queries = queries(node)?;
        match RowChange::of(sql).filter(|change| queries.view_as_source(&change.target).is_none()) {
            Some(change) => queries.check_stream_exists(node.caller(), Right::Write, &change.target).await,
            None => Ok(()),
        }
    }

    /// Binds the statement to values of its parameter types, with the current settings of its session. Returns `None`
    /// if its columns have changed.
    ///
    /// # Errors
    /// As [`Described::new`].
    pub(crate) async fn bind(
        &self,
        node: &Access,
        values: &TypedParameters,
        settings: Settings,
    ) -> Result<Option<Prepared>> {
        let (queries, mut basis) = (queries(node)?, self.basis.lock().clone());
        if basis.settings != settings {
            if !Box::pin(self.describe_again(node, settings)).await? {
                return Ok(None);
            }
            basis = self.basis.lock().clone();
        }
        let is_current = |action| basis.has_views(&queries.views_of(action));
        if basis.has_plan && basis.settings == settings && is_current(&self.action) {
            let engine = queries.context().engine();
            let mut parsed = basis.parsed.clone();
            parsed.context.typed_parameters = Some(values.clone());
            let action = match &self.action {
                Action::ChangeTable(_) => {
                    let bind = || engine.prepared_change(&parsed.context);
                    without_stalling(&self.sql, &parsed.context, bind)
                }
                read => Some(read.clone()),
            };
            if let Some(action) = action {
                return Ok(Some(Prepared::of(node, (action, parsed))));
            }
        }
        let text = match self.has_session {
            true => SqlText { typed_parameters: Some(values), ..SqlText::new(&self.sql, settings) },
            false => SqlText::new(&self.sql, settings.for_definition()),
        };
        let mut prepared = Box::pin(Prepared::new(node, text)).await?;
        let zone = settings.session.zone;
        let creates_query =
            matches!(prepared.action, Action::CreateQuery(_)) && !prepared.parsed.outline.names_table;
        if settings.refuses_utc_dates && basis.takes_dates && creates_query {
            return Err(utc_refusal(zone));
        }
        let uses_zone = basis.uses_zone || (!zone.is_utc() && converts_in_utc(node, &prepared.action));
        prepared.warning = (uses_zone && !self.has_session).then(|| utc_warning(zone));
        let is_same =
            is_current(&prepared.action) && prepared.parsed.context.schemas == basis.parsed.context.schemas;
        if is_same || (self.columns.is_empty() && !matches!(self.action, Action::ChangeTable(_))) {
            return Ok(Some(prepared));
        }
        match Box::pin(self.describe_again(node, settings)).await {
            // Without a result, a new description would only give a new plan.
            Err(_) if self.columns.is_empty() => Ok(Some(prepared)),
            has_columns => Ok(has_columns?.then_some(prepared)),
        }
    }

    /// Renews the basis. Returns `false` if the columns have changed.
    async fn describe_again(&self, node: &Access, settings: Settings) -> Result<bool> {
        let current = Described::new(node, &self.sql, &self.types, settings).await?;
        if current.columns != self.columns {
            return Ok(false);
        }
        // The plan of the new description may rely on further parameter types.
        if current.types == self.types {
            *self.basis.lock() = current.basis.into_inner();
        }
        Ok(true)
    }

    /// Whether a result with these fields is the described one. The owner of a view may know a newer definition than
    /// this node.
    pub(crate) fn fits(&self, fields: &[String]) -> bool {
        let described = || self.columns.iter().map(|column| column.field.as_ref());
        fields.is_empty() || described().any(|field| field.is_none()) || described().flatten().eq(fields)
    }
}

fn utc_warning(zone: Zone) -> String {
    format!(
        "this definition computes dates and times in UTC, and not in the session's time zone: for local times, \
         convert with AT TIME ZONE '{zone}', and write literals with an offset"
    )
}

fn utc_refusal(zone: Zone) -> ServerError {
    let message = format!(
        "this definition would take dates and times of day in UTC, while the same SELECT in this session takes them \
         in {zone}; nothing was changed"
    );
    let hint = format!(
        "Name the zone, as in (created_at AT TIME ZONE '{zone}')::date, write literals with an offset, and truncate a \
         date as a timestamp, as in date_trunc('month', day::timestamp). To accept UTC, SET hstream.utc_dates = on."
    );
    ServerError::new(Class::InvalidQuerySql, message).with_state(SqlState::Unsupported).with_hint(&hint)
}

/// Frees the bound rows of a change. With all columns of their target, they can be hundreds of times larger than their
/// text.
fn without_rows(mut action: Action) -> Action {
    match &mut action {
        Action::Insert { records, .. } => records.fill(Output { key: String::new(), record: Bytes::new() }),
        Action::ChangeTable(statement) => statement.bound = Arc::new(()),
        _ => {}
    }
    action
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_described_insert_keeps_only_the_number_of_its_rows() {
        let insert = |record: &'static str| Action::Insert {
            stream: "s".to_owned(),
            records: vec![Output { key: String::new(), record: record.into() }; 2],
        };
        assert_eq!(without_rows(insert("row")), insert(""));
    }
}
