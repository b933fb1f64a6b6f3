//! Binds parameters, and the comparisons in which they take part.
//!
//! Clients return some values as strings, and store some as strings. A parameter therefore adapts to the value that it
//! is compared with, so that `field = $1` finds whatever a client has read or written. Literals do not adapt. In a
//! PostgreSQL session, a parameter instead has a type, or is read like a literal.

use super::bound::Bound;
use super::coercion::{scalar_of, structured};
use super::inference::{is_unbound, stand_in};
use super::json_operands::{json_literal, without_parentheses};
use super::scope::Binder;
use super::session_json::gives_json;
use crate::expressions::Operation;
use crate::expressions::functions::{self, DIGITS_AS_DECIMAL, PARAMETER_FOR};
use crate::syntax::ast::Located;
use crate::values::declared::{DeclaredColumn, Scalar};
use crate::values::{Type, Types, Value};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use hstream_query::engine::SqlError;
use hstreamdb_proto::label::MAX_PLAIN_INTEGER;
use hstreamdb_proto::sql_value::pg_type::PgType;
use sqlparser::ast::{self, DataType, Expr};

type Outcome = Result<Bound, SqlError>;

/// One side of a comparison.
#[derive(Clone)]
pub(super) struct Operand<'e> {
    expr: &'e Expr,
    pub(super) bound: Bound,
    /// Whether it is computed from a parameter that has a time without a zone.
    has_wall_clock: bool,
}

impl Operand<'_> {
    /// Reads a string literal as JSON, if it is valid JSON.
    fn read_as_json(&mut self) {
        if let Some(value) = json_literal(self.expr).filter(|value| !value.is_null()) {
            self.bound = Bound::constant(value).with_type(Scalar::Json);
        }
    }
}

