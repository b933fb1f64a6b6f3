//! The operators, their interfaces, and the pipeline that connects them.

pub(crate) mod batches;
pub(crate) mod clock_filter;
pub(crate) mod current_rows;
pub(crate) mod event_time;
pub(crate) mod failed_rows;
pub(crate) mod failures;
pub(crate) mod flow;
pub(crate) mod group_by;
pub(crate) mod join;
pub(crate) mod limit;
pub(crate) mod materialize;
pub(crate) mod node;
pub(crate) mod over;
pub(crate) mod pipeline;
pub(crate) mod projection;
pub(crate) mod results;
pub(crate) mod scan;
pub(crate) mod select_list;
pub(crate) mod sort;
pub(crate) mod unnest;
pub(crate) mod view_rows;
