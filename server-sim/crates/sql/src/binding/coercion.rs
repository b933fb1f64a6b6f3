//! Converts operands to a common type, by PostgreSQL's rules.
//!
//! A string literal and NULL have no type of their own, and take that of the other operands.

use super::bound::Bound;
use super::scope::Binder;
use crate::expressions::cast::{Modifier, Target, to_array};
use crate::expressions::functions::POSTGRES_TEXT;
use crate::expressions::{Expression, Operation};
use crate::values::declared::{ColumnType, Scalar};
use crate::values::{Type, Types, Value};
use hstream_query::engine::SqlError;
use hstreamdb_proto::sql_error::{Fault, SqlState};

/// Gives a number literal its type: INTEGER or BIGINT by its size, and DECIMAL if it has a point.
pub(super) fn typed(bound: Bound) -> Bound {
    let (value, scalar) = match &bound.expression {
        _ if bound.types.declared().is_some() => return bound,
        Expression::Constant(value @ Value::Integer(number)) => {
            (value.clone(), if i32::try_from(*number).is_ok() { Scalar::Integer } else { Scalar::BigInt })
        }
        Expression::Constant(value @ Value::Float(_)) => match value.to_exact_operand() {
            Some(number) => (Value::Decimal(number), Scalar::Numeric),
            None => return bound,
        },
        _ => return bound,
    };
    Bound { expression: Expression::Constant(value), types: scalar.types() }
}

/// Whether an operand is a string literal or NULL.
pub(super) fn is_untyped(bound: &Bound) -> bool {
    bound.types.declared().is_none()
        && matches!(bound.expression, Expression::Constant(Value::Text(_) | Value::Null))
}

/// The declared type of a value that is not an array.
pub(super) fn scalar_of(types: Types) -> Option<Scalar> {
    ColumnType::of_types(types).filter(|column| column.levels == 0).map(|column| column.scalar)
}

/// The array type of a value, if it is known to be an array.
pub(super) fn array_of(types: Types) -> Option<ColumnType> {
    types.declared().filter(|column| column.levels > 0)
}

/// The type of a number that a key does not keep.
pub(super) fn number_type(types: Types) -> Option<ColumnType> {
    ColumnType::of_types(types).filter(|_| matches!(types.only(), Some(Type::Decimal | Type::Float)))
}

/// The type that holds the values of both. `None` if there is none, or if one of them can have several types.
pub(super) fn common(left: Types, right: Types) -> Option<Types> {
    use Type::{Date, Decimal, Float, Integer, Json, Timestamp};
    let columns = [ColumnType::of_types(left)?, ColumnType::of_types(right)?];
    let has = |scalar: Scalar| columns.contains(&scalar.into());
    let scalar = match (left.only(), right.only()) {
        _ if columns[0] == columns[1] => return Some(columns[0].types()),
        (Some(Integer), Some(Integer)) if has(Scalar::BigInt) => Scalar::BigInt,
        (Some(Integer), Some(Integer)) => Scalar::Integer,
        (Some(Integer | Decimal), Some(Integer | Decimal)) => Scalar::Numeric,
        (Some(Integer | Decimal | Float), Some(Integer | Decimal | Float)) => Scalar::Double,
        (Some(Date | Timestamp), Some(Date | Timestamp)) if has(Scalar::TimestampTz) => Scalar::TimestampTz,
        (Some(Date | Timestamp), Some(Date | Timestamp)) => Scalar::Timestamp,
        (Some(Type::Text), Some(Type::Text)) => Scalar::Text,
        (Some(Json), Some(Json)) if columns.iter().all(|column| column.levels > 0) => {
            return Some(ColumnType::from(Scalar::Json).array().types());
        }
        (Some(Json), Some(Json)) => Scalar::Json,
        _ => return None,
    };
    Some(scalar.types())
}

/// The types of a column that has the values of several others, after their conversion to a common type.
pub(super) fn common_types(types: impl Iterator<Item = Types>) -> Types {
    let types = types.filter(|types| *types != Types::NULL);
    types.reduce(|left, right| common(left, right).unwrap_or(left.or(right))).unwrap_or(Types::ANY)
}

