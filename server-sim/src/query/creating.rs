//! How queries come about, and how one goes on with another statement.
//!
//! The places from which a query reads stand in its definition, which is written before the caller has an answer: what is appended after
//! that is seen, whenever and wherever the first run begins. How that goes together with the deletion of a source on another node is told
//! in [`Streams`]'s module.

use super::context::QueryContext;
use super::definition::{Definition, PUSH_RESULTS, Source, Target};
use super::handle::QueryHandle;
use super::manager::{Queries, QueryDetails, STOP_GRACE};
use super::statement::{NewQuery, NewStatement, QueryTarget, invalid_sql};
use crate::auth::{Principal, Right};
use crate::cluster::ownership::Claim;
use crate::error::{Class, Result, ServerError};
use crate::store::{Lsn, ShardId, ShardSpec, now_ms};
#[cfg(doc)]
use crate::stream::Streams;
use crate::stream::{NewStream, Stream, StreamId, check_name, check_shard_count};
use crate::task::{DesiredState, Status, TaskHandle as _};
use hstream_query::engine::{Options, SqlError};
use std::sync::Arc;
use std::time::Duration;

/// How long a stream that is made for a query keeps records, unless the statement says otherwise.
const DEFAULT_RETENTION: Duration = Duration::from_secs(7 * 24 * 3600);

impl Queries {
    /// Creates a query, or gives the one of this name another statement if that says `OR REPLACE`. What is appended to its sources after
    /// the answer is read.
    ///
    /// # Errors
    /// [`Class::QueryExists`], [`Class::InvalidQuerySql`], [`Class::WrongExecutionPlan`], [`Class::StreamNotFound`],
    /// [`Class::StreamExists`], [`Class::PermissionDenied`]; what the stores report.
    pub async fn create(&self, caller: &Principal, new: NewQuery) -> Result<QueryDetails> {
        self.context.engine()?;
        let query = self.manager.entry(&new.id);
        let created = {
            let _turn = query.turn.lock().await;
            let claim = self.manager.claim(&new.id).await?;
            match self.manager.find(&new.id).await {
                Ok(existing) => {
                    let read = self.read(&new);
                    if !read.as_ref().is_ok_and(|read| read.replaces(&existing)) {
                        return Err(ServerError::new(Class::QueryExists, new.id));
                    }
                    self.replace(caller, &new, read?, &query, claim).await
                }
                Err(error) if error.class() == Some(Class::QueryNotFound) => {
                    let read = self.read(&new)?;
                    let made = self.make(caller, &new, read, &query, claim.clone()).await;
                    if made.is_err()
                        && let Err(error) = self.context.ownership.forget(&claim).await
                    {
                        tracing::debug!(query = new.id, %error, "who owned a query that was not made is still written");
                    }
                    made
                }
                Err(error) => Err(error),
            }
        };
        if let Err(error) = created {
            self.manager.forget(&query);
            return Err(error);
        }
        self.get(&new.id).await
    }

    async fn make(
        &self,
        caller: &Principal,
        new: &NewQuery,
        read: NewStatement,
        query: &Arc<QueryHandle>,
        claim: Claim,
    ) -> Result<()> {
        let streams = &self.context.streams;
        self.check_nodes()?;
        let sources = self.sources(caller, &read, &[]).await?;
        let (task, journal) = Definition::new_journal();
        let mut definition = Definition::new(new.id.clone(), new.sql.clone(), task, StreamId(0), now_ms());
        definition.sources = sources;
        definition.dead_letters = self.dead_letters(caller, &read).await?;
        definition.result.name = read.result.clone();
        definition.result.made = (read.into == QueryTarget::NewStream).then(|| made_as(&read.options));
        definition.is_view = read.into == QueryTarget::View;
        definition.check_create(caller)?;
        definition.belongs_to(caller);
        match read.into {
            // One shard keeps the rows in order.
            _ if definition.is_push() => {
                definition.result.name = format!("{PUSH_RESULTS}{}", definition.task);
                definition.result.made = Some(made_as(&Options { shards: None, ..read.options.clone() }));
            }
            QueryTarget::View => {
                check_name(Class::InvalidViewId, &read.result)?;
                self.check_view(&definition)?;
            }
            QueryTarget::NewStream => {
                check_name(Class::InvalidStreamName, &read.result)?;
                check_shard_count(read.options.shards.unwrap_or(1))?;
            }
            QueryTarget::Stream => {
                let Some(stream) = streams.find(&read.result).await? else {
                    return Err(ServerError::new(Class::StreamNotFound, read.result));
                };
                definition.result.stream = stream.id;
            }
        }
        self.check_cycle(&definition)?;
        let made = match read.into {
            QueryTarget::NewStream => Some(make_stream(&self.context, &mut definition.result).await?),
            QueryTarget::Stream | QueryTarget::View => None,
        };
        let written = async {
            let new = NewStream {
                name: journal.clone(),
                // A stream with fewer copies must not stop the query of another one.
                replication_factor: Some(ShardSpec::AS_METADATA),
                backlog_secs: 0,
                shard_count: 1,
            };
            definition.journal = streams.create(new).await?.id;
            self.context.write(&claim, &definition).await?;
            self.confirm(&definition).await
        };
        if let Err(error) = written.await {
            self.roll_back(&definition, made, query, &claim).await;
            return Err(error);
        }
        self.manager.start(query, claim, Status::default(), definition.intent.revision);
        tracing::info!(query = new.id, result = definition.result.name, "a query was created");
        Ok(())
    }

