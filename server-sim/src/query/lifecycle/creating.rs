//! Creates queries.
//!
//! The start positions of a query are part of its definition, which is written before the caller gets a
//! response. The query therefore sees every later append, whenever and wherever its first run starts. The state
//! of its views is in its journal before the definition is written. The module of [`Streams`]
//! explains the race with deleting a source on another node.

use super::seeding::write_seed;
use crate::auth::{Principal, Right};
use crate::cluster::ownership::Claim;
use crate::error::{Class, Result, ServerError};
use crate::query::definitions::definition::{Definition, Target};
use crate::query::definitions::inputs::ViewCopy;
use crate::query::definitions::statement::{NewQuery, NewStatement, made_as, name_taken, refused};
use crate::query::planning::resolving::Resolved;
use crate::query::planning::view_copies::check_view_cycle;
use crate::query::running::context::QueryContext;
use crate::query::running::handle::QueryHandle;
use crate::query::running::manager::{Queries, QueryDetails};
use crate::store::{ShardSpec, now_ms};
#[cfg(doc)]
use crate::stream::Streams;
use crate::stream::{NewStream, StreamId, check_name, check_shard_count};
use crate::task::Status;
use hstream_query::engine::{Options, QueryTarget, Schema};
use std::sync::Arc;

impl Queries {
    /// Creates a query or, with `OR REPLACE`, replaces the statement of the query with this name. The query
    /// reads everything appended to its sources after this returns.
    ///
    /// # Errors
    /// [`Class::QueryExists`], [`Class::InvalidQuerySql`], [`Class::WrongExecutionPlan`],
    /// [`Class::StreamNotFound`], [`Class::StreamExists`], [`Class::PermissionDenied`]; store errors.
    pub async fn create(&self, caller: &Principal, new: NewQuery) -> Result<QueryDetails> {
        let query = self.manager.entry(&new.id);
        let created = {
            let _turn = query.turn.lock().await;
            let claim = self.manager.claim(&new.id).await?;
            let created = match self.manager.find(&new.id).await {
                Ok(existing) => {
                    let read = new.statement;
                    if !read.as_ref().is_ok_and(|read| read.replaces(&existing)) {
                        return Err(ServerError::new(Class::QueryExists, new.id));
                    }
                    self.replace(caller, read?, &query, claim).await
                }
                Err(error) if error.class() == Some(Class::QueryNotFound) => {
                    let read = new.statement?;
                    let made = self.make_with_stream(caller, &new.id, read, &query, claim.clone()).await;
                    if made.is_err()
                        && let Err(error) = self.context.ownership.forget(&claim).await
                    {
                        tracing::debug!(query = new.id, %error, "cannot remove the owner record of a query that was not created");
                    }
                    made
                }
                Err(error) => Err(error),
            };
            self.end_pending_hold(&new.id).await;
            created
        };
        if let Err(error) = created {
            self.manager.forget(&query);
            return Err(error);
        }
        self.await_short_build(&new.id).await;
        self.get(&new.id).await
    }

    /// Like [`Queries::make`]. A table first gets its own stream.
    async fn make_with_stream(
        &self,
        caller: &Principal,
        id: &str,
        read: NewStatement,
        query: &Arc<QueryHandle>,
        claim: Claim,
    ) -> Result<()> {
        let Some(table) = self.table_of(&read) else {
            return self.make(caller, id, read, query, claim).await;
        };
        let name = read.result.clone();
        let is_new = self.prepare_table(caller, &read, table).await?;
        let made = self.make(caller, id, read, query, claim).await;
        if made.is_err()
            && is_new
            && let Err(error) = self.drop_unfinished_table(caller, &name).await
        {
            tracing::warn!(table = name, %error, "cannot delete the stream of a table that was not created");
        }
        made
    }