impl Binder<'_> {
    /// Binds `$1`, `$name` or `:name`. The value becomes a constant, and is never parsed as SQL.
    pub(super) fn parameter(&mut self, at: usize, placeholder: &str) -> Outcome {
        let index = index_of(placeholder).filter(|_| self.rules.session.typed_parameters);
        if let Some(unbound) = index.and_then(|index| self.unbound_parameter(index)) {
            return Ok(unbound);
        }
        let value = self.parameters.take(placeholder).map_err(|why| self.bind_error(at, why))?;
        if let Some(pg_type) = index.and_then(|index| *self.parameters.types.get(index)?) {
            return Ok(Bound::constant(value).with_type(pg_type.static_type()));
        }
        // Only PostgreSQL's rules tell 4.0 from 4.
        let float =
            self.parameters.whole_float(placeholder).filter(|_| self.is_postgres || self.has_declarations);
        Ok(Bound::constant(float.map_or(value, Value::Float)))
    }

    /// Infers the type of a parameter that is yet to be bound. Other expressions are ignored.
    pub(super) fn expect(&self, expr: &Expr, pg_type: impl FnOnce() -> Option<PgType>) {
        if let Some(bound) = placeholder(expr).and_then(|name| self.unbound_parameter(index_of(name)?))
            && let Some(pg_type) = pg_type()
        {
            self.expecting(bound, pg_type);
        }
    }

    /// Whether a parameter of a session has the type JSON. If its value is a string, that is not the text of a
    /// document.
    pub(super) fn is_json_parameter(&self, mut expr: &Expr) -> bool {
        while let Expr::Cast { expr: inner, data_type: DataType::JSON | DataType::JSONB, .. } = expr {
            expr = inner;
        }
        let pg_type = placeholder(expr).and_then(|name| *self.parameters.types.get(index_of(name)?)?);
        pg_type.is_some_and(|known| known.column_type() == Scalar::Json.into())
    }

    /// The value with which a record stores `expr`, if that is a parameter with a time without a zone.
    pub(super) fn wall_clock(&self, expr: &Expr) -> Option<&Value<'static>> {
        self.parameters.wall_clock(placeholder(expr)?)
    }

    /// The value of a constant expression that `INSERT` or `UPDATE` gives to a declared column.
    pub(super) fn assigned(
        &mut self,
        value: &Located,
        column: &DeclaredColumn,
    ) -> Result<Value<'static>, SqlError> {
        let read = self.constant_for(value, column)?;
        column.fit(read).map_err(|why| self.bind_error(value.tokens.start, why))
    }

    /// Like [`Binder::assigned`], before the conversion to the column's type.
    pub(super) fn constant_for(
        &mut self,
        value: &Located,
        column: &DeclaredColumn,
    ) -> Result<Value<'static>, SqlError> {
        if self.parameters.findings.is_some() {
            if let Some(index) = parameter_index(&value.expr)
                && let Some(bound) = self.unbound_parameter(index)
            {
                column.data_type.into_iter().for_each(|to| _ = self.expecting(bound.clone(), to.into()));
                self.findings().iter_mut().for_each(|findings| findings.parameters[index].plain_uses += 1);
                self.zoned_for(value.tokens.start, bound, column.data_type)?;
                return Ok(stand_in(column.types()));
            }
            let bound = self.without_columns(value)?;
            if is_unbound(&bound.expression) {
                self.zoned_for(value.tokens.start, bound, column.data_type)?;
                return Ok(stand_in(column.types()));
            }
        }
        let kind = column.types().only();
        // A number in a JSON column stays a plain number.
        let is_computed = self.rules.session.assignment_casts
            && !matches!(value.expr, Expr::Value(_) | Expr::UnaryOp { .. });
        let is_typed = kind.is_some() || (is_computed && column.data_type.is_some());
        let outer = std::mem::replace(&mut self.is_postgres, is_typed);
        let evaluated = self.evaluated_with_type(value);
        self.is_postgres = outer;
        let (evaluated, declared) = evaluated?;
        let evaluated = self.zoned_value(value.tokens.start, (evaluated, declared), column.data_type)?;
        let wall_clock =
            self.wall_clock(&value.expr).filter(|_| scalar_of(column.types()) != Some(Scalar::TimestampTz));
        let evaluated = wall_clock.cloned().unwrap_or(evaluated);
        // A parameter for a JSON column is a value, not the text of one.
        let is_value = match self.rules.session.jsonb {
            true => declared == Some(Scalar::Json.into()) || gives_json(&value.expr),
            false => kind.is_none() && placeholder(&value.expr).is_some(),
        };
        self.read_for(value.tokens.start, column, evaluated, is_value)
    }

    /// Reads a constant for a column. Unless it `is_value`, a string is the text of a value of the column's type.
    pub(super) fn read_for(
        &self,
        at: usize,
        column: &DeclaredColumn,
        evaluated: Value<'static>,
        is_value: bool,
    ) -> Result<Value<'static>, SqlError> {
        let read = match (column.data_type, &evaluated) {
            (Some(data_type), Value::Text(text)) if !is_value => {
                let plain = self.literal_text(at, data_type, text)?;
                structured(data_type, &plain)
                    .or_else(|| (*plain != **text).then(|| Ok(Value::text(plain.to_string()))))
            }
            _ => None,
        };
        let read = read.unwrap_or(Ok(evaluated)).and_then(|read| self.narrowed_value(column, read));
        let read = read.and_then(|read| self.check_written_year(column.types().only(), &read).map(|()| read));
        let read = read.map_err(|why| why.about(format_args!("column {}", column.name)));
        read.map_err(|why| self.bind_error(at, why))
    }

    pub(super) fn operand<'e>(&mut self, expr: &'e Expr) -> Result<Operand<'e>, SqlError> {
        // Such an operand is bound twice, which must not add a subquery or a window function.
        let added = |binder: &Self| (binder.subqueries.len(), binder.sources.len(), binder.scope.calls.len());
        let before = (self.parameters.wall_clock_uses, added(self));
        let bound = self.bind(expr)?;
        let has_wall_clock = self.parameters.wall_clock_uses > before.0 && added(self) == before.1;
        Ok(Operand { expr, bound, has_wall_clock })
    }

    /// Copies an operand for a further comparison.
    pub(super) fn copied<'e>(&mut self, operand: &Operand<'e>) -> Result<Operand<'e>, SqlError> {
        Ok(Operand { bound: self.copy(self.at, &operand.bound)?, ..*operand })
    }

    /// Binds an operation that compares its first operand with the others.
    pub(super) fn compared<'e>(
        &mut self,
        operation: Operation,
        exprs: impl IntoIterator<Item = &'e Expr>,
    ) -> Outcome {
        let operands = exprs.into_iter().map(|expr| self.operand(expr)).collect::<Result<_, _>>()?;
        let arguments = self.adapted(operands, false)?;
        self.call(self.at, operation, arguments)
    }

    /// Binds `value = ANY(array)`.
    pub(super) fn equals_any(&mut self, value: &Expr, array: &Expr) -> Outcome {
        let operands = vec![self.operand(value)?, self.operand(array)?];
        let arguments = self.adapted(operands, true)?;
        self.call(self.at, Operation::Function(&functions::EQUALS_ANY), arguments)
    }

    /// Adapts the first operand and the others to each other. With `is_list`, the second is an array of values to
    /// compare with.
    pub(super) fn adapted(
        &mut self,
        mut operands: Vec<Operand<'_>>,
        is_list: bool,
    ) -> Result<Vec<Bound>, SqlError> {
        if !is_list && operands.iter().any(|operand| self.is_declared_json(operand.expr, &operand.bound)) {
            for operand in &mut operands {
                match self.jsonb_literal(operand.expr) {
                    Some(literal) => operand.bound = literal,
                    None => operand.read_as_json(),
                }
            }
        }
        let is_given = |operand: &Operand<'_>| operand.has_wall_clock || placeholder(operand.expr).is_some();
        // `$1 = field`
        let position = usize::from(matches!(&operands[..], [first, _] if is_given(first) && !is_list));
        if self.rules.session.typed_parameters
            || !operands.iter().any(is_given)
            || placeholder(operands[position].expr).is_some()
        {
            return Ok(operands.into_iter().map(|operand| operand.bound).collect());
        }
        let subject = &operands[position].bound;
        // These types read a parameter as they read a literal.
        if !matches!(subject.types.only(), None | Some(Type::Text | Type::Bytes | Type::Json))
            && self.is_declared(&subject.expression)
        {
            let is_wall_clock = matches!(scalar_of(subject.types), Some(Scalar::Timestamp | Scalar::Date));
            let bound = |Operand { expr, bound, has_wall_clock }| match self.wall_clock(expr) {
                Some(time) if is_wall_clock => Ok(Bound::constant(time.clone())),
                None if is_wall_clock && has_wall_clock => Ok(self.with_wall_clock(expr)?.unwrap_or(bound)),
                _ => Ok(bound),
            };
            return operands.into_iter().map(bound).collect();
        }
        let mut subject = operands.remove(position).bound;
        let mut arguments = Vec::new();
        let mut has_long_number = false;
        for Operand { expr, bound, has_wall_clock } in operands {
            let mut forms = Forms::default();
            if let Some(value) = placeholder(expr).and_then(|name| self.parameters.get(name)) {
                has_long_number |= elements(value, is_list).iter().any(may_be_stored_as_digits);
                forms = Forms::of(value, self.wall_clock(expr), is_list);
            } else if has_wall_clock
                && (is_list || bound.types.may_be(Type::Timestamp))
                && subject.types.may_be(Type::Text)
            {
                forms.wall_clock = self.with_wall_clock(expr)?;
            }
            arguments.push(match forms.possible_for(subject.types) {
                None => bound,
                Some(forms) => {
                    let all = [self.copy(self.at, &subject)?, bound].into_iter().chain(forms);
                    self.call(self.at, Operation::Function(&PARAMETER_FOR), all.collect())?
                }
            });
        }
        if has_long_number && subject.types.may_be(Type::Text) {
            subject = self.call(self.at, Operation::Function(&DIGITS_AS_DECIMAL), vec![subject])?;
        }
        arguments.insert(position, subject);
        Ok(arguments)
    }

    /// Binds an expression such as `$1 + INTERVAL 1 HOUR` again, with the wall-clock times of its parameters.
    fn with_wall_clock(&mut self, expr: &Expr) -> Result<Option<Bound>, SqlError> {
        // The comparisons within it are not bound a third time, so nesting does not multiply the work.
        if std::mem::replace(&mut self.parameters.gives_wall_clock, true) {
            return Ok(None);
        }
        let bound = self.bind(expr);
        self.parameters.gives_wall_clock = false;
        self.copy(self.at, &bound?).map(Some)
    }
}

