//! The logical plan of a `SELECT`: the output of the binder, and the input of the operators.

use crate::expressions::Expression;
use crate::expressions::aggregates::Function;
use crate::expressions::functions::INTERVAL_KEY;
pub(crate) use crate::expressions::sort_key::SortKey;
use crate::expressions::window::Window;
use crate::logical::upkeep::ViewPlan;
use crate::values::declared::ColumnType;
use crate::values::record::Column;
use hstream_query::engine::{Query, Rules};

/// A bound `SELECT`.
#[derive(Debug)]
pub(crate) struct Select {
    pub(crate) query: Query,
    pub(crate) rules: Rules,
    /// The source columns that its expressions name.
    pub(crate) columns: Vec<Column>,
    pub(crate) items: Vec<Item>,
    /// The condition of `WHERE`, and its text.
    pub(crate) filter: Option<(Expression, String)>,
    /// The grouping, if any. The select list and the sort keys then refer to the columns of groups.
    pub(crate) grouping: Option<Grouping>,
    /// Whether the result omits duplicate rows. A continuous query without groups or `OVER` uses
    /// [`Grouping::is_distinct`] instead.
    pub(crate) is_distinct: bool,
    pub(crate) order: Vec<SortKey>,
    /// For `DISTINCT ON`: of the rows that agree in this many leading sort keys, only the first is kept. 0 keeps all
    /// rows.
    pub(crate) distinct_keys: usize,
    /// The number of leading rows to skip.
    pub(crate) offset: u64,
    pub(crate) limit: Option<u64>,
    pub(crate) view: ViewPlan,
}

impl Select {
    /// Whether it has `DISTINCT`, `DISTINCT ON`, `ORDER BY`, `OFFSET` or `LIMIT` to apply to its results.
    pub(crate) fn is_ranked(&self) -> bool {
        self.is_distinct || !self.order.is_empty() || self.offset > 0 || self.limit.is_some()
    }
}

/// An item of the select list.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Item {
    /// `*`: every field that has no item of its own.
    All,
    /// `… AS @key`: the key of the result.
    Key(Expression),
    Field(String, Expression),
}

impl Item {
    pub(crate) fn expression(&mut self) -> Option<&mut Expression> {
        match self {
            Item::All => None,
            Item::Key(expression) | Item::Field(_, expression) => Some(expression),
        }
    }
}

/// An aggregate that a query names.
#[derive(Debug)]
pub(crate) struct Aggregate {
    pub(crate) function: Function,
    /// The expressions that are evaluated for each row, in the order in which the function's column reads them.
    pub(crate) inputs: Vec<Expression>,
    /// The source text, with the name in upper case and without spaces.
    pub(crate) text: String,
    /// A form that does not depend on spelling: it is the same for `COUNT(*)` and `COUNT(1)`.
    pub(crate) identity: String,
}

/// A `GROUP BY` value or an event-time expression.
#[derive(Debug, Clone)]
pub(crate) struct GroupKey {
    pub(crate) expression: Expression,
    /// The name of a column, or the source text without spaces.
    pub(crate) text: String,
    /// A form that does not depend on spelling.
    pub(crate) identity: String,
    /// The type to which a stored key is converted back, because keys do not keep the type of a number.
    pub(crate) number_type: Option<ColumnType>,
}

impl GroupKey {
    /// The interval as it is written, if the key has only its length.
    pub(crate) fn interval(&self) -> Option<&Expression> {
        let Expression::Call { operation, arguments, .. } = &self.expression else { return None };
        arguments.first().filter(|_| operation.function() == Some(&INTERVAL_KEY))
    }
}

/// The columns of a windowed group that follow the `GROUP BY` values.
pub(crate) const WINDOW: [&str; 2] = ["window_start", "window_end"];

/// The grouping of a query. The columns of a group are the `GROUP BY` values, the [window](WINDOW) bounds if any, and
/// the aggregates.
#[derive(Debug, Default)]
pub(crate) struct Grouping {
    pub(crate) by: Vec<GroupKey>,
    pub(crate) window: Option<Window>,
    /// The event-time expression. `None` selects append time.
    pub(crate) time: Option<GroupKey>,
    /// Whether results are emitted only when a window closes.
    pub(crate) is_final: bool,
    /// `SELECT DISTINCT`: a group emits one result, when it is created.
    pub(crate) is_distinct: bool,
    /// Grace period for late rows, in milliseconds.
    pub(crate) grace: Option<i64>,
    /// Retention of a view's windows, in milliseconds.
    pub(crate) keep: Option<i64>,
    /// How long a group without a window is kept after its last row, in milliseconds.
    pub(crate) ttl: Option<i64>,
    /// How long a shard without rows holds back the event-time watermark, in milliseconds.
    pub(crate) idle_timeout: Option<i64>,
    /// See [`Rules::lag_clock`].
    pub(crate) has_lag_clock: bool,
    pub(crate) aggregates: Vec<Aggregate>,
    /// The condition of `HAVING`, and its text.
    pub(crate) having: Option<(Expression, String)>,
}

impl Grouping {
    /// The column that a select list reads for a `GROUP BY` value. For an interval, it is the aggregate `FIRST`.
    pub(crate) fn column_of_key(&self, key: usize) -> usize {
        let first = self.by.get(key).and_then(GroupKey::interval).and_then(|interval| {
            let is_first = |one: &Aggregate| {
                one.text.starts_with("FIRST(") && one.inputs == std::slice::from_ref(interval)
            };
            self.aggregates.iter().position(is_first)
        });
        first.map_or(key, |index| self.first_aggregate() + index)
    }

    /// Whether an aggregate such as `LAST` needs the rows of all shards in order of append time.
    pub(crate) fn needs_time_order(&self) -> bool {
        self.aggregates.iter().any(|aggregate| aggregate.function.follows_arrival())
    }

    /// The column of the first aggregate.
    pub(crate) fn first_aggregate(&self) -> usize {
        self.by.len() + if self.window.is_some() { WINDOW.len() } else { 0 }
    }
}
