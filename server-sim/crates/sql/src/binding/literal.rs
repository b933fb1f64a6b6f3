//! Binds constants, intervals and type names.

use super::bound::Bound;
use super::coercion::typed;
use super::scope::Binder;
use super::session_values::ROUNDED_TIME;
use crate::expressions::functions::cast::{Modifier, Target};
use crate::expressions::{Arithmetic, Expression, Operation};
use crate::syntax::position;
use crate::syntax::precision::{self, reduced_precision};
use crate::syntax::suggest::nearest;
use crate::values::column_type::MAX_ARRAY_LEVELS;
use crate::values::conversion::from_hex;
use crate::values::decimal::Decimal;
use crate::values::declared::{ColumnType, Scalar};
use crate::values::interval::Interval;
use crate::values::number::finite;
use crate::values::{Type, Value};
use hstream_query::engine::{SqlError, feature};
use hstreamdb_proto::sql_error::SqlState;
use sqlparser::ast::{self, ArrayElemTypeDef, DataType, Expr, TypedString};

/// The type names of every dialect.
const TYPES: [(&str, Type); 11] = [
    ("INTEGER", Type::Integer),
    ("FLOAT", Type::Float),
    ("NUMERIC", Type::Float),
    ("BOOLEAN", Type::Boolean),
    ("BYTEA", Type::Bytes),
    ("STRING", Type::Text),
    ("DATE", Type::Date),
    ("TIME", Type::Time),
    ("TIMESTAMP", Type::Timestamp),
    ("INTERVAL", Type::Interval),
    ("JSONB", Type::Json),
];

/// The further names of the standard dialect.
const STANDARD_TYPES: [(Type, &[&str]); 9] = [
    (Type::Integer, &["INT", "BIGINT", "SMALLINT", "TINYINT", "INT2", "INT4", "INT8", "INT64", "LONG"]),
    (Type::Float, &["DOUBLE", "DOUBLE PRECISION", "REAL", "FLOAT4", "FLOAT8", "FLOAT64"]),
    (Type::Decimal, &["DECIMAL", "DEC"]),
    (Type::Boolean, &["BOOL"]),
    (
        Type::Text,
        &["TEXT", "VARCHAR", "CHAR", "CHARACTER", "CHARACTER VARYING", "CHAR VARYING", "NVARCHAR", "UUID"],
    ),
    (Type::Bytes, &["BYTES", "BLOB", "BINARY", "VARBINARY"]),
    (Type::Time, &["TIME WITHOUT TIME ZONE"]),
    (
        Type::Timestamp,
        &[
            "TIMESTAMPTZ",
            "TIMESTAMP WITH TIME ZONE",
            "TIMESTAMP WITHOUT TIME ZONE",
            "TIMESTAMP_LTZ",
            "DATETIME",
        ],
    ),
    (Type::Json, &["JSON"]),
];