fn placeholder(expr: &Expr) -> Option<&str> {
    match without_parentheses(expr) {
        Expr::Value(ast::ValueWithSpan { value: ast::Value::Placeholder(name), .. }) => Some(name),
        _ => None,
    }
}

/// Returns the index of a numbered parameter.
pub(super) fn parameter_index(expr: &Expr) -> Option<usize> {
    index_of(placeholder(expr)?)
}

/// The index of `$1` is 0. The PostgreSQL protocol counts parameters in 16 bits.
fn index_of(placeholder: &str) -> Option<usize> {
    usize::from(placeholder.strip_prefix('$')?.parse::<u16>().ok()?).checked_sub(1)
}

/// The values that a comparison takes from a parameter.
fn elements<'v>(value: &'v Value<'_>, is_list: bool) -> Vec<Value<'v>> {
    match is_list {
        true => value.elements().unwrap_or_default().into_iter().filter_map(Value::of_json).collect(),
        false => vec![value.borrowed()],
    }
}

/// Whether a producer without a codec may store this number as a string.
fn may_be_stored_as_digits(value: &Value<'_>) -> bool {
    match value {
        Value::Integer(number) => number.unsigned_abs() > MAX_PLAIN_INTEGER,
        other => other.kind() == Type::Decimal,
    }
}

