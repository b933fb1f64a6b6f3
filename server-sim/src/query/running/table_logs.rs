//! Starts and ends the change log of a table.
//!
//! A node that needs the log records a use of the table, and then reads the definition. The owner marks the log as
//! closing, and then reads the uses. One of them therefore sees the other, and no follower gets a log that ends.

use super::context::QueryContext;
use super::manager::Queries;
use crate::error::{Class, Result, ServerError};
use crate::query::definitions::catalog::use_key;
use crate::query::definitions::change_log::ChangeLog;
use crate::query::definitions::definition::{Definition, Source};
use crate::store::{Expect, FIRST_LSN, Lsn, ShardId, ShardSpec, now_ms};
use crate::stream::holds::{Reader, ReaderCatalog as _};
use crate::stream::{NewStream, StreamId};
use hstream_query::{Commit, Failure, TableLink, last_commit};
use std::time::Duration;
use tokio::time::timeout;

/// A table keeps its log for this long after a use or a follower, and its mark for echoes after a statement.
pub(super) const LINGER: Duration = Duration::from_secs(60);
/// Maximum wait for the owner to start a log, and for its run to leave one.
const OWNER_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum wait for a table to apply the changes that precede a new follower. Those that are left reach it as changes.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

impl QueryContext {
    /// Returns the change log of a table, unless its stream is missing, as after the restore of a backup during which
    /// it ended.
    pub(super) fn change_log<'d>(&self, table: &'d Definition) -> Option<&'d ChangeLog> {
        let exists =
            |log: &&ChangeLog| self.streams.by_id(log.stream).is_some_and(|found| found.name == log.name);
        table.change_log.as_ref().filter(exists)
    }

    /// Gives the runs of a table the log that its definition has now.
    pub(super) fn connect_log(&self, id: &str, link: &TableLink) {
        link.choose_log(|| {
            let table = self.catalog.read().definition(id).cloned()?;
            Some(self.change_log(&table)?.shard)
        });
    }

    /// Returns the position after the last commit of a log, for a new follower.
    ///
    /// # Errors
    /// [`Class::ServerNotAvailable`] while the log is trimmed within a commit.
    pub(in crate::query) fn position_after(&self, last: Option<Commit>, shard: ShardId) -> Result<Lsn> {
        if last.is_none()
            && self.journals.tail(shard)? >= FIRST_LSN
            && self.journals.trim_point(shard)? > FIRST_LSN
        {
            let text = "a table that the query reads is applying a large change; try again";
            return Err(ServerError::new(Class::ServerNotAvailable, text));
        }
        Ok(last.map_or(FIRST_LSN, |last| last.next))
    }

    /// Returns the last commit of a log that this node knows.
    pub(in crate::query) async fn last_commit(&self, shard: ShardId) -> Result<Option<Commit>> {
        last_commit(&*self.journals, shard).await.map_err(|failure| match failure {
            Failure::Store(error) => error.into(),
            failure => ServerError::new(Class::QueryStateUnreadable, failure.to_string()),
        })
    }
}

impl Queries {
    /// Makes sure that a table writes its change log for at least another minute, and returns the position after its
    /// last commit. Works on any node. Only a hold keeps that position from being trimmed.
    ///
    /// # Errors
    /// [`Class::ViewNotFound`]; [`Class::ServerNotAvailable`] if the owner does not start the log; store errors.
    pub(in crate::query) async fn start_table_log(&self, table: &Definition) -> Result<Source> {
        self.context.catalog.put(&use_key(&table.id), now_ms().to_string().into(), Expect::Any).await?;
        self.context.catalog.catch_up().await?;
        let Ok(log) = timeout(OWNER_TIMEOUT, self.started_log(table)).await else {
            let text =
                format!("the owner of table {} has not started its change log; try again", table.result.name);
            return Err(ServerError::new(Class::ServerNotAvailable, text));
        };
        let ChangeLog { name, stream, shard, .. } = log?;
        Ok(Source { name, stream, start: vec![(shard, self.current_position(table, shard).await?)] })
    }

    async fn started_log(&self, table: &Definition) -> Result<ChangeLog> {
        let mut changes = self.context.catalog.changes();
        loop {
            let current =
                self.manager.definition(&table.id).filter(|now| now.task == table.task && !now.is_deleted());
            let current =
                current.ok_or_else(|| ServerError::new(Class::ViewNotFound, table.result.name.as_str()))?;
            self.context.streams.catch_up().await?;
            if let Some(log) = self.context.change_log(&current).filter(|log| !log.is_closing) {
                return Ok(log.clone());
            }
            // Cannot fail: the context has the sender.
            let _ = changes.changed().await;
        }
    }

