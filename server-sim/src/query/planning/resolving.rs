//! Resolves the names after `FROM` and `JOIN` to streams and views.
//!
//! A stream hides a view of the same name, because continuous queries of earlier releases read only streams. A table
//! hides its own stream.

use super::parsed::Parsed;
use crate::auth::{Principal, Right};
use crate::error::{Class, Result, ServerError};
use crate::query::definitions::catalog::Planned;
use crate::query::definitions::definition::{Definition, Source};
use crate::query::definitions::followed::uses;
use crate::query::definitions::inputs::{
    Input, Schemas, StreamInput, ViewCopy, context_sources, earliest_starts, flatten, stream_names,
};
use crate::query::definitions::statement::refused;
use crate::query::running::manager::Queries;
use crate::store::FIRST_LSN;
use crate::stream::{Stream, StreamId};
use hstream_query::engine::{FeatureNames, Query, Rules, SqlError};
use hstream_query::{Seed, ViewState};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Maximum distinct streams of a query, including those behind its views.
const MAX_STREAMS: usize = 16;
/// Maximum distinct views of a query, including those behind its views. The limit of streams covers tables.
const MAX_VIEWS: usize = 16;
/// Maximum uses of tables and views. Each has its own operators, and the journal numbers those of tables in one byte.
const MAX_USES: usize = 128;

/// The streams and views of a statement.
#[derive(Debug, Default)]
pub(crate) struct Resolved {
    /// One for each name in the statement.
    pub inputs: Vec<Input>,
    /// The definitions of the views, by their index in `inputs`.
    pub views: BTreeMap<u8, Arc<Definition>>,
    /// Whether the statement is a view that continues after failed rows, and so can take over those of its views.
    pub inherits_failures: bool,
    stream_ids: BTreeMap<String, StreamId>,
    schemas: Schemas,
}

impl Resolved {
    /// Returns the known columns of the sources, by their names without the namespace.
    pub fn schemas(&self, namespace: &str) -> Schemas {
        let in_text = |name: &str| name.strip_prefix(namespace).unwrap_or(name).to_owned();
        self.schemas.iter().map(|(name, schema)| (in_text(name), schema.clone())).collect()
    }

    /// Adds a stream as the next source.
    pub fn push_stream(&mut self, stream: &Stream) {
        let start = stream.shards.iter().map(|shard| (shard.id, FIRST_LSN, 0)).collect();
        self.inputs.push(Input::Stream(StreamInput { name: stream.name.clone(), start }));
        self.stream_ids.insert(stream.name.clone(), stream.id);
    }

    /// Uses an earlier copy of a table in place of its current definition.
    pub fn keep_copy(&mut self, table: &ViewCopy) {
        for input in &mut self.inputs {
            if input.as_view().is_some_and(|copy| copy.name == table.name) {
                *input = Input::View(table.clone());
            }
        }
    }

    /// Returns the distinct streams, each with the earliest start that any use needs.
    pub fn sources(&self) -> Vec<Source> {
        let all = flatten(&self.inputs);
        let starts = earliest_starts(&self.inputs);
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

    /// Returns the initial state of the query, once its start positions are chosen.
    pub fn seed(&self, views: BTreeMap<u8, ViewState>) -> Seed {
        let mut seed = Seed::default();
        (seed.views, seed.positions) = (views, earliest_starts(&self.inputs));
        let earlier = (0..self.inputs.len()).filter_map(|slot| self.inputs.get(..slot));
        seed.earlier_uses = earlier.map(|inputs| uses(inputs).count() as u8).collect();
        seed
    }

    fn check_limits(&self) -> Result<()> {
        if stream_names(&self.inputs).len() > MAX_STREAMS {
            let text =
                format!("a query reads at most {MAX_STREAMS} streams, including those behind its views");
            return Err(refused(text));
        }
        let used = Vec::from_iter(flatten(&self.inputs).into_iter().filter_map(Input::as_view));
        if used.len() > MAX_USES {
            return Err(refused(format!(
                "a query uses tables and views at most {MAX_USES} times, including the uses behind its views; write one \
                 of the views to a table, and read that"
            )));
        }
        let views = used.iter().filter(|view| !view.is_table).map(|view| &view.name);
        if BTreeSet::from_iter(views).len() > MAX_VIEWS {
            let text = format!("a query reads at most {MAX_VIEWS} views, including those behind its views");
            return Err(refused(text));
        }
        Ok(())
    }
}

impl Queries {
    /// Resolves the sources of a query, and checks that the caller may read them. Start positions are not chosen yet.
    pub(in crate::query) async fn resolve(
        &self,
        caller: &Principal,
        query: &Query,
        rules: Rules,
    ) -> Result<Resolved> {
        self.resolve_planned(caller, query, rules, &Planned::new()).await
    }

    /// Like [`Queries::resolve`], with the definitions that some views and tables are about to get.
    pub(in crate::query) async fn resolve_planned(
        &self,
        caller: &Principal,
        query: &Query,
        rules: Rules,
        planned: &Planned,
    ) -> Result<Resolved> {
        let mut resolved = Resolved::default();
        futures::future::try_join(self.context.streams.catch_up(), async {
            Ok(self.context.catalog.catch_up().await?)
        })
        .await?;
        for (slot, name) in (0..=u8::MAX).zip(&query.sources) {
            let schema = if let Some(view) = self.view_as_source(name) {
                let view = planned.get(name).cloned().unwrap_or(view);
                view.check_read(caller)?;
                self.check_view_source(&view, rules)?;
                resolved.inputs.push(Input::View(view.to_copy()));
                resolved.stream_ids.extend(view.sources.iter().map(|one| (one.name.clone(), one.stream)));
                resolved.views.insert(slot, view.clone());
                self.schema_of(&view)?
            } else {
                caller.check(Right::Read, name)?;
                let stream = self.context.streams.find(name).await?;
                let stream = stream.ok_or_else(|| ServerError::new(Class::StreamNotFound, name.as_str()))?;
                resolved.push_stream(&stream);
                self.declaration_of(&stream)
            };
            resolved
                .schemas
                .extend(schema.filter(|_| rules.knows_columns).map(|schema| (name.clone(), schema)));
            resolved.check_limits()?;
        }
        resolved.inherits_failures =
            query.is_view && (!rules.strict || resolved.inputs.iter().all(Input::is_of_tables));
        Ok(resolved)
    }

