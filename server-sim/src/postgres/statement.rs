//! A prepared statement of a session.

use super::caller::Caller;
use super::errors::{pg_error, write_error};
use super::failover::Failover;
use super::reply::{self, Listing};
use super::results::Read;
use super::settings::{CatalogSettings, for_statement, outside_search_path};
use super::writes;
use crate::node_state::access::Access;
use crate::operations::query::queries;
use crate::query::{Action, in_place};
use crate::routing::call::Call;
use crate::statement::{self, Described, Options, Prepared};
use futures::future::BoxFuture;
use hstream_pgwire::{
    self as pgwire, Column, Description, Error, Handle, Kind, Outcome, Parameters, Result, Settings,
};
use hstream_query::engine::{ParameterSet, ResultColumn, Session, SessionFacts, SessionUse, TypedParameters};
use hstreamdb_proto::sql_value::pg_type::PgType;
use parking_lot::Mutex;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};

pub(super) struct SessionStatement {
    caller: Arc<Caller>,
    /// The text that positions in errors refer to.
    sql: Arc<str>,
    described: Described,
    description: Description,
    listing: Option<Listing>,
    /// The offset of the first name without a schema. Few sessions need it.
    unqualified_name: OnceLock<Option<usize>>,
    /// For the next run.
    handles: Mutex<Vec<Handle>>,
}

impl SessionStatement {
    pub(super) async fn prepare(
        caller: Arc<Caller>,
        sql: &str,
        given: &[Option<PgType>],
        settings: &Settings,
    ) -> Result<SessionStatement> {
        let node = caller.access()?;
        let sql = Arc::<str>::from(statement::supported_form(&node, sql));
        let described = Described::new(&node, &sql, given, for_statement(settings))
            .await
            .map_err(|error| pg_error(&error, &sql))?;
        let listing = Listing::of(&described.action);
        let (kind, tag) = match (&described.action, listing) {
            (_, Some(listing)) => (Kind::Read, listing.tag()),
            (Action::Select { emits: true, .. }, _) => (Kind::Changes, "SELECT"),
            (Action::Select { .. }, _) => (Kind::Read, "SELECT"),
            (action, _) if writes::changes_rows(action) => (Kind::Insert, reply::change_tag(&described.sql)),
            // It stores nothing, so a transaction can still roll back.
            (action, _) if statement::is_skipped_index(&node, action) => (Kind::Read, "CREATE INDEX"),
            _ => (Kind::Write, reply::definition_tag(&sql)),
        };
        let column = |ResultColumn { name, field, pg_type }| Column { name, field, pg_type };
        let columns =
            listing.map_or_else(|| described.columns.iter().cloned().map(column).collect(), Listing::columns);
        let description = Description { kind, tag, parameters: described.parameters.clone(), columns };
        Ok(SessionStatement {
            caller,
            sql,
            described,
            description,
            listing,
            unqualified_name: OnceLock::new(),
            handles: Mutex::default(),
        })
    }

    /// Refuses a name that the session's path does not resolve.
    fn check_search_path(&self, settings: &Settings) -> Result<()> {
        if !settings.hides_public() {
            return Ok(());
        }
        let node = self.caller.access()?;
        let sql = &*self.described.sql;
        let engine = queries(&node).map_err(|error| pg_error(&error, ""))?.context().engine();
        let offset =
            self.unqualified_name.get_or_init(|| in_place(sql.len(), || engine.unqualified_name(sql)));
        offset.and_then(|offset| sql.get(offset..)).map_or(Ok(()), |rest| Err(outside_search_path(rest)))
    }

    async fn bind(
        &self,
        node: &Access,
        parameters: &TypedParameters,
        settings: &Settings,
    ) -> Result<Prepared> {
        self.check_search_path(settings)?;
        let bound = self
            .described
            .bind(node, parameters, for_statement(settings))
            .await
            .map_err(|error| pg_error(&error, &self.sql))?;
        bound.ok_or_else(Error::result_type_changed)
    }

    /// Collects the catalog and the settings for a statement that reads them.
    async fn session(&self, node: &Access, settings: &Settings) -> Result<Arc<Session>> {
        let handles = std::mem::take(&mut *self.handles.lock());
        let facts = SessionFacts {
            handles,
            user: self.caller.user.clone(),
            database: self.caller.database.clone(),
            process_id: self.caller.process_id,
            uses_tls: self.caller.uses_tls,
            statement: self.sql.clone(),
            settings: Some(Arc::new(CatalogSettings::new(settings))),
        };
        statement::session(node, self.described.session_use, facts)
            .await
            .map_err(|error| pg_error(&error, &self.sql))
    }