    async fn make(
        &self,
        caller: &Principal,
        id: &str,
        read: NewStatement,
        query: &Arc<QueryHandle>,
        claim: Claim,
    ) -> Result<()> {
        let streams = &self.context.streams;
        let (mut definition, mut resolved) = self.draft(caller, id, &read).await?;
        definition.result.name = read.result.clone();
        definition.result.made = (read.into == QueryTarget::NewStream).then(|| made_as(&read.options));
        definition.is_view = read.into == QueryTarget::View;
        definition.check_create(caller)?;
        definition.set_hold(caller, read.server_options.holds_records, None)?;
        definition.belongs_to(caller);
        match read.into {
            // One shard keeps the rows in order.
            _ if definition.is_push() => {
                definition.result.name = definition.push_results_name();
                definition.result.made = Some(made_as(&Options { shards: None, ..read.options.clone() }));
            }
            QueryTarget::View => {
                check_name(Class::InvalidViewId, &read.result)?;
                self.check_view(&definition)?;
            }
            QueryTarget::NewStream => {
                check_name(Class::InvalidStreamName, &read.result)?;
                check_shard_count(read.options.shards.unwrap_or(1))?;
                if self.view_as_source(&read.result).is_some_and(|view| view.is_table) {
                    return Err(ServerError::explained(
                        Class::StreamExists,
                        format!("{} is a table", read.result),
                    ));
                }
            }
            QueryTarget::Stream => {
                let Some(stream) = streams.find(&read.result).await? else {
                    return Err(ServerError::new(Class::StreamNotFound, read.result));
                };
                definition.result.stream = stream.id;
                self.require_deletions(&mut definition);
            }
        }
        self.check_cycle(&definition)?;
        self.open_logs(&mut resolved, &definition.features).await?;
        resolved.store_in(&mut definition);
        self.begin_pending_hold(&definition).await?;
        let views = self.load_views(&mut resolved).await?;
        self.start_streams(&mut resolved, read.options.from_earliest, &[]).await?;
        resolved.store_in(&mut definition);
        self.note_source(&mut definition).await?;
        let made = match read.into {
            QueryTarget::NewStream => {
                let columns = self.result_declaration(&definition);
                Some(make_stream(&self.context, &mut definition.result, columns).await?)
            }
            QueryTarget::Stream | QueryTarget::View => None,
        };
        let written = async {
            self.create_journal(&mut definition).await?;
            if !views.is_empty() {
                write_seed(&self.context, &claim, &definition, resolved.seed(views)).await?;
            }
            self.context.write(&claim, &definition).await?;
            self.confirm(&definition, &[]).await
        };
        if let Err(error) = written.await {
            self.roll_back(&definition, made, query, &claim).await;
            return Err(error);
        }
        self.manager.start(query, claim, Status::default(), definition.intent.revision);
        tracing::info!(query = id, result = definition.result.name, "a query was created");
        Ok(())
    }

    /// Returns a definition with the sources and the dead-letter stream of a statement, once it is known that the
    /// statement can run.
    async fn draft(
        &self,
        caller: &Principal,
        id: &str,
        read: &NewStatement,
    ) -> Result<(Definition, Resolved)> {
        let table = self.table_of(read);
        let resolved = match &table {
            Some(table) => self.resolve_changes(caller, read, table).await?,
            None => self.resolve(caller, &read.query, read.context.rules()).await?,
        };
        let mut definition = Definition::new(id.to_owned(), read.sql.clone(), &read.context, now_ms());
        definition.is_table = table.is_some();
        definition.note_zone_rules(&self.context.ownership);
        resolved.store_in(&mut definition);
        definition.notice = self.choose_plan(&mut definition, resolved.schemas(&read.namespace))?;
        definition.dead_letters = self.dead_letters(caller, read).await?;
        Ok((definition, resolved))
    }

    /// Creates an empty journal and enters it in a definition.
    pub(super) async fn create_journal(&self, definition: &mut Definition) -> Result<()> {
        definition.name_new_journal();
        let new = NewStream {
            name: definition.journal_name(),
            // Replicate the journal like the metadata, so that losing a stream with fewer replicas does
            // not stop unrelated queries.
            replication_factor: Some(ShardSpec::AS_METADATA),
            backlog_secs: 0,
            shard_count: 1,
        };
        definition.journal = self.context.streams.create(new).await?.id;
        Ok(())
    }

    /// Returns whether `new` creates a stream again, while the query of the dropped stream still has the name `new.id`.
    /// That query has no result stream, so the caller can delete it and reuse the name.
    ///
    /// # Errors
    /// If there is such a query, the errors of the statement and its sources; store errors.
    pub async fn has_leftover(&self, caller: &Principal, new: &NewQuery) -> Result<bool> {
        let is_namesake = |old: &Arc<Definition>| old.result.name == new.id && old.result.made.is_some();
        let Some(old) = self.manager.definition(&new.id).filter(is_namesake) else { return Ok(false) };
        let read = new.statement.clone()?;
        if read.into != QueryTarget::NewStream
            || read.replaces(&old)
            || old.check_change(caller).is_err()
            || self.context.streams.find(&read.result).await?.is_some()
        {
            return Ok(false);
        }
        self.draft(caller, &new.id, &read).await?;
        Ok(true)
    }

    /// Resolves the dead-letter stream, if the statement names one.
    pub(in crate::query) async fn dead_letters(
        &self,
        caller: &Principal,
        read: &NewStatement,
    ) -> Result<Option<Target>> {
        let Some(name) = read.options.dead_letters.clone() else { return Ok(None) };
        caller.check(Right::Write, &name)?;
        match self.context.streams.find(&name).await? {
            Some(stream) => Ok(Some(Target { name, stream: stream.id, made: None })),
            None => Err(ServerError::new(Class::StreamNotFound, name)),
        }
    }

