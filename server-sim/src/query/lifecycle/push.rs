//! Push queries: hidden, journalled queries whose rows go to the one client that holds their resume token.
//!
//! A push query runs like any other query, on its owner, and writes its rows into a hidden stream with one shard. Any
//! node serves the client from that stream and trims what the client has received. The owner deletes the query when the
//! client has closed it or when no node has served it for four minutes; see `supervision`.

use crate::auth::Principal;
use crate::error::{Class, Code, Result, ServerError};
use crate::query::definitions::catalog::closed_key;
use crate::query::definitions::definition::{Definition, PUSH_QUERIES};
use crate::query::definitions::statement::NewQuery;
use crate::query::definitions::statement::NewStatement;
use crate::query::reads::warnings::about_query;
use crate::query::running::context::QueryContext;
use crate::query::running::manager::Queries;
use crate::reader::ShardRange;
use crate::store::{Expect, Lsn, ShardId};
use crate::task::DesiredState;
use bytes::Bytes;
use hstream_query::engine::Warning;
use sha2::{Digest as _, Sha256};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// Allowed length of a resume token in bytes. A shorter one could be guessed.
const TOKEN_BYTES: RangeInclusive<usize> = 16..=64;
/// Maximum push queries per token without full rights. Each has two hidden streams and outlives a lost
/// connection.
const MAX_PER_TOKEN: usize = 1024;
/// Interval at which a call trims received rows and checks its query.
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(2);
/// Minimum interval at which a call reads the report of its query. Reports of all queries change the catalog.
const REPORT_INTERVAL: Duration = Duration::from_millis(50);
/// How long a close waits for the owner to delete the query.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(15);

/// The name of a push query. It is derived from the resume token, so that neither the store nor the log holds the
/// token.
#[derive(Debug, Clone)]
pub struct PushId(String);

impl PushId {
    /// The name for a resume token.
    ///
    /// # Errors
    /// [`Class::InvalidRequest`] if the token is too short or too long.
    pub fn of(resume_token: &[u8]) -> Result<PushId> {
        if !TOKEN_BYTES.contains(&resume_token.len()) {
            let min = TOKEN_BYTES.start();
            let max = TOKEN_BYTES.end();
            let found = resume_token.len();
            let text = format!("a resume token has {min} to {max} random bytes, not {found}");
            return Err(ServerError::new(Class::InvalidRequest, text));
        }
        let digits: String =
            Sha256::digest(resume_token).iter().take(16).map(|byte| format!("{byte:02x}")).collect();
        Ok(PushId(format!("{PUSH_QUERIES}{digits}")))
    }
}

impl Queries {
    /// Starts a push query for a `SELECT`, unless an earlier call has started it.
    ///
    /// # Errors
    /// [`Class::ResourceExhausted`]; those of [`Queries::create`].
    pub async fn start_push(
        &self,
        caller: &Principal,
        PushId(id): &PushId,
        statement: Result<NewStatement>,
    ) -> Result<()> {
        match self.manager.find(id).await {
            Err(error) if error.class() == Some(Class::QueryNotFound) => {}
            found => return found.map(drop),
        }
        self.check_push_limit(caller)?;
        let new = NewQuery { id: id.clone(), statement };
        match self.create(caller, new).await {
            Err(error) if error.class() != Some(Class::QueryExists) => Err(error),
            _ => Ok(()),
        }
    }

    fn check_push_limit(&self, caller: &Principal) -> Result<()> {
        let is_own = |one: &&Arc<Definition>| one.is_push() && one.maker.as_deref() == Some(caller.name());
        if self.context.catalog.read().definitions().filter(is_own).count() < MAX_PER_TOKEN {
            return Ok(());
        }
        let text = format!(
            "{} has {MAX_PER_TOKEN} push queries, which is the limit; close some, or wait five minutes for abandoned ones to expire",
            caller.name()
        );
        Err(ServerError::new(Class::ResourceExhausted, text))
    }

