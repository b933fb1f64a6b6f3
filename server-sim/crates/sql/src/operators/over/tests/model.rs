//! A simple model of window functions, and the plans that correspond to it.

use crate::expressions::Expression;
use crate::expressions::aggregates::{self, Call};
use crate::expressions::sort_key::SortKey;
use crate::logical::operator_plans::{Frame, OverFunction, OverPlan, TimeOptions};
use crate::values::record::Column;
use crate::values::{Types, Value};
use std::collections::BTreeSet;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Row {
    /// The partition key.
    pub(super) k: u8,
    /// The sort key.
    pub(super) t: Option<i64>,
    pub(super) x: Option<i64>,
    /// Identifies the row.
    pub(super) n: usize,
}

fn shown(number: Option<i64>) -> String {
    number.map_or("NULL".to_owned(), |number| number.to_string())
}

impl Row {
    pub(super) fn json(&self) -> String {
        let Row { k, t, x, n } = self;
        format!(r#"{{"k":{k},"n":{n},"t":{},"x":{}}}"#, shown(*t), shown(*x)).to_lowercase()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Function {
    RowNumber,
    Rank,
    DenseRank,
    /// The default is `n`.
    Offset(i64),
    Aggregate(&'static str, Frame),
}

pub(super) const AGGREGATES: [&str; 7] =
    ["SUM", "MIN", "COUNT", "COUNT DISTINCT", "FIRST_VALUE", "LAST_VALUE IGNORE NULLS", "STRING_AGG"];

#[derive(Debug, Clone, Default)]
pub(super) struct Query {
    pub(super) functions: Vec<Function>,
    /// The limit of the first function.
    pub(super) top: Option<u64>,
    pub(super) is_descending: bool,
    /// Whether `t` is the append time.
    pub(super) is_arrival_order: bool,
    pub(super) is_rank_unused: bool,
    pub(super) has_updating_input: bool,
    pub(super) is_per_window: bool,
    pub(super) options: TimeOptions,
}

fn aggregate(name: &str, frame: Frame) -> OverFunction {
    let call = Call {
        declared: None,
        name: name.split(' ').next().unwrap().to_owned(),
        is_distinct: name.ends_with("DISTINCT"),
        arguments: vec![(Expression::Column(2), Types::ANY)],
        filter: None,
        order: Vec::new(),
        within_group: Vec::new(),
        ignore_nulls: name.ends_with("IGNORE NULLS"),
    };
    let (function, inputs, _) = aggregates::bind(call).unwrap();
    OverFunction::Aggregate { function, inputs, frame }
}

impl Query {
    pub(super) fn plan(&self) -> OverPlan {
        let functions = self.functions.iter().map(|function| match *function {
            Function::RowNumber => OverFunction::RowNumber,
            Function::Rank => OverFunction::Rank,
            Function::DenseRank => OverFunction::DenseRank,
            Function::Offset(rows) => {
                OverFunction::Offset { value: Expression::Column(2), rows, default: Expression::Column(3) }
            }
            Function::Aggregate(name, frame) => aggregate(name, frame),
        });
        let Query { is_descending, is_arrival_order, has_updating_input, is_per_window, options, .. } = *self;
        OverPlan {
            columns: ["k", "t", "x", "n"].map(|name| Column::Field(name.to_owned())).into(),
            partition: vec![Expression::Column(0)],
            order: vec![SortKey {
                expression: Expression::Column(1),
                is_descending,
                nulls_first: is_descending,
            }],
            is_arrival_order,
            functions: functions
                .enumerate()
                .map(|(index, function)| (format!("f{index}"), function))
                .collect(),
            top: self.top.map(|limit| (0, limit)),
            is_rank_used: !self.is_rank_unused,
            has_updating_input,
            is_per_window,
            options,
            text: "F()".to_owned(),
        }
    }

    /// The sorted results for rows in order of arrival. With `has_peers`, a `RANGE` frame includes later peers.
    pub(super) fn results(&self, rows: &[Row], has_peers: bool) -> Vec<String> {
        let mut results = Vec::new();
        for k in rows.iter().map(|row| row.k).collect::<BTreeSet<_>>() {
            let mut rows: Vec<Row> = rows.iter().filter(|row| row.k == k).copied().collect();
            if self.is_descending && self.is_arrival_order {
                rows.reverse();
            }
            rows.sort_by_key(|row| row.t.unwrap_or(i64::MAX) * if self.is_descending { -1 } else { 1 });
            for (index, Row { t, x, n, .. }) in rows.iter().enumerate() {
                let values = self.functions.iter().map(|function| value(*function, &rows, index, has_peers));
                let values: Vec<String> = values.collect();
                if self.top.is_none_or(|limit| values[0].parse::<u64>().unwrap() <= limit) {
                    let added = values.iter().enumerate().map(|(index, value)| format!(" f{index}={value}"));
                    let own = format!(" k={k} n={n} t={} x={}", shown(*t), shown(*x));
                    results.push(normalised(&(own + &added.collect::<String>())));
                }
            }
        }
        results.sort();
        results
    }
}

/// Sorts the fields of a formatted row.
pub(super) fn normalised(row: &str) -> String {
    row.split_whitespace().collect::<BTreeSet<_>>().into_iter().collect::<Vec<_>>().join(" ")
}

fn value(function: Function, rows: &[Row], index: usize, has_peers: bool) -> String {
    let own = rows[index];
    let first_peer = rows.iter().position(|row| row.t == own.t).unwrap();
    let (name, frame) = match function {
        Function::RowNumber => return (index + 1).to_string(),
        Function::Rank => return (first_peer + 1).to_string(),
        Function::DenseRank => {
            return rows[..=index].iter().map(|row| row.t).collect::<BTreeSet<_>>().len().to_string();
        }
        Function::Offset(offset) => {
            let other = index.checked_add_signed(offset as isize).and_then(|other| rows.get(other));
            return other.map_or(own.n.to_string(), |row| shown(row.x));
        }
        Function::Aggregate(name, frame) => (name, frame),
    };
    let is_in_frame = |(other, row): &(usize, &Row)| match (frame, *other as i64 - index as i64) {
        (Frame::Rows(first, last), offset) => {
            first.is_none_or(|first| offset >= first) && last.is_none_or(|last| offset <= last)
        }
        (Frame::Range(length), offset) => {
            let is_near =
                |length| row.t.zip(own.t).map_or(row.t == own.t, |(t, own)| (own - t).abs() <= length);
            (offset <= 0 || has_peers && row.t == own.t) && length.is_none_or(is_near)
        }
    };
    let all: Vec<Option<i64>> = rows.iter().enumerate().filter(is_in_frame).map(|(_, row)| row.x).collect();
    let values = all.iter().flatten().copied();
    match name {
        "SUM" => shown(values.reduce(|sum, x| sum + x)),
        "MIN" => shown(values.min()),
        "COUNT" => values.count().to_string(),
        "COUNT DISTINCT" => values.collect::<BTreeSet<_>>().len().to_string(),
        "FIRST_VALUE" => shown(all.first().copied().flatten()),
        "LAST_VALUE IGNORE NULLS" => shown(all.iter().rev().find_map(|x| *x)),
        _ => {
            let joined = values.map(|x| x.to_string()).reduce(|all, x| format!("{all},{x}"));
            joined.unwrap_or_else(|| Value::Null.to_text().into_owned())
        }
    }
}
