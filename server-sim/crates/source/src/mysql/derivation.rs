//! Derives the definition after an `ALTER TABLE` from the one before it.

use super::{
    clause::Clause,
    column::Column,
    declaration::{Declaration, Place},
    definition::Definition,
    name::same,
};

/// The text types in ascending size, each with the type that the character set `binary` makes of it.
const TEXT_TYPES: [(&str, &str); 6] = [
    ("char", "binary"),
    ("varchar", "varbinary"),
    ("tinytext", "tinyblob"),
    ("text", "blob"),
    ("mediumtext", "mediumblob"),
    ("longtext", "longblob"),
];

/// Returns `None` if the clauses do not determine a definition that can be captured.
///
/// A table that loses its primary key keeps the former one, so that its changes still have a key.
pub fn derive(old: &Definition, clauses: &[Clause]) -> Option<Definition> {
    let mut new = Definition { columns: Vec::new(), key: Vec::new(), charset: old.charset.clone() };
    // All clauses refer to the old names, so two columns can swap theirs.
    new.columns.extend(old.columns.iter().filter_map(|column| successor(column, clauses)));
    let key = old.key.iter().filter_map(|name| successor(&old.columns[old.place(name)?], clauses));
    new.key.extend(key.map(|column| column.name));
    let mut converted = None;
    let mut default = None;
    for clause in clauses {
        match clause {
            Clause::Add { new: added, is_conditional }
                if !is_conditional
                    || !old.has_column(&added.column.name) && !new.has_column(&added.column.name) =>
            {
                new.columns.push(added.column.clone());
                arrange(&mut new, added)?;
            }
            Clause::Change { old: name, new: changed } if old.has_column(name) => arrange(&mut new, changed)?,
            // MariaDB can change a column that the same statement adds.
            Clause::Change { old: name, .. } if new.has_column(name) => return None,
            Clause::AddKey(names) => new.key.clone_from(names),
            Clause::DefaultCharset(name) => default = Some(name),
            Clause::Convert(name) => converted = Some(name),
            Clause::Unknown => return None,
            _ => {}
        }
    }
    new.charset = default.or(converted).unwrap_or(&old.charset).clone();
    for column in &mut new.columns {
        set_charset(column, &new.charset, converted);
    }
    for index in 0..new.key.len() {
        let place = new.place(&new.key[index])?;
        new.columns[place].is_required = true;
        new.key[index].clone_from(&new.columns[place].name);
    }
    // The database's default character set is unknown, as is the text of a session that has not used UTF-8.
    let is_known = |column: &Column| {
        column.kind().is_ok()
            && column.charset != "default"
            && [&column.name, &column.declared].iter().all(|text| !text.contains(char::REPLACEMENT_CHARACTER))
    };
    (!new.key.is_empty() && new.columns.iter().all(is_known)).then_some(new)
}

/// Returns what becomes of a column, or `None` if it is dropped.
pub fn successor(column: &Column, clauses: &[Clause]) -> Option<Column> {
    let is_meant = |name: &str| same(name, &column.name, true);
    for clause in clauses {
        match clause {
            Clause::Drop(old) if is_meant(old) => return None,
            Clause::Change { old, new } if is_meant(old) => return Some(new.column.clone()),
            Clause::Rename { old, new } if is_meant(old) => {
                return Some(Column { name: new.clone(), ..column.clone() });
            }
            _ => {}
        }
    }
    Some(column.clone())
}

/// Applies `FIRST`, `AFTER` and `PRIMARY KEY`.
fn arrange(table: &mut Definition, declaration: &Declaration) -> Option<()> {
    let name = &declaration.column.name;
    if declaration.is_key {
        table.key = vec![name.clone()];
    }
    if let Some(place) = &declaration.place {
        let column = table.columns.remove(table.place(name)?);
        let index = match place {
            Place::First => 0,
            Place::After(other) => table.place(other)? + 1,
        };
        table.columns.insert(index, column);
    }
    Some(())
}

fn set_charset(column: &mut Column, default: &str, converted: Option<&String>) {
    let Some(mut size) = TEXT_TYPES.iter().position(|(text, _)| *text == column.base()) else { return };
    let (base, _) = TEXT_TYPES[size];
    if let Some(charset) = converted {
        // The server picks a type that holds as many characters as before.
        let grows = charset == "utf8mb4"
            && !["", "utf8mb4", "utf16", "utf16le", "utf32", "gb18030"].contains(&&*column.charset);
        size += usize::from(grows && matches!(base, "tinytext" | "text" | "mediumtext"));
        column.charset.clone_from(charset);
    } else if column.charset.is_empty() {
        default.clone_into(&mut column.charset);
    }
    let (text, binary) = TEXT_TYPES[size];
    let is_binary = column.charset == "binary";
    column.declared = column.declared.replacen(base, if is_binary { binary } else { text }, 1);
    if is_binary {
        column.charset.clear();
    }
}
