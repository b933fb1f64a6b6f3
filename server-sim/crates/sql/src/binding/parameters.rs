//! Binds parameters, and the comparisons in which they take part.
//!
//! Clients return some values as strings, and store some as strings. A parameter therefore adapts to the value that it is
//! compared with, so that `field = $1` finds whatever a client has read or written. Literals do not adapt.

use super::bound::Bound;
use super::scope::Binder;
use crate::expressions::Operation;
use crate::expressions::functions::{self, DIGITS_AS_DECIMAL, PARAMETER_FOR};
use crate::values::{Type, Types, Value};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use hstream_query::engine::SqlError;
use hstreamdb_proto::label::MAX_PLAIN_INTEGER;
use sqlparser::ast::{self, Expr};

type Outcome = Result<Bound, SqlError>;

impl Binder<'_> {
    /// Binds `$1`, `$name` or `:name`. The value becomes a constant, and is never parsed as SQL.
    pub(super) fn parameter(&mut self, at: usize, placeholder: &str) -> Outcome {
        self.parameters.take(placeholder).map(Bound::constant).map_err(|why| self.bind_error(at, &why))
    }

    /// The value with which a record stores `expr`, if that is a parameter with a time without a zone.
    pub(super) fn wall_clock(&self, expr: &Expr) -> Option<&Value<'static>> {
        self.parameters.wall_clock(placeholder(expr)?)
    }

    /// Binds an operation that compares its first operand with the others.
    pub(super) fn compared<'e>(
        &mut self,
        operation: Operation,
        exprs: impl IntoIterator<Item = &'e Expr>,
    ) -> Outcome {
        let exprs: Vec<&Expr> = exprs.into_iter().collect();
        let mut operands = self.bind_all(exprs.iter().copied())?;
        let is_list = operation.function() == Some(&functions::EQUALS_ANY);
        // `$1 = field`
        let position =
            usize::from(matches!(exprs[..], [first, _] if placeholder(first).is_some() && !is_list));
        if !exprs.iter().any(|expr| placeholder(expr).is_some()) || placeholder(exprs[position]).is_some() {
            return self.call(self.at, operation, operands);
        }
        let mut subject = operands.remove(position);
        let others = exprs.iter().enumerate().filter(|(index, _)| *index != position);
        let mut has_long_number = false;
        for ((_, expr), operand) in others.zip(&mut operands) {
            let Some(value) = placeholder(expr).and_then(|name| self.parameters.get(name)) else { continue };
            has_long_number |= elements(value, is_list).iter().any(may_be_stored_as_digits);
            let forms = Forms::of(value, self.wall_clock(expr), is_list).possible_for(subject.types);
            if let Some(forms) = forms {
                let arguments = [self.copy(self.at, &subject)?, operand.clone()].into_iter().chain(forms);
                *operand = self.call(self.at, Operation::Function(&PARAMETER_FOR), arguments.collect())?;
            }
        }
        if has_long_number && subject.types.may_be(Type::Text) {
            subject = self.call(self.at, Operation::Function(&DIGITS_AS_DECIMAL), vec![subject])?;
        }
        operands.insert(position, subject);
        self.call(self.at, operation, operands)
    }
}

fn placeholder(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Nested(inner) => placeholder(inner),
        Expr::Value(ast::ValueWithSpan { value: ast::Value::Placeholder(name), .. }) => Some(name),
        _ => None,
    }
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
struct Forms {
    decimal: Option<Value<'static>>,
    bytes: Option<Value<'static>>,
    wall_clock: Option<Value<'static>>,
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
            decimal: converted(value, functions::decimal_of_digits),
            bytes: converted(value, |text| Some(Value::Bytes(BASE64_STANDARD.decode(text).ok()?.into()))),
            // In an object or an array, the strings are compared as they are stored.
            wall_clock: wall_clock.map(|time| {
                converted(time, |text| Type::Timestamp.read(text).ok()).unwrap_or_else(|| time.clone())
            }),
        }
    }

    /// Returns `None` if no form applies to a value of these types.
    fn possible_for(self, types: Types) -> Option<[Bound; 3]> {
        let forms = [
            self.decimal.filter(|_| types.may_be(Type::Decimal)),
            self.bytes.filter(|_| types.may_be(Type::Bytes)),
            self.wall_clock.filter(|_| types.may_be(Type::Text) || types.may_be(Type::Json)),
        ];
        forms
            .iter()
            .any(Option::is_some)
            .then(|| forms.map(|form| Bound::constant(form.unwrap_or(Value::Null))))
    }
}