    /// Gives a query another statement: it goes on where it is, and reads new sources from where the statement says.
    async fn replace(
        &self,
        caller: &Principal,
        new: &NewQuery,
        read: NewStatement,
        query: &Arc<QueryHandle>,
        claim: Claim,
    ) -> Result<()> {
        self.check_nodes()?;
        let before = self.manager.find(&new.id).await?;
        before.check_create(caller)?;
        let mut after = (*before).clone();
        after.sql = new.sql.clone();
        after.sources = self.sources(caller, &read, &before.sources).await?;
        after.dead_letters = self.dead_letters(caller, &read).await?;
        after.check_create(caller)?;
        after.belongs_to(caller);
        after.terminated = false;
        self.check_cycle(&after)?;
        // Its journal knows how far it is once the run has ended.
        query.end(STOP_GRACE).await;
        let changed = query.change(&claim, |definition| {
            after.intent = definition.intent;
            after.intent.want(DesiredState::Running);
            *definition = after;
            Ok(())
        });
        let changed = changed.await?;
        if let Err(error) = self.confirm(&changed).await {
            // It goes on as it was: who looks after queries starts it again.
            let undone = query.change(&claim, |definition| {
                let mut as_before = (*before).clone();
                as_before.intent = definition.intent;
                as_before.intent.want(before.intent.wanted);
                *definition = as_before;
                Ok(())
            });
            undone.await?;
            return Err(error);
        }
        let earlier = self.report_of(&new.id).task;
        self.manager.start(query, claim, earlier, changed.intent.revision);
        tracing::info!(query = new.id, "a query has another statement");
        let is_read = |source: &&Source| changed.sources.iter().any(|one| one.stream == source.stream);
        // The query has its new statement, whatever comes of this.
        if let Err(error) = self.release(before.sources.iter().filter(|source| !is_read(source))).await {
            tracing::warn!(query = new.id, %error, "a stream that it does not read any more may keep its data");
        }
        Ok(())
    }

    /// Refuses queries while nodes are there that would let clients trim journals.
    fn check_nodes(&self) -> Result<()> {
        let ownership = &self.context.ownership;
        if ownership.session().is_exclusive() {
            return Ok(());
        }
        let catalog = self.context.catalog.read();
        let earlier = ownership.present().into_iter().filter(|node| catalog.capability(*node).is_none());
        let earlier: Vec<String> = earlier.map(|node| node.node.to_string()).collect();
        if earlier.is_empty() {
            return Ok(());
        }
        let text = format!(
            "nodes of an earlier release are in the cluster: {}; queries can be created once they are upgraded",
            earlier.join(", ")
        );
        Err(ServerError::new(Class::WrongExecutionPlan, text))
    }

    /// The streams that a statement names, and where reading them begins. Those that were read `before` go on.
    async fn sources(
        &self,
        caller: &Principal,
        read: &NewStatement,
        before: &[Source],
    ) -> Result<Vec<Source>> {
        let mut sources = Vec::with_capacity(read.query.sources.len());
        for name in &read.query.sources {
            caller.check(Right::Read, name)?;
            let Some(stream) = self.context.streams.find(name).await? else {
                return Err(ServerError::new(Class::StreamNotFound, name.clone()));
            };
            let known = before.iter().find(|source| source.stream == stream.id);
            let start = match known {
                Some(source) => source.start.clone(),
                None => self.start_of(&stream, read.options.from_earliest).await?,
            };
            sources.push(Source { name: name.clone(), stream: stream.id, start });
        }
        Ok(sources)
    }