    /// Resolves the sources of a stored view. Returns `None` if it names a stream, or if one of its views has changed.
    pub(in crate::query) fn resolve_again(&self, view: &Definition) -> Option<Resolved> {
        let mut resolved = Resolved { inherits_failures: view.inherits_failures(), ..Resolved::default() };
        resolved.stream_ids.extend(view.sources.iter().map(|one| (one.name.clone(), one.stream)));
        for (slot, mut input) in (0..=u8::MAX).zip(view.inputs()) {
            let original = self.context.original_of(input.as_view()?)?;
            if !original.is_table {
                let current = Input::View(original.to_copy());
                let engine = self.context.engine();
                input = current.is_same(&input, engine).then_some(current)?;
            }
            resolved.inputs.push(input);
            resolved.views.insert(slot, original);
        }
        Some(resolved)
    }

    /// Returns the view or the table that a name means in a continuous query, according to this node's catalogs.
    pub fn view_as_source(&self, name: &str) -> Option<Arc<Definition>> {
        let view = self.context.catalog.read().view(name).cloned();
        view.filter(|view| view.is_table || self.context.streams.by_name(name).is_none())
    }

    fn check_view_source(&self, view: &Definition, rules: Rules) -> Result<()> {
        view.check_not_remnant()?;
        let name = &view.result.name;
        if !rules.reads_views {
            let kind = if view.is_table { "table" } else { "view" };
            let text =
                format!("{name} is a {kind}, and a continuous query of SQL dialect 1 reads only streams");
            return Err(self.sql_error(&SqlError { class: SqlError::DIALECT, at: None, text }));
        }
        self.check_tables_exist(view)?;
        let Some(source) = self.context.deleted_source(&view.sources) else { return Ok(()) };
        let text = format!(
            "stream {}, a source of view {name}, was deleted; give the view a new source with CREATE OR REPLACE VIEW",
            source.name
        );
        Err(ServerError::explained(Class::StreamNotFound, text))
    }

    /// Chooses the start of each stream that the statement names itself. A stream that `before` names too keeps its
    /// start.
    ///
    /// Views must be copied first, so that no new record is older than a copy.
    pub(in crate::query) async fn start_streams(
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

    /// Describes the plan of a query, and returns it with the warnings that `CREATE` would give. Its streams need not
    /// exist.
    ///
    /// # Errors
    /// [`Class::InvalidQuerySql`]; [`Class::PermissionDenied`] if the caller may not see one of its views; store
    /// errors.
    pub fn explain(
        &self,
        caller: &Principal,
        query: &Query,
        Parsed { outline, context, .. }: &Parsed,
    ) -> Result<(String, Vec<String>)> {
        let engine = self.context.engine();
        let words = &outline.words;
        let is_continuous = ["EMIT", "CREATE", "INSERT"].iter().any(|word| words.has(word));
        let mut resolved = Resolved::default();
        for name in &query.sources {
            match self.view_as_source(name).filter(|_| context.rules().reads_views) {
                Some(view) => resolved
                    .inputs
                    .push(view.check_see_columns(caller).map(|()| Input::View(view.to_copy()))?),
                None => {
                    resolved.inputs.push(Input::Stream(StreamInput { name: name.clone(), start: Vec::new() }))
                }
            }
            if is_continuous {
                resolved.check_limits()?;
            }
        }
        let mut context = context.clone();
        if is_continuous {
            context.features = self.common_features(&context.features);
        }
        let followed = if is_continuous { context.features.clone() } else { FeatureNames::new() };
        context.sources =
            context_sources(engine, &resolved.inputs, &followed).map_err(|error| self.sql_error(&error))?;
        let mut plan = engine.describe_plan(query, &context).map_err(|error| self.sql_error(&error))?;
        if is_continuous {
            plan.extend(
                engine
                    .copied_columns(query, &context)
                    .into_iter()
                    .map(|(view, columns)| self.describe_copy(&view, columns, &followed)),
            );
        }
        let warnings = if is_continuous {
            engine.bind(query, &context).unwrap_or_default().warnings
        } else {
            Vec::new()
        };
        Ok((plan, warnings))
    }

    /// Returns the warning for a view that starts after stored records of the streams that it names.
    pub(in crate::query) fn skipped_records(&self, inputs: &[Input]) -> Option<String> {
        let names = self.skipping_streams(inputs);
        (!names.is_empty()).then(|| {
            format!(
                "the view ignores the records that were already in {}; to include them, drop the view and create it WITH (START = EARLIEST)",
                names.join(" and ")
            )
        })
    }

    /// Lists the streams that have records before the start of a query.
    pub(in crate::query) fn skipping_streams<'i>(&self, inputs: &'i [Input]) -> Vec<&'i str> {
        let log = &self.context.records;
        let skipping = inputs.iter().filter_map(Input::as_stream).filter(|stream| {
            stream
                .start
                .iter()
                .any(|(shard, start, _)| log.trim_point(*shard).is_ok_and(|first| first < *start))
        });
        skipping.map(|stream| stream.name.as_str()).collect()
    }
}
