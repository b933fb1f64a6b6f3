//! Evaluates window functions: ranks, Top-N, deduplication, `LAG` and moving aggregates.
//!
//! | Operator | Input | Output |
//! | --- | --- | --- |
//! | `complete` | A finite input, or windowed results that are partitioned by their window. | Append-only |
//! | `running` | Append-only rows in arrival order, or in ascending event time. This includes most finite queries that order by `@time`. | Append-only |
//! | `updating` | Any other Top-N, any other order, and updating input. | Updating |
//!
//! All three read rows with `reader`, keep them in a `store`, and compute values with `functions`.

mod aggregate;
mod complete;
mod frame;
mod functions;
mod intake;
mod ranks;
mod reach;
mod reader;
mod row;
mod running;
mod slab;
mod slot_index;
mod sort_bytes;
mod sorted_rows;
mod sorted_table;
mod store;
mod updating;

use crate::expressions::Expression;
use crate::expressions::sort_key::SortKey;
use crate::expressions::window::duration;
use crate::logical::operator_plans::OverPlan;
use crate::operators::node::{Mode, Node};
use crate::operators::results::refused;
use crate::values::record::Column;
use complete::Complete;
use hstream_query::engine::SqlError;
use ranks::Top;
use reach::Reach;
use running::Running;
use updating::Updating;

/// Maximum number of other rows in a frame whose results are updated. One change costs the square of this.
pub(crate) const MAX_UPDATED_FRAME_ROWS: u64 = 500;

/// Creates the operator, and returns whether its output is updating.
///
/// # Errors
/// A continuous query cannot compute the functions at a reasonable cost.
pub(crate) fn node(plan: OverPlan, mode: Mode) -> Result<(Box<dyn Node>, bool), SqlError> {
    let reach = Reach::of(&plan);
    let is_top = Top::of(&plan).is_some();
    let text = &plan.text;
    if mode == Mode::Finite
        && reach.following == 0
        && !reach.has_all_following
        && is_ordered_by_row_time(&plan)
    {
        return Ok((Box::new(Running::new(&plan, mode)), false));
    }
    if mode == Mode::Finite || plan.is_per_window && !plan.has_updating_input {
        return Ok((Box::new(Complete::new(&plan, mode)), false));
    }
    if !plan.has_updating_input {
        if reach.has_all_following {
            return Err(refused(format!(
                "{text} needs all rows of its partition, and a stream does not end: use GROUP BY, or end the frame \
                 at the current row, as in OVER (… ORDER BY @time)"
            )));
        }
        let is_ascending = plan.order.first().is_none_or(|key| !key.is_descending);
        let is_arrival_order = plan.order.is_empty() || plan.is_arrival_order;
        if is_ascending && (is_arrival_order || !is_top) {
            return Ok((Box::new(Running::new(&plan, mode)), false));
        }
        if !is_top && !reach.is_local() {
            return Err(refused(format!(
                "in this order, each new record can change {text} for all earlier records: order by an ascending \
                 time, limit a rank as in QUALIFY ROW_NUMBER() OVER (…) <= 10, or use a frame such as ROWS 9 PRECEDING"
            )));
        }
    }
    if reach.preceding.saturating_add(reach.following) > MAX_UPDATED_FRAME_ROWS {
        return Err(refused(format!(
            "the results of {text} can change, so its frames and offsets can span at most {MAX_UPDATED_FRAME_ROWS} \
             other rows: shorten them, or order the records of a stream by an ascending time"
        )));
    }
    Ok((Box::new(Updating::new(&plan)), true))
}

/// Whether the only sort key is `@time`, ascending.
fn is_ordered_by_row_time(plan: &OverPlan) -> bool {
    matches!(plan.order[..], [SortKey { expression: Expression::Column(column), is_descending: false, .. }]
        if plan.columns.get(column) == Some(&Column::Time))
}

/// The milliseconds from a watermark until a time.
fn wait_until(time: i64, watermark: i64) -> u64 {
    time.saturating_sub(watermark).try_into().unwrap_or(0)
}

fn describe_ttl(ttl: Option<i64>) -> String {
    match ttl {
        Some(ttl) => format!("Removes a partition {} after its last row.", duration(ttl)),
        None => "Partitions do not expire without a TTL.".to_owned(),
    }
}

#[cfg(test)]
mod tests;
