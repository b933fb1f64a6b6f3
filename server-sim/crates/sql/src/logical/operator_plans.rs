//! The settings of each kind of operator in a pipeline. Expressions refer to the `columns` of their plan.

use crate::expressions::Expression;
use crate::expressions::aggregates;
use crate::expressions::sort_key::SortKey;
use crate::logical::select::Item;
pub(crate) use crate::syntax::ast::JoinKind;
use crate::values::record::Column;
use std::collections::HashSet;

/// The options that bound state, in milliseconds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct TimeOptions {
    /// How far event time may be out of order.
    pub(crate) grace: Option<i64>,
    /// How long a shard without rows holds back the event-time watermark.
    pub(crate) idle_timeout: Option<i64>,
    /// How long a key is kept after its last row.
    pub(crate) ttl: Option<i64>,
}

/// Filters rows, and builds new ones.
#[derive(Debug, Default)]
pub(crate) struct ProjectionPlan {
    pub(crate) columns: Vec<Column>,
    /// The condition, and its text.
    pub(crate) filter: Option<(Expression, String)>,
    pub(crate) items: Vec<Item>,
    /// The meaning of [`Item::All`].
    pub(crate) star: Star,
    pub(crate) encoding: Encoding,
}

/// Which fields `*` copies, and how it names them.
#[derive(Debug, Default)]
pub(crate) struct Star {
    /// After a join: the prefixes of the fields to copy. A field loses its prefix, unless its name would then be taken.
    pub(crate) prefixes: Vec<String>,
    /// Whether the fields of all tables but the first keep their prefix, because the first can be missing from a row.
    pub(crate) qualifies_later: bool,
    /// The names that only the first table with that field contributes.
    pub(crate) shared: Vec<String>,
    /// The names of items that do not replace the field of that name.
    pub(crate) reserved: HashSet<String>,
    /// Before a join: the prefix to add.
    pub(crate) qualifier: String,
    /// Whether it copies fields whose names look hidden. Only a query with a single operator does, because it adds
    /// none.
    pub(crate) copies_hidden: bool,
}

/// How a projection writes the fields that it copies.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Encoding {
    /// As they are, leaving out missing ones. The next operator belongs to the same `SELECT`.
    #[default]
    Sparse,
    /// As they are, with NULL for missing ones. The rows are those of a subquery.
    Complete,
    /// With type labels. The rows are the results of the query.
    Labelled,
}

/// A hash join. The field names of the two inputs differ, and a result has the fields of both rows.
///
/// A result has the key of its left row if it has one, and the origin of the row that arrived later.
#[derive(Debug)]
pub(crate) struct JoinPlan {
    pub(crate) kind: JoinKind,
    pub(crate) columns: Vec<Column>,
    /// The left and the right input.
    pub(crate) sides: [JoinSide; 2],
    /// The part of the condition that the keys and the interval do not cover.
    pub(crate) condition: Option<Expression>,
    /// A pair matches if the right time minus the left time is within these bounds, inclusive. Each side then is
    /// append-only. Without bounds, the query is finite or at least one side is updating.
    pub(crate) interval_ms: Option<(i64, i64)>,
    pub(crate) options: TimeOptions,
    /// The source text of the condition.
    pub(crate) text: String,
}

#[derive(Debug)]
pub(crate) struct JoinSide {
    /// The aliases of its tables, for messages.
    pub(crate) name: String,
    /// The values that must equal those of the other side. NULL equals nothing. Without keys, all rows are compared.
    pub(crate) keys: Vec<Expression>,
    /// The event time for the interval. `None` selects the row's own time, and the watermark of the input.
    pub(crate) time: Option<Expression>,
    pub(crate) is_updating: bool,
}

/// What the last operator of a `SELECT` does with its rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    /// It emits them to the next operator.
    Subquery,
    /// It emits the results of the query.
    Results,
    /// It keeps them for view reads, and emits nothing.
    View,
    /// It is a query's copy of a view. It has the same state as the view, and emits every change of the view's rows.
    ViewCopy,
}

