//! Binds a table as the argument of a JSON function in a PostgreSQL session, as in `json_agg(t)`. Its row is an object.

use super::bound::Bound;
use super::call::{argument_list, name_of};
use super::scope::Binder;
use super::visible::{Known, Scope, Visible};
use crate::expressions::Operation;
use crate::logical::operator_plans::JoinKind;
use crate::values::Value;
use crate::values::declared::Scalar;
use crate::values::record::Column;
use hstream_query::engine::SqlError;
use hstreamdb_proto::sql_error::SqlState;
use sqlparser::ast::{self, Expr, FunctionArg, FunctionArgExpr, Ident, ObjectName};

type Outcome = Result<Bound, SqlError>;

const ROW_TO_JSON: &str = "ROW_TO_JSON";
/// The functions that accept a row. Their `JSONB` forms do too.
const FUNCTIONS: [&str; 6] =
    [ROW_TO_JSON, "TO_JSON", "JSON_AGG", "JSON_OBJECT_AGG", "JSON_BUILD_ARRAY", "JSON_BUILD_OBJECT"];

/// A table that an argument names.
struct NamedRow<'n> {
    name: &'n Ident,
    columns: Vec<Known>,
    is_scalar: bool,
    is_optional: bool,
}

/// Whether an outer join can leave a table without a row.
fn is_optional(scope: &Scope, table: usize) -> bool {
    let mut listed = scope.tables.iter().enumerate().filter(|(_, other)| other.is_listed);
    listed.any(|(index, other)| match other.table.join.as_ref().map(|join| join.kind) {
        Some(JoinKind::Left) => index <= table,
        Some(JoinKind::Right) => index > table,
        kind => kind == Some(JoinKind::Full),
    })
}

impl Binder<'_> {
    /// Binds a scalar call that has a row among its arguments, or that only a session has. Returns `None` for others.
    pub(super) fn row_call(
        &mut self,
        name: &str,
        arguments: &[FunctionArg],
    ) -> Result<Option<Bound>, SqlError> {
        let at = self.at;
        // There are no arrays of rows, but `array_to_json(array_agg(t))` is `json_agg(t)`.
        if self.rules.session.jsonb
            && matches!(name, "ARRAY_TO_JSON" | "TO_JSON" | "TO_JSONB")
            && let [FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Function(inner)))] = arguments
            && name_of(inner) == "ARRAY_AGG"
            && argument_list(inner).iter().any(|argument| self.named_row(name, argument).is_some())
        {
            let name = ObjectName::from(vec![Ident::new("json_agg")]);
            return self.function(&ast::Function { name, ..inner.clone() }).map(Some);
        }
        match (name, self.row_arguments(name, arguments)?) {
            (ROW_TO_JSON, Some(mut row)) if row.len() == 1 => Ok(row.pop()),
            (ROW_TO_JSON, _) if self.rules.session.jsonb => {
                let message = "ROW_TO_JSON takes only the name of a table in FROM: use JSON_BUILD_OBJECT";
                Err(self.error(at, SqlState::UndefinedFunction.fault(message)))
            }
            ("TO_JSON" | "TO_JSONB", Some(mut row)) if row.len() == 1 => Ok(row.pop()),
            (_, of) => of.map(|of| self.scalar(at, name, of)).transpose(),
        }
    }

    /// Binds the arguments of a call. Returns `None` unless one of them is a row.
    pub(super) fn row_arguments(
        &mut self,
        name: &str,
        arguments: &[FunctionArg],
    ) -> Result<Option<Vec<Bound>>, SqlError> {
        if !self.rules.session.jsonb
            || !FUNCTIONS.contains(&name.replace("JSONB", "JSON").as_str())
            || arguments.iter().all(|argument| self.named_row(name, argument).is_none())
        {
            return Ok(None);
        }
        self.refuse_in_definition(
            self.at,
            "a table as an argument",
            "list its columns in JSON_BUILD_OBJECT",
        )?;
        let bound = arguments.iter().map(|argument| match (self.named_row(name, argument), argument) {
            (Some(row), _) => self.row_object(&row),
            (None, FunctionArg::Unnamed(FunctionArgExpr::Expr(value))) => self.bind(value),
            _ => Err(self.error(self.at, format!("{name} takes only values and tables"))),
        });
        bound.collect::<Result<_, _>>().map(Some)
    }

    /// Returns the table that `t` or `t.*` means. A possible column `t` wins, unless the function takes only rows.
    fn named_row<'n>(&self, function: &str, argument: &'n FunctionArg) -> Option<NamedRow<'n>> {
        let scopes = || self.outer.iter().map(|frame| &frame.scope).chain([&self.scope]);
        let is_value = |name: &Ident| {
            scopes().any(|scope| scope.may_have(name) || scope.selected.contains_key(&name.value))
        };
        let name = match argument {
            FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(name)) => name.0.last()?.as_ident()?,
            FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Identifier(name)))
                if function == ROW_TO_JSON || !is_value(name) =>
            {
                name
            }
            _ => return None,
        };
        let (scope, table) =
            scopes().rev().find_map(|scope| Some((scope, scope.table_named(&name.value)?)))?;
        let Visible { known, is_scalar, .. } = &scope.tables[table];
        Some(NamedRow {
            name,
            columns: known.clone(),
            is_scalar: *is_scalar,
            is_optional: is_optional(scope, table),
        })
    }

    fn row_object(&mut self, row: &NamedRow<'_>) -> Outcome {
        let table = row.name;
        let at = self.position_of(row.name);
        if row.columns.is_empty() {
            let outer = || {
                self.error(
                    at,
                    SqlState::Unsupported.fault("a subquery cannot take this row: name its fields"),
                )
            };
            let own = self.scope.table_named(&table.value).ok_or_else(outer)?;
            return Ok(self.column_of(at, own, Column::Row)?.with_type(Scalar::Json));
        }
        let mut members = Vec::new();
        let mut nulls = Vec::new();
        for Known { name, label, .. } in &row.columns {
            let value =
                self.qualified(&table.value, &Ident { span: table.span, ..Ident::with_quote('"', name) })?;
            if row.is_scalar {
                return self.scalar(at, "TO_JSONB", vec![value]);
            }
            nulls.push(self.plain_call(at, Operation::IsNull, vec![value.clone()])?);
            members.extend([Bound::text(label.as_ref().unwrap_or(name)), value]);
        }
        let mut object = self.scalar(at, "JSON_BUILD_OBJECT", members)?;
        if row.is_optional {
            let is_absent = self.plain_call(at, Operation::And, nulls)?;
            object =
                self.plain_call(at, Operation::Case, vec![is_absent, Bound::constant(Value::Null), object])?;
        }
        // A short name stands for many operations, as an alias does.
        self.copy(at, &object.with_type(Scalar::Json))
    }
}
