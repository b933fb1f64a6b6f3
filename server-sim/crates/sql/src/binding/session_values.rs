//! The conversions that only a PostgreSQL session has: a `REAL` has 32 bits, and `jsonb` has its own text and no type labels.

use super::bound::Bound;
use super::call::name_of;
use super::json_operands::without_parentheses;
use super::scope::Binder;
use crate::expressions::functions::{Function, POSTGRES_TEXT};
use crate::expressions::{Expression, Operation};
use crate::values::declared::{ColumnType, DeclaredColumn, Scalar};
use crate::values::{Type, Types, Value, json, quoted};
use hstream_query::engine::SqlError;
use hstreamdb_proto::sql_value::pg_input::{check_unlabelled, narrowed, widened};
use sqlparser::ast::{DataType, Expr};

const TEXT: Types = Types::of(Type::Text);

static AS_REAL: Function = Function::new("AS REAL", &[Types::ANY], Types::ANY, |of| real(&of[0]));
static JSONB_TEXT: Function =
    Function::new("JSONB AS TEXT", &[Types::ANY], TEXT, |of| jsonb_text(&of[0]).map(Value::text));
static UNLABELLED: Function =
    Function::new("AS JSONB", &[TEXT], TEXT, |of| check_unlabelled(&of[0].to_text()).map(|()| of[0].clone()));

/// Rounds a number, or those of an array, to the digits that a session shows. Other values stay as they are.
pub(super) fn real<'a>(value: &Value<'a>) -> Result<Value<'a>, String> {
    if matches!(value, Value::Json(text) if text.starts_with('[')) {
        let elements = value.elements()?.into_iter().filter_map(Value::of_json);
        let rounded = elements.map(|element| real(&element).map(|element| element.to_json()));
        return rounded.collect::<Result<Vec<_>, _>>().map(Value::array);
    }
    let Ok(Value::Float(wide)) = ColumnType::from(Scalar::Real).convert(value.borrowed()) else {
        return Ok(value.clone());
    };
    narrowed(wide)
        .map(|narrow| Value::Float(widened(narrow)))
        .ok_or_else(|| format!("{wide:e} is out of range for REAL"))
}

fn jsonb_text(value: &Value<'_>) -> Result<String, String> {
    let part = |text| jsonb_text(&Value::of_json(text).unwrap_or(Value::Null));
    Ok(match value {
        Value::Null | Value::Boolean(_) | Value::Text(_) => value.to_json(),
        Value::Float(number) => number.to_string(),
        _ if value.is_number() || value.oversized_decimal().is_some() => value.to_text().into_owned(),
        Value::Json(text) if text.starts_with('[') => {
            format!("[{}]", json::elements(text).map(part).collect::<Result<Vec<_>, _>>()?.join(", "))
        }
        Value::Json(text) => {
            let mut fields = Vec::from_iter(json::fields(text));
            fields.sort_by_key(|(name, _)| name.len());
            let fields =
                fields.into_iter().map(|(name, value)| Ok(format!("{}: {}", quoted(&name), part(value)?)));
            format!("{{{}}}", fields.collect::<Result<Vec<_>, String>>()?.join(", "))
        }
        _ => {
            let text = POSTGRES_TEXT.run(&[value.borrowed(), Value::Boolean(true)])?.to_text().into_owned();
            quoted(&if value.kind() == Type::Timestamp { text.replace(' ', "T") + ":00" } else { text })
        }
    })
}

/// Whether an expression converts to JSON. If its value is a string, that is not the text of a document.
pub(super) fn is_json_conversion(expr: &Expr) -> bool {
    match without_parentheses(expr) {
        Expr::Cast { data_type, .. } => matches!(data_type, DataType::JSON | DataType::JSONB),
        Expr::Function(call) => {
            ["TO_JSON", "TO_JSONB"].iter().any(|name| name.eq_ignore_ascii_case(&name_of(call)))
        }
        _ => false,
    }
}

/// Refuses the literals from which an operation would make a type label.
pub(super) fn check_json_arguments(operation: &Operation, arguments: &[Bound]) -> Result<(), String> {
    let Some(function) = operation.function().filter(|function| function.returns.may_be(Type::Json)) else {
        return Ok(());
    };
    arguments.iter().enumerate().try_for_each(|(index, argument)| match &argument.expression {
        Expression::Constant(Value::Text(key))
            if function.name.ends_with("_OBJECT") && (index, arguments.len()) == (0, 2) =>
        {
            check_unlabelled(&format!("{{{}:0}}", quoted(key)))
        }
        Expression::Constant(Value::Text(text)) if argument.types.declared().is_none() => {
            check_unlabelled(text)
        }
        _ => Ok(()),
    })
}

impl Binder<'_> {
    fn rounds_to_real(&self, to: Option<ColumnType>) -> bool {
        self.rules.session && to.is_some_and(|to| to.scalar == Scalar::Real)
    }

    /// Rounds a value that a session writes to a `REAL` column.
    pub(super) fn narrowed_value(
        &self,
        column: &DeclaredColumn,
        value: Value<'static>,
    ) -> Result<Value<'static>, String> {
        if self.rounds_to_real(column.data_type) { real(&value) } else { Ok(value) }
    }

    /// Rounds an expression that a session assigns or casts to `REAL`.
    pub(super) fn narrowed(
        &self,
        at: usize,
        to: Option<ColumnType>,
        expression: Expression,
    ) -> Result<Expression, SqlError> {
        if !self.rounds_to_real(to) {
            return Ok(expression);
        }
        let value = Bound { expression, types: Types::ANY };
        Ok(self.plain_call(at, Operation::Function(&AS_REAL), vec![value])?.expression)
    }

    /// Whether an operand has the type `jsonb` in PostgreSQL.
    pub(super) fn is_jsonb(&self, expr: &Expr, value: &Bound) -> bool {
        is_json_conversion(expr) || self.is_declared_json(expr, value)
    }

    /// Prepares the operand of a session's cast between JSON and text.
    pub(super) fn json_cast_operand(
        &self,
        expr: &Expr,
        value: Bound,
        to: ColumnType,
    ) -> Result<Bound, SqlError> {
        let is_json = self.is_jsonb(expr, &value);
        let function = match (to.levels, to.scalar) {
            (0, Scalar::Text | Scalar::VarChar(_) | Scalar::Char(_)) if is_json => {
                self.refuse_in_definition(self.at, "a cast of JSON to text", "use ->> or #>>")?;
                &JSONB_TEXT
            }
            (0, Scalar::Json) if value.types.only() == Some(Type::Text) => &UNLABELLED,
            _ => return Ok(value),
        };
        self.plain_call(self.at, Operation::Function(function), vec![value])
    }
}
