//! The `view` admin commands.

use super::output::CommandOutput;
use crate::node_state::access::Access;
use crate::operations::view::to_wire;
use clap::Subcommand;
use hstreamdb_proto::api::TaskStatusPb;

#[derive(Debug, Subcommand)]
pub(super) enum View {
    /// List all views
    List,
}

impl View {
    pub(super) async fn run(self, node: &Access) -> CommandOutput {
        match self {
            View::List => {
                let queries = [node.visible_queries().await, node.granted_views().await].concat();
                let views = queries.iter().filter(|shown| shown.definition.is_view).map(to_wire);
                let rows = views.map(|view| {
                    let status = TaskStatusPb::try_from(view.status).unwrap_or(TaskStatusPb::TaskUnknown);
                    [view.view_id, status.as_str_name().to_owned(), view.created_time.to_string()]
                });
                CommandOutput::table(["View ID", "Status", "CreatedTime"], rows)
            }
        }
    }
}
