//! Binds the time window of a query.

use super::bound::Bound;
use super::call::{name_of, plain_arguments};
use super::identity;
use super::scope::Binder;
use crate::expressions::Expression;
use crate::expressions::window::{Kind, Spec};
use crate::logical::select::{GroupKey, WINDOW};
use crate::syntax::ast::{self, Located};
use crate::values::interval::Interval;
use crate::values::{Type, Value};
use hstream_query::engine::SqlError;
use hstreamdb_proto::sql_error::SqlState;
use hstreamdb_proto::sql_value::pg_type::Base;
use sqlparser::ast::{DataType, Expr};
use std::ops::Range;

/// A window whose options are not known yet.
pub(super) struct Windowed {
    pub(super) at: usize,
    pub(super) name: &'static str,
    pub(super) spec: Spec,
    pub(super) time: Option<GroupKey>,
    /// Whether it is written as in Flink, where the window bounds are columns of each row.
    pub(super) is_flink: bool,
}

/// An argument of a window and its tokens.
type Argument<'e> = (&'e Expr, Range<usize>);

impl Binder<'_> {
    /// Binds a window in `FROM`.
    pub(super) fn window(&mut self, window: &ast::Window) -> Result<Windowed, SqlError> {
        let mut arguments: Vec<_> =
            window.arguments.iter().map(|one| (&one.expr, one.tokens.clone())).collect();
        let mut is_flink = false;
        if let Some((first, tokens)) = arguments.first_mut()
            && let Expr::Function(function) = first
            && self.rules.standard_syntax
            && name_of(function) == "DESCRIPTOR"
            && let Some(&[time]) = plain_arguments(function).as_deref()
        {
            (*first, *tokens, is_flink) = (time, tokens.start + 2..tokens.end - 1, true);
        }
        self.windowed(window.at, window.name, &arguments, is_flink)
    }

    /// Checks Flink's `PARTITION BY` of a session. Each group has its own sessions, so it must repeat `GROUP BY`.
    pub(super) fn check_partition(&mut self, partition: &Located, by: &[GroupKey]) -> Result<(), SqlError> {
        self.at = partition.tokens.start;
        let values = match &partition.expr {
            Expr::Tuple(values) => self.bind_all(values)?,
            value => vec![self.bind(value)?],
        };
        let values: Vec<_> = values.iter().map(|value| &value.expression).collect();
        let keys = by.iter().filter(|key| !WINDOW.contains(&key.text.as_str()));
        let keys: Vec<_> = keys.map(|key| &key.expression).collect();
        if values.iter().all(|value| keys.contains(value)) && keys.iter().all(|key| values.contains(key)) {
            return Ok(());
        }
        let message = SqlState::Unsupported
            .fault("PARTITION BY of a session is supported only with the same values as GROUP BY");
        Err(self.error(partition.tokens.start, message))
    }

    /// Binds Flink's `GROUP BY TUMBLE(time, …)`. Returns `None` for any other value.
    pub(super) fn group_window(&mut self, key: &Located) -> Result<Option<Windowed>, SqlError> {
        let (Expr::Function(function), true) = (&key.expr, self.rules.standard_syntax) else {
            return Ok(None);
        };
        let name = ["TUMBLE", "HOP", "SESSION"].into_iter().find(|name| *name == name_of(function));
        let Some((name, exprs)) = name.zip(plain_arguments(function)) else { return Ok(None) };
        let arguments: Vec<_> = exprs.into_iter().zip(self.source.arguments(key.tokens.start)).collect();
        self.windowed(key.tokens.start, name, &arguments, true).map(Some)
    }

    fn windowed(
        &mut self,
        at: usize,
        name: &'static str,
        arguments: &[Argument<'_>],
        is_flink: bool,
    ) -> Result<Windowed, SqlError> {
        let (time, lengths) = match arguments {
            [time, lengths @ ..] if !is_length(time.0) => (self.time(time)?, lengths),
            lengths => (None, lengths),
        };
        let (kind, size, step, offset) = match (name, lengths) {
            ("TUMBLE", [size, offset @ ..]) if offset.len() < 2 => (Kind::Tumble, size, None, offset.first()),
            ("HOP", [first, second, offset @ ..]) if offset.len() < 2 => match is_flink {
                true => (Kind::Hop, second, Some(first), offset.first()),
                false => (Kind::Hop, first, Some(second), offset.first()),
            },
            ("SESSION" | "SLIDE", [gap]) => (Kind::Session, gap, None, None),
            _ => {
                let lengths = match name {
                    "TUMBLE" => "the length",
                    "HOP" => "the length and the step",
                    _ => "the gap",
                };
                return Err(self.error(
                    at,
                    format!("{name} takes a stream, an optional time column, and {lengths} as INTERVAL"),
                ));
            }
        };
        if let Some((_, tokens)) = offset {
            self.needs_standard_syntax(tokens.start, "the offset of a window")?;
        }
        let is_weeks = self.source.text(&size.1).to_ascii_uppercase().contains("WEEK");
        let mut length = |(expr, tokens): &Argument<'_>| self.duration(tokens.start, expr);
        let size = length(size)?;
        let step = step.map(&mut length).transpose()?;
        let offset = offset.map(length).transpose()?;
        Ok(Windowed {
            at,
            name,
            spec: Spec { kind, size, step, offset, zone: None, is_weeks },
            time,
            is_flink,
        })
    }

    /// Binds the event time. Flink's `PROCTIME()` is the append time.
    fn time(&mut self, (expr, tokens): &Argument<'_>) -> Result<Option<GroupKey>, SqlError> {
        if matches!(expr, Expr::Function(function) if self.rules.standard_syntax && name_of(function) == "PROCTIME")
        {
            return Ok(None);
        }
        self.at = tokens.start;
        self.no_aggregates = Some("aggregates are not allowed in the time expression of a window");
        let time = self.bind(expr)?;
        self.no_aggregates = None;
        let types = [Type::Timestamp, Type::Date, Type::Text, Type::Integer, Type::Float, Type::Decimal];
        self.expect_type(tokens.start, &time, &types, "a time")?;
        let text = self.source.compact(tokens.clone());
        let identity = identity::of(&time.expression, &self.columns);
        Ok(Some(GroupKey { expression: time.expression, text, identity, number_type: None }))
    }

    /// Binds a constant interval. The standard dialect also takes a string such as `'5 minutes'`.
    pub(super) fn duration(&mut self, at: usize, expr: &Expr) -> Result<Interval, SqlError> {
        if !matches!(expr, Expr::Interval(_)) {
            self.needs_standard_syntax(at, "a length that is not written as INTERVAL")?;
        }
        self.at = at;
        let Bound { expression, .. } =
            self.bind(expr).map(|length| self.expecting_constant(length, Base::Interval))?;
        let value = match expression {
            Expression::Constant(Value::Text(text)) => {
                Type::Interval.read(&text).map_err(|why| self.error(at, why))?
            }
            Expression::Constant(value) => value,
            _ => Value::Null,
        };
        match value {
            Value::Interval(interval) => Ok(interval),
            _ => Err(self.error(at, "expected a constant interval, such as INTERVAL 1 MINUTE")),
        }
    }
}

/// Whether the first argument of a window is its length, not its time.
fn is_length(expr: &Expr) -> bool {
    matches!(expr, Expr::Interval(_) | Expr::Cast { data_type: DataType::Interval { .. }, .. })
        || matches!(expr, Expr::Value(value) if !matches!(value.value, sqlparser::ast::Value::Number(..)))
}