    /// The number of push queries in the cluster.
    pub fn push_count(&self) -> usize {
        self.context.catalog.read().definitions().filter(|one| one.is_push()).count()
    }

    /// Opens the rows of a push query, for a caller that may read its sources.
    ///
    /// # Errors
    /// [`Class::QueryNotFound`], [`Class::PermissionDenied`]; store errors.
    pub async fn push_results(
        self: &Arc<Self>,
        caller: &Principal,
        PushId(id): &PushId,
    ) -> Result<PushResults> {
        let QueryContext { streams, journals, .. } = &*self.context;
        let definition = match self.manager.find(id).await {
            Err(error) if error.class() == Some(Class::QueryNotFound) => return Err(gone()),
            found => found?,
        };
        definition.check_read(caller)?;
        if streams.by_id(definition.result.stream).is_none() {
            // Another node may have created it a moment ago.
            streams.catch_up().await?;
        }
        let stream = streams.by_id(definition.result.stream).ok_or_else(gone)?;
        let shard = stream.shards.first().ok_or_else(gone)?.id;
        journals.catch_up(&[shard]).await?;
        self.renew_use(&definition).await?;
        Ok(PushResults { queries: self.clone(), definition, shard, received: watch::Sender::new(0) })
    }

    /// Closes a push query and waits until its owner has deleted it. Closing one that is gone succeeds.
    ///
    /// # Errors
    /// [`Class::ServerNotAvailable`] if the owner does not delete it in time; store errors.
    pub async fn close_push(&self, PushId(id): &PushId) -> Result<()> {
        let catalog = &self.context.catalog;
        let mut changes = catalog.changes();
        if catalog.fetch(&Definition::key(id)).await?.is_none() {
            return Ok(());
        }
        // The marker outlives this node and the owner.
        let marker = closed_key(id);
        catalog.put(&marker, Bytes::from_static(b"closed"), Expect::Any).await?;
        let deleted = async {
            while catalog.read().definition(id).is_some() {
                // Cannot fail: this node holds the catalog.
                let _ = changes.changed().await;
            }
        };
        if timeout(CLOSE_TIMEOUT, deleted).await.is_err() {
            let text =
                "the push query is closed, but its node has not deleted it yet; it will do so by itself";
            return Err(ServerError::new(Class::ServerNotAvailable, text));
        }
        Ok(())
    }
}

fn gone() -> ServerError {
    ServerError::explained(
        Class::QueryNotFound,
        "the push query was closed, or it expired while its client was disconnected",
    )
}

/// The rows of a push query during one call.
#[derive(Debug)]
pub struct PushResults {
    queries: Arc<Queries>,
    definition: Arc<Definition>,
    shard: ShardId,
    /// The last batch that the client has received.
    received: watch::Sender<Lsn>,
}

impl PushResults {
    /// The query.
    pub fn definition(&self) -> &Arc<Definition> {
        &self.definition
    }

    /// Returns the column names in order, or none if they depend on the source records.
    ///
    /// # Errors
    /// The stored statement cannot be parsed.
    pub fn columns(&self) -> Result<Vec<String>> {
        let columns = self.queries.columns_of(&self.definition)?;
        let is_known = columns.iter().all(|(name, _)| name != "*");
        Ok(columns.into_iter().map(|(name, _)| name).filter(|_| is_known).collect())
    }

    /// Returns the warnings about dropped rows and missing fields.
    pub fn warnings(&self) -> Vec<Warning> {
        let mut warnings = about_query(&self.queries.report_with_losses(&self.definition));
        let notices = self.queries.report_of(&self.definition.id).notices;
        warnings.extend(self.queries.table_warnings(&self.definition, &notices));
        warnings
    }

