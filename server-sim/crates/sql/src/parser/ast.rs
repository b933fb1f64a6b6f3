//! The parsed form of a `SELECT`.

use crate::aggregates::Function;
use crate::expression::Expression;
use crate::record::Column;
use crate::window::Window;
use hstream_query::engine::{Options, Query};

/// What a query says.
#[derive(Debug)]
pub(crate) struct Select {
    pub(crate) query: Query,
    /// Whether `EMIT …` stands behind it.
    pub(super) emits: bool,
    pub(super) options: Options,
    /// The columns that its expressions name.
    pub(crate) columns: Vec<Column>,
    pub(crate) items: Vec<Item>,
    /// The condition of `WHERE`, and its text.
    pub(crate) filter: Option<(Expression, String)>,
    /// How it groups its rows, if it does. Its items are about groups then.
    pub(crate) grouping: Option<Grouping>,
    /// The first part that is read, and does not run yet.
    pub(crate) unsupported: Option<&'static str>,
}

/// What a result has.
#[derive(Debug, PartialEq)]
pub(crate) enum Item {
    /// `*`: every member that has no item of its own.
    All,
    /// `… AS @key`: the key of the result.
    Key(Expression),
    Member(String, Expression),
}

/// An aggregate that a query names.
#[derive(Debug)]
pub(crate) struct Aggregate {
    pub(crate) function: Function,
    /// What it takes of each row.
    pub(crate) argument: Expression,
    /// As it was written, with its name in capitals and without blanks.
    pub(crate) text: String,
}

/// The columns that groups with a window have behind the values of `GROUP BY`.
pub(crate) const WINDOW: [&str; 2] = ["window_start", "window_end"];

/// How a query groups its rows. What it takes of its groups has columns of their own: the values of `GROUP BY`, those of the
/// [window](WINDOW) if there is one, and the aggregates.
#[derive(Debug, Default)]
pub(crate) struct Grouping {
    /// What `GROUP BY` names, and its text.
    pub(crate) by: Vec<(Expression, String)>,
    pub(crate) window: Option<Window>,
    /// What gives the time of a row, and its text, if that is not when it was appended.
    pub(crate) time: Option<(Expression, String)>,
    /// Whether results come only once a window has closed.
    pub(crate) is_final: bool,
    /// How long a window takes late rows, in milliseconds.
    pub(crate) grace: Option<i64>,
    /// How long closed windows of a view stay, in milliseconds.
    pub(crate) keep: Option<i64>,
    /// How long groups without a window stay after their last row, in milliseconds.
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
