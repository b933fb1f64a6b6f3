//! What the planner knows about the output of a stage.

use crate::expressions::Expression;
use crate::logical::select::Item;
use crate::operators::pipeline::Clocks;
use crate::values::record::Column;

/// A field that holds a bound of the window of each row, in rows whose time is the end of that window.
#[derive(Debug, Clone)]
pub(super) struct WindowField {
    pub(super) name: String,
    /// For `window_start`, a description of the windows. Equal starts imply equal ends only if the windows are the
    /// same.
    pub(super) start_of: Option<String>,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Edge {
    pub(super) stage: usize,
    pub(super) is_updating: bool,
    /// Whether these are the rows of a view in a finite query, which have no append time.
    pub(super) is_view: bool,
    /// Whether all rows come from stored views, and no window has given them a time.
    pub(super) lacks_time: bool,
    /// All sources that the rows depend on.
    pub(super) sources: Vec<usize>,
    pub(super) clocks: Clocks,
    pub(super) windows: Vec<WindowField>,
    /// By how much joins have put event times out of order, in milliseconds.
    pub(super) disorder_ms: i64,
}

impl Edge {
    /// Combines the inputs of one stage.
    pub(super) fn merged(inputs: &[&Edge]) -> Edge {
        let mut edge =
            Edge { is_view: !inputs.is_empty(), lacks_time: !inputs.is_empty(), ..Edge::default() };
        for input in inputs {
            edge.is_updating |= input.is_updating;
            edge.is_view &= input.is_view;
            edge.lacks_time &= input.lacks_time;
            edge.sources.extend(&input.sources);
            edge.clocks.add(&input.clocks);
            edge.disorder_ms = edge.disorder_ms.max(input.disorder_ms);
        }
        edge.sources.sort_unstable();
        edge.sources.dedup();
        edge
    }

    /// Returns the window bound that an expression is, if any.
    pub(super) fn window(&self, expression: &Expression, columns: &[Column]) -> Option<&WindowField> {
        let Expression::Column(column) = expression else { return None };
        let field = columns.get(*column)?.field()?;
        self.windows.iter().find(|window| window.name == field)
    }
}

/// The window bounds among the items of a select list. `window` recognises one.
pub(super) fn selected_windows(
    items: &[Item],
    window: impl Fn(&Expression) -> Option<WindowField>,
) -> Vec<WindowField> {
    let fields = items.iter().filter_map(|item| match item {
        Item::Field(name, expression) => Some(WindowField { name: name.clone(), ..window(expression)? }),
        Item::All | Item::Key(_) => None,
    });
    fields.collect()
}
