//! The parsed form of a `SELECT`.

use crate::aggregates::Function;
use crate::expression::Expression;
use crate::record::Column;
use crate::window::Window;
use hstream_query::engine::{Options, Query};

/// A parsed query.
#[derive(Debug)]
pub(crate) struct Select {
    pub(crate) query: Query,
    /// Whether the query has an `EMIT …` clause.
    pub(super) emits: bool,
    pub(super) options: Options,
    /// The columns that its expressions name.
    pub(crate) columns: Vec<Column>,
    pub(crate) items: Vec<Item>,
    /// The condition of `WHERE`, and its text.
    pub(crate) filter: Option<(Expression, String)>,
    /// The grouping, if any. The select list then refers to the columns of groups.
    pub(crate) grouping: Option<Grouping>,
    /// The first feature that parses but cannot run yet.
    pub(crate) unsupported: Option<&'static str>,
}

/// An item of the select list.
#[derive(Debug, PartialEq)]
pub(crate) enum Item {
    /// `*`: every field that has no item of its own.
    All,
    /// `… AS @key`: the key of the result.
    Key(Expression),
    Member(String, Expression),
}

/// An aggregate that a query names.
#[derive(Debug)]
pub(crate) struct Aggregate {
    pub(crate) function: Function,
    /// The argument, evaluated for each row.
    pub(crate) argument: Expression,
    /// The source text, with the name in upper case and without spaces.
    pub(crate) text: String,
}

/// The columns of a windowed group that follow the `GROUP BY` values.
pub(crate) const WINDOW: [&str; 2] = ["window_start", "window_end"];

/// The grouping of a query. The columns of a group are the `GROUP BY` values, the [window](WINDOW) bounds if any, and the
/// aggregates.
#[derive(Debug, Default)]
pub(crate) struct Grouping {
    /// The `GROUP BY` expressions and their source text.
    pub(crate) by: Vec<(Expression, String)>,
    pub(crate) window: Option<Window>,
    /// The event-time expression and its source text. `None` selects append time.
    pub(crate) time: Option<(Expression, String)>,
    /// Whether results are emitted only when a window closes.
    pub(crate) is_final: bool,
    /// Grace period for late rows, in milliseconds.
    pub(crate) grace: Option<i64>,
    /// Retention of a view's closed windows, in milliseconds.
    pub(crate) keep: Option<i64>,
    /// How long a group without a window is kept after its last row, in milliseconds.
    pub(crate) ttl: Option<i64>,
    pub(crate) aggregates: Vec<Aggregate>,
    /// The condition of `HAVING`, and its text.
    pub(crate) having: Option<(Expression, String)>,
}

impl Grouping {
    /// The column of the first aggregate.
    pub(crate) fn first_aggregate(&self) -> usize {
        self.by.len() + if self.window.is_some() { WINDOW.len() } else { 0 }
    }
}
