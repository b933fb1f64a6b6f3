//! Adapts the literals of dates and times that PostgreSQL reads differently than our casts do.

use crate::values::declared::{ColumnType, Scalar};
use crate::values::{Type, Value};

/// Refuses a date such as `01-02-03`, whose order depends on PostgreSQL's `DateStyle`.
pub(super) fn check_year(to: ColumnType, text: &str) -> Result<(), String> {
    if !matches!(to.scalar.kind(), Type::Date | Type::Time | Type::Timestamp) {
        return Ok(());
    }
    let lacks_year = |text: &&str| {
        text.bytes().take_while(u8::is_ascii_digit).count() < 4 && Type::Timestamp.read(text).is_ok()
    };
    match text.split(|c| to.levels > 0 && "{},\"".contains(c)).map(str::trim).find(lacks_year) {
        Some(date) => Err(Value::text(date).type_error("a DATE that begins with a four-digit year")),
        None => Ok(()),
    }
}

/// Removes the offset for a type without a zone.
pub(super) fn without_offset(to: Scalar, text: &str) -> &str {
    let local = || {
        let text = text.trim();
        let clock = text.find([' ', 'T', 't', ':'])?;
        let (local, offset) = text.split_at(clock + text[clock..].find(['+', '-'])?);
        Type::Timestamp.read(&format!("2000-01-01 00:00{offset}")).is_ok().then(|| local.trim_end())
    };
    matches!(to, Scalar::Date | Scalar::Time | Scalar::Timestamp).then(local).flatten().unwrap_or(text)
}
