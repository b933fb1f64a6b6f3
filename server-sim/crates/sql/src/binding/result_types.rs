//! Binds functions of declared columns with the meanings and result types that they have in PostgreSQL.

use super::bound::Bound;
use super::coercion::{array_of, common_types, is_untyped, scalar_of};
use super::scope::Binder;
use super::session_json::part_index;
use crate::expressions::functions::{ARRAY, AT_TIME_ZONE, DECLARED_PARTS, Function, jsonb};
use crate::expressions::{Arithmetic, Expression, Operation};
use crate::values::declared::{ColumnType, Scalar};
use crate::values::{Type, Types, Value};
use hstream_query::engine::SqlError;

type Outcome = Result<Bound, SqlError>;

impl Binder<'_> {
    /// Binds the call of a function, or of an operator that is implemented as one.
    pub(super) fn declared_function(
        &self,
        at: usize,
        function: &'static Function,
        of: Vec<Bound>,
    ) -> Outcome {
        let scalar = |index: usize| of.get(index).and_then(|argument| scalar_of(argument.types));
        let array = of.iter().find_map(|argument| array_of(argument.types));
        match (function.name, of.len()) {
            ("LOG", 1) => return self.scalar(at, "LOG10", of),
            ("||", _) if array.is_some() => {
                let as_array = |one: Bound| match array_of(one.types) {
                    None if !is_untyped(&one) && one.types != Types::ANY => {
                        self.call(at, Operation::Function(&ARRAY), vec![one])
                    }
                    _ => self.coerced(at, one, array.map_or(Types::ANY, ColumnType::types)),
                };
                return self.scalar(at, "ARRAY_CAT", of.into_iter().map(as_array).collect::<Result<_, _>>()?);
            }
            // A time without a zone is the wall-clock time there, and becomes an instant.
            ("TIMEZONE", _) if scalar(1) == Some(Scalar::Timestamp) => {
                let instant = self.plain_call(at, Operation::Function(&AT_TIME_ZONE), of)?;
                return Ok(instant.with_type(Scalar::TimestampTz));
            }
            _ => {}
        }
        let is_of_document =
            part_index(function).is_none() && of.first().is_some_and(|first| self.may_be_document(first));
        let function =
            DECLARED_PARTS.iter().find(|part| is_of_document && *part == function).unwrap_or(function);
        let function =
            jsonb::AT_KEYS.iter().find(|one| self.rules.strict && *one == function).unwrap_or(function);
        let arguments = self.declared_arguments(at, function.name, of)?;
        let types = self.described_as_json(function.name, &arguments, result(function, &arguments));
        let call = self.plain_call(at, Operation::Function(function), arguments)?;
        match function.name {
            // These return an INTEGER if the result is whole.
            "CEIL" | "FLOOR" | "ROUND" | "TRUNC" | "SIGN" | "DIV" if types.only() == Some(Type::Decimal) => {
                self.converted(at, call, types)
            }
            _ => Ok(Bound { types, ..call }),
        }
    }

    fn declared_arguments(&self, at: usize, name: &str, mut of: Vec<Bound>) -> Result<Vec<Bound>, SqlError> {
        self.read_array_arguments(at, name, &mut of)?;
        let first = of.first().map_or(Types::ANY, |first| first.types);
        let has = |kind| of.iter().any(|argument| argument.types.only() == Some(kind));
        match name {
            "IN" | "BETWEEN" | "BETWEEN SYMMETRIC" | "IS DISTINCT FROM" => self.comparable(at, of),
            "NULLIF" => {
                let of = self.comparable(at, of)?;
                let to = common_types(of.iter().map(|argument| argument.types));
                of.into_iter().map(|argument| self.widened(at, argument, to)).collect()
            }
            "GREATEST" | "LEAST" => self.unified(at, of),
            // An array may also mix its types.
            "{}" => self.unified(at, of.clone()).or(Ok(of)),
            "= ANY"
                if !of.first().is_some_and(is_untyped)
                    || (self.rules.session.literals && of.iter().all(is_untyped)) =>
            {
                of[0] = self.coerced(at, of[0].clone(), first)?;
                let array = ColumnType::of_types(first).map_or(Types::ANY, |column| column.array().types());
                of.into_iter().map(|argument| self.coerced(at, argument, array)).collect()
            }
            "= ANY" => {
                let element = of.last().and_then(|array| array_of(array.types)?.element());
                let element = element.map_or(Types::ANY, ColumnType::types);
                of.into_iter().map(|argument| self.coerced(at, argument, element)).collect()
            }
            "@>" | "ARRAYS_OVERLAP" | "ARRAY_CAT" if of.iter().any(|one| array_of(one.types).is_some()) => {
                self.comparable(at, of)
            }
            "||" if has(Type::Bytes) && of.iter().any(is_untyped) => self.comparable(at, of),
            "||" if !has(Type::Text) => Ok(of),
            "||" | "CONCAT" | "CONCAT_WS" => {
                of.into_iter().map(|one| self.in_postgres_text(at, one)).collect()
            }
            "ROUND" | "TRUNC" if of.len() == 2 && first.only() == Some(Type::Integer) => {
                of[0] = self.widened(at, of[0].clone(), Scalar::Numeric.types())?;
                Ok(of)
            }
            "[]" | "[:]" if self.counts_from_one(&of) => {
                for index in of.iter_mut().skip(1) {
                    let operands = vec![
                        self.coerced(at, index.clone(), Scalar::BigInt.types())?,
                        Bound::constant(Value::Integer(1)),
                    ];
                    *index = self.plain_call(at, Operation::Arithmetic(Arithmetic::Subtract), operands)?;
                }
                Ok(of)
            }
            _ => Ok(of),
        }
    }

    /// Gives the result of an aggregate its static type. A state does not keep the type of a whole number.
    pub(super) fn aggregate_result(&self, at: usize, name: &str, result: Bound) -> Outcome {
        let types = result.types;
        match (name, types.declared().and(types.only())) {
            ("SUM", Some(Type::Decimal)) | ("SUM" | "MIN" | "MAX", Some(Type::Float)) => {
                self.converted(at, result, types)
            }
            _ => Ok(result),
        }
    }

    /// The value and the default of `LAG` or `LEAD`, and the types of the result.
    pub(super) fn with_default(
        &self,
        at: usize,
        value: Bound,
        default: Bound,
    ) -> Result<(Expression, Expression, Types), SqlError> {
        if !self.is_declared(&value.expression) {
            return Ok((value.expression, default.expression, Types::ANY));
        }
        let both = self.unified(at, vec![value, default])?;
        let types = common_types(both.iter().map(|one| one.types));
        let mut both = both.into_iter().map(|one| one.expression);
        let mut next = || both.next().unwrap_or(Expression::Constant(Value::Null));
        Ok((next(), next(), types))
    }
}

