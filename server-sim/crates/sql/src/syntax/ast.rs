//! Syntax trees of statements. Positions are token indexes into the [`Source`](super::Source).

use sqlparser::ast::{Expr, OrderByExpr, WindowSpec};
use std::ops::Range;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum JoinKind {
    Inner,
    Left,
    Right,
    Full,
    /// Each left row that has a match, once and without right fields.
    Semi,
    /// Each left row that has no match.
    Anti,
}

/// An expression and its tokens.
#[derive(Debug)]
pub(crate) struct Located {
    pub(crate) expr: Expr,
    pub(crate) tokens: Range<usize>,
}

/// `name = value` in a `WITH (…)` clause.
#[derive(Debug)]
pub(crate) struct Setting {
    pub(crate) at: usize,
    pub(crate) name: String,
    pub(crate) value: Located,
}

#[derive(Debug, Default)]
pub(crate) struct Select {
    pub(crate) tokens: Range<usize>,
    /// The queries of a leading `WITH`, as tables whose alias is their name.
    pub(crate) with: Vec<Table>,
    /// The subqueries within its expressions, by the position of their opening parenthesis.
    pub(crate) subqueries: Vec<(usize, Select)>,
    /// The position of `DISTINCT`.
    pub(crate) distinct: Option<usize>,
    /// The values of `DISTINCT ON (…)`, each with its position.
    pub(crate) distinct_on: Vec<(usize, OrderByExpr)>,
    pub(crate) items: Vec<Item>,
    pub(crate) from: Option<From>,
    pub(crate) filter: Option<Located>,
    pub(crate) group_by: Vec<Located>,
    /// With `ROLLUP`, `CUBE` or `GROUPING SETS`: each set, as indexes into `group_by`.
    pub(crate) grouping_sets: Vec<Vec<usize>>,
    /// Set if this is `SELECT * FROM (SELECT * FROM (members))`, and stands for `INTERSECT` or `EXCEPT` of the two
    /// members.
    pub(crate) set_operator: Option<SetOperator>,
    /// The position of `HAVING`, and its condition.
    pub(crate) having: Option<(usize, Located)>,
    /// The definitions of `WINDOW name AS (…)`.
    pub(crate) named_windows: Vec<(String, WindowSpec)>,
    pub(crate) qualify: Option<Located>,
    /// ksqlDB's `PARTITION BY`, which sets the key of the results.
    pub(crate) partition_by: Option<Located>,
    pub(crate) order_by: Vec<(usize, OrderByExpr)>,
    pub(crate) limit: Option<Located>,
    pub(crate) offset: Option<Located>,
    pub(crate) emit: Option<(usize, Emit)>,
    pub(crate) options: Vec<Setting>,
}

/// `INTERSECT [ALL]` or `EXCEPT [ALL]`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SetOperator {
    pub(crate) is_except: bool,
    pub(crate) is_all: bool,
}

#[derive(Debug)]
pub(crate) enum Item {
    /// `*` or `stream.*`
    All {
        at: usize,
        qualifier: Option<String>,
    },
    Named {
        value: Located,
        alias: Option<String>,
    },
    /// `… AS @key`
    Key(Located),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Emit {
    Changes,
    Final,
}

#[derive(Debug, Default)]
pub(crate) struct From {
    /// Every table but the first has a join.
    pub(crate) tables: Vec<Table>,
    pub(crate) window: Option<Window>,
}

#[derive(Debug)]
pub(crate) struct Table {
    pub(crate) at: usize,
    pub(crate) rows: Rows,
    pub(crate) alias: Option<String>,
    /// The names in `alias(a, b)`.
    pub(crate) columns: Vec<String>,
    pub(crate) join: Option<Join>,
    /// Whether it is a subquery after `LATERAL`.
    pub(crate) is_lateral: bool,
    /// Whether it begins a join in parentheses, or a right or full join after a comma.
    pub(crate) begins_nesting: bool,
    /// Whether its name follows `public.`, so that it is no query of `WITH`.
    pub(crate) has_schema: bool,
    /// The relation of PostgreSQL's catalog that has its name.
    pub(crate) catalog: Option<&'static hstream_query::engine::Relation>,
}

impl Table {
    pub(crate) fn new(at: usize, rows: Rows) -> Table {
        Table {
            at,
            rows,
            alias: None,
            columns: Vec::new(),
            join: None,
            is_lateral: false,
            begins_nesting: false,
            has_schema: false,
            catalog: None,
        }
    }
}

/// Where the rows of a table come from.
#[derive(Debug)]
pub(crate) enum Rows {
    /// A stream, a view, or a query of `WITH`.
    Named(String),
    /// A subquery, or the members of a `UNION ALL`.
    Selects(Vec<Select>),
    /// Each row of `VALUES`, with its position.
    Values(Vec<(usize, Vec<Located>)>),
    Unnest {
        array: Box<Located>,
        has_ordinal: bool,
        /// Whether it is written in the select list, so that `*` leaves it out.
        is_item: bool,
        /// Whether `array` is a call of `GENERATE_SERIES` that gives rows.
        is_series: bool,
        /// Whether `array` is the call of a function in `FROM`, or a tuple of the set functions in a select list.
        is_call: bool,
    },
}

#[derive(Debug)]
pub(crate) struct Join {
    pub(crate) kind: JoinKind,
    pub(crate) on: Option<Located>,
    pub(crate) using: Vec<String>,
    pub(crate) within: Option<Located>,
    pub(crate) is_natural: bool,
    /// How many of the following tables also belong to the right side: 1 for the first join of
    /// `a JOIN (b JOIN c ON …) ON …`.
    pub(crate) nested: usize,
}

impl Join {
    pub(crate) fn new(kind: JoinKind) -> Join {
        Join { kind, on: None, using: Vec::new(), within: None, is_natural: false, nested: 0 }
    }
}

/// A window function in `FROM`, or ksqlDB's `WINDOW` clause.
#[derive(Debug)]
pub(crate) struct Window {
    pub(crate) at: usize,
    /// `TUMBLE`, `HOP`, `SESSION` or `SLIDE`.
    pub(crate) name: &'static str,
    /// The arguments after the stream: an optional time, and the lengths.
    pub(crate) arguments: Vec<Located>,
    /// Flink's `PARTITION BY` of a session: a value, or several in parentheses.
    pub(crate) partition: Option<Located>,
}