/// Reads a string literal as JSON or as an array. Returns `None` for other types.
pub(super) fn structured(to: ColumnType, text: &str) -> Option<Result<Value<'static>, Fault>> {
    let literal = Value::text(text);
    match to {
        ColumnType { levels: 1.., .. } => Some(to_array(&literal).map(Value::into_owned)),
        ColumnType { scalar: Scalar::Json, .. } => {
            Some(Value::of_any_json(text).ok_or_else(|| literal.type_error("JSON")))
        }
        _ => None,
    }
}

/// Reads a string literal as a value of a type.
pub(super) fn read_literal(to: ColumnType, text: &str) -> Result<Value<'static>, Fault> {
    let literal = Value::text(text.to_owned());
    match (to.levels, to.scalar.kind()) {
        (0, kind @ (Type::Date | Type::Time | Type::Timestamp | Type::Interval)) => kind.read(text),
        (0, Type::Bytes) => {
            Target { modifier: Modifier::Declared(Scalar::Bytes), ..Target::to(Type::Bytes) }.cast(&literal)
        }
        // A JSON column has a string as a SQL value.
        (0, Type::Json) if !text.trim_start().starts_with(['{', '[', '"']) => Ok(literal),
        _ => to.convert(structured(to, text).unwrap_or(Ok(literal))?),
    }
}

