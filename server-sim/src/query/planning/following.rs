//! Connects a new query to the logs of its tables, and tells stored queries with copies of tables how to follow them
//! instead.

use super::resolving::Resolved;
use crate::error::Result;
use crate::query::definitions::definition::Definition;
use crate::query::definitions::followed::{LogInput, follows_tables};
use crate::query::definitions::inputs::{Input, ViewCopy, flatten};
use crate::query::running::manager::Queries;
use hstream_connectors::view_feed::CHANGE_COLUMN;
use hstream_query::engine::{FeatureNames, Warning, quoted_name};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long `CREATE` waits for the first rows. A query over small tables is then complete, even if it is paused right
/// away.
const BUILD_WAIT: Duration = Duration::from_secs(1);
const BUILD_POLL_INTERVAL: Duration = Duration::from_millis(5);

impl Queries {
    /// Gives each table that a statement names a log, if the query's features make it follow them. It does not hold the
    /// logs.
    pub(in crate::query) async fn open_logs(
        &self,
        resolved: &mut Resolved,
        features: &FeatureNames,
    ) -> Result<()> {
        let tables = Vec::from_iter(
            resolved.views.iter().filter(|(_, view)| view.is_table && follows_tables(features)),
        );
        let logs = futures::future::try_join_all(
            tables.iter().map(|(_, table)| self.start_table_log(table)).collect::<Vec<_>>(),
        )
        .await?;
        for ((slot, _), log) in tables.into_iter().zip(logs) {
            if let (Some(Input::View(table)), Some(&(shard, next))) =
                (resolved.inputs.get_mut(usize::from(*slot)), log.start.first())
            {
                table.log = Some(LogInput { name: log.name, stream: log.stream, shard, start: (next, 0) });
            }
        }
        Ok(())
    }

    /// Moves the start of each followed table past its last commit, also behind views. Their copies must then begin
    /// without state. The logs must be held, because only that commit survives earlier trims.
    pub(in crate::query) async fn start_from_tables(&self, inputs: &mut [Input]) -> Result<()> {
        let mut rest = Vec::from_iter(inputs);
        while let Some(input) = rest.pop() {
            let Input::View(ViewCopy { log, inputs, .. }) = input else { continue };
            rest.extend(inputs);
            let Some(used) = log else { continue };
            self.context.journals.catch_up(&[used.shard]).await?;
            let last = self.context.last_commit(used.shard).await?;
            used.start = (self.context.position_after(last, used.shard)?, 0);
        }
        Ok(())
    }

    /// Waits briefly until a query that this node has just started has the rows of its tables.
    pub(in crate::query) async fn await_short_build(&self, id: &str) {
        let is_follower = |query: &Definition| !query.is_push() && query.followed().next().is_some();
        let Some(query) = self.manager.definition(id).filter(|query| is_follower(query)) else { return };
        let deadline = Instant::now() + BUILD_WAIT;
        while self.report_of(id).initial_results.is_none()
            && !self.has_failed(&query)
            && Instant::now() < deadline
        {
            sleep(BUILD_POLL_INTERVAL).await;
        }
    }

    /// Returns the warning for a query with private copies of tables.
    pub(in crate::query) fn copied_tables(&self, query: &Definition) -> Option<Warning> {
        let tables = BTreeSet::from_iter(
            query.all_copies().filter(|copy| is_copied_table(copy)).map(|copy| copy.name.as_str()),
        );
        if tables.is_empty() {
            return None;
        }
        let inputs = query.inputs();
        // A view comes after the views that it reads.
        let mut views = Vec::new();
        for copy in flatten(&inputs).into_iter().rev().filter_map(Input::as_view) {
            let current = self.context.catalog.read().view(&copy.name).cloned();
            let step = format!("upgrade view {}, then ", copy.name);
            if current.is_some_and(|view| view.copies_tables()) && !views.contains(&step) {
                views.push(step);
            }
        }
        let refresh = |state| format!("run REFRESH QUERY {} WITH (STATE = {state})", quoted_name(&query.id));
        let remedy = match (query.is_function_of_tables(), query.is_view) {
            (true, _) => refresh("REBUILD"),
            _ if query.is_feed() => "reset its sink, which exports all rows again".to_owned(),
            (_, true) => format!("{}, which discards what it has computed from streams", refresh("DISCARD")),
            (_, false) => format!(
                "{}, which discards its state and can repeat results for the rows of tables",
                refresh("DISCARD")
            ),
        };
        let message = format!(
            "{} keeps its own copy of table {}, which takes memory and can differ from the table; to follow the table instead, {}{remedy}",
            query.reader_id(),
            Vec::from_iter(tables).join(" and of table "),
            views.concat(),
        );
        Some(Warning::new("copy", message))
    }
}

impl Definition {
    /// Whether the query writes the changes of a view for a sink.
    pub(in crate::query) fn is_feed(&self) -> bool {
        !self.is_view && self.result.name == self.id && self.sql.contains(CHANGE_COLUMN)
    }

    /// Whether this is a view that can be computed again from the current rows of its tables, without another effect.
    pub(in crate::query) fn is_function_of_tables(&self) -> bool {
        self.is_view && self.dead_letters.is_none() && self.inputs().iter().all(Input::is_of_tables)
    }
}

fn is_copied_table(copy: &ViewCopy) -> bool {
    copy.is_table && copy.log.is_none()
}
