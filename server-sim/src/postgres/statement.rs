//! A prepared statement of a session.

use super::caller::Caller;
use super::errors::{pg_error, write_error};
use super::failover::Failover;
use super::reply::{self, Listing};
use super::results::Read;
use super::writes;
use crate::node_state::access::Access;
use crate::query;
use crate::routing::call::Call;
use crate::statement::{self, Described, Options, Prepared};
use async_trait::async_trait;
use hstream_pgwire::{
    self as pgwire, Column, Description, Error, Kind, Outcome, Parameters, Result, Settings,
};
use hstream_query::engine::{Command, Statement};
use hstream_query::internal::{
    ParameterSet, ResultColumn, Session, SessionFacts, SessionUse, TypedParameters,
};
use hstreamdb_proto::sql_value::pg_type::PgType;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

pub(super) struct SessionStatement {
    caller: Arc<Caller>,
    /// The text that positions in errors refer to.
    sql: Arc<str>,
    described: Described,
    description: Description,
    listing: Option<Listing>,
}

impl SessionStatement {
    pub(super) async fn prepare(
        caller: Arc<Caller>,
        sql: &str,
        given: &[Option<PgType>],
    ) -> Result<SessionStatement> {
        let (node, sql) = (caller.access()?, Arc::<str>::from(statement::supported_form(sql)));
        let described = Described::new(&node, &sql, given, query::Settings::POSTGRESQL)
            .await
            .map_err(|error| pg_error(&error, &sql))?;
        let listing = Listing::of(&described.command);
        let (kind, tag) = match (&described.command, listing) {
            (_, Some(listing)) => (Kind::Read, listing.tag()),
            (Command::Statement(Statement::Select { emits: true, .. }), _) => (Kind::Changes, "SELECT"),
            (Command::Statement(Statement::Select { .. }), _) => (Kind::Read, "SELECT"),
            (command, _) if writes::changes_rows(command) => {
                (Kind::Insert, reply::change_tag(&described.sql))
            }
            // It stores nothing, so a transaction can still roll back.
            (command, _) if statement::is_skipped_index(&node, command) => (Kind::Read, "CREATE INDEX"),
            _ => (Kind::Write, reply::definition_tag(&sql)),
        };
        let column = |ResultColumn { name, field, pg_type }| Column { name, field, pg_type };
        let columns =
            listing.map_or_else(|| described.columns.iter().cloned().map(column).collect(), Listing::columns);
        let description = Description { kind, tag, parameters: described.parameters.clone(), columns };
        Ok(SessionStatement { caller, sql, described, description, listing })
    }

    async fn bind(&self, node: &Access, parameters: &TypedParameters) -> Result<Prepared> {
        let bound =
            self.described.bind(node, parameters).await.map_err(|error| pg_error(&error, &self.sql))?;
        bound.ok_or_else(Error::result_type_changed)
    }

    /// Collects the catalog and the settings for a statement that reads them.
    async fn session(&self, node: &Access, settings: &Settings) -> Result<Arc<Session>> {
        let facts = SessionFacts {
            user: self.caller.user.clone(),
            database: self.caller.database.clone(),
            process_id: self.caller.process_id,
            settings: settings.iter().map(|(name, value, _)| (name.to_owned(), value.to_owned())).collect(),
        };
        statement::session(node, self.described.session_use, facts)
            .await
            .map_err(|error| pg_error(&error, &self.sql))
    }

    async fn read(&self, parameters: &TypedParameters, settings: &Settings) -> Result<Outcome> {
        let (node, _permit) = self.caller.begin(Kind::Read)?;
        let (mut prepared, mut session) = (self.bind(&node, parameters).await?, None);
        if self.described.session_use != SessionUse::None {
            prepared =
                prepared.with_session(session.insert(Box::pin(self.session(&node, settings)).await?).clone());
        }
        let is_strict = prepared.is_strict();
        let outcome = prepared.run(&Call::default(), Options::default()).await;
        let (budget, stalled) = (node.responses.clone(), self.caller.stalled.clone());
        let read = Read { sql: self.sql.clone(), session, is_strict, budget, stalled, _permit };
        match outcome.map_err(|error| pg_error(&error, &self.sql))? {
            // Previous rows have the described types. For `*`, they can lack a column, which is then NULL.
            statement::Outcome::Rows(rows)
                if !self.described.fits(&rows.0.columns) && !rows.0.has_previous_rows() =>
            {
                Err(Error::result_type_changed())
            }
            statement::Outcome::Rows(mut rows) => {
                rows.0.warnings.extend(statement::missing_keys(&node, &self.described.command));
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
            let prepared = self.bind(&node, parameters).await?.with_online(settings.replaces_online());
            let outcome = prepared.run(&Call::default(), Options::default()).await;
            match outcome.and_then(statement::Outcome::into_reply) {
                Ok(reply) => return Ok(Outcome { page: reply::page(reply), ..Outcome::default() }),
                Err(error) if failover.retries(&node, &error).await => {}
                Err(error) => return Err(write_error(&error, &self.sql)),
            }
        }
    }
}

#[async_trait]
impl pgwire::Statement for SessionStatement {
    fn description(&self) -> &Description {
        &self.description
    }

    async fn run(&self, parameters: Parameters, settings: &Settings) -> Result<Outcome> {
        let typed =
            |values| TypedParameters::one(ParameterSet { types: self.described.types.clone(), values });
        match self.description.kind {
            Kind::Read | Kind::Changes => self.read(&typed(parameters), settings).await,
            Kind::Insert => self.run_many(&[parameters], &[self.known_types()]).await.swap_remove(0),
            Kind::Write => Box::pin(self.change_definition(&typed(parameters), settings)).await,
        }
    }

    fn text(&self) -> Option<&str> {
        Some(&self.described.sql)
    }

    fn known_types(&self) -> &[Option<PgType>] {
        &self.described.types
    }

    async fn run_many(&self, sets: &[Parameters], types: &[&[Option<PgType>]]) -> Vec<Result<Outcome>> {
        let (node, _permit) = match self.caller.begin(Kind::Insert) {
            Ok(admitted) => admitted,
            Err(error) => return vec![Err(error)],
        };
        let outcomes = writes::run_many(&node, &self.described, sets, types).await;
        // The first run is already counted.
        node.postgres.writes.fetch_add(outcomes.len().saturating_sub(1) as u64, Relaxed);
        outcomes
    }
}
