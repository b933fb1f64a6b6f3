//! Binds calls with `OVER`.

use super::bound::Bound;
use super::call::{UNSUPPORTED_WINDOW_FUNCTIONS, WINDOW_FUNCTIONS, plain_arguments, sort_key};
use super::scope::Binder;
use crate::expressions::aggregates;
use crate::expressions::functions::Function;
use crate::expressions::sort_key::SortKey;
use crate::expressions::typing::Types;
use crate::expressions::{Expression, Operation};
use crate::logical::operator_plans::{Frame, OverFunction};
use crate::logical::query::{FIRST_CALL, WindowCall, has_call};
use crate::values::declared::Scalar;
use crate::values::{Type, Value};
use hstream_query::engine::{SqlError, feature};
use hstreamdb_proto::sql_error::SqlState;
use hstreamdb_proto::sql_value::pg_type::Base;
use sqlparser::ast::{self, Expr, WindowFrame, WindowFrameBound, WindowFrameUnits, WindowSpec, WindowType};

const MAX_CALLS: usize = 32;
/// Maximum distance in `LAG`, `LEAD` and `ROWS`.
const MAX_OFFSET_ROWS: i64 = 1_000_000;

/// The bucket of a row, from its number, the number of rows and the number of buckets. The first buckets get the
/// remainder.
static BUCKET: Function = Function::new("NTILE", &[Types::ANY; 3], Types::of(Type::Integer), |of| {
    let [number, rows, buckets] = [0, 1, 2].map(|index| of[index].as_integer().unwrap_or(1).max(1));
    let size = rows / buckets;
    let larger = rows % buckets;
    Ok(Value::Integer(1 + ((number - 1) / (size + 1)).max((number - 1 - larger) / size.max(1))))
});

