//! Syntax trees of statements. Positions are token indexes into the [`Source`](super::Source).

use super::ast::{Located, Select, Setting};
use super::columns::{ColumnDefinition, ColumnList, ColumnName};
use hstream_query::engine::{Action, ColumnChange, Kind};
use std::ops::Range;

#[derive(Debug)]
pub(crate) enum Statement {
    /// A statement without expressions, which needs no binding.
    Plain(Action),
    Select(Box<Select>),
    /// `DESCRIBE SELECT …`.
    DescribeSelect(Box<Select>),
    Create(Create),
    /// `ALTER STREAM name SET (…)`.
    AlterStream(String, Vec<Setting>),
    /// `ALTER STREAM name ADD COLUMN …` and the like.
    AlterColumns(String, Vec<ColumnAction>),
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
    Insert(Insert),
}

/// `CREATE STREAM` or `CREATE VIEW`.
#[derive(Debug)]
pub(crate) struct Create {
    pub(crate) kind: Kind,
    pub(crate) name: String,
    pub(crate) or_replace: bool,
    pub(crate) if_not_exists: bool,
    /// The columns of a stream without a query.
    pub(crate) columns: Option<ColumnList>,
    /// The options before `AS`.
    pub(crate) options: Vec<Setting>,
    pub(crate) select: Option<Box<Select>>,
    /// The text of the `SELECT` with the names of a view's column list.
    pub(crate) renamed_text: Option<String>,
}

/// `INSERT INTO stream [(columns)] VALUES …`.
#[derive(Debug)]
pub(crate) struct Insert {
    pub(crate) stream: String,
    /// A column of `None` is `@key`.
    pub(crate) columns: Option<Vec<Option<ColumnName>>>,
    /// Each row has its position. Without columns, a row may be one object or one byte string, which is a whole record.
    pub(crate) rows: Vec<(usize, Vec<Located>)>,
}

/// One action of `ALTER STREAM`.
#[derive(Debug)]
pub(crate) enum ColumnAction {
    /// An action without a type, which needs no binding.
    Plain(ColumnChange),
    Add {
        column: Box<ColumnDefinition>,
        if_not_exists: bool,
    },
    /// `ALTER COLUMN … TYPE`, with the tokens of the type.
    Type(ColumnName, Range<usize>),
}
