//! Resolves the names after `FROM` and `JOIN` to streams and views.
//!
//! A stream hides a view of the same name, because continuous queries of earlier releases read only streams.

use super::definition::{Definition, Source};
use super::inputs::{Input, StreamInput, context_sources, earliest_starts, flatten, stream_names};
use super::manager::Queries;
use super::statement::refused;
use crate::auth::{Principal, Right};
use crate::error::{Class, Result, ServerError};
use crate::store::FIRST_LSN;
use crate::stream::StreamId;
use hstream_query::engine::{Context, Dialect, Query, SqlError};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Maximum distinct streams of a query, including those behind its views.
const MAX_STREAMS: usize = 16;
/// Maximum copies of views in a query, including the copies within those views.
const MAX_VIEWS: usize = 16;

/// The streams and views of a statement.
#[derive(Debug, Default)]
pub(super) struct Resolved {
    /// One for each name in the statement.
    pub inputs: Vec<Input>,
    /// The definitions of the views, by their index in `inputs`.
    pub views: BTreeMap<u8, Arc<Definition>>,
    stream_ids: BTreeMap<String, StreamId>,
}

impl Resolved {
    /// Returns the distinct streams, each with the earliest start that any use needs.
    pub fn sources(&self) -> Vec<Source> {
        let (all, starts) = (flatten(&self.inputs), earliest_starts(&self.inputs));
        let source = |name: &str| {
            let used = all.iter().filter_map(|input| input.as_stream()).find(|used| used.name == name)?;
            let start = used.start.iter().filter_map(|(shard, ..)| Some((*shard, starts.get(shard)?.0)));
            Some(Source {
                name: name.to_owned(),
                stream: *self.stream_ids.get(name)?,
                start: start.collect(),
            })
        };
        stream_names(&self.inputs).into_iter().filter_map(source).collect()
    }

    /// Enters the streams and views in a definition, with their current start positions.
    pub fn store_in(&self, definition: &mut Definition) {
        definition.set_inputs(self.sources(), &self.inputs);
    }

    fn check_limits(&self) -> Result<()> {
        if stream_names(&self.inputs).len() > MAX_STREAMS {
            let text =
                format!("a query reads at most {MAX_STREAMS} streams, including those behind its views");
            return Err(refused(text));
        }
        if flatten(&self.inputs).into_iter().filter_map(Input::as_view).count() > MAX_VIEWS {
            let text = format!("a query reads at most {MAX_VIEWS} views, including those behind its views");
            return Err(refused(text));
        }
        Ok(())
    }
}

impl Queries {
    /// Resolves the sources of a query, and checks that the caller may read them. Start positions are not chosen yet.
    pub(super) async fn resolve(
        &self,
        caller: &Principal,
        query: &Query,
        dialect: Dialect,
    ) -> Result<Resolved> {
        let mut resolved = Resolved::default();
        for (slot, name) in (0..=u8::MAX).zip(&query.sources) {
            if let Some(stream) = self.context.streams.find(name).await? {
                caller.check(Right::Read, name)?;
                let start = stream.shards.iter().map(|shard| (shard.id, FIRST_LSN, 0)).collect();
                resolved.inputs.push(Input::Stream(StreamInput { name: name.clone(), start }));
                resolved.stream_ids.insert(name.clone(), stream.id);
            } else if let Some(view) = self.current_view(name).await? {
                view.check_read(caller)?;
                self.check_view_source(&view, dialect).await?;
                resolved.inputs.push(Input::View(view.to_copy()));
                resolved.stream_ids.extend(view.sources.iter().map(|one| (one.name.clone(), one.stream)));
                resolved.views.insert(slot, view);
            } else {
                caller.check(Right::Read, name)?;
                return Err(ServerError::new(Class::StreamNotFound, name.as_str()));
            }
            resolved.check_limits()?;
        }
        Ok(resolved)
    }

    /// Looks up a view, including changes that another node has just made.
    async fn current_view(&self, name: &str) -> Result<Option<Arc<Definition>>> {
        self.context.catalog.catch_up().await?;
        Ok(self.context.catalog.read().view(name).cloned())
    }

    async fn check_view_source(&self, view: &Definition, dialect: Dialect) -> Result<()> {
        let name = &view.result.name;
        if dialect < Dialect::STANDARD {
            let text =
                format!("{name} is a view, and a continuous query of SQL dialect 1 reads only streams");
            return Err(self.sql_error(&SqlError { class: SqlError::DIALECT, at: None, text }));
        }
        self.context.streams.catch_up().await?;
        let Some(source) = self.context.deleted_source(&view.sources) else { return Ok(()) };
        let text = format!(
            "stream {}, a source of view {name}, was deleted; give the view a new source with CREATE OR REPLACE VIEW",
            source.name
        );
        Err(ServerError::new(Class::StreamNotFound, text))
    }

    /// Chooses the start of each stream that the statement names itself. A stream that `before` names too keeps its start.
    ///
    /// Views must be copied first, so that no new record is older than a copy.
    pub(super) async fn start_streams(
        &self,
        resolved: &mut Resolved,
        from_earliest: bool,
        before: &[Input],
    ) -> Result<()> {
        let log = &self.context.records;
        for input in &mut resolved.inputs {
            let known = before.iter().find(|known| known.is_same_stream(input)).and_then(Input::as_stream);
            let Input::Stream(stream) = input else { continue };
            if let Some(known) = known {
                stream.start.clone_from(&known.start);
                continue;
            }
            log.catch_up(&Vec::from_iter(stream.start.iter().map(|(shard, ..)| *shard))).await?;
            for (shard, batch, _) in &mut stream.start {
                *batch =
                    if from_earliest { log.trim_point(*shard)? } else { log.tail(*shard)?.saturating_add(1) };
            }
        }
        Ok(())
    }

    /// Describes the plan of a query. Its streams need not exist.
    ///
    /// # Errors
    /// [`Class::InvalidQuerySql`]; [`Class::PermissionDenied`] if the caller may not see one of its views; store errors.
    pub async fn explain(&self, caller: &Principal, query: &Query, context: &Context) -> Result<String> {
        let engine = &**self.context.engine()?;
        let mut resolved = Resolved::default();
        for name in &query.sources {
            let is_stream =
                context.dialect < Dialect::STANDARD || self.context.streams.find(name).await?.is_some();
            let view = if is_stream { None } else { self.current_view(name).await? };
            resolved.inputs.push(match view {
                Some(view) => view.check_see(caller).map(|()| Input::View(view.to_copy()))?,
                None => Input::Stream(StreamInput { name: name.clone(), start: Vec::new() }),
            });
            resolved.check_limits()?;
        }
        let mut context = context.clone();
        context.sources =
            context_sources(engine, &resolved.inputs).map_err(|error| self.sql_error(&error))?;
        engine.describe_plan(query, &context).map_err(|error| self.sql_error(&error))
    }
}