impl Binder<'_> {
    pub(super) fn window_call(&mut self, name: &str, function: &ast::Function) -> Result<Bound, SqlError> {
        let at = self.at;
        self.needs_standard_syntax(at, "OVER")?;
        if UNSUPPORTED_WINDOW_FUNCTIONS.contains(&name) {
            return Err(self.error(
                at,
                SqlState::Unsupported
                    .fault(format!("{name} is not supported: use ROW_NUMBER, RANK and COUNT(*) with OVER")),
            ));
        }
        if self.no_aggregates.is_some() {
            return Err(self.error(
                at,
                SqlState::WindowingError
                    .fault("OVER is allowed only in the select list, QUALIFY and ORDER BY"),
            ));
        }
        let spec = self.window_spec(at, name, function.over.as_ref())?;
        let partition: Vec<_> =
            self.bind_all(&spec.partition_by)?.into_iter().map(|bound| self.as_key(bound)).collect();
        let keys = self.bind_all(spec.order_by.iter().map(|key| &key.expr))?;
        let order = Vec::from_iter(
            spec.order_by.iter().zip(&keys).map(|(key, bound)| sort_key(key, bound.expression.clone())),
        );
        let integer = Types::of(Type::Integer);
        let is_plain = function.filter.is_none()
            && !self.source.compact(at..self.source.after_parentheses(at)).contains(" NULLS");
        let arguments = plain_arguments(function).filter(|_| is_plain && function.null_treatment.is_none());
        let (bound, types) = match (name, arguments.as_deref()) {
            ("ROW_NUMBER", Some([])) => (OverFunction::RowNumber, integer),
            ("RANK", Some([])) => (OverFunction::Rank, integer),
            ("DENSE_RANK", Some([])) => (OverFunction::DenseRank, integer),
            ("LAG" | "LEAD", Some([value, rest @ ..])) if rest.len() <= 2 => {
                let rows = rest.first().map_or(Ok(1), |rows| self.offset_rows(at, rows))?;
                let default =
                    rest.get(1).map_or(Ok(Bound::constant(Value::Null)), |default| self.bind(default))?;
                let value = self.bind(value)?;
                let (value, default, types) = self.with_default(at, value, default)?;
                let rows = if name == "LAG" { -rows } else { rows };
                (OverFunction::Offset { value, rows, default }, types)
            }
            ("NTILE", Some([buckets])) => return self.ntile(at, buckets, partition, order),
            ("NTILE", _) => return Err(self.error(at, "NTILE takes the number of buckets")),
            ("LAG" | "LEAD", _) => {
                return Err(self.error(at, format!("{name} takes (value [, rows [, default]])")));
            }
            _ if WINDOW_FUNCTIONS.contains(&name) => {
                return Err(self.error(at, format!("{name} takes no arguments")));
            }
            _ if aggregates::names().any(|known| known == name) => {
                let call = self.aggregate_call(name.to_owned(), function)?;
                let (function, inputs, types) = self.bound_aggregate(at, call)?;
                let frame = self.frame(at, spec.window_frame.as_ref(), order.len())?;
                if let (Frame::Range(Some(millis)), [key]) = (&frame, &keys[..]) {
                    self.check_range(key, *millis);
                }
                (OverFunction::Aggregate { function, inputs, frame }, types)
            }
            _ => {
                return Err(self.error(
                    at,
                    format!("{name} is not an aggregate or a window function, so it takes no OVER"),
                ));
            }
        };
        let expression = self.add_call(at, bound, partition, order)?;
        self.aggregate_result(at, name, Bound { expression, types })
    }

    /// Computes `NTILE` from the number of the row and the size of its partition.
    fn ntile(
        &mut self,
        at: usize,
        buckets: &Expr,
        partition: Vec<Expression>,
        order: Vec<SortKey>,
    ) -> Result<Bound, SqlError> {
        self.require(at, feature::NTILE)?;
        let buckets @ Expression::Constant(Value::Integer(1..) | Value::Null) =
            self.bind(buckets).map(|count| self.expecting_constant(count, Base::Int4))?.expression
        else {
            return Err(self.error(at, "the number of buckets must be a constant of 1 or more"));
        };
        let arguments = vec![(Expression::Constant(Value::Boolean(true)), Types::ANY)];
        let count = aggregates::Call { name: "COUNT".to_owned(), arguments, ..aggregates::Call::default() };
        let (function, inputs, _) = aggregates::bind(count).map_err(|why| self.error(at, why))?;
        let count = OverFunction::Aggregate { function, inputs, frame: Frame::Rows(None, None) };
        let number = self.add_call(at, OverFunction::RowNumber, partition.clone(), order.clone())?;
        let arguments = vec![number, self.add_call(at, count, partition, order)?, buckets];
        let expression =
            Expression::call(Operation::Function(&BUCKET), arguments).ok_or_else(|| self.too_deep(at))?;
        Ok(Bound { expression, types: Scalar::Integer.types() })
    }

    /// Adds a call to the current `SELECT`, and returns its column.
    fn add_call(
        &mut self,
        at: usize,
        function: OverFunction,
        partition: Vec<Expression>,
        order: Vec<SortKey>,
    ) -> Result<Expression, SqlError> {
        let text = self.source.compact(at..self.source.after_parentheses(at));
        let mut call = WindowCall { function, partition, order, text };
        if call.expressions().any(|expression| has_call(expression)) {
            return Err(self.error(
                at,
                SqlState::WindowingError.fault("calls with OVER cannot be nested: use a subquery"),
            ));
        }
        if self.scope.calls.len() == MAX_CALLS {
            return Err(self.error(at, format!("a SELECT has at most {MAX_CALLS} calls with OVER")));
        }
        self.scope.calls.push(call);
        Ok(Expression::Column(FIRST_CALL + self.scope.calls.len() - 1))
    }

    /// Resolves the name of a window.
    fn window_spec(
        &self,
        at: usize,
        function: &str,
        over: Option<&WindowType>,
    ) -> Result<WindowSpec, SqlError> {
        let (name, own) = match over {
            None => return Err(self.error(at, format!("{function} needs OVER (PARTITION BY … ORDER BY …)"))),
            Some(WindowType::NamedWindow(name)) => (name, None),
            Some(WindowType::WindowSpec(spec @ WindowSpec { window_name: Some(name), .. })) => {
                (name, Some(spec))
            }
            Some(WindowType::WindowSpec(spec)) => return Ok(spec.clone()),
        };
        let named = self
            .scope
            .named_windows
            .iter()
            .find(|(known, spec)| *known == name.value && spec.window_name.is_none());
        let Some((_, named)) = named else {
            return Err(self.bind_error(
                at,
                SqlState::UndefinedObject.fault(format!(
                    "there is no window {0}: define it with WINDOW {0} AS (PARTITION BY …)",
                    name.value
                )),
            ));
        };
        let Some(own) = own else { return Ok(named.clone()) };
        if !own.partition_by.is_empty() || (!own.order_by.is_empty() && !named.order_by.is_empty()) {
            return Err(self.error(at, "OVER cannot replace the PARTITION BY or ORDER BY of a named window"));
        }
        Ok(WindowSpec {
            order_by: [&named.order_by[..], &own.order_by].concat(),
            window_frame: own.window_frame.clone().or_else(|| named.window_frame.clone()),
            ..named.clone()
        })
    }

    fn offset_rows(&mut self, at: usize, rows: &Expr) -> Result<i64, SqlError> {
        match self.bind(rows).map(|count| self.expecting_constant(count, Base::Int4))?.expression {
            Expression::Constant(Value::Integer(rows @ 0..=MAX_OFFSET_ROWS)) => Ok(rows),
            _ => {
                Err(self
                    .error(at, format!("the number of rows must be a constant from 0 to {MAX_OFFSET_ROWS}")))
            }
        }
    }

    fn frame(&mut self, at: usize, frame: Option<&WindowFrame>, sort_keys: usize) -> Result<Frame, SqlError> {
        use WindowFrameBound::{CurrentRow, Following, Preceding};
        let Some(WindowFrame { units, start_bound, end_bound }) = frame else {
            return Ok(if sort_keys == 0 { Frame::Rows(None, None) } else { Frame::Range(None) });
        };
        match (units, start_bound, end_bound.as_ref().unwrap_or(&CurrentRow)) {
            (_, Preceding(None), Following(None)) => Ok(Frame::Rows(None, None)),
            (_, Following(None), _) | (_, _, Preceding(None)) => {
                Err(self.error(at, "this frame ends before it starts"))
            }
            (WindowFrameUnits::Rows, start, end) => {
                let mut offset = |bound: &WindowFrameBound| match bound {
                    CurrentRow => Ok(Some(0)),
                    Preceding(Some(rows)) => self.offset_rows(at, rows).map(|rows| Some(-rows)),
                    Following(Some(rows)) => self.offset_rows(at, rows).map(Some),
                    Preceding(None) | Following(None) => Ok(None),
                };
                Ok(Frame::Rows(offset(start)?, offset(end)?))
            }
            (WindowFrameUnits::Range, Preceding(None), CurrentRow) => Ok(Frame::Range(None)),
            (WindowFrameUnits::Range, Preceding(Some(length)), CurrentRow) if sort_keys == 1 => {
                Ok(Frame::Range(Some(self.milliseconds("RANGE", at, length, 0)?)))
            }
            _ => Err(self.error(
                at,
                SqlState::Unsupported.fault(
                    "this frame is not supported: use ROWS, or RANGE INTERVAL … PRECEDING over one time",
                ),
            )),
        }
    }
}
