//! Plans the stages of a query that follows the change log of a table.
//!
//! `docs/decisions/0088-old-rows-in-flows.md` gives the reasons.

use super::builder::Builder;
use super::edge::Edge;
use crate::binding::{self, Purpose};
use crate::logical::operator_plans::Role;
use crate::logical::query::{Block, Blocks};
use crate::operators::clock_filter::is_volatile;
use crate::operators::node::{InterimRows, Node};
use crate::operators::pipeline::{Clocks, CommitGate, OldRows, SourceScan, Stage, TableChanges};
use crate::operators::results::refused;
use crate::values::record::Column;
use hstream_query::engine::{Context, Query, Source, SqlError, feature};
use std::cell::Cell;

/// The settings of a query that follows a table, directly or in a copy of a view.
#[derive(Debug, Clone, Copy)]
pub(super) struct Following {
    /// Whether a stage drops a row that equals its previous version.
    pub(super) skips_repeats: bool,
}

fn reads_log(context: &Context) -> bool {
    context.sources.iter().any(|source| match source {
        Source::View { context, .. } => reads_log(context),
        _ => matches!(source, Source::TableLog { .. }),
    })
}

/// Whether a block reads the append time or the id of its rows.
pub(super) fn reads_origin(block: &Block) -> bool {
    block
        .owners
        .iter()
        .flatten()
        .map(|(_, column)| column)
        .chain(&block.select.columns)
        .any(Column::is_origin)
}

pub(super) fn has_ttl(block: &Block) -> bool {
    block.options.ttl.is_some()
        || block.select.grouping.as_ref().is_some_and(|grouping| grouping.ttl.is_some())
}

/// Whether a row that arrives again with the same values can change the result of a block.
fn notices_repeats(block: &mut Block) -> bool {
    let has_volatile = Cell::new(false);
    block.rewrite(|expression| has_volatile.set(has_volatile.get() || is_volatile(expression)));
    has_volatile.get() || has_ttl(block) || reads_origin(block)
}

impl Following {
    pub(super) fn of(blocks: &mut Blocks, context: &Context, role: Role) -> Option<Following> {
        (reads_log(context) && blocks.features.try_use(feature::TABLE_LOG)).then(|| {
            // Such results announce every change of a row, also of the columns that they omit.
            let emits_repeats = role == Role::Results
                && blocks.change_column.is_none()
                && blocks.root.select.grouping.is_none();
            let mut all = blocks.subqueries.iter_mut().chain([&mut blocks.root]);
            Following { skips_repeats: !emits_repeats && !all.any(notices_repeats) }
        })
    }
}

/// Whether a query follows a table and has a `TTL`. Its groups then have another state than without one.
pub(crate) fn follows_with_ttl(query: &Query, context: &Context) -> bool {
    reads_log(context)
        && binding::blocks(query, context, Purpose::Stream).is_ok_and(|blocks| has_ttl(&blocks.root))
}

impl Builder<'_> {
    /// Plans the rows of a table, which is the source with this index, from the records of its log.
    pub(super) fn table_log(
        &mut self,
        source: usize,
        table: &Query,
        scan: SourceScan,
    ) -> Result<Edge, SqlError> {
        if self.following.is_none() {
            return Err(refused(format!("this query cannot follow the table {}", scan.name)));
        }
        let read = self.read_columns.get(source).and_then(Option::as_ref);
        let table = binding::table::plan(&table.text)?;
        let node = TableChanges::new(&table, |name| read.is_none_or(|read| read.contains(name)));
        let log = self.add_scan(SourceScan { name: format!("the change log of {}", scan.name), ..scan })?;
        Ok(Edge { is_updating: true, ..self.add_stateless(Box::new(node), &log)? })
    }

    pub(super) fn has_old_rows(&self, edge: &Edge) -> bool {
        self.following.is_some()
            && matches!(&self.graph.stages[edge.stage], Stage::Operation(stage) if stage.old_rows != OldRows::None)
    }

    /// The way in which the output of a new stage gets its old rows.
    pub(super) fn old_rows(&self, node: &dyn Node, inputs: &[&Edge]) -> OldRows {
        if self.following.is_some() && node.emits_old_rows() {
            OldRows::Emitted
        } else if node.is_repeatable() && inputs.iter().all(|input| self.has_old_rows(input)) {
            OldRows::Replayed
        } else {
            OldRows::None
        }
    }

    /// Adds the stage that keeps a part of a commit out of the results, if they could show one.
    pub(super) fn whole_commits(&mut self, results: Edge) -> Result<Edge, SqlError> {
        if self.following.is_none() || !results.is_updating {
            return Ok(results);
        }
        let mut of_stages: Vec<InterimRows> = Vec::new();
        for stage in &self.graph.stages {
            of_stages.push(match stage {
                Stage::Scan(_) => InterimRows::Never,
                Stage::Operation(stage) => {
                    let of_inputs = stage.inputs.iter().map(|input| of_stages[*input]).max();
                    stage.node.interim_rows(of_inputs.unwrap_or(InterimRows::Never))
                }
            });
        }
        match of_stages[results.stage] {
            InterimRows::Never => Ok(results),
            interim => {
                let gate = CommitGate::new(interim, self.has_old_rows(&results));
                self.add(Box::new(gate), &[&results], Clocks::default())
            }
        }
    }
}