/// The types of a function's result.
fn result(function: &Function, of: &[Bound]) -> Types {
    let argument = |index: usize| of.get(index).map_or(Types::ANY, |argument| argument.types);
    let first = argument(0);
    let all = || of.iter().map(|argument| argument.types);
    let has = |kind| all().any(|types| types.only() == Some(kind));
    let any_array = ColumnType::from(Scalar::Json).array();
    let scalar = match (function.name, first.only()) {
        ("GREATEST" | "LEAST", _) => return common_types(all()),
        ("NULLIF", _) | ("ABS" | "-", Some(_)) => return first,
        ("[]" | "ELEMENT_AT" | "ARRAY_MIN" | "ARRAY_MAX", _) => {
            return array_of(first).and_then(ColumnType::element).map_or(Types::ANY, ColumnType::types);
        }
        ("{}", _) => {
            return ColumnType::of_types(common_types(all())).map_or(any_array, ColumnType::array).types();
        }
        ("[:]" | "ARRAY_SLICE" | "ARRAY_SORT" | "ARRAY_DISTINCT" | "ARRAY_REVERSE" | "ARRAY_REMOVE", _) => {
            return array_of(first).unwrap_or(any_array).types();
        }
        (
            "STRING_TO_ARRAY" | "SPLIT" | "REGEXP_MATCH" | "REGEXP_SPLIT_TO_ARRAY" | "REGEXP_EXTRACT_ALL",
            _,
        ) => {
            return ColumnType::from(Scalar::Text).array().types();
        }
        ("||", _) if has(Type::Text) => Scalar::Text,
        ("||", _) if all().all(|types| types.only() == Some(Type::Bytes)) => Scalar::Bytes,
        ("ARRAY_CAT" | "ARRAY_APPEND" | "ARRAY_PREPEND", _) => {
            let elements = || {
                all().map(|types| {
                    array_of(types).and_then(ColumnType::element).map_or(types, ColumnType::types)
                })
            };
            let element = common_types(elements());
            let is_uniform = elements().all(|types| types == element);
            return ColumnType::of_types(element)
                .filter(|_| is_uniform)
                .map_or(any_array, ColumnType::array)
                .types();
        }
        ("CEIL" | "FLOOR" | "ROUND" | "TRUNC" | "SIGN", Some(Type::Decimal)) => Scalar::Numeric,
        ("CEIL" | "FLOOR" | "ROUND" | "TRUNC" | "SIGN", Some(_)) | ("POWER" | "DATE_PART" | "EPOCH", _) => {
            Scalar::Double
        }
        ("TO_JSONB", _) => Scalar::Json,
        ("DIV", Some(_)) => Scalar::Numeric,
        ("GCD" | "WIDTH_BUCKET", _) => Scalar::BigInt,
        (
            "LENGTH" | "STRLEN" | "OCTET_LENGTH" | "STRPOS" | "ASCII" | "ARRAY_LENGTH" | "ARRAY_POSITION",
            _,
        ) => Scalar::Integer,
        ("TIMEZONE" | "MAKE_TIMESTAMP", _) => Scalar::Timestamp,
        ("DATE_TRUNC" | "DATE_BIN", _) if scalar_of(argument(1)) == Some(Scalar::Timestamp) => {
            Scalar::Timestamp
        }
        (name, _) if function.returns.only() == Some(Type::Json) && !name.starts_with("JSON") => {
            return any_array.types();
        }
        _ => return ColumnType::of_types(function.returns).map_or(function.returns, ColumnType::types),
    };
    scalar.types()
}
