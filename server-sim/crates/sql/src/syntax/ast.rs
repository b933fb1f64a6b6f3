//! Syntax trees of statements. Positions are token indexes into the [`Source`](super::Source).

use hstream_query::engine::{Command, Kind};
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

#[derive(Debug)]
pub(crate) enum Statement {
    /// A statement without expressions, which needs no binding.
    Plain(Command),
    Select(Box<Select>),
    Create(Create),
    /// `ALTER STREAM name SET (…)`.
    AlterStream(String, Vec<Setting>),
    /// `EXPLAIN`, the position of its subject, and the subject.
    Explain(usize, Box<Statement>),
    CreateConnector {
        name: String,
        is_source: bool,
        target: String,
        if_not_exists: bool,
        config: Vec<Setting>,
    },
    InsertSelect {
        stream: String,
        select: Box<Select>,
    },
    /// `INSERT INTO stream (…) VALUES (…), …`. A column of `None` is `@key`. Each row has its position.
    InsertRows {
        stream: String,
        columns: Vec<Option<String>>,
        rows: Vec<(usize, Vec<Located>)>,
    },
    /// `INSERT INTO stream VALUES …`, with one object or one byte string for each record.
    InsertRecords {
        stream: String,
        records: Vec<Located>,
    },
}

/// `CREATE STREAM` or `CREATE VIEW`.
#[derive(Debug)]
pub(crate) struct Create {
    pub(crate) kind: Kind,
    pub(crate) name: String,
    pub(crate) or_replace: bool,
    pub(crate) if_not_exists: bool,
    /// The options before `AS`.
    pub(crate) options: Vec<Setting>,
    pub(crate) select: Option<Box<Select>>,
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

#[derive(Debug)]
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
}

impl Table {
    pub(crate) fn new(at: usize, rows: Rows) -> Table {
        Table { at, rows, alias: None, columns: Vec::new(), join: None }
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
    },
}

#[derive(Debug)]
pub(crate) struct Join {
    pub(crate) kind: JoinKind,
    pub(crate) on: Option<Located>,
    pub(crate) using: Vec<String>,
    pub(crate) within: Option<Located>,
}

impl Join {
    pub(crate) fn new(kind: JoinKind) -> Join {
        Join { kind, on: None, using: Vec::new(), within: None }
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
