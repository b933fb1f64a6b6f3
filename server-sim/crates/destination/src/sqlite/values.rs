//! How SQLite keeps JSON values without loss.
//!
//! SQLite has integers of 64 bits, doubles and text, and no decimal numbers. A column with a numeric type turns every text that
//! looks like a number into one, with the digits that a double holds. So such a column takes only what it gives back
//! unchanged; before anything else arrives, the column loses its type and then keeps every value as it is.

use crate::json;
use rusqlite::types::Value;

/// What a column does to values, see "type affinity" in the manual of SQLite.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Affinity {
    /// INTEGER and NUMERIC.
    Numeric,
    /// Integers become doubles.
    Real,
    Text,
    /// Everything stays as it is.
    None,
}

impl Affinity {
    /// Of a column with this declared type.
    pub fn of(declared: &str) -> Affinity {
        let declared = declared.to_ascii_uppercase();
        let has = |parts: &[&str]| parts.iter().any(|part| declared.contains(part));
        if has(&["INT"]) {
            Affinity::Numeric
        } else if has(&["CHAR", "CLOB", "TEXT"]) {
            Affinity::Text
        } else if declared.is_empty() || has(&["BLOB"]) {
            Affinity::None
        } else if has(&["REAL", "FLOA", "DOUB"]) {
            Affinity::Real
        } else {
            Affinity::Numeric
        }
    }

    /// What to give SQLite for a value in JSON; none if the column would change it. `replaced` counts characters that text
    /// columns cannot hold.
    pub fn value(self, json: Option<&str>, replaced: &mut u64) -> Option<Value> {
        let Some(json) = json else { return Some(Value::Null) };
        let typed = matches!(self, Affinity::Numeric | Affinity::Real);
        match json.as_bytes().first() {
            Some(b'"') => {
                let text = json::text(json, replaced);
                let is_number = text.trim().parse::<f64>().is_ok();
                (!typed || !is_number).then(|| Value::Text(text.into_owned()))
            }
            Some(b'-' | b'0'..=b'9') if self != Affinity::Text => {
                let integer = json::integer(json).and_then(|integer| integer.parse().ok());
                if let Some(integer) = integer.filter(|_| self != Affinity::Real) {
                    return Some(Value::Integer(integer));
                }
                // An integer that is too long for SQLite keeps all its digits in sight, also where a double is the same number.
                let long = !json.contains(['.', 'e', 'E']) && json.parse::<i64>().is_err();
                let double = json::exact_double(json).filter(|_| !long).map(Value::Real);
                if typed { double } else { Some(double.unwrap_or_else(|| Value::Text(json.to_owned()))) }
            }
            Some(b't' | b'f') if self != Affinity::Text => Some(Value::Integer((json == "true").into())),
            _ => Some(Value::Text(json::storable(json, replaced).into_owned())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_column_takes_what_it_gives_back() {
        let text = |text: &str| Some(Value::Text(text.to_owned()));
        let value = |declared: &str, json: &str| Affinity::of(declared).value(Some(json), &mut 0);
        assert_eq!(value("INTEGER", "9223372036854775807"), Some(Value::Integer(i64::MAX)));
        assert_eq!(value("INTEGER", "9223372036854775808"), None);
        assert_eq!(value("", "9223372036854775808"), text("9223372036854775808"));
        assert_eq!(value("NUMERIC", "1e30"), Some(Value::Real(1e30)));
        assert_eq!(value("NUMERIC", "1.2500"), Some(Value::Real(1.25)));
        assert_eq!(value("NUMERIC", "0.12345678901234567890"), None);
        assert_eq!(value("", "0.12345678901234567890"), text("0.12345678901234567890"));
        assert_eq!(value("DOUBLE PRECISION", "9007199254740993"), None);
        assert_eq!(value("INTEGER", r#""007""#), None, "it would become 7");
        assert_eq!(value("INTEGER", r#""seven""#), text("seven"));
        assert_eq!(value("TEXT", r#""007""#), text("007"));
        assert_eq!(value("VARCHAR(10)", "1.2500"), text("1.2500"));
        assert_eq!(value("BOOLEAN", "true"), Some(Value::Integer(1)));
        assert_eq!(value("TEXT", "true"), text("true"));
        assert_eq!(value("TEXT", r#"{"a": [1]}"#), text(r#"{"a": [1]}"#));
        assert_eq!(Affinity::Numeric.value(None, &mut 0), Some(Value::Null));
    }
}
