//! Binds the clauses of `INSERT`, `UPDATE` and `DELETE`, for change records and for statements with an outcome alike.

use super::row_expression::{Clause, Needs, cached_row_expression, quoted, typed_row_expression};
use crate::binding::bound::Bound;
use crate::binding::json_operands::malformed_literal;
use crate::binding::scope::Binder;
use crate::expressions::Expression;
use crate::logical::assignment::{assign, assignment_cast, may_cast_document};
use crate::logical::table::{TableColumn, TablePlan};
use crate::syntax::ast::Located;
use crate::syntax::columns::ColumnName;
use crate::syntax::subquery;
use crate::syntax::table_change::{Action, Insert, Piece, RowText, Text};
use crate::values::declared::{DeclaredColumn, Scalar};
use crate::values::{Types, Value};
use chrono::{DateTime, Utc};
use hstream_query::engine::feature::CORRECTIONS;
use hstream_query::engine::{Context, SqlError};
use hstreamdb_proto::sql_error::{Fault, SqlState};
use sqlparser::ast::Expr;
use std::collections::BTreeMap;

/// The parameters of some expressions, as JSON by their names.
#[derive(Debug, Clone, Default)]
pub(super) struct Parameters {
    values: BTreeMap<String, String>,
    wall_clock: BTreeMap<String, String>,
}

impl Parameters {
    pub(super) fn add(&mut self, other: Parameters) {
        self.values.extend(other.values);
        self.wall_clock.extend(other.wall_clock);
    }

    pub(super) fn to_json(&self) -> Option<String> {
        fn object<'n>(values: &'n BTreeMap<String, String>, more: Option<(&'n str, String)>) -> String {
            let fields = values.iter().map(|(name, json)| (name.as_str(), json.clone()));
            Value::object(fields.chain(more)).to_json()
        }
        let times = (!self.wall_clock.is_empty()).then(|| ("@wall_clock", object(&self.wall_clock, None)));
        (!self.values.is_empty()).then(|| object(&self.values, times))
    }
}

/// A bound expression over a row, and the form in which a record stores it.
pub(super) struct Stored {
    pub(super) expression: Expression,
    pub(super) types: Types,
    pub(super) text: String,
    pub(super) needs: Needs,
    pub(super) parameters: Parameters,
}

/// The meaning of the names in a clause.
#[derive(Clone, Copy)]
pub(super) struct RowScope<'t> {
    pub(super) table: &'t TablePlan,
    /// That of the statement.
    pub(super) context: &'t Context,
    pub(super) now: DateTime<Utc>,
    /// The row of an `INSERT`, whose values become parameters. Without it, they are the [further
    /// columns](excluded_name) of `table`.
    pub(super) excluded: Option<&'t [Value<'static>]>,
    /// Whether the clause is part of a `SELECT` with further tables, and so needs its qualifiers.
    pub(super) is_qualified: bool,
    /// Whether the table's owner checks `NOT NULL`, for each row that it changes.
    pub(super) has_outcome: bool,
}

/// The name for a column of `EXCLUDED`. No declared name has a control character.
pub(super) fn excluded_name(column: usize) -> String {
    format!("\texcluded {column}")
}

