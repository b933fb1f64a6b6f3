//! Corrects expressions to which release 0.8 gave another value than PostgreSQL.
//!
//! A stored query keeps the released values, so each correction is the feature [`CORRECTIONS`], and changes the
//! identity of its expression. It applies only where it can change a result, because the nodes of 0.8 cannot run a
//! query with it.

use super::bound::Bound;
use super::coercion::{array_of, is_untyped, scalar_of};
use super::scope::Binder;
use super::session_json::{is_null_literal, keep_null};
use super::visible::Scope;
use crate::expressions::functions::{Function, IN, jsonb, revised};
use crate::expressions::{Comparison, Expression, Operation, aggregates};
use crate::logical::query::Rows;
use crate::logical::select::SortKey;
use crate::values::declared::{ColumnType, Scalar};
use crate::values::{Type, Types, Value};
use hstream_query::engine::SqlError;
use hstream_query::engine::feature::CORRECTIONS;
use hstreamdb_proto::sql_error::SqlState;
use hstreamdb_proto::sql_value::pg_input;
use sqlparser::ast::{AccessExpr, Expr, Subscript};

type Outcome = Result<Bound, SqlError>;

pub(super) fn constant_text(value: &Bound) -> Option<&str> {
    if let Expression::Constant(Value::Text(text)) = &value.expression { Some(text) } else { None }
}

pub(super) fn untyped_text(value: &Bound) -> Option<&str> {
    constant_text(value).filter(|_| is_untyped(value))
}

fn may_be_null(value: &Bound) -> bool {
    !matches!(&value.expression, Expression::Constant(value) if !value.is_null())
}

fn dimensions(value: &Bound) -> u8 {
    array_of(value.types).map_or(0, |array| array.levels)
}