    /// The first batch to be read of each shard.
    pub(super) async fn start_of(&self, stream: &Stream, from_earliest: bool) -> Result<Vec<(ShardId, Lsn)>> {
        let log = &self.context.records;
        let shards: Vec<ShardId> = stream.shards.iter().map(|shard| shard.id).collect();
        log.catch_up(&shards).await?;
        let first = |shard: ShardId| match from_earliest {
            true => log.trim_point(shard),
            false => Ok(log.tail(shard)?.saturating_add(1)),
        };
        let starts = shards.into_iter().map(|shard| Ok((shard, first(shard)?)));
        starts.collect()
    }

    /// The stream for records with which something goes wrong, if a statement names one.
    async fn dead_letters(&self, caller: &Principal, read: &NewStatement) -> Result<Option<Target>> {
        let Some(name) = read.options.dead_letters.clone() else { return Ok(None) };
        caller.check(Right::Write, &name)?;
        match self.context.streams.find(&name).await? {
            Some(stream) => Ok(Some(Target { name, stream: stream.id, made: None })),
            None => Err(ServerError::new(Class::StreamNotFound, name)),
        }
    }

    /// Refuses a query that would read what it writes.
    fn check_cycle(&self, query: &Definition) -> Result<()> {
        let read: Vec<StreamId> = query.sources.iter().map(|source| source.stream).collect();
        let written: Vec<StreamId> = query.written().collect();
        let through = match written.iter().any(|stream| read.contains(stream)) {
            true => "itself".to_owned(),
            false => match self.context.catalog.read().cycle(written, &read) {
                Some(query) => format!("query {query}"),
                None => return Ok(()),
            },
        };
        let text =
            format!("the query would read its own results, through {through}, and never come to an end");
        Err(invalid_sql(&SqlError { class: "Codegen", at: None, text }))
    }

    /// Refuses a second view of one name.
    fn check_view(&self, query: &Definition) -> Result<()> {
        match self.context.catalog.read().views(&query.result.name).any(|one| one.id != query.id) {
            true => Err(ServerError::new(Class::ViewExists, query.result.name.as_str())),
            false => Ok(()),
        }
    }

    /// Makes sure that the sources of a query are still there, now that a node that deletes one sees the query, and that no other query was
    /// made at the same time which closes a circle with it or fills its view.
    async fn confirm(&self, definition: &Definition) -> Result<()> {
        for source in &definition.sources {
            if !self.context.streams.confirm(&source.name, source.stream).await? {
                return Err(ServerError::new(Class::StreamNotFound, source.name.clone()));
            }
        }
        self.context.catalog.fresh().await?;
        if definition.is_view {
            self.check_view(definition)?;
        }
        self.check_cycle(definition)
    }

    /// Takes back what was made for a query that could not be created.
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
            tracing::warn!(query = definition.id, %error, "a query that could not be created has left something");
        }
    }

    /// Gives a query other streams to write into for those that are gone.
    ///
    /// # Errors
    /// [`Class::StreamNotFound`] if there is none of the name and none can be made; what the stores report.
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
                make_stream(&self.context, &mut definition.result).await?;
            }
            None => return Err(ServerError::new(Class::StreamNotFound, definition.result.name.clone())),
        }
        Ok(())
    }
}

/// Copies, seconds and shards of a stream that is made.
fn made_as(options: &Options) -> (Option<u32>, u32, u32) {
    let kept = options.duration.unwrap_or(DEFAULT_RETENTION).as_secs();
    let kept = u32::try_from(kept.max(1)).unwrap_or(u32::MAX);
    (options.replicate, kept, options.shards.unwrap_or(1))
}

async fn make_stream(context: &QueryContext, target: &mut Target) -> Result<StreamId> {
    let (replication_factor, backlog_secs, shard_count) = target.made.unwrap_or((None, 0, 1));
    let new = NewStream { name: target.name.clone(), replication_factor, backlog_secs, shard_count };
    target.stream = context.streams.create(new).await?.id;
    Ok(target.stream)
}
