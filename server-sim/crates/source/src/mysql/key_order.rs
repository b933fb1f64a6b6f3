//! Reads a table in the order of its key, from a bookmark on. Only the database compares keys.

use super::{
    column::Kind,
    name::{TableName, quote},
    session::{Session, field},
    table::Table,
};
use crate::{
    emitter::Emitter,
    parts::{Bookmark, Parts},
};
use chrono::NaiveDate;
use hstream_airbyte::failure::Result;
use mysql_async::Value;

/// Returns the parts of a snapshot, or the reason why the table cannot have them.
pub async fn parts(
    session: &mut Session,
    name: &TableName,
    Table { writer, state, .. }: &Table,
    part_rows: u64,
    emitter: &Emitter,
) -> Result<std::result::Result<Parts, String>> {
    use Kind::{Bytes, Date, DateTime, Decimal, Integer, Text, Timestamp};
    for &index in &writer.key {
        let kind = &writer.fields[index].kind;
        if !matches!(
            kind,
            Integer { .. } | Decimal { .. } | Text | Bytes { .. } | Date | DateTime(_) | Timestamp(_)
        ) {
            return Ok(Err(format!("its key has the type {}", state.definition.columns[index].declared)));
        }
    }
    let doing = &format!("read the key of {name}");
    let key = session.rows(&format!("SHOW INDEX FROM {name} WHERE Key_name = 'PRIMARY'"), doing).await?;
    // The server would sort the whole table, and only by the start of long values.
    if key.iter().any(|column| field(column, 5) != "A" || !field(column, 7).is_empty()) {
        return Ok(Err("its key has a prefix or a descending column".to_owned()));
    }
    let columns = session.rows(&format!("SHOW FULL COLUMNS FROM {name}"), doing).await?;
    // The name, the type and the collation.
    let columns = Vec::from_iter(columns.iter().map(|column| column.get(..3)));
    let description = format!("{columns:?} {:?} {:?}", writer.key, writer.captured);
    Ok(Ok(Parts::new(part_rows, &description, emitter)))
}

/// Returns a key's value for a bookmark, with strings in hexadecimal. An invalid date cannot be compared.
pub fn text(value: &Value, kind: &Kind) -> Option<String> {
    match (value, kind) {
        (Value::Int(number), _) => Some(number.to_string()),
        (Value::UInt(number), _) => Some(number.to_string()),
        (Value::Bytes(digits), Kind::Decimal { .. }) => String::from_utf8(digits.clone()).ok(),
        (Value::Bytes(bytes), Kind::Text | Kind::Bytes { .. }) => {
            let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
            digits.map(|digit| char::from_digit(digit.into(), 16)).collect()
        }
        (&Value::Date(year @ 1.., month, day, hour, minute, second, micros), _) => {
            let date = NaiveDate::from_ymd_opt(year.into(), month.into(), day.into())?;
            Some(format!("{date} {hour:02}:{minute:02}:{second:02}.{micros:06}"))
        }
        _ => None,
    }
}

/// Returns the SQL that follows the table's name.
pub fn clauses(Table { writer, state, .. }: &Table, bookmark: Option<&Bookmark>) -> String {
    let values = bookmark.map_or(&[][..], |bookmark| &bookmark.key);
    // The server uses no index range for a comparison of rows.
    let mut condition = "TRUE".to_owned();
    for (&index, value) in writer.key.iter().zip(values).rev() {
        let column = &state.definition.columns[index];
        let value = value.replace(|letter: char| !letter.is_ascii_hexdigit() && !"-:. ".contains(letter), "");
        let literal = match writer.fields[index].kind {
            Kind::Integer { .. } | Kind::Decimal { .. } => value,
            Kind::Text => format!("_{} X'{value}'", column.charset),
            Kind::Bytes { .. } => format!("X'{value}'"),
            _ => format!("'{value}'"),
        };
        let name = quote(&column.name);
        condition = format!("({name} > {literal} OR {name} = {literal} AND {condition})");
    }
    let key = Vec::from_iter(state.definition.key.iter().map(|name| quote(name))).join(", ");
    format!(" FORCE INDEX (PRIMARY) WHERE {condition} ORDER BY {key}")
}
