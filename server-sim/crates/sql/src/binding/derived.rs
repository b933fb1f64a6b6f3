//! Builds the blocks that a rewrite adds to a query.

use super::scope::Binder;
use crate::logical::query::{Block, Rows, Table};
use crate::logical::select::{Item, Select};
use crate::logical::upkeep::ViewPlan;
use crate::values::record::Column;
use hstream_query::engine::{Feature, SqlError};
use hstreamdb_proto::sql_error::SqlState;

/// A table that joins nothing.
pub(super) fn table(alias: &str, rows: Rows, columns: Vec<String>) -> Table {
    Table { alias: alias.to_owned(), rows, columns: Some(columns), join: None }
}

/// Makes a block read the named fields of some subqueries, instead of its tables.
pub(super) fn read_subqueries(block: &mut Block, subqueries: Vec<usize>, fields: Vec<String>) {
    block.select.columns = fields.iter().cloned().map(Column::Field).collect();
    block.owners = vec![None; fields.len()];
    block.tables = vec![table("subquery", Rows::Blocks(subqueries), fields)];
}

/// A subquery of `outer` that has only a select list so far.
pub(super) fn subquery_of(outer: &Block, items: Vec<Item>) -> Block {
    let select = Select {
        query: outer.select.query.clone(),
        rules: outer.select.rules,
        columns: Vec::new(),
        items,
        filter: None,
        grouping: None,
        is_distinct: false,
        order: Vec::new(),
        distinct_keys: 0,
        offset: 0,
        limit: None,
        view: ViewPlan::default(),
    };
    let mut block = Block {
        select,
        tables: Vec::new(),
        owners: Vec::new(),
        starred: Vec::new(),
        shared: Vec::new(),
        calls: Vec::new(),
        qualify: None,
        options: outer.options,
        keep: None,
        uses: 1,
    };
    block.select.query.is_view = false;
    block
}

impl Binder<'_> {
    /// Uses a feature without which the statement has no plan.
    pub(super) fn require(&self, at: usize, feature: Feature) -> Result<(), SqlError> {
        if self.features.try_use(feature) {
            return Ok(());
        }
        let reason = "is not supported in a query that an earlier release has stored: run CREATE OR REPLACE";
        Err(self.error(at, SqlState::Unsupported.fault(format!("{} {reason}", feature.0))))
    }
}
