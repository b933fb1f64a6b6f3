//! Describes the tables behind an exported view, for the status of its sink.

use super::warnings::uncleared_rows;
use crate::query::running::manager::Queries;
use hstream_connectors::view_feed::ViewHealth;
use hstream_query::Notice;
use hstream_task::TableState;
use hstreamdb_proto::api::TaskStatusPb;

impl Queries {
    /// Works on any node. The texts quote no keys or values, because the right to see a sink does not cover the tables
    /// of its view.
    pub(crate) async fn export_health(&self, feed: &str, view: &str) -> ViewHealth {
        let is_running = self.manager.definition(feed).is_some_and(|feed| {
            self.report_of(&feed.id).state(feed.intent, false) == TaskStatusPb::TaskRunning
                && self.stopped_tables(&feed).is_empty()
        });
        let mut health = ViewHealth { is_stopped: !is_running, ..ViewHealth::default() };
        let Ok(query) = self.view(view).await else { return health };
        let mut notices = self.report_of(&query.id).notices;
        self.add_source_states(&query, &mut notices).await;
        for Notice { table, reason, clause } in notices {
            let table = if table.is_empty() { view } else { &table };
            let summary = clause.split_once(": ").map_or(&*clause, |(summary, _)| summary);
            let text = format!("table {table} may be wrong: {summary}; a SELECT from it has the details");
            health.problems.push((TableState::parse(&reason).unwrap_or(TableState::Stale), text));
        }
        let own = query.is_table.then(|| query.clone());
        for table in self.context.tables_of(&query).into_values().chain(own) {
            for (reason, lost) in self.report_with_losses(&table).dropped {
                let Some(warning) = uncleared_rows(&table, &reason, lost.rows, "") else { continue };
                let subject = table.reader_id();
                let rows = warning.rows;
                let text = format!(
                    "{subject} has dropped {rows} of its changes ({reason}); a SELECT from it has the details"
                );
                health.problems.push((TableState::Stale, text));
            }
        }
        let captured = self.context.captured_tables([&*query]).into_values();
        health.sources = captured.filter_map(|tables| Some(tables.first()?.1.connector.clone())).collect();
        health
    }
}