impl Binder<'_> {
    /// Gives a string literal or NULL a type, without that type's limits. Other operands stay as they are.
    pub(super) fn coerced(&self, at: usize, bound: Bound, to: Types) -> Result<Bound, SqlError> {
        let Some(column) = ColumnType::of_types(to).filter(|_| is_untyped(&bound)) else { return Ok(bound) };
        let Expression::Constant(Value::Text(text)) = &bound.expression else {
            return Ok(Bound { types: column.types(), ..bound });
        };
        self.check_literal_year(at, column.scalar.kind(), text)?;
        let unlimited = column.unlimited();
        let value = read_literal(unlimited, &self.literal_text(at, column, text)?)
            .map_err(|why| self.bind_error(at, why))?;
        Ok(match (value, unlimited.scalar) {
            (value @ Value::Integer(_), Scalar::BigInt) => typed(Bound::constant(value)),
            (value @ Value::Text(_), Scalar::Char(_)) => Bound::constant(value).with_type(Scalar::Text),
            (value, _) => Bound::constant(value).with_type(unlimited),
        })
    }

    /// Casts a number or a date to a wider type.
    pub(super) fn widened(&self, at: usize, bound: Bound, to: Types) -> Result<Bound, SqlError> {
        let bound = self.zoned_for(at, bound, ColumnType::of_types(to))?;
        match (bound.types.only(), to.only()) {
            (Some(from), Some(kind)) if from != kind => self.converted(at, bound, to),
            _ => Ok(bound),
        }
    }

    /// Casts a value whose type may differ from its static type.
    pub(super) fn converted(&self, at: usize, bound: Bound, to: Types) -> Result<Bound, SqlError> {
        let Some(kind) = to.only() else { return Ok(bound) };
        Ok(Bound { types: to, ..self.plain_call(at, Operation::Cast(Target::to(kind)), vec![bound])? })
    }

    /// Converts values of which any can be the result, as in `CASE` or `UNION`, to their common type.
    pub(super) fn unified(&self, at: usize, values: Vec<Bound>) -> Result<Vec<Bound>, SqlError> {
        let mut values: Vec<Bound> = values.into_iter().map(typed).collect();
        self.infer(&Operation::Coalesce, &mut values);
        let mut known = values.iter().filter(|value| !is_untyped(value)).map(|value| value.types);
        let has_text = || values.iter().any(|value| value.types == Types::of(Type::Text));
        let Some(mut to) = known.next().or_else(|| has_text().then(|| Scalar::Text.types())) else {
            return Ok(values);
        };
        for next in known {
            to = match common(to, next) {
                Some(types) => types,
                None if to.only().is_none() || next.only().is_none() => Types::ANY,
                None => {
                    let message = SqlState::DatatypeMismatch.fault(format!(
                        "{} and {} have no common type: cast one of them",
                        to.names(),
                        next.names()
                    ));
                    return Err(self.bind_error(at, message));
                }
            };
        }
        if ColumnType::of_types(to).is_none() {
            self.read_documents(&mut values);
        }
        values.into_iter().map(|value| self.widened(at, self.coerced(at, value, to)?, to)).collect()
    }

    /// Converts the constants among operands of which the first is compared with the others.
    pub(super) fn comparable(&self, at: usize, operands: Vec<Bound>) -> Result<Vec<Bound>, SqlError> {
        let subject = operands.iter().find(|operand| !is_untyped(operand));
        let to = subject.map_or(Types::ANY, |operand| operand.types);
        if let Some(subject) =
            subject.filter(|subject| to.only().is_none() && self.is_undeclared(subject)).cloned()
        {
            return operands.into_iter().map(|operand| self.literal_for(at, &subject, operand)).collect();
        }
        let has_float = operands.iter().any(|operand| operand.types.only() == Some(Type::Float));
        let convert = |operand: Bound| match operand.expression {
            Expression::Constant(Value::Decimal(_)) if has_float => {
                self.widened(at, operand, Scalar::Double.types())
            }
            _ => self.coerced(at, operand, to),
        };
        operands.into_iter().map(convert).collect()
    }

    /// Converts a value whose text differs from PostgreSQL's to that text.
    pub(super) fn in_postgres_text(&self, at: usize, value: Bound) -> Result<Bound, SqlError> {
        let mut value = self.system_text(at, value)?;
        self.show_in_zone(at, &mut value)?;
        let scalar = scalar_of(value.types);
        if self.rules.strict && array_of(value.types).is_some() {
            return self.printed(at, value);
        }
        let kinds = [Type::Boolean, Type::Time, Type::Timestamp, Type::Interval, Type::Bytes];
        if !scalar.is_some_and(|scalar| kinds.contains(&scalar.kind())) && !self.is_undeclared(&value) {
            return Ok(value);
        }
        let shows_zone = Bound::constant(Value::Boolean(scalar == Some(Scalar::TimestampTz)));
        Ok(self
            .plain_call(at, Operation::Function(&POSTGRES_TEXT), vec![value, shows_zone])?
            .with_type(Scalar::Text))
    }

    /// Binds a cast with PostgreSQL's meaning.
    pub(super) fn declared_cast(
        &self,
        at: usize,
        value: Bound,
        mut to: ColumnType,
    ) -> Result<Bound, SqlError> {
        self.note_cast(&value, to);
        // In PostgreSQL, the type of an array does not fix its dimensions.
        if let Some(from) = array_of(value.types).filter(|from| (1..from.levels).contains(&to.levels))
            && self.rules.strict
            && self.corrects()
        {
            to.levels = from.levels;
        }
        // `literal_text` gives a literal its zone.
        let is_literal = matches!(value.expression, Expression::Constant(Value::Text(_)));
        let value =
            if is_literal { value } else { self.cast_operand(at, self.with_full_year(at, value, to)?, to)? };
        let value = match (to.levels, to.scalar.kind()) {
            (0, Type::Text) if to.scalar != Scalar::Uuid => self.in_postgres_text(at, value)?,
            (0, Type::Integer) => self.whole_digits(at, value)?,
            (1, _)
                if to.scalar == Scalar::SmallInt
                    && array_of(value.types).is_some_and(ColumnType::is_vector) =>
            {
                return Ok(value.with_type(ColumnType::CAST_VECTOR));
            }
            (1.., Type::Text) if array_of(value.types).is_some() => self.with_names(at, value)?,
            (1.., _) | (0, Type::Date | Type::Time | Type::Timestamp | Type::Bytes) => {
                match &value.expression {
                    Expression::Constant(Value::Text(text)) if self.rules.session.literals => {
                        Bound::text(self.literal_text(at, to, text)?)
                    }
                    _ => value,
                }
            }
            _ => value,
        };
        let modifier = match to.scalar {
            Scalar::BigInt => Modifier::Round,
            Scalar::Decimal { precision, scale } => Modifier::Decimal { precision, scale },
            Scalar::VarChar(length) => Modifier::Length(length),
            Scalar::SmallInt
            | Scalar::Integer
            | Scalar::Numeric
            | Scalar::Char(_)
            | Scalar::Uuid
            | Scalar::Bytes => Modifier::Declared(to.scalar),
            _ => Modifier::None,
        };
        let target = self.checking_year(Target { to: to.scalar.kind(), levels: to.levels, modifier }, &value);
        let cast = self.plain_call(at, Operation::Cast(target), vec![value])?.with_type(to);
        Ok(Bound { expression: self.narrowed(at, Some(to), cast.expression)?, ..cast })
    }
}