    async fn read(&self, parameters: &TypedParameters, settings: &Settings) -> Result<Outcome> {
        let (node, _permit) = self.caller.begin(Kind::Read)?;
        let mut prepared = self.bind(&node, parameters, settings).await?;
        let mut session = None;
        if self.described.session_use != SessionUse::None {
            prepared =
                prepared.with_session(session.insert(Box::pin(self.session(&node, settings)).await?).clone());
        }
        let is_strict = prepared.is_strict();
        let outcome = prepared.run(&Call::default(), Options::default()).await;
        let budget = node.responses.clone();
        let stalled = self.caller.stalled.clone();
        let max_outage = settings.max_source_outage();
        let needs_local_dates = !settings.allows_utc_dates() && !settings.style().zone.is_utc();
        let read = Read {
            sql: self.sql.clone(),
            session,
            is_strict,
            max_outage,
            needs_local_dates,
            budget,
            stalled,
            _permit,
        };
        match outcome.map_err(|error| pg_error(&error, &self.sql))? {
            // Previous rows have the described types. For `*`, they can lack a column, which is then NULL.
            statement::Outcome::Rows(rows)
                if !self.described.fits(&rows.0.columns) && !rows.0.has_previous_rows() =>
            {
                Err(Error::result_type_changed())
            }
            statement::Outcome::Rows(mut rows) => {
                rows.0.warnings.extend(statement::missing_keys(&node, &self.described.action));
                read.rows(*rows).await
            }
            statement::Outcome::Changes(changes) => Ok(read.changes(changes)),
            statement::Outcome::Reply(reply) => match self.listing {
                Some(listing) => Ok(read.single(listing.page(reply)).await),
                None => Ok(Outcome { page: reply::page(reply), ..Outcome::default() }),
            },
        }
    }

    async fn change_definition(&self, parameters: &TypedParameters, settings: &Settings) -> Result<Outcome> {
        let (node, _permit) = self.caller.begin(Kind::Write)?;
        let failover = Failover::begin();
        loop {
            let prepared = self.bind(&node, parameters, settings).await?;
            let outcome = prepared.run(&Call::default(), Options::default()).await;
            match outcome.and_then(statement::Outcome::into_reply) {
                Ok(reply) => return Ok(Outcome { page: reply::page(reply), ..Outcome::default() }),
                Err(error) if failover.retries(&node, &error).await => {}
                Err(error) => return Err(write_error(&error, &self.sql)),
            }
        }
    }
}

impl pgwire::Statement for SessionStatement {
    fn description(&self) -> &Description {
        &self.description
    }

    fn offer_handles(&self, list: &dyn Fn() -> Vec<Handle>) {
        if self.described.session_use == SessionUse::Handles {
            *self.handles.lock() = list();
        }
    }

    fn run<'a>(&'a self, parameters: Parameters, settings: &'a Settings) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            let typed =
                |values| TypedParameters::one(ParameterSet { types: self.described.types.clone(), values });
            match self.description.kind {
                Kind::Read | Kind::Changes => self.read(&typed(parameters), settings).await,
                Kind::Insert => {
                    self.run_many(&[parameters], &[self.known_types()], settings).await.swap_remove(0)
                }
                Kind::Write => Box::pin(self.change_definition(&typed(parameters), settings)).await,
            }
        })
    }

    fn reads_rows(&self) -> bool {
        matches!(&self.described.action, Action::Select { query, .. } if !query.sources.is_empty())
    }

    fn text(&self) -> Option<&str> {
        Some(&self.described.sql)
    }

    fn known_types(&self) -> &[Option<PgType>] {
        &self.described.types
    }

    fn run_many<'a>(
        &'a self,
        sets: &'a [Parameters],
        types: &'a [&'a [Option<PgType>]],
        settings: &'a Settings,
    ) -> BoxFuture<'a, Vec<Result<Outcome>>> {
        Box::pin(async move {
            let (node, _permit) =
                match self.check_search_path(settings).and_then(|()| self.caller.begin(Kind::Insert)) {
                    Ok(admitted) => admitted,
                    Err(error) => return vec![Err(error)],
                };
            let outcomes =
                writes::run_many(&node, &self.described, sets, types, for_statement(settings)).await;
            // The first run is already counted.
            node.postgres.writes.fetch_add(outcomes.len().saturating_sub(1) as u64, Relaxed);
            outcomes
        })
    }
}
