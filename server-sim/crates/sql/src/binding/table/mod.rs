//! Binds the statements about tables.
//!
//! A table is a view whose query is its `CREATE TABLE`. `INSERT`, `UPDATE` and `DELETE` become change records for its stream.

mod alter;
mod change_record;
mod changes;
mod definition;
mod row_expression;

pub(crate) use definition::{blocks, is_table, plan};
pub(crate) use row_expression::{Clause, is_volatile, row_expression};

use super::scope::Binder;
use crate::logical::table::TablePlan;
use crate::syntax::Source;
use crate::syntax::table::{TableStatement, Target};
use hstream_query::engine::{Command, Context, SqlError, Statement};

/// Binds a statement. Returns `None` if it is also a statement about a stream, and must be bound as that.
pub(super) fn statement(
    statement: TableStatement,
    source: &Source<'_>,
    context: &Context,
) -> Result<Option<Command>, SqlError> {
    let mut binder = Binder::new(source, context)?;
    let command = match statement {
        TableStatement::Create { table, is_explained } => {
            let (_, query, options) = definition::bind(&table, source)?;
            if is_explained {
                return Ok(Some(Command::Statement(Statement::Explain(query))));
            }
            let create = Statement::CreateView { name: table.target.name, query, options, or_replace: false };
            if table.if_not_exists { Command::IfNotExists(create) } else { Command::Statement(create) }
        }
        TableStatement::Alter(target, alterations) => {
            let stored = stored_text(&target, source, context, "ALTER TABLE changes only tables")?;
            binder.alter_table(&target, stored, &alterations)?
        }
        TableStatement::Insert(target, rows) => {
            binder.insert_rows(&writable(&target, source, context)?, &rows)?
        }
        TableStatement::InsertSelect(target, select) => {
            return binder.check_selected(&writable(&target, source, context)?, &select).map(|()| None);
        }
        TableStatement::Change(target, action) => {
            binder.change_rows(&writable(&target, source, context)?, target.at, &action)?
        }
    };
    binder.check_parameters().map(|()| Some(command))
}

fn stored_text<'c>(
    target: &Target,
    source: &Source<'_>,
    context: &'c Context,
    rule: &str,
) -> Result<&'c str, SqlError> {
    let message = || format!("there is no table {}, and {rule}", target.name);
    context.tables.get(&target.name).map(String::as_str).ok_or_else(|| source.error(target.at, &message()))
}

/// Returns the table that a statement appends changes for.
fn writable(target: &Target, source: &Source<'_>, context: &Context) -> Result<TablePlan, SqlError> {
    let rule = "UPDATE and DELETE need one: a stream is append-only, and a view follows its query; \
                CREATE TABLE … (… PRIMARY KEY) makes rows that can change";
    let table = plan(stored_text(target, source, context, rule)?)?;
    match &table.follows {
        None => Ok(table),
        Some(stream) => Err(source.error(
            target.at,
            &format!("table {} follows the stream {stream}, so statements cannot change it: append the change to {stream}", table.name),
        )),
    }
}
