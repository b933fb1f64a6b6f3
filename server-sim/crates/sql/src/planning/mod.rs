//! Turns the [blocks](crate::logical::query) of a query into a [pipeline](crate::operators::pipeline).

mod builder;
mod clock;
mod copied_columns;
mod edge;
mod following;
mod implied;
mod join_condition;
mod join_order;
mod join_tree;
mod joins;
mod key;
mod ordering;
mod push_down;
mod select;
mod stack;
mod stored_table;
mod tables;
mod top;
mod upkeep;
mod view_uses;
mod warnings;
mod whole_records;
mod windowing;

pub(crate) use builder::{ReadColumns, SourceFilter};
pub(crate) use copied_columns::{copied_columns, read_columns};
pub(crate) use following::follows_with_ttl;
pub(crate) use key::{index_columns, key_columns};
pub(crate) use tables::is_pipeline;
pub(crate) use view_uses::ViewUse;
pub(crate) use whole_records::check_whole_records;

use crate::binding::{self, Purpose};
use crate::logical::operator_plans::Role;
use crate::logical::query::{Blocks, names};
use crate::operators::node::Mode;
use crate::operators::pipeline::{Pipeline, Schedule};
use builder::Graph;
use hstream_query::engine::{Binding, Context, FeatureNames, Query, SqlError};
use stack::Stack;
use view_uses::ViewUses;

/// The plan of a `SELECT` that runs once.
pub(crate) struct Finite {
    pub(crate) pipeline: Pipeline,
    /// The names that the select list gives. With `*`, the rows have further fields.
    pub(crate) columns: Vec<String>,
    pub(crate) has_all: bool,
    /// One entry for each use of a source. A record is needed if it passes any of them.
    pub(crate) filters: Vec<SourceFilter>,
    /// The sources that should be read together, in order of append time.
    pub(crate) ordered: Vec<usize>,
    /// Empty without [`Context::streams_rows`].
    pub(crate) views: Vec<ViewUse>,
}

fn build(mut blocks: Blocks, context: &Context, mode: Mode) -> Result<Graph, SqlError> {
    let mut separated = (mode == Mode::Finite && context.streams_rows).then(|| context.clone());
    let views =
        separated.as_mut().map(|context| ViewUses::separate(&mut blocks, context)).unwrap_or_default();
    let context = separated.as_ref().unwrap_or(context);
    let role = if blocks.root.select.query.is_view { Role::View } else { Role::Results };
    let stages = Vec::new();
    let filters = Vec::new();
    let ordered = Vec::new();
    let mut graph = Graph {
        mode,
        now: chrono::Utc::now(),
        stages,
        schedule: Schedule::default(),
        filters,
        views,
        ordered,
        second_plan_feature: None,
        own_features: FeatureNames::new(),
        warnings: Vec::new(),
        stack: Stack::default(),
    };
    tables::plan(&mut graph, blocks, context, role, Vec::new())?;
    for sources in [&mut graph.ordered, &mut graph.schedule.leading, &mut graph.schedule.probing] {
        sources.sort_unstable();
        sources.dedup();
    }
    Ok(graph)
}

/// Plans a continuous query, apart from its `LIMIT`.
pub(crate) fn continuous(blocks: Blocks, context: &Context) -> Result<(Pipeline, Schedule), SqlError> {
    let key = index_columns(&blocks, context).unwrap_or_default();
    let mut graph = build(blocks, context, Mode::Continuous)?;
    graph.index_view(&key);
    Ok((graph.stack.apply_to(Pipeline::new(graph.stages)), graph.schedule))
}

/// Plans a continuous query for the facts about it.
pub(crate) fn bind(query: &Query, context: &Context) -> Result<Binding, SqlError> {
    let blocks = binding::blocks(query, context, Purpose::Stream)?;
    let is_pipeline = is_pipeline(&blocks, context);
    let mut bound = Binding {
        features: blocks.features.names_to_store(),
        second_plan_feature: blocks.features.first(),
        newest_function: binding::newest_function(&blocks, context),
        warnings: blocks.surprises.clone(),
        traits: Default::default(),
    };
    let graph = build(blocks, context, Mode::Continuous);
    bound.warnings.extend(graph.iter().flat_map(|graph| graph.warnings.clone()));
    bound.traits = graph.as_ref().map(|graph| graph.stack.traits.clone()).unwrap_or_default();
    bound.traits.is_record_wise =
        graph.as_ref().is_ok_and(|graph| !graph.stack.keeps_records && !graph.schedule.has_changing_results);
    // A single operator runs without this graph.
    if is_pipeline {
        let graph = graph?;
        (bound.features, bound.second_plan_feature) = (graph.own_features, graph.second_plan_feature);
    }
    Ok(bound)
}

/// Plans a `SELECT` that runs once. `NOW()` is a constant in it.
pub(crate) fn finite(query: &Query, context: &Context) -> Result<Finite, SqlError> {
    let blocks = binding::blocks(query, context, Purpose::Read)?;
    let columns = names(&blocks.root.select.items);
    let has_all = blocks.root.columns().is_none();
    let Graph { stages, filters, ordered, views, .. } = build(blocks, context, Mode::Finite)?;
    Ok(Finite { pipeline: Pipeline::new(stages), columns, has_all, filters, ordered, views: views.uses })
}

#[cfg(test)]
mod following_tests;
#[cfg(test)]
mod join_tests;
#[cfg(test)]
mod set_tests;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod view_tests;