    /// Waits until the warnings differ from `known`, and returns them.
    pub async fn new_warnings(&self, known: &[Warning]) -> Vec<Warning> {
        loop {
            sleep(MAINTENANCE_INTERVAL).await;
            let warnings = self.warnings();
            if warnings != known {
                return warnings;
            }
        }
    }

    /// Waits until the query has reached its `LIMIT` and the client has received all rows.
    ///
    /// # Errors
    /// Store errors.
    pub async fn finished(&self) -> Result<()> {
        let QueryContext { catalog, journals, .. } = &*self.queries.context;
        let mut changes = catalog.changes();
        while !self.queries.has_finished(&self.definition) {
            // The owner's live report changes even if the store refuses to write it.
            let _ = timeout(MAINTENANCE_INTERVAL, changes.changed()).await;
            sleep(REPORT_INTERVAL).await;
        }
        journals.catch_up(&[self.shard]).await?;
        let last = journals.tail(self.shard)?;
        if journals.trim_point(self.shard)? <= last {
            // Cannot fail: this holds the sender.
            let _ = self.received.subscribe().wait_for(|received| *received >= last).await;
        }
        Ok(())
    }

    /// Notes that the client has received the batches up to this one.
    pub fn acknowledge(&self, batch: Lsn) {
        self.received.send_modify(|received| *received = batch.max(*received));
    }

    /// Returns the shard of the rows, and the range that the client has not received.
    ///
    /// # Errors
    /// Store errors.
    pub fn unreceived(&self) -> Result<(ShardId, ShardRange)> {
        let start = match *self.received.borrow() {
            0 => self.queries.context.journals.trim_point(self.shard)?,
            received => received.saturating_add(1),
        };
        Ok((self.shard, ShardRange { start, end: None }))
    }

    /// Keeps the query from expiring and deletes the rows that the client has received. Resolves with the reason when
    /// no further row will come.
    pub async fn maintain(&self) -> ServerError {
        let mut trimmed = 0;
        loop {
            sleep(MAINTENANCE_INTERVAL).await;
            match self.maintenance(&mut trimmed).await {
                Ok(None) => {}
                Ok(Some(end)) => return end,
                Err(error) => {
                    tracing::debug!(query = self.definition.id, %error, "the maintenance of a push query failed")
                }
            }
        }
    }

    /// Runs one round of [`PushResults::maintain`]. Returns the reason if the query has ended.
    async fn maintenance(&self, trimmed: &mut Lsn) -> Result<Option<ServerError>> {
        let QueryContext { catalog, journals, tokens, .. } = &*self.queries.context;
        let id = &self.definition.id;
        if catalog.read().definition(id).is_none_or(|current| current.intent.wanted == DesiredState::Deleted)
        {
            return Ok(Some(gone()));
        }
        if let Err(why) = self.definition.check_maker(tokens) {
            return Ok(Some(ServerError::new(
                Class::PermissionDenied,
                format!("the push query has stopped: {why}"),
            )));
        }
        let copies = Vec::from_iter(self.definition.copies().cloned());
        if let Some(error) = self.queries.context.changed_view(&copies).await {
            return Ok(Some(error));
        }
        self.queries.renew_use(&self.definition).await?;
        let received = *self.received.borrow();
        if received > *trimmed {
            journals.trim(self.shard, received).await?;
            *trimmed = received;
        }
        if !self.queries.has_failed(&self.definition) {
            return Ok(None);
        }
        // The client gets the failure after the last row.
        journals.catch_up(&[self.shard]).await?;
        if journals.trim_point(self.shard)? <= journals.tail(self.shard)? {
            return Ok(None);
        }
        if let Some(deleted) = self.queries.deleted_source(&self.definition) {
            return Ok(Some(deleted));
        }
        let why = self.queries.report_of(id).trouble().unwrap_or_else(|| "it is aborted".to_owned());
        Ok(Some(ServerError::plain(
            Code::FailedPrecondition,
            format!("the query has ended on the server: {why}"),
        )))
    }
}