    async fn current_position(&self, table: &Definition, shard: ShardId) -> Result<Lsn> {
        let log = &self.context.journals;
        let inputs = || table.sources.iter().flat_map(Source::shards);
        let shards = Vec::from_iter(inputs().chain([shard]));
        log.catch_up(&shards).await?;
        let tails = inputs().filter_map(|input| Some((input, log.tail(input).ok()?))).collect();
        let last = match timeout(CATCH_UP_TIMEOUT, self.await_commit(table, shard, &tails)).await {
            Ok(awaited) => awaited?.0,
            Err(_) => self.context.last_commit(shard).await?,
        };
        self.context.position_after(last, shard)
    }

    /// Lists the queries that read a log or are about to.
    pub(super) fn log_readers(&self, log: StreamId) -> Vec<Reader> {
        Vec::from_iter(self.readers().into_iter().filter(|reader| reader.held.contains(&log)))
    }

    pub(super) fn is_log_requested(&self, id: &str) -> bool {
        self.context.catalog.read().is_used_within(id, LINGER)
    }

    /// Gives a table that this node owns a log that new followers can use.
    pub(super) async fn open_log(&self, id: &str) -> Result<()> {
        let query = self.manager.entry(id);
        let _turn = query.turn.lock().await;
        let claim = self.manager.claim(id).await?;
        self.context.ownership.settle(&claim).await?;
        self.context.catalog.catch_up().await?;
        self.context.streams.catch_up().await?;
        let table = self.manager.find(id).await?;
        let log = match self.context.change_log(&table) {
            Some(log) => ChangeLog { is_closing: false, ..log.clone() },
            None => self.create_log(&table).await?,
        };
        query.change(&claim, with_log(Some(log))).await?;
        self.context.connect_log(id, &query.table);
        Ok(())
    }

    /// Returns an empty log. A stream that an interrupted call has left is adopted or replaced.
    async fn create_log(&self, table: &Definition) -> Result<ChangeLog> {
        let QueryContext { streams, journals, .. } = &*self.context;
        let name = table.change_log_name();
        let left = streams.with_prefix(&name).into_iter().find(|stream| !stream.archived);
        let shards = Vec::from_iter(left.iter().flat_map(|stream| &stream.shards).map(|shard| shard.id));
        journals.catch_up(&shards).await?;
        let is_empty = shards.iter().all(|shard| journals.tail(*shard).is_ok_and(|tail| tail < FIRST_LSN));
        let stream = match left.filter(|_| is_empty) {
            Some(stream) => stream,
            None => {
                self.drop_stream(&name).await?;
                let replication_factor = Some(ShardSpec::AS_METADATA);
                streams
                    .create(NewStream {
                        name: name.clone(),
                        replication_factor,
                        backlog_secs: 0,
                        shard_count: 1,
                    })
                    .await?
            }
        };
        let shard =
            stream.shards.first().ok_or_else(|| ServerError::new(Class::ShardNotFound, name.as_str()))?;
        Ok(ChangeLog { name, stream: stream.id, shard: shard.id, is_closing: false })
    }

    /// Ends the log of a table that this node owns, unless it is needed.
    pub(super) async fn close_log(&self, id: &str, log: &ChangeLog) -> Result<()> {
        let query = self.manager.entry(id);
        let _turn = query.turn.lock().await;
        let claim = self.manager.claim(id).await?;
        let mark = |table: &mut Definition| {
            table.change_log.iter_mut().for_each(|stored| stored.is_closing |= stored.stream == log.stream);
            Ok(())
        };
        let marked = query.change(&claim, mark).await?;
        let Some(log) = marked.change_log.as_ref().filter(|log| log.is_closing) else { return Ok(()) };
        self.context.catalog.catch_up().await?;
        if self.is_log_requested(id) || !self.log_readers(log.stream).is_empty() {
            return query
                .change(&claim, with_log(Some(ChangeLog { is_closing: false, ..log.clone() })))
                .await
                .map(drop);
        }
        query.change(&claim, with_log(None)).await?;
        self.context.connect_log(id, &query.table);
        // A run that still writes to the stream fails, and the next one has no log.
        let _ = timeout(OWNER_TIMEOUT, query.table.first(|rows| rows.log.is_none())).await;
        self.drop_stream(&log.name).await
    }
}

fn with_log(log: Option<ChangeLog>) -> impl FnOnce(&mut Definition) -> Result<()> {
    |table| {
        table.change_log = log;
        Ok(())
    }
}