impl Binder<'_> {
    /// Returns the columns that the values of an `INSERT` fill, and checks those after `ON CONFLICT`.
    pub(super) fn inserted_columns(
        &self,
        table: &TablePlan,
        insert: &Insert,
    ) -> Result<Option<Vec<usize>>, SqlError> {
        let listed =
            insert.columns.as_ref().map(|names| self.distinct_columns(table, names.iter())).transpose()?;
        if let Some(names @ [first, ..]) = insert.conflict.as_ref().map(|(names, _)| &names[..]) {
            let named = self.distinct_columns(table, names.iter())?;
            if named.len() != table.key.len() || !named.iter().all(|column| table.key.contains(column)) {
                let message = SqlState::InvalidColumnReference.fault(format!(
                    "ON CONFLICT must name the primary key: {}",
                    table.schema.primary_key.join(", ")
                ));
                return Err(self.bind_error(first.at, message));
            }
        }
        Ok(listed)
    }

    /// Returns the position among `values` values from which each column is filled.
    pub(super) fn positions(
        &self,
        at: usize,
        table: &TablePlan,
        listed: Option<&[usize]>,
        values: usize,
    ) -> Result<Vec<Option<usize>>, SqlError> {
        let count = listed.map_or(table.columns.len(), <[_]>::len);
        if values > count || (values < count && listed.is_some()) {
            return Err(self.error(at, format!("there are {count} columns and {values} values")));
        }
        let mut given = vec![None; table.columns.len()];
        (0..values)
            .for_each(|position| given[listed.map_or(position, |listed| listed[position])] = Some(position));
        Ok(given)
    }

    /// Binds a row of `VALUES` to the values of all columns.
    pub(super) fn inserted_row(
        &mut self,
        scope: RowScope<'_>,
        listed: Option<&[usize]>,
        (at, values): &(usize, Vec<Located>),
    ) -> Result<Vec<Value<'static>>, SqlError> {
        let given = scope.table.columns.iter().zip(self.positions(*at, scope.table, listed, values.len())?);
        given
            .map(|(column, position)| self.column_value(scope, *at, column, position.map(|at| &values[at])))
            .collect()
    }

    fn distinct_columns<'n>(
        &self,
        table: &TablePlan,
        names: impl Iterator<Item = &'n ColumnName>,
    ) -> Result<Vec<usize>, SqlError> {
        let mut columns = Vec::new();
        for name in names {
            let column = self.target_column(&table.name, &table.schema, name)?;
            if columns.contains(&column) {
                return Err(self.bind_error(
                    name.at,
                    SqlState::DuplicateColumn.fault(format!("column {} is given twice", name.name)),
                ));
            }
            columns.push(column);
        }
        Ok(columns)
    }

    /// Returns the column of each assignment.
    pub(super) fn assigned_columns(
        &self,
        table: &TablePlan,
        action: &Action,
    ) -> Result<Vec<usize>, SqlError> {
        self.distinct_columns(table, action.assignments.iter().map(|(name, _)| name))
    }

    /// Converts a constant to the type of its column. Without one, and for the word `DEFAULT`, the column has its
    /// default.
    pub(super) fn column_value(
        &mut self,
        scope: RowScope<'_>,
        at: usize,
        column: &TableColumn,
        value: Option<&Located>,
    ) -> Result<Value<'static>, SqlError> {
        let (at, value) = match value.filter(|value| !self.is_default_word(value)) {
            Some(value) => {
                (value.tokens.start, assign(&column.declared, self.constant_for(value, &column.declared)?))
            }
            None => (at, self.default_value(column, scope.now)),
        };
        let checked = |value: Value<'static>| match value.is_null() && !scope.has_outcome {
            true => column.declared.fit(value),
            false => Ok(value),
        };
        value.and_then(checked).map_err(|why| self.bind_error(at, why))
    }

    pub(super) fn default_value(
        &self,
        column: &TableColumn,
        now: DateTime<Utc>,
    ) -> Result<Value<'static>, Fault> {
        match column.default {
            Some(_) => self.narrowed_value(&column.declared, column.default_at(now)?),
            None => Ok(Value::Null),
        }
    }

    pub(super) fn is_default_word(&self, value: &Located) -> bool {
        self.source.text(&value.tokens).eq_ignore_ascii_case("DEFAULT")
    }

    /// Returns the value of an assignment if it is `DEFAULT`, a literal or a parameter, which take the type of their
    /// column.
    pub(super) fn assigned_literal(
        &mut self,
        scope: RowScope<'_>,
        column: usize,
        RowText { value, text }: &RowText,
    ) -> Result<Option<Value<'static>>, SqlError> {
        let is_subquery = subquery::scalar(&value.expr).or(subquery::array(&value.expr)).is_some()
            || subquery::test(&value.expr).is_some();
        let is_literal =
            self.is_default_word(value) || (matches!(value.expr, Expr::Value(_)) && !is_subquery);
        is_literal
            .then(|| self.column_value(scope, text.at, &scope.table.columns[column], Some(value)))
            .transpose()
    }

    /// Binds any other assignment. Its cast is part of the text, so every release applies the record alike.
    pub(super) fn assigned_expression(
        &mut self,
        scope: RowScope<'_>,
        column: usize,
        text: &Text,
    ) -> Result<Stored, SqlError> {
        let stored = self.row_text(scope, Clause::Set, text)?;
        let declared = &scope.table.columns[column].declared;
        let value = Bound { expression: stored.expression, types: stored.types };
        let stored =
            Stored { expression: self.zoned_for(text.at, value, declared.data_type)?.expression, ..stored };
        let read = stored.expression.columns();
        if declared.data_type == Some(Scalar::Json.into())
            && read.contains(&column)
            && let Some(literal) = malformed_literal(&stored.expression)
        {
            let why = Value::text(literal).type_error("JSON");
            return Err(self.bind_error(text.at, why.about(format_args!("column {}", declared.name))));
        }
        match assignment_cast(stored.types, declared, self.rules.strict) {
            Some(to) => self.bound_text(
                scope,
                Clause::Set,
                text.at,
                format!("CAST({} AS {to})", stored.text),
                stored.parameters,
            ),
            None if read.is_empty() => Ok(stored),
            // A cast of the other values would change them: `true` would become `TRUE`.
            None if !scope.has_outcome && may_cast_document(stored.types, declared) => {
                let value = &stored.text;
                let cast = format!(
                    "CASE WHEN JSONB_TYPEOF({value}) IN ('object', 'array') THEN CAST({value} AS TEXT) ELSE {value} END"
                );
                // An expression at the limit of its size stays valid.
                Ok(self
                    .bound_text(scope, Clause::Set, text.at, cast, stored.parameters.clone())
                    .unwrap_or(stored))
            }
            None => declared
                .check_assignment(stored.types)
                .map(|()| stored)
                .map_err(|why| self.bind_error(text.at, why)),
        }
    }

    /// Checks and casts the column of a result that is assigned to a column of the table.
    pub(super) fn assigned_result(
        &self,
        at: usize,
        result: Bound,
        column: &DeclaredColumn,
    ) -> Result<Expression, SqlError> {
        let result = self.zoned_for(at, result, column.data_type)?;
        match assignment_cast(result.types, column, self.rules.strict) {
            Some(to) => self.declared_cast(at, result, to).map(|cast| cast.expression),
            None => column
                .check_assignment(result.types)
                .map_err(|why| self.bind_error(at, why))
                .and_then(|()| self.narrowed(at, column.data_type, result.expression)),
        }
    }

    /// Binds an expression as the table binds it from a record.
    pub(super) fn row_text(
        &mut self,
        scope: RowScope<'_>,
        clause: Clause,
        written: &Text,
    ) -> Result<Stored, SqlError> {
        let mut parameters = Parameters::default();
        let text = self.spelled(scope, written, &mut parameters)?;
        self.bound_text(scope, clause, written.at, text, parameters)
    }

    fn bound_text(
        &self,
        scope: RowScope<'_>,
        clause: Clause,
        at: usize,
        text: String,
        parameters: Parameters,
    ) -> Result<Stored, SqlError> {
        let context = || self.clause_context(scope, &parameters);
        let bound = match parameters.values.is_empty() && !self.rules.session.typed_parameters {
            true => cached_row_expression(scope.table, clause, &text, self.rules.strict, context),
            false => typed_row_expression(scope.table, clause, &text, context()),
        };
        let (expression, types, needs) = bound.map_err(|why| self.bind_error(at, why))?;
        Ok(Stored { expression, types, text, needs, parameters })
    }

    /// The context for a text that [`Binder::spelled`] has built.
    pub(super) fn clause_context(&self, scope: RowScope<'_>, parameters: &Parameters) -> Context {
        if self.rules.session.typed_parameters {
            return scope.context.clone();
        }
        let mut context = Context::latest().with_parameters(parameters.to_json().unwrap_or_default());
        context.is_strict = self.rules.strict;
        context.features.insert(CORRECTIONS.0.to_owned());
        context
    }

    /// Joins the pieces of a text, and collects its parameters.
    pub(super) fn spelled(
        &mut self,
        scope: RowScope<'_>,
        written: &Text,
        parameters: &mut Parameters,
    ) -> Result<String, SqlError> {
        let at = written.at;
        let table = scope.table;
        let mut text = String::new();
        for piece in &written.pieces {
            match piece {
                Piece::Text(piece) => text.push_str(piece),
                Piece::SchemaQualifier(piece) if table.schema.position("public", false).is_some() => {
                    text.push_str(piece)
                }
                Piece::Qualifier(piece) | Piece::SchemaQualifier(piece) => {
                    text.push_str(if scope.is_qualified { piece } else { "" })
                }
                Piece::Parameter(placeholder) => {
                    text.push_str(placeholder);
                    if self.parameters.get(placeholder).is_none() {
                        continue;
                    }
                    // What follows a `?` must not become part of its number.
                    text.push(' ');
                    let name = placeholder.get(1..).unwrap_or_default().to_owned();
                    let time = self.parameters.wall_clock(placeholder).map(Value::to_json);
                    let value = self.parameters.take(placeholder).map_err(|why| self.bind_error(at, why))?;
                    parameters.wall_clock.extend(time.map(|time| (name.clone(), time)));
                    let is_float = self.parameters.whole_float(placeholder).is_some();
                    parameters.values.insert(name, value.to_json() + if is_float { ".0" } else { "" });
                }
                Piece::Excluded(name) => {
                    let column = self.target_column(&table.name, &table.schema, name)?;
                    let Some(excluded) = scope.excluded else {
                        text.push_str(&quoted(&excluded_name(column)));
                        continue;
                    };
                    let name = format!("excluded_{column}");
                    let value = excluded.get(column).unwrap_or(&Value::Null);
                    // JSON would turn a whole float into an integer.
                    text.push_str(&match value {
                        Value::Float(_) => format!("CAST(${name} AS DOUBLE PRECISION)"),
                        _ => format!("${name} "),
                    });
                    parameters.values.insert(name, value.to_json());
                }
            }
        }
        Ok(text.trim_end().to_owned())
    }
}
