//! Binds `INSERT` into a stream. If the stream has declared columns, every value is converted to its column's type.

use super::declaration::check_record;
use super::scope::Binder;
use crate::logical::assignment::assign;
use crate::syntax::ast::Located;
use crate::syntax::columns::ColumnName;
use crate::syntax::statement_ast::Insert;
use crate::values::declared::DeclaredColumn;
use crate::values::{Value, record};
use hstream_query::engine::{Action, Output, Schema, SqlError};
use hstreamdb_proto::sql_error::SqlState;
use sqlparser::ast::Expr;

/// The value of `@key` if a row has one, and the value of each declared column.
pub(super) type DeclaredRow = (Option<String>, Vec<(String, Value<'static>)>);

impl Binder<'_> {
    pub(super) fn insert(&mut self, insert: &Insert) -> Result<Action, SqlError> {
        let Insert { columns, rows, .. } = insert;
        let stream = insert.stream.clone();
        let schema = self.schemas.get(&stream).filter(|schema| schema.is_declared()).cloned();
        let records = rows.iter().map(|(at, values)| match (&schema, columns.as_deref()) {
            (Some(schema), columns) => self.declared_record(*at, &stream, schema, columns, values),
            (None, Some(columns)) => self.row(*at, columns, values),
            (None, None) => self.whole_record(*at, values),
        });
        let records = records.collect::<Result<_, _>>()?;
        Ok(Action::Insert { stream, records })
    }

    /// Converts a row for a stream or a table. Without a column list, the values fill the first columns. The others are
    /// NULL.
    pub(super) fn declared_row(
        &mut self,
        at: usize,
        target: &str,
        schema: &Schema,
        columns: Option<&[Option<ColumnName>]>,
        values: &[Located],
    ) -> Result<DeclaredRow, SqlError> {
        self.is_postgres = true;
        let count = columns.map_or(schema.columns.len(), <[_]>::len);
        if values.len() > count || (values.len() < count && columns.is_some()) {
            return Err(self.miscounted(at, count, values));
        }
        let mut key = None;
        let mut given = vec![None; schema.columns.len()];
        for (position, value) in values.iter().enumerate() {
            match columns.map(|columns| &columns[position]) {
                None => given[position] = Some(value),
                Some(None) => key = Some(record::key_of(&self.stored(value)?)),
                Some(Some(name)) => {
                    if given[self.target_column(target, schema, name)?].replace(value).is_some() {
                        return Err(self.bind_error(
                            name.at,
                            SqlState::DuplicateColumn.fault(format!("column {} is given twice", name.name)),
                        ));
                    }
                }
            }
        }
        let fields = schema.columns.iter().zip(given).map(|(column, value)| {
            let column = DeclaredColumn::try_from(column).map_err(|why| self.bind_error(at, why))?;
            let value = match value.filter(|value| !is_default(&value.expr)) {
                Some(value) if self.rules.session.assignment_casts => {
                    assign(&column, self.constant_for(value, &column)?)
                        .and_then(|cast| column.fit(cast))
                        .map_err(|why| self.bind_error(value.tokens.start, why))?
                }
                Some(value) => self.assigned(value, &column)?,
                None => column.fit(Value::Null).map_err(|why| self.bind_error(at, why))?,
            };
            Ok((column.name, value))
        });
        Ok((key, fields.collect::<Result<_, SqlError>>()?))
    }

    fn declared_record(
        &mut self,
        at: usize,
        stream: &str,
        schema: &Schema,
        columns: Option<&[Option<ColumnName>]>,
        values: &[Located],
    ) -> Result<Output, SqlError> {
        // A value without parentheses is a whole record. It may have further fields, like an appended one.
        if values.first().is_some_and(|value| value.tokens.start == at) {
            let output = self.whole_record(at, values)?;
            return check_record(schema, &output.record)
                .map(|()| output)
                .map_err(|why| self.bind_error(at, why));
        }
        let (key, fields) = self.declared_row(at, stream, schema, columns, values)?;
        record::of_fields(&key.unwrap_or_default(), &fields)
            .map_err(|error| self.error(at, error.to_string()))
    }

    /// A value of `INSERT`. A time without a zone is stored as a producer stores it.
    fn stored(&mut self, value: &Located) -> Result<Value<'static>, SqlError> {
        let (mut evaluated, declared) = self.evaluated_with_type(value)?;
        // In strict mode `0.5` is a DECIMAL, but consumers of an undeclared stream expect a number without a label.
        if self.rules.strict && matches!(evaluated, Value::Decimal(_) | Value::Json(_)) {
            let outer = std::mem::replace(&mut self.is_postgres, false);
            let plain = self.evaluated(value).ok();
            self.is_postgres = outer;
            let is_same =
                |plain: &Value<'_>| matches!(plain, Value::Json(_)) || plain.is(&evaluated) == Ok(true);
            evaluated = plain.filter(is_same).unwrap_or(evaluated);
        }
        let evaluated = self.zoned_value(value.tokens.start, (evaluated, declared), None)?;
        Ok(self.wall_clock(&value.expr).cloned().unwrap_or(evaluated))
    }

    /// `CAST ('…' AS JSONB)` or `CAST ('…' AS BYTEA)`
    fn whole_record(&mut self, at: usize, values: &[Located]) -> Result<Output, SqlError> {
        let evaluated = match values {
            [value] if !matches!(value.expr, Expr::Tuple(_)) => self.stored(value)?,
            _ => Value::Null,
        };
        match evaluated {
            Value::Bytes(bytes) => Ok(record::raw(&bytes)),
            Value::Json(json) if json.starts_with('{') => {
                record::of_object(&json).map_err(|error| self.error(at, error.to_string()))
            }
            _ => Err(self.error(
                at,
                "expected (columns) VALUES (values), or a text as JSONB with an object, or as BYTEA",
            )),
        }
    }

    fn row(
        &mut self,
        at: usize,
        columns: &[Option<ColumnName>],
        values: &[Located],
    ) -> Result<Output, SqlError> {
        if columns.len() != values.len() {
            return Err(self.miscounted(at, columns.len(), values));
        }
        let mut key = String::new();
        let mut fields = Vec::new();
        for (column, value) in columns.iter().zip(values) {
            let value = self.stored(value)?;
            match column {
                Some(column) => fields.push((column.name.clone(), value)),
                None => key = record::key_of(&value),
            }
        }
        record::of_fields(&key, &fields).map_err(|error| self.error(at, error.to_string()))
    }

    fn miscounted(&self, at: usize, columns: usize, values: &[Located]) -> SqlError {
        self.error(at, format!("there are {columns} columns and {} values", values.len()))
    }
}

/// Whether a value is the word `DEFAULT`, which means NULL.
fn is_default(value: &Expr) -> bool {
    matches!(value, Expr::Identifier(word) if word.quote_style.is_none() && word.value.eq_ignore_ascii_case("DEFAULT"))
}
