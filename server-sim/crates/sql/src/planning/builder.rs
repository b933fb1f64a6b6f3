//! Collects the stages of a pipeline, and gives each stateful one its state prefix.
//!
//! Stored state depends on the order in which the planner adds stateful stages. That order must never change.

use super::edge::{Edge, WindowField, selected_windows};
use super::following::Following;
use super::stack::Stack;
use super::view_uses::ViewUses;
use crate::binding::MAX_SOURCES;
use crate::expressions::Expression;
use crate::logical::feature_use::FeatureUse;
use crate::logical::operator_plans::{ProjectionPlan, TimeOptions};
use crate::logical::query::Block;
use crate::logical::select::Item;
use crate::operators::node::{Mode, Node};
use crate::operators::pipeline::{Clocks, Operation, Schedule, SourceScan, Stage};
use crate::operators::projection::Projection;
use crate::operators::results::refused;
use crate::state::watermark::GRACE_MS;
use crate::values::record::Column;
use chrono::{DateTime, Utc};
use hstream_query::engine::{Context, FeatureNames, SqlError};
use hstream_query::state_prefix;
use std::collections::{BTreeSet, HashMap};

/// Maximum number of stages, counting those of copied views.
const MAX_STAGES: usize = 1024;
/// The same for a query that runs once.
const MAX_FINITE_STAGES: usize = 2048;

/// The names of the columns that are read. `None` stands for all.
pub(crate) type ReadColumns = Option<BTreeSet<String>>;

/// A condition that applies directly to the records of a source.
#[derive(Debug)]
pub(crate) struct SourceFilter {
    pub(crate) source: usize,
    pub(crate) columns: Vec<Column>,
    /// `None` if this use of the source needs all records.
    pub(crate) condition: Option<Expression>,
}

/// The pipeline under construction.
pub(super) struct Graph {
    pub(super) mode: Mode,
    /// The value of `NOW()` in a finite query.
    pub(super) now: DateTime<Utc>,
    pub(super) stages: Vec<Stage>,
    pub(super) schedule: Schedule,
    /// One entry for each use of a source.
    pub(super) filters: Vec<SourceFilter>,
    pub(super) views: ViewUses,
    /// The sources of the operators that rely on append time to bound their state.
    pub(super) ordered: Vec<usize>,
    /// See [`FeatureUse::first`]. It covers the copied views too.
    pub(super) second_plan_feature: Option<&'static str>,
    /// See [`FeatureUse::names_to_store`]. It does not cover the copied views.
    pub(super) own_features: FeatureNames,
    /// The warnings for `CREATE`.
    pub(super) warnings: Vec<String>,
    pub(super) stack: Stack,
}

/// Plans one query, or one copied view, into a graph.
pub(super) struct Builder<'a> {
    pub(super) graph: &'a mut Graph,
    pub(super) context: &'a Context,
    pub(super) features: FeatureUse,
    pub(super) following: Option<Following>,
    /// Whether the query runs once or has the second plan in any case, so that the planner may improve it freely.
    pub(super) is_optimised: bool,
    /// For each subquery, whether its rows certainly can change.
    pub(super) updating_subqueries: Vec<bool>,
    pub(super) names: Vec<String>,
    /// The columns that the query reads from each source.
    pub(super) read_columns: Vec<ReadColumns>,
    /// The options of the outermost `SELECT`.
    pub(super) options: TimeOptions,
    /// The subqueries that are not planned yet.
    pub(super) subqueries: Vec<Option<Block>>,
    pub(super) planned: HashMap<usize, Edge>,
    /// The planned sources, by their index in the query.
    pub(super) sources: HashMap<usize, Edge>,
    /// Whether the query has groups or partitions. Otherwise a view of it would keep every record.
    pub(super) has_keys: bool,
    /// The start of all state keys. It is empty except in a copied view.
    pub(super) prefix: Vec<u8>,
    /// The slot of the next stateful stage. `None` if no state is stored, or if there is only one such stage.
    pub(super) next_slot: Option<usize>,
}

