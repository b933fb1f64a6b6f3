//! Plans a table, and the index of a view.

use super::builder::{Builder, Graph};
use super::edge::Edge;
use crate::logical::operator_plans::Role;
use crate::logical::table::TablePlan;
use crate::operators::materialize;
use crate::operators::pipeline::{Clocks, Stage, ViewCopy};
use crate::operators::results::refused;
use hstream_query::engine::SqlError;

impl Builder<'_> {
    /// Plans the operator of a table over its stream of changes.
    pub(super) fn stored_table(&mut self, table: TablePlan, role: Role) -> Result<Edge, SqlError> {
        let changes = self.source(0)?;
        if changes.is_updating {
            return Err(refused("a table can follow only a stream: use CREATE VIEW over a view or a table"));
        }
        // The changes of one key may be in several shards.
        self.graph.schedule.needs_time_order = true;
        let mut node = materialize::table(table, role);
        if role == Role::ViewCopy {
            node = Box::new(ViewCopy::new(node));
        }
        Ok(Edge { is_updating: true, ..self.add(node, &[&changes], Clocks::default())? })
    }
}

impl Graph {
    /// Lets reads find the rows of a view by its key columns.
    pub(super) fn index_view(&mut self, key: &[String]) {
        if let (Some(Stage::Operation(last)), [_, ..]) = (self.stages.last_mut(), key) {
            last.node.index_rows(key);
        }
    }
}
