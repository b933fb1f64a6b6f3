//! Binds and applies the clauses of an `UPDATE` or a `DELETE`, as a change record has them.

use crate::binding::table::{Clause, is_volatile, row_expression};
use crate::expressions::Expression;
use crate::logical::table::{TableColumn, TablePlan, field};
use crate::operators::results::{Refusal, WHERE_FAILED};
use crate::values::change::{Action, Change, Fields, fields_of, find, object};
use crate::values::declared::DeclaredColumn;
use crate::values::record::{self, WRONG_TYPE};
use crate::values::{Value, struct_codec};
use hstream_query::engine::{Schema, SchemaColumn};
use hstreamdb_proto::sql_error::{Fault, SqlState};
use std::sync::Arc;

/// The reason for a change that the table cannot apply.
pub(super) const FAILED_CHANGE: &str = "change failed";

#[derive(Debug, Default)]
pub(super) struct Clauses {
    /// The encoding that the other fields come from. The keys of one statement share it.
    encoded: Vec<u8>,
    assignments: Vec<(usize, Expression)>,
    condition: Option<Expression>,
}

impl Clauses {
    /// Replaces the clauses.
    ///
    /// # Errors
    /// They are invalid for this table.
    pub(super) fn load(&mut self, table: &TablePlan, encoded: &[u8]) -> Result<(), Refusal> {
        if self.encoded != encoded {
            *self = Clauses::bind(table, encoded).map_err(|why| (FAILED_CHANGE, why))?;
        }
        Ok(())
    }

    fn bind(table: &TablePlan, encoded: &[u8]) -> Result<Clauses, Fault> {
        let fields = fields_of(encoded)?;
        let names = [field::VALUES, field::SET, field::WHERE, field::PARAMETERS, field::NOW];
        if let Some((name, _)) =
            fields.iter().find(|(name, _)| !names.iter().any(|known| known.as_bytes() == *name))
        {
            return Err(format!("a change has no field \"{}\"", String::from_utf8_lossy(name)).into());
        }
        let parameters = find(&fields, field::PARAMETERS).map(text).transpose()?.unwrap_or_default();
        let now = find(&fields, field::NOW).map(read).transpose()?;
        let expression = |clause, encoded| {
            let expression = row_expression(table, clause, &text(encoded)?, &parameters)?;
            match &now {
                _ if is_volatile(&expression) => {
                    Err("a change cannot call a function such as RANDOM".to_owned())
                }
                Some(Value::Timestamp(now)) => Ok(expression.at(*now)),
                _ if expression.uses_now() => {
                    Err("a change with NOW() needs the timestamp \"now\"".to_owned())
                }
                _ => Ok(expression.folded()),
            }
        };
        // A copy from before `ADD COLUMN` lacks that column, and ignores it as in a whole row.
        let column = |name: &[u8]| table.schema.position(std::str::from_utf8(name).ok()?, false);
        let mut assignments = Vec::new();
        for (name, value) in members(&fields, field::VALUES)? {
            if let Some(column) = column(name) {
                assignments.push((column, Expression::Constant(read(value)?.into_owned())));
            }
        }
        for (name, value) in members(&fields, field::SET)? {
            if let Some(column) = column(name) {
                assignments.push((column, expression(Clause::Set, value)?));
            }
        }
        if assignments.iter().any(|(column, _)| table.key.contains(column)) {
            return Err("a change cannot set a column of the primary key".into());
        }
        let condition =
            find(&fields, field::WHERE).map(|value| expression(Clause::Where, value)).transpose()?;
        Ok(Clauses { encoded: encoded.to_vec(), assignments, condition })
    }

    /// # Errors
    /// The condition fails.
    pub(super) fn hold(&self, row: &[Value<'_>]) -> Result<bool, Refusal> {
        self.condition
            .as_ref()
            .map_or(Ok(true), |condition| condition.holds(row))
            .map_err(|why| (WHERE_FAILED, why))
    }

    /// The new value of a column. Every assignment reads the old row.
    ///
    /// # Errors
    /// The expression fails, or its value does not fit.
    pub(super) fn value<'a>(
        &'a self,
        table: &TablePlan,
        column: usize,
        row: &'a [Value<'_>],
    ) -> Result<Value<'a>, Refusal> {
        let Some((_, expression)) = self.assignments.iter().rfind(|(assigned, _)| *assigned == column) else {
            return Ok(row[column].borrowed());
        };
        let declared = &table.columns[column].declared;
        let value = expression
            .evaluate(row)
            .map_err(|why| (FAILED_CHANGE, why.about(format_args!("column {}", declared.name))))?;
        declared.fit(value).map_err(|why| (WRONG_TYPE, why))
    }
}

/// Checks that a table with these columns can evaluate all expressions in the record of a statement.
///
/// # Errors
/// They read or compute another column.
pub(crate) fn check_change(schema: &Schema, record: &[u8]) -> Result<(), Fault> {
    let column = |column: &SchemaColumn| {
        DeclaredColumn::try_from(column).map(|declared| TableColumn {
            declared,
            default: None,
            is_kept: true,
        })
    };
    let table = TablePlan {
        // Stored clauses have no qualifiers, so any name serves.
        name: "table".to_owned(),
        schema: Arc::new(schema.clone()),
        columns: schema.columns.iter().map(column).collect::<Result<_, _>>()?,
        key: schema.primary_key.iter().filter_map(|name| schema.position(name, true)).collect(),
        follows: None,
        change_column: None,
        source: Default::default(),
    };
    // Every copy drops a malformed record alike.
    let Ok(Action::Update { clauses, .. } | Action::Delete { clauses }) =
        Change::parse(&table, record::fields_of(record)).map(|change| change.action)
    else {
        return Ok(());
    };
    // If such an assignment failed, only the tables that have its column would drop the change.
    for (name, _) in members(&fields_of(clauses)?, field::SET)? {
        let name = String::from_utf8_lossy(name);
        schema
            .position(&name, false)
            .ok_or_else(|| SqlState::UndefinedColumn.fault(format!("the table has no column {name}")))?;
    }
    Clauses::bind(&table, clauses).map(drop)
}

fn members<'r>(fields: &Fields<'r>, name: &str) -> Result<Fields<'r>, Fault> {
    let members = find(fields, name).map_or(Some(&[][..]), object);
    fields_of(members.ok_or_else(|| format!("\"{name}\" must be an object"))?)
}

fn read(value: &[u8]) -> Result<Value<'_>, Fault> {
    struct_codec::read(value).ok_or_else(|| "the record is damaged".into())
}

fn text(value: &[u8]) -> Result<String, Fault> {
    match read(value)? {
        Value::Text(text) => Ok(text.into_owned()),
        other => Err(other.type_error("a string")),
    }
}