    /// Rejects a query that would read its own results.
    pub(super) fn check_cycle(&self, query: &Definition) -> Result<()> {
        check_view_cycle(query)?;
        let read: Vec<StreamId> = query.sources.iter().map(|source| source.stream).collect();
        let written: Vec<StreamId> = query.written().collect();
        let through = match written.iter().any(|stream| read.contains(stream)) {
            true => "itself".to_owned(),
            false => match self.context.catalog.read().cycle(written, &read) {
                Some(query) => format!("query {query}"),
                None => return Ok(()),
            },
        };
        let advice = match self.context.filled_table(query) {
            Some(_) => "; to insert the current rows once, add WITH (WAIT = TRUE)",
            None => "",
        };
        Err(refused(format!(
            "the query would read its own results, through {through}, and never come to an end{advice}"
        )))
    }

    /// Rejects a second view with the same name.
    fn check_view(&self, query: &Definition) -> Result<()> {
        let catalog = self.context.catalog.read();
        let other = catalog.views(&query.result.name).find(|one| one.id != query.id);
        other.map_or(Ok(()), |other| Err(name_taken(other)))
    }

    /// Repeats the checks once the definition is visible to other nodes: the sources must still exist, and no
    /// concurrently created query may form a cycle with this one or maintain the same view.
    pub(super) async fn confirm(&self, definition: &Definition, kept_tables: &[ViewCopy]) -> Result<()> {
        for source in &definition.sources {
            if !self.context.streams.confirm(&source.name, source.stream).await? {
                return Err(ServerError::new(Class::StreamNotFound, source.name.clone()));
            }
        }
        self.context.catalog.catch_up().await?;
        let copies = definition.copies().filter(|copy| kept_tables.iter().all(|kept| kept.name != copy.name));
        self.context.confirm_copies(&Vec::from_iter(copies.cloned())).await?;
        for log in definition.followed_logs() {
            if !self.context.streams.confirm(&log.name, log.stream).await? {
                return Err(ServerError::new(
                    Class::ServerNotAvailable,
                    "a table has just closed its change log; try again",
                ));
            }
        }
        if definition.is_view {
            self.check_view(definition)?;
        }
        self.check_cycle(definition)
    }

    /// Removes the streams and metadata of a query whose creation failed.
    async fn roll_back(
        &self,
        definition: &Definition,
        made: Option<StreamId>,
        query: &Arc<QueryHandle>,
        claim: &Claim,
    ) {
        let taken = async {
            self.remove(query, definition, claim).await?;
            match made {
                Some(_) => self.drop_stream(&definition.result.name).await,
                None => Ok(()),
            }
        };
        if let Err(error) = taken.await {
            tracing::warn!(query = definition.id, %error, "cannot clean up after a query that was not created");
        }
    }

    /// Replaces a query's deleted output streams with streams of the same name.
    ///
    /// # Errors
    /// [`Class::StreamNotFound`] if such a stream does not exist and cannot be created; store errors.
    pub(super) async fn renew_targets(&self, definition: &mut Definition) -> Result<()> {
        let streams = &self.context.streams;
        let is_there = |target: &Target| streams.by_id(target.stream).is_some_and(|stream| !stream.archived);
        if let Some(target) = definition.dead_letters.as_mut().filter(|target| !is_there(target)) {
            let Some(stream) = streams.find(&target.name).await? else {
                return Err(ServerError::new(Class::StreamNotFound, target.name.as_str()));
            };
            target.stream = stream.id;
        }
        if definition.is_view || is_there(&definition.result) {
            return Ok(());
        }
        match streams.find(&definition.result.name).await? {
            Some(stream) => definition.result.stream = stream.id,
            None if definition.result.made.is_some() => {
                let columns = self.result_declaration(definition);
                make_stream(&self.context, &mut definition.result, columns).await?;
            }
            None => return Err(ServerError::new(Class::StreamNotFound, definition.result.name.clone())),
        }
        Ok(())
    }
}

async fn make_stream(
    context: &QueryContext,
    target: &mut Target,
    columns: Option<Arc<Schema>>,
) -> Result<StreamId> {
    let (replication_factor, backlog_secs, shard_count) = target.made.unwrap_or((None, 0, 1));
    let new = NewStream { name: target.name.clone(), replication_factor, backlog_secs, shard_count };
    target.stream = context.streams.create_declared(new, 0, columns).await?.id;
    Ok(target.stream)
}