impl Binder<'_> {
    /// Whether the statement may have a correction. Make this the last condition.
    pub(super) fn corrects(&self) -> bool {
        self.features.try_use(CORRECTIONS)
    }

    /// Returns the revised form of a function, if these arguments can show the difference.
    pub(super) fn revised(&self, function: &'static Function, of: &[Bound]) -> &'static Function {
        let is_strict = self.rules.strict;
        let differs = match (function.name, of) {
            _ if function.is_revised => false,
            ("TO_CHAR", [value, _]) if value.types.only() == Some(Type::Interval) => true,
            ("->>" | "#>>" | "JSON_EXTRACT_PATH_TEXT", [whole, ..]) => {
                !is_strict && !self.rules.session.jsonb && self.may_be_document(whole)
            }
            ("TO_CHAR" | "TO_DATE" | "TO_TIMESTAMP", [_, format, ..]) => {
                constant_text(format).is_none_or(|format| revised::changes_format(format, is_strict))
            }
            ("ENCODE", [_, encoding]) => is_strict && constant_text(encoding) != Some("hex"),
            ("ARRAY_POSITION" | "STRING_TO_ARRAY", [_, last]) | ("ARRAY_TO_STRING", [_, _, last]) => {
                is_strict && may_be_null(last)
            }
            _ => false,
        };
        revised::FUNCTIONS
            .iter()
            .find(|one| differs && *one == function && self.corrects())
            .unwrap_or(function)
    }

    /// Gives the arguments of a function in strict mode the meaning that they have in PostgreSQL.
    pub(super) fn revise_arguments(&self, at: usize, name: &str, of: &mut [Bound]) -> Result<(), SqlError> {
        let is_array = |value: &Bound| {
            dimensions(value) > 0 || untyped_text(value).is_some_and(|text| text.starts_with('{'))
        };
        match (name, of) {
            ("ENCODE" | "SHA256" | "SHA512" | "CONVERT_FROM", [value, ..]) => {
                let bytes = untyped_text(value).filter(|text| text.contains('\\')).and_then(pg_input::bytea);
                if let Some(bytes) = bytes.filter(|_| self.corrects()) {
                    *value = Bound::constant(Value::Bytes(bytes.into())).with_type(Scalar::Bytes);
                }
            }
            ("CONCAT", values) | ("CONCAT_WS" | "FORMAT", [_, values @ ..]) => {
                for value in values {
                    if let Some(json) = self.jsonb_value(value.clone()).filter(|_| self.corrects()) {
                        *value = self.plain_call(at, Operation::Function(&jsonb::AS_TEXT), vec![json])?;
                    }
                }
            }
            ("JSON_TYPEOF" | "JSONB_TYPEOF", [value]) => {
                if let Some(json) =
                    untyped_text(value).and_then(Value::of_any_json).filter(|_| self.corrects())
                {
                    *value = Bound::constant(if json.is_null() && self.rules.session.jsonb {
                        jsonb::NULL
                    } else {
                        json
                    });
                }
            }
            ("MAKE_DATE" | "MAKE_TIMESTAMP" | "MAKE_TIMESTAMPTZ", [year, _, _, ..])
                if !matches!(year.expression, Expression::Constant(Value::Integer(1..)))
                    && self.corrects() =>
            {
                *year =
                    self.call(at, Operation::Function(&revised::ASTRONOMICAL_YEAR), vec![year.clone()])?;
            }
            ("ARRAY_CAT", [row, rows] | [rows, row])
                if dimensions(row) > 0 && dimensions(row) + 1 == dimensions(rows) && self.corrects() =>
            {
                let types = array_of(row.types).map_or(rows.types, |row| row.array().types());
                *row = Bound {
                    types,
                    ..self.plain_call(at, Operation::Function(&revised::AS_ROW), vec![row.clone()])?
                };
            }
            // Strict mode copies these arguments before it binds the call.
            ("ARRAY_REMOVE", both) => self.read_array_arguments(at, name, both)?,
            ("CARDINALITY", [array]) if dimensions(array) > 1 && self.corrects() => {
                for _ in 1..dimensions(array) {
                    *array = self.default_scalar(at, "FLATTEN", vec![array.clone()])?;
                }
            }
            ("JSON_OBJECT", [names, values]) if is_array(names) && is_array(values) && self.corrects() => {
                return Err(self.error(
                    at,
                    SqlState::Unsupported
                        .fault("JSON_OBJECT of two arrays is not supported: use JSON_BUILD_OBJECT"),
                ));
            }
            _ => {}
        }
        Ok(())
    }

    /// Makes a strict cast of text refuse `03-04-24`, where no `DateStyle` gives the order of its fields.
    pub(super) fn with_full_year(&self, at: usize, value: Bound, to: ColumnType) -> Outcome {
        let reads_date = value.types.only() == Some(Type::Text)
            && to.levels == 0
            && matches!(to.scalar.kind(), Type::Date | Type::Timestamp);
        if self.rules.strict && reads_date && !self.has_date_style() && self.corrects() {
            let types = value.types;
            let checked = self.plain_call(at, Operation::Function(&revised::FULL_YEAR), vec![value])?;
            return Ok(Bound { types, ..checked });
        }
        Ok(value)
    }

    /// Binds `NULLIF` of a time that is converted for the comparison, but not for the result. Returns `None` for other
    /// calls.
    pub(super) fn nullif_of_times(
        &self,
        at: usize,
        operation: &Operation,
        of: &[Bound],
    ) -> Result<Option<Bound>, SqlError> {
        let (Some("NULLIF"), [first, other]) = (operation.function().map(|function| function.name), of)
        else {
            return Ok(None);
        };
        let is_converted = match (scalar_of(first.types), scalar_of(other.types)) {
            (Some(Scalar::Date), Some(Scalar::Timestamp | Scalar::TimestampTz)) => {
                self.zone().is_some() || (self.has_declared(of) && self.corrects())
            }
            (Some(Scalar::Timestamp), Some(Scalar::TimestampTz)) => self.zone().is_some(),
            _ => false,
        };
        if !is_converted {
            return Ok(None);
        }
        let is_equal = self.call(at, Operation::Compare(Comparison::Equal), of.to_vec())?;
        let branches = vec![is_equal, Bound::constant(Value::Null), self.copy(at, first)?];
        self.call(at, Operation::Case, branches).map(Some)
    }

    /// Returns a declared document or a part of one, in a form that can give JSON's `null`.
    fn jsonb_value(&self, mut value: Bound) -> Option<Bound> {
        let is_json = keep_null(&mut value.expression) || value.types.declared() == Some(Scalar::Json.into());
        (is_json && !self.has_undeclared_sources).then_some(value)
    }

    /// Binds `=`, `<>` or `IN` of a part of a document in strict mode, where JSON's `null` is a value. Returns `None`
    /// for other operations, and for an equality that can be the key of a join.
    pub(super) fn jsonb_equality(&self, at: usize, operation: &Operation, of: &[Bound]) -> Option<Outcome> {
        let is_negated = *operation == Operation::Compare(Comparison::NotEqual);
        let is_equality = || {
            *operation == Operation::Compare(Comparison::Equal)
                && of.iter().any(|one| one.expression.columns().is_empty())
        };
        if !(self.rules.strict && (is_negated || is_equality() || operation.function() == Some(&IN)))
            || !of.iter().all(|one| one.types.may_be(Type::Json) && !is_null_literal(&one.expression))
        {
            return None;
        }
        let mut operands = of.to_vec();
        let mut has_part = false;
        for operand in &mut operands {
            let is_part = keep_null(&mut operand.expression);
            has_part |= is_part;
            if !is_part && operand.types.declared() != Some(Scalar::Json.into()) {
                return None;
            }
        }
        (has_part && self.corrects()).then(|| {
            self.not_if(is_negated, self.plain_call(at, Operation::Function(&jsonb::AMONG), operands)?)
        })
    }

    /// Binds an aggregate. Over declared columns, one that collects values gives an array, which counts from 1.
    pub(super) fn bound_aggregate(
        &self,
        at: usize,
        mut call: aggregates::Call,
    ) -> Result<(aggregates::Function, Vec<Expression>, Types), SqlError> {
        let declared = call.declared;
        self.note_aggregate(&call);
        if self.rules.strict
            && call.name == "STRING_AGG"
            && declared.and_then(Types::only) == Some(Type::Bytes)
            && self.corrects()
        {
            let advice = "use DECODE(STRING_AGG(ENCODE(x, 'hex'), ''), 'hex')";
            return Err(self.error(
                at,
                SqlState::Unsupported.fault(format!("STRING_AGG of BYTEA is not supported: {advice}")),
            ));
        }
        if self.rules.strict
            && let ("COUNT", false, [(expression, types)]) =
                (&*call.name, call.is_distinct, &mut call.arguments[..])
            && let Some(part) = self.jsonb_value(Bound { expression: expression.clone(), types: *types })
            && !matches!(expression, Expression::Column(_))
            && self.corrects()
        {
            // JSON's `null` counts, and has the name of a type.
            let name = self.plain_call(at, Operation::Function(&jsonb::TYPE_NAME), vec![part])?;
            (*expression, *types) = (name.expression, name.types);
        }
        let (function, inputs, types) = aggregates::bind(call).map_err(|why| self.error(at, why))?;
        let array = declared
            .filter(|value| {
                array_of(types).is_none()
                    && (!self.has_undeclared_sources || ColumnType::of_types(*value).is_some())
            })
            .and_then(|value| function.array_type(value))
            .filter(|_| self.corrects());
        Ok((function, inputs, array.map_or(types, ColumnType::types)))
    }

    /// Refuses `DISTINCT ON` beside a set function in the select list, if `ORDER BY` does not name it. PostgreSQL then
    /// adds its rows last.
    pub(super) fn check_distinct_sets(&self, at: usize, order: &[(usize, SortKey)]) -> Result<(), SqlError> {
        let Scope { tables, owners, series_call, set_calls, is_joined, .. } = &self.scope;
        let is_element = |column| {
            owners
                .get(&column)
                .is_some_and(|(table, _)| matches!(tables[*table].table.rows, Rows::Unnest(..)))
        };
        if (series_call.is_some() || !set_calls.is_empty())
            && *is_joined
            && !order.iter().flat_map(|(_, key)| key.expression.columns()).any(is_element)
            && self.corrects()
        {
            return Err(self.error(
                at,
                SqlState::Unsupported.fault("DISTINCT ON is not supported beside a function that returns rows: put it into a subquery"),
            ));
        }
        Ok(())
    }

    /// Refuses `a[1:2][1:2]`, which PostgreSQL reads as one slice of two dimensions.
    pub(super) fn check_slices(
        &self,
        root: &Expr,
        array: &Bound,
        path: &[AccessExpr],
    ) -> Result<(), SqlError> {
        let Expr::CompoundFieldAccess { access_chain: earlier, .. } = root else { return Ok(()) };
        let is_slice = |step: &AccessExpr| matches!(step, AccessExpr::Subscript(Subscript::Slice { .. }));
        let is_nested = match earlier.last() {
            Some(step) if is_slice(step) => dimensions(array) > 1,
            _ => dimensions(array) > 0 && path.iter().any(is_slice),
        };
        if self.rules.strict && is_nested && self.corrects() {
            return Err(self.error(
                self.at,
                SqlState::Unsupported.fault(
                    "a slice of several dimensions is not supported: write (a[i])[j:k] for a part of one row",
                ),
            ));
        }
        Ok(())
    }
}
