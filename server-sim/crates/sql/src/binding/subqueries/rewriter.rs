//! The state of the pass that replaces placeholders with joins.

use super::blocks;
use super::expressions::{arguments, count, replace};
use super::placeholder::{Placeholders, Subquery, outer_number, subquery_number};
use crate::expressions::{Expression, MAX_LEVELS};
use crate::logical::feature_use::FeatureUse;
use crate::logical::query::Block;
use crate::syntax::Source;
use hstream_query::engine::SqlError;
use hstreamdb_proto::sql_error::{Fault, SqlState};
use std::collections::HashMap;

/// Maximum number of operations that replace placeholders. Copies multiply the size of a statement.
const MAX_OPERATIONS: usize = 200_000;

pub(super) struct Rewriter<'a> {
    pub(super) source: &'a Source<'a>,
    pub(super) placeholders: &'a Placeholders,
    pub(super) features: &'a FeatureUse,
    /// For each source, whether a continuous query reads it as a stream.
    pub(super) is_stream: Vec<bool>,
    pub(super) blocks: Vec<Block>,
    /// The blocks that were correlated.
    pub(super) keyed: HashMap<usize, Keys>,
    /// The block with the groups of each block that was split to add the group of no rows.
    pub(super) totals: HashMap<usize, usize>,
    pub(super) operations: usize,
}

/// The last columns of a block that was correlated. They select the rows that belong to one outer row.
#[derive(Debug, Clone)]
pub(super) struct Keys {
    /// The value that each key must equal, as an expression over outer columns.
    pub(super) values: Vec<Expression>,
    /// The block with the distinct outer values, if the block reads one.
    pub(super) domain: Option<usize>,
}

/// A subquery, and the place where it becomes a table.
pub(super) struct Site {
    pub(super) subquery: Subquery,
    /// The block that has the subquery.
    pub(super) block: usize,
    /// The number of its tables that come before the subquery.
    pub(super) position: usize,
    /// The values before `IN` or `ANY`.
    pub(super) operands: Vec<Expression>,
    /// The value of each outer column of the subquery, over the columns of `block`.
    pub(super) arguments: HashMap<usize, Expression>,
}

impl Rewriter<'_> {
    /// Returns `None` if the expression is no subquery.
    pub(super) fn site(&self, block: usize, position: usize, placeholder: &Expression) -> Option<Site> {
        let subquery = self.placeholders.subqueries.get(subquery_number(placeholder)?)?.clone();
        let all = arguments(placeholder).get(1..)?;
        let (operands, values) =
            all.split_at_checked(all.len().checked_sub(subquery.outer_columns.len())?)?;
        let arguments = subquery.outer_columns.iter().copied().zip(values.iter().cloned()).collect();
        Some(Site { subquery, block, position, operands: operands.to_vec(), arguments })
    }

    pub(super) fn error(&self, site: &Site, message: impl Into<Fault>) -> SqlError {
        SqlError { class: "Bind", ..self.source.error(site.subquery.at, message) }
    }

    pub(super) fn push(&mut self, block: Block) -> usize {
        self.blocks.push(block);
        self.blocks.len() - 1
    }

    pub(super) fn outer_columns(&mut self, roots: &[usize]) -> Vec<usize> {
        blocks::outer_columns(&mut self.blocks, roots, self.placeholders)
    }

    /// See [`blocks::split`]. Returns the block with the groups.
    pub(super) fn split(&mut self, block: usize, adds_empty_group: bool) -> usize {
        let index = self.blocks.len();
        let groups = blocks::split(&mut self.blocks[block], index, adds_empty_group);
        self.totals.extend(adds_empty_group.then_some((block, index)));
        self.push(groups)
    }

    /// Whether a block must have a row even for an outer row that none of its input rows belongs to.
    pub(super) fn needs_empty_group(&self, block: usize) -> bool {
        blocks::is_total(&self.blocks[block]) && !self.totals.values().any(|groups| *groups == block)
    }

    /// Fails if `copies` of a value, within an expression of this height, would exceed the limits of a statement.
    pub(super) fn reserve(
        &mut self,
        site: &Site,
        value: &Expression,
        (copies, depth): (usize, usize),
    ) -> Result<(), SqlError> {
        self.operations = self.operations.saturating_add(count(value, |_| true).saturating_mul(copies));
        match self.operations > MAX_OPERATIONS || value.depth() + depth > MAX_LEVELS {
            true => Err(self.error(
                site,
                SqlState::OutOfRange
                    .fault("the expression around this subquery is too large: move parts of it to FROM"),
            )),
            false => Ok(()),
        }
    }
}

/// Replaces outer columns with their values.
pub(super) fn bind_outer(expression: &mut Expression, values: &HashMap<usize, Expression>) {
    replace(expression, &mut |part| values.get(&outer_number(part)?).cloned());
}