/// How a grouped `SELECT` runs in a pipeline.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct GroupSettings {
    /// In a continuous subquery, a window emits only final results. They are append-only, and their time is the
    /// window's end.
    pub(crate) role: Role,
    pub(crate) has_updating_input: bool,
    /// Whether the input has the previous version of each changed row.
    pub(crate) has_old_rows: bool,
    /// Whether the input is windowed results, and `GROUP BY` has their window. All rows of a group then have the same
    /// time. The group is complete once the watermark passes that time: it emits one append-only row with that time,
    /// and is removed. A view instead keeps it for `KEEP`.
    pub(crate) is_per_window: bool,
}

/// The window functions of a `SELECT` that have the same `PARTITION BY` and `ORDER BY`. A result is a row with added
/// fields.
#[derive(Debug)]
pub(crate) struct OverPlan {
    pub(crate) columns: Vec<Column>,
    pub(crate) partition: Vec<Expression>,
    /// Ties are in order of arrival.
    pub(crate) order: Vec<SortKey>,
    /// Whether the only sort key is the append time. `order` then refers to `@time`.
    pub(crate) is_arrival_order: bool,
    /// Each function, and the name of the field for its value.
    pub(crate) functions: Vec<(String, OverFunction)>,
    /// For a Top-N: the index of a ranking function, and its largest value that a later filter accepts.
    pub(crate) top: Option<(usize, u64)>,
    /// Whether a later operator uses the rank for more than `top`. If not, a row whose rank changes is not emitted
    /// again.
    pub(crate) is_rank_used: bool,
    pub(crate) has_updating_input: bool,
    /// As [`GroupSettings::is_per_window`], for `PARTITION BY`.
    pub(crate) is_per_window: bool,
    pub(crate) options: TimeOptions,
    /// The source text of the first call.
    pub(crate) text: String,
}

#[derive(Debug)]
pub(crate) enum OverFunction {
    RowNumber,
    Rank,
    DenseRank,
    /// `LAG` if `rows` is negative, and `LEAD` if it is positive.
    Offset {
        value: Expression,
        rows: i64,
        default: Expression,
    },
    /// An aggregate. `FIRST_VALUE` and `LAST_VALUE` are among them.
    Aggregate {
        function: aggregates::Function,
        inputs: Vec<Expression>,
        frame: Frame,
    },
}

/// The rows of a partition that an aggregate covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Frame {
    /// The offsets of the first and the last row from the current one. `None` is unbounded.
    Rows(Option<i64>, Option<i64>),
    /// The rows up to the last peer of the current one, which is the default with `ORDER BY`. With a value, only rows
    /// whose time is at most this many milliseconds earlier.
    Range(Option<i64>),
}

/// Emits a row for each element of an array, as the input row with added fields.
#[derive(Debug)]
pub(crate) struct UnnestPlan {
    pub(crate) columns: Vec<Column>,
    pub(crate) array: Expression,
    /// Whether the array only describes a [series](crate::logical::series).
    pub(crate) is_series: bool,
    /// The name of the field for the element.
    pub(crate) element: String,
    /// The name of the field for its position, which starts at 1.
    pub(crate) ordinal: Option<String>,
    /// Whether a row without elements is emitted once, without the added fields.
    pub(crate) is_outer: bool,
    pub(crate) has_updating_input: bool,
    /// The source text of the array.
    pub(crate) text: String,
}

/// The last clauses of a finite `SELECT`, in the order in which they apply. The rows keep all their fields.
#[derive(Debug)]
pub(crate) struct SortPlan {
    pub(crate) columns: Vec<Column>,
    /// Whether to drop rows that equal an earlier row in all fields that are not hidden.
    pub(crate) is_distinct: bool,
    pub(crate) order: Vec<SortKey>,
    /// See [`Select::distinct_keys`](crate::logical::select::Select::distinct_keys).
    pub(crate) distinct_keys: usize,
    pub(crate) offset: u64,
    pub(crate) limit: Option<u64>,
}