/// The other values that a parameter stands for, as the last arguments of [`PARAMETER_FOR`].
#[derive(Default)]
struct Forms {
    decimal: Option<Value<'static>>,
    bytes: Option<Value<'static>>,
    wall_clock: Option<Bound>,
    /// Whether the parameter can stand for an object or an array that differs from it.
    is_structured: bool,
}

impl Forms {
    fn of(value: &Value<'_>, wall_clock: Option<&Value<'static>>, is_list: bool) -> Forms {
        let converted = |value: &Value<'_>, convert: fn(&str) -> Option<Value<'static>>| {
            let mut is_changed = false;
            let mut values = elements(value, is_list);
            for value in &mut values {
                if let Some(new) = if let Value::Text(text) = &*value { convert(text) } else { None } {
                    (*value, is_changed) = (new, true);
                }
            }
            match is_list {
                _ if !is_changed => None,
                true => Some(Value::array(values.iter().map(Value::to_json))),
                false => values.pop().map(Value::into_owned),
            }
        };
        Forms {
            decimal: match value {
                // A plain row has the DECIMAL 10^30 as the float with those digits, whose exact value differs.
                Value::Float(number) if number.abs() > u64::MAX as f64 => {
                    functions::decimal_of_digits(&number.to_string())
                }
                _ => converted(value, functions::decimal_of_digits),
            },
            bytes: converted(value, |text| Some(Value::Bytes(BASE64_STANDARD.decode(text).ok()?.into()))),
            // In an object or an array, the strings are compared as they are stored.
            wall_clock: wall_clock.map(|time| {
                let parsed = converted(time, |text| Type::Timestamp.read(text).ok());
                Bound::constant(parsed.unwrap_or_else(|| time.clone()))
            }),
            is_structured: !is_list && (value.kind() == Type::Json || functions::has_many_digits(value)),
        }
    }

    /// Returns `None` if no form applies to a value of these types.
    fn possible_for(self, types: Types) -> Option<[Bound; 3]> {
        let forms = [
            self.decimal.filter(|_| types.may_be(Type::Decimal)).map(Bound::constant),
            self.bytes.filter(|_| types.may_be(Type::Bytes)).map(Bound::constant),
            self.wall_clock.filter(|_| types.may_be(Type::Text) || types.may_be(Type::Json)),
        ];
        let applies = forms.iter().any(Option::is_some) || self.is_structured && types.may_be(Type::Json);
        applies.then(|| forms.map(|form| form.unwrap_or_else(|| Bound::constant(Value::Null))))
    }
}
