//! Makes a strict query convert all columns of a declared stream, so that the same records fail for every select list.

use crate::expressions::{Expression, Operation};
use crate::logical::query::{Block, Rows};
use crate::values::Value;
use crate::values::declared::DeclaredColumn;
use crate::values::record::Column;
use hstream_query::engine::{Context, Schema, SchemaKind};
use std::sync::Arc;

/// Returns the declaration that each row of a table must fit.
pub(super) fn declaration<'c>(block: &Block, table: usize, context: &'c Context) -> Option<&'c Schema> {
    let Rows::Source(source) = block.tables.get(table).filter(|_| block.select.rules.strict)?.rows else {
        return None;
    };
    let schema = context.schemas.get(block.select.query.sources.get(source)?)?;
    (schema.kind == SchemaKind::Stream).then_some(schema)
}

/// Adds a condition that always holds, and that reads every column.
pub(super) fn read_all(
    schema: &Schema,
    columns: &mut Vec<Column>,
    filter: &mut Option<(Expression, String)>,
) {
    let mut tests = vec![Expression::Constant(Value::Boolean(true))];
    for declared in schema.columns.iter().flat_map(DeclaredColumn::try_from) {
        let column = Column::Declared(Arc::new(declared));
        let index = columns.iter().position(|known| *known == column).unwrap_or(columns.len());
        columns.extend((index == columns.len()).then_some(column));
        tests.extend(Expression::call(Operation::IsNull, vec![Expression::Column(index)]));
    }
    let (mut conditions, text) = match filter.take() {
        Some((condition, text)) => (condition.conjuncts(), text),
        None => (Vec::new(), "all columns fit".to_owned()),
    };
    conditions.extend(Expression::call(Operation::Or, tests));
    *filter = Expression::all(conditions).map(|all| (all, text));
}

/// Applies [`read_all`] to a block without joins.
pub(crate) fn check_whole_records(block: &mut Block, context: &Context) {
    if let Some(schema) = declaration(block, 0, context) {
        read_all(schema, &mut block.select.columns, &mut block.select.filter);
        block.owners.resize(block.select.columns.len(), None);
    }
}
