//! The changes that `ALTER STREAM` makes to declared columns.

use crate::schema::{Schema, SchemaColumn, SchemaKind};

/// One action of `ALTER STREAM`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ColumnChange {
    /// `ADD COLUMN`.
    Add {
        /// The new column.
        column: SchemaColumn,
        /// Whether to keep an existing column of that name instead of failing.
        if_not_exists: bool,
    },
    /// `DROP COLUMN` or `ALTER COLUMN`.
    Edit {
        /// The name of the column.
        name: String,
        /// Whether the statement has the name in quotes.
        is_quoted: bool,
        /// What happens to the column.
        edit: ColumnEdit,
    },
    /// `DROP ALL COLUMNS`, which removes the declaration.
    DropAll,
}

/// A change of an existing column.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ColumnEdit {
    /// `DROP COLUMN`.
    Drop,
    /// `DROP COLUMN IF EXISTS`.
    DropIfExists,
    /// `TYPE`, in its canonical spelling.
    Type(String),
    /// `SET NOT NULL` or `DROP NOT NULL`.
    NotNull(bool),
}

/// Applies changes to the declaration of a stream. Returns the new one, and a warning for each `IF NOT EXISTS` that
/// kept a different column.
///
/// # Errors
/// The reason why a change is impossible.
pub fn changed_schema(
    old: Option<&Schema>,
    changes: &[ColumnChange],
) -> Result<(Option<Schema>, Vec<String>), String> {
    let empty = || Schema { kind: SchemaKind::Stream, columns: Vec::new(), primary_key: Vec::new() };
    let mut schema = old.cloned().unwrap_or_else(empty);
    let mut warnings = Vec::new();
    // Without a declaration, statements follow other rules. Only `DROP ALL COLUMNS` asks for that.
    let mut may_be_empty = old.is_none();
    for change in changes {
        match change {
            ColumnChange::Add { column, if_not_exists } => match schema.clash(column) {
                Some(known) if *if_not_exists => {
                    if (&known.data_type, known.not_null) != (&column.data_type, column.not_null) {
                        warnings.push(format!(
                            "the column is already declared as {known}, and does not become {column}"
                        ));
                    }
                }
                _ => schema.add(column.clone())?,
            },
            ColumnChange::Edit { name, is_quoted, edit } => edit_column(&mut schema, name, *is_quoted, edit)?,
            ColumnChange::DropAll => (schema, may_be_empty) = (empty(), true),
        }
    }
    if schema.columns.is_empty() && !may_be_empty {
        return Err("no column would be left: to remove the declaration, use DROP ALL COLUMNS".to_owned());
    }
    Ok(((!schema.columns.is_empty()).then_some(schema), warnings))
}

fn edit_column(schema: &mut Schema, name: &str, is_quoted: bool, edit: &ColumnEdit) -> Result<(), String> {
    match (schema.position(name, is_quoted), edit) {
        (Some(index), ColumnEdit::Drop | ColumnEdit::DropIfExists) => drop(schema.columns.remove(index)),
        (Some(index), ColumnEdit::Type(data_type)) => schema.columns[index].data_type.clone_from(data_type),
        (Some(index), ColumnEdit::NotNull(not_null)) => schema.columns[index].not_null = *not_null,
        (None, ColumnEdit::DropIfExists) => {}
        (None, _) => return Err(format!("column {name} is not declared: DESCRIBE lists the columns")),
    }
    Ok(())
}