impl Binder<'_> {
    pub(super) fn literal(&mut self, value: &ast::Value) -> Result<Bound, SqlError> {
        let value = match value {
            ast::Value::Null => Value::Null,
            ast::Value::Boolean(value) => Value::Boolean(*value),
            ast::Value::SingleQuotedString(text) => Value::text(text.clone()),
            ast::Value::Placeholder(name) => return self.parameter(self.at, name),
            ast::Value::Number(digits, _) => {
                let number = self.number(digits).ok_or_else(|| {
                    self.error(self.at, SqlState::OutOfRange.fault("this number is too large"))
                })?;
                self.note_number(digits, &number);
                number
            }
            ast::Value::HexStringLiteral(_) if self.rules.session.syntax => {
                return Err(self.error(
                    self.at,
                    SqlState::Unsupported
                        .fault("bit strings are not supported: for bytes, write '\\x1F'::bytea"),
                ));
            }
            ast::Value::HexStringLiteral(digits) => {
                let bytes = from_hex(digits);
                Value::Bytes(
                    bytes.ok_or_else(|| self.error(self.at, "expected pairs of hexadecimal digits"))?.into(),
                )
            }
            _ => return Err(self.error(self.at, "expected a string in single quotes")),
        };
        Ok(if self.follows_postgres() { typed(Bound::constant(value)) } else { Bound::constant(value) })
    }

    /// `7.0` is a FLOAT, unless the statement follows PostgreSQL. A whole number beyond 64 bits is a DECIMAL if that
    /// can hold it, so that it equals such an id in a record.
    fn number(&self, digits: &str) -> Option<Value<'static>> {
        let large = || digits.parse::<i128>().ok().filter(|_| self.rules.exact_literals);
        let exact = || Decimal::parse(digits).filter(|_| self.follows_postgres());
        let decimal = || exact().or_else(|| Decimal::new(large()?, 0)).map(Value::Decimal);
        let float = || digits.parse().ok().and_then(finite).map(Value::Float);
        digits.parse().ok().map(Value::Integer).or_else(decimal).or_else(float)
    }

    /// `DATE '2024-03-10'` and the like.
    pub(super) fn typed_literal(&mut self, literal: &TypedString) -> Result<Bound, SqlError> {
        let at = position(literal.value.span).unwrap_or(self.at);
        let target = match &literal.data_type {
            // Only a cast to NUMERIC has a released meaning.
            DataType::Numeric(_) => Target::to(Type::Decimal),
            data_type => self.target(data_type)?,
        };
        let ast::Value::SingleQuotedString(text) = &literal.value.value else {
            return Err(self.error(at, "expected a string in single quotes"));
        };
        if self.rules.session.jsonb && target.to == Type::Json {
            return self.jsonb_cast(at, Bound::text(text), Scalar::Json.into());
        }
        if self.follows_postgres() || self.has_zoned_time(Some(target.to)) {
            return self.declared_cast(at, Bound::text(text), self.column_type(&literal.data_type)?);
        }
        self.check_literal_year(at, target.to, text)?;
        let value = target.cast(&Value::text(text.as_str())).map_err(|why| self.error(at, why))?;
        // An old node must be able to parse the same text.
        if !self.rules.standard_syntax && !is_released_time(target.to, text) {
            return Err(self.error(at, "found this form of a time"));
        }
        Ok(Bound::constant(value.into_owned()))
    }

    pub(super) fn interval(&mut self, interval: &ast::Interval) -> Result<Bound, SqlError> {
        // Every count fits, so the precision in `INTERVAL '90' DAY (3)` has no effect.
        if interval.leading_precision.is_some() && !self.features.try_use(feature::INTERVAL_PRECISION) {
            return Err(self.error(self.at, "an interval takes no precision here: remove it"));
        }
        if self.rules.session.precision && interval.leading_precision.is_some_and(|digits| digits < 6) {
            return Err(self.error(self.at, SqlState::Unsupported.fault(precision::UNSUPPORTED)));
        }
        let count = self.bind(&interval.value)?;
        let at = match &*interval.value {
            Expr::Value(value) => position(value.span).unwrap_or(self.at),
            _ => self.at,
        };
        let Some(unit) = interval.leading_field.as_ref().map(ToString::to_string) else {
            return self.call(at, Operation::Cast(Target::to(Type::Interval)), vec![count]);
        };
        let of =
            |count| Interval::of(count, &unit).ok_or_else(|| self.error(at, "this interval is too long"));
        let count = match &count.expression {
            Expression::Constant(Value::Text(text)) => Bound::constant(
                self.number(text.trim()).ok_or_else(|| self.error(at, "an interval needs a number"))?,
            ),
            _ => count,
        };
        if let Expression::Constant(Value::Integer(count)) = count.expression {
            return Ok(Bound::constant(Value::Interval(of(count)?)));
        }
        self.needs_standard_syntax(at, "an interval that is not a whole number")?;
        let operands = vec![count, Bound::constant(Value::Interval(of(1)?))];
        self.call(at, Operation::Arithmetic(Arithmetic::Multiply), operands)
    }

    pub(super) fn cast(&mut self, value: &Expr, data_type: &DataType) -> Result<Bound, SqlError> {
        let cast = self.unrounded_cast(value, data_type)?;
        let Some(digits) =
            self.rules.session.precision.then(|| reduced_precision(&data_type.to_string())).flatten()
        else {
            return Ok(cast);
        };
        if !matches!(cast.types.only(), Some(Type::Time | Type::Timestamp)) {
            return Err(self.error(self.at, SqlState::Unsupported.fault(precision::UNSUPPORTED)));
        }
        self.refuse_in_definition(self.at, "the precision of a time", "use DATE_TRUNC")?;
        let types = cast.types;
        let arguments = vec![cast, Bound::constant(Value::Integer(digits.into()))];
        Ok(Bound { types, ..self.plain_call(self.at, Operation::Function(&ROUNDED_TIME), arguments)? })
    }

    fn unrounded_cast(&mut self, value: &Expr, data_type: &DataType) -> Result<Bound, SqlError> {
        if let Some(to) = self.system_type(data_type) {
            let value = self.bind(value)?;
            return self.system_cast(self.at, value, to);
        }
        let target = self.target(data_type)?;
        // A FLOAT would lose digits of `2.50::DECIMAL`.
        let exact = match value {
            Expr::Value(ast::ValueWithSpan { value: ast::Value::Number(digits, _), .. })
                if target.to == Type::Decimal =>
            {
                match Decimal::parse(digits) {
                    // Stored identities have the FLOAT for such a number.
                    Some(number) if number.is_narrow() && digits.contains(['e', 'E']) => None,
                    Some(number) => Some(Value::Decimal(number)),
                    None => Some(Value::text(digits.clone())),
                }
            }
            _ => None,
        };
        let value = match exact {
            Some(number) => Bound::constant(number),
            None if self.rules.session.jsonb && matches!(target.to, Type::Text | Type::Json) => {
                let bound = self.bind(value)?;
                let to = self.column_type(data_type)?;
                match (to.scalar, to.levels == 0 && self.is_jsonb(value, &bound)) {
                    (Scalar::Json, true) => return Ok(bound.with_type(to)),
                    (Scalar::Json, false) => return self.jsonb_cast(self.at, bound, to),
                    (Scalar::Uuid, _) | (_, false) => bound,
                    (_, true) => {
                        self.refuse_in_definition(self.at, "a cast of JSON to text", "use ->> or #>>")?;
                        self.jsonb_text(self.at, bound)?
                    }
                }
            }
            None => self.bind(value)?,
        };
        if self.is_declared(&value.expression) || self.has_zoned_time(Some(target.to)) {
            return self.declared_cast(self.at, value, self.column_type(data_type)?);
        }
        let target = self.checking_year(target, &value);
        let cast = self.call(self.at, Operation::Cast(target), vec![value])?;
        // Next to a declared column, this constant is no number literal.
        Ok(match cast.expression {
            Expression::Constant(Value::Float(_)) => cast.with_type(Scalar::Double),
            _ => cast,
        })
    }

    /// Resolves the type of a cast.
    pub(super) fn target(&self, mut data_type: &DataType) -> Result<Target, SqlError> {
        let mut levels = 0;
        while let DataType::Array(array) = data_type {
            data_type = match array {
                _ if levels == MAX_ARRAY_LEVELS => return Err(self.too_deep(self.at)),
                ArrayElemTypeDef::SquareBracket(element, None) => element,
                ArrayElemTypeDef::AngleBracket(element) | ArrayElemTypeDef::Qualified(element, None) => {
                    element
                }
                _ => {
                    return Err(self.error(
                        self.at,
                        SqlState::Unsupported.fault("array types with a size are not supported"),
                    ));
                }
            };
            levels += 1;
        }
        // The text of a type is its name, with its numbers in parentheses.
        let text = data_type.to_string().to_ascii_uppercase();
        let (before, rest) = text.split_once('(').unwrap_or((&text, ")"));
        let (numbers, after) = rest.split_once(')').unwrap_or((rest, ""));
        let name = format!("{before}{after}");
        let numbers: Vec<u32> = numbers.split(',').filter_map(|number| number.trim().parse().ok()).collect();
        let released = TYPES.iter().find(|(known, _)| *known == name).map(|(_, to)| *to);
        if let Some(to) = released.filter(|_| name == text) {
            return Ok(Target { levels, ..Target::to(to) });
        }
        let standard =
            STANDARD_TYPES.iter().find(|(_, names)| names.contains(&name.as_str())).map(|(to, _)| *to);
        let Some(to) = (if name == "NUMERIC" { Some(Type::Decimal) } else { released.or(standard) }) else {
            let standard = STANDARD_TYPES.iter().flat_map(|(_, names)| names.iter().copied());
            let near = nearest(&name, TYPES.iter().map(|(name, _)| *name).chain(standard));
            let name: String = name.chars().take(40).collect();
            return Err(self
                .error(self.at, SqlState::UndefinedObject.fault(format!("there is no type {name}{near}"))));
        };
        self.needs_standard_syntax(self.at, &format!("the type {text}"))?;
        let modifier = match (to, &numbers[..]) {
            (Type::Integer, _) => Modifier::Round,
            (Type::Text, [length]) => Modifier::Length(*length),
            (Type::Decimal, [precision, scale @ ..]) => {
                self.decimal(*precision, scale.first().copied().unwrap_or(0))?
            }
            _ => Modifier::None,
        };
        Ok(Target { to, levels, modifier })
    }

    fn decimal(&self, precision: u32, scale: u32) -> Result<Modifier, SqlError> {
        Ok(match Scalar::decimal(precision, scale).map_err(|why| self.error(self.at, why))? {
            Scalar::Decimal { precision, scale } => Modifier::Decimal { precision, scale },
            _ => Modifier::None,
        })
    }

    /// Resolves a type with the meaning that it has in a declaration.
    fn column_type(&self, data_type: &DataType) -> Result<ColumnType, SqlError> {
        ColumnType::parse(&data_type.to_string()).map_err(|why| self.error(self.at, why))
    }
}

/// Whether release 0.6 Views reads this text as a constant of the type.
fn is_released_time(kind: Type, text: &str) -> bool {
    use chrono::{DateTime, NaiveDate, NaiveDateTime, NaiveTime};
    let is_date = text.parse::<NaiveDate>().is_ok();
    let has_form = |format: &&str| NaiveDateTime::parse_from_str(text, format).is_ok();
    match kind {
        Type::Date => is_date,
        Type::Time => text.parse::<NaiveTime>().is_ok(),
        _ => {
            is_date
                || DateTime::parse_from_rfc3339(text).is_ok()
                || ["%Y-%m-%dT%H:%M:%S%.f", "%Y-%m-%d %H:%M:%S%.f"].iter().any(has_form)
        }
    }
}