impl Builder<'_> {
    /// The slots below this one are those of copied views.
    pub(super) const FIRST_SLOT: usize = MAX_SOURCES;

    /// Makes the rows of all shards arrive in order of append time. A join that runs once keeps its own order.
    pub(super) fn read_in_time_order(&mut self, rows: &Edge) {
        self.graph.schedule.needs_time_order = true;
        if let ([stream], false) = (&rows.sources[..], rows.is_view) {
            self.graph.ordered.push(*stream);
        }
    }

    pub(super) fn prefix_of(&self, slot: usize) -> Result<Vec<u8>, SqlError> {
        let slot = u8::try_from(slot).map_err(|_| too_large())?;
        Ok([&self.prefix[..], &state_prefix(self.context.generation, slot)].concat())
    }

    fn push(&mut self, stage: Stage) -> Result<usize, SqlError> {
        let max = if self.graph.mode == Mode::Finite { MAX_FINITE_STAGES } else { MAX_STAGES };
        if self.graph.stages.len() == max + self.graph.views.added_stages() {
            return Err(too_large());
        }
        self.graph.stages.push(stage);
        Ok(self.graph.stages.len() - 1)
    }

    pub(super) fn add_scan(&mut self, scan: SourceScan) -> Result<Edge, SqlError> {
        let sources: Vec<usize> = scan.source.into_iter().collect();
        let clocks = Clocks { sources: sources.clone(), has_windows: false };
        Ok(Edge { stage: self.push(Stage::Scan(scan))?, sources, clocks, ..Edge::default() })
    }

    /// Returns the prefix of the next slot.
    pub(super) fn take_slot(&mut self) -> Result<Vec<u8>, SqlError> {
        let prefix = self.next_slot.map_or(Ok(self.prefix.clone()), |slot| self.prefix_of(slot))?;
        self.next_slot = self.next_slot.map(|slot| slot + 1);
        Ok(prefix)
    }

    /// Creates a stage without state.
    fn operation(&self, node: Box<dyn Node>, inputs: &[&Edge]) -> Operation {
        Operation {
            old_rows: self.old_rows(&*node, inputs),
            skips_repeats: self.following.is_some_and(|following| following.skips_repeats),
            node,
            inputs: inputs.iter().map(|input| input.stage).collect(),
            prefix: None,
            clocks: Clocks::default(),
            joins_windows: false,
        }
    }

    /// Adds a stateful operator, whose event time follows `clocks`. The result has no window fields.
    pub(super) fn add(
        &mut self,
        node: Box<dyn Node>,
        inputs: &[&Edge],
        clocks: Clocks,
    ) -> Result<Edge, SqlError> {
        // The state for updating inputs follows from their current rows.
        self.graph.stack.keeps_records |= !self.is_copy() && inputs.iter().any(|input| !input.is_updating);
        self.add_record_wise(node, inputs, clocks)
    }

    /// Like [`Builder::add`], for an operator that keeps a record only until it has emitted its results.
    pub(super) fn add_record_wise(
        &mut self,
        node: Box<dyn Node>,
        inputs: &[&Edge],
        clocks: Clocks,
    ) -> Result<Edge, SqlError> {
        let operation = Operation { prefix: Some(self.take_slot()?), clocks, ..self.operation(node, inputs) };
        Ok(Edge { stage: self.push(Stage::Operation(operation))?, ..Edge::merged(inputs) })
    }

    pub(super) fn project(&mut self, input: &Edge, plan: ProjectionPlan) -> Result<Edge, SqlError> {
        self.note_filter(input, &plan.columns, plan.filter.as_ref());
        let mut windows = selected_windows(&plan.items, |item| input.window(item, &plan.columns).cloned());
        if plan.items.contains(&Item::All) {
            let is_named =
                |name: &str| plan.items.iter().any(|item| matches!(item, Item::Field(own, _) if own == name));
            // After a join, a plain name may also belong to another table.
            let copied = input.windows.iter().filter_map(|window| {
                let name = match &plan.star.prefixes[..] {
                    [] => format!("{}{}", plan.star.qualifier, window.name),
                    [first, ..] => window.name.strip_prefix(first)?.to_owned(),
                };
                (!is_named(&name)).then(|| WindowField { name, ..window.clone() })
            });
            windows.extend(copied);
        }
        Ok(Edge { windows, ..self.add_stateless(Box::new(Projection::new(plan)), input)? })
    }

    /// Adds an operator that keeps nothing, and so needs no slot.
    pub(super) fn add_stateless(&mut self, node: Box<dyn Node>, input: &Edge) -> Result<Edge, SqlError> {
        let operation = self.operation(node, &[input]);
        Ok(Edge { stage: self.push(Stage::Operation(operation))?, ..input.clone() })
    }

    /// Notes the condition of an operator that reads a source directly.
    pub(super) fn note_filter(
        &mut self,
        input: &Edge,
        columns: &[Column],
        filter: Option<&(Expression, String)>,
    ) {
        if let Stage::Scan(SourceScan { source: Some(source), .. }) = self.graph.stages[input.stage] {
            let condition = filter.map(|(condition, _)| condition.clone());
            self.graph.filters.push(SourceFilter { source, columns: columns.to_vec(), condition });
        }
    }

    /// The options of a `SELECT`, completed with those of the outermost one. The grace period also covers the input's
    /// disorder.
    pub(super) fn options_for(&self, own: TimeOptions, disorder_ms: i64) -> TimeOptions {
        let grace = own.grace.or(self.options.grace);
        TimeOptions {
            grace: if disorder_ms == 0 {
                grace
            } else {
                Some(grace.unwrap_or(GRACE_MS).saturating_add(disorder_ms))
            },
            idle_timeout: own.idle_timeout.or(self.options.idle_timeout),
            ttl: own.ttl.or(self.options.ttl),
        }
    }
}

fn too_large() -> SqlError {
    refused("this query has too many operators: split it into several queries")
}
