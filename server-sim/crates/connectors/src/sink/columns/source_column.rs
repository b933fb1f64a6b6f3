//! A column of a captured table, with the type that its source declares.

use super::{Scope, Type};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The spellings of numbers that JSON lacks.
const NOT_FINITE: [&str; 3] = [r#""NaN""#, r#""Infinity""#, r#""-Infinity""#];

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(in crate::sink) struct SourceColumn {
    /// The source's JSON Schema.
    pub schema: Value,
    /// Whether a value has contradicted the schema. The column then covers any value, and the destination widens it.
    pub has_misfits: bool,
    kind: Type,
    /// The maximum digits of a decimal before and after its point.
    digits: Option<(usize, usize)>,
}

impl SourceColumn {
    pub fn new(schema: Value) -> SourceColumn {
        let own_type = schema.get("hstream_type").and_then(Value::as_str).unwrap_or_default();
        let kind =
            Type::of_schema(&schema, Scope { levels: 0, ..Scope::RECORD }).filter(|_| own_type != "json");
        let digits = decimal_digits(own_type);
        SourceColumn { schema, has_misfits: false, kind: kind.unwrap_or(Type::Json), digits }
    }

    /// Returns the column's place in its table, if the source declares it.
    pub fn position(&self) -> Option<u64> {
        self.schema.get("hstream_position")?.as_u64()
    }

    /// Returns `false` if the value suggests that the source has changed the type.
    pub fn covers(&self, value: &str) -> bool {
        if self.has_misfits || value == "null" {
            return true;
        }
        match (&self.kind, self.digits) {
            (Type::Text, _) => value.starts_with('"'),
            (Type::Number, Some((whole, fraction))) => {
                let digits = value.trim_start_matches('-');
                let (before, after) = digits.split_once('.').unwrap_or((digits, ""));
                digits.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.')
                    && before.trim_start_matches('0').len() <= whole
                    && after.trim_end_matches('0').len() <= fraction
            }
            (Type::Number, None) if NOT_FINITE.contains(&value) => true,
            (kind, _) => kind.covers(value, Scope { keeps_labels: true, ..Scope::RECORD }),
        }
    }
}

/// Parses `decimal(12,2)`.
fn decimal_digits(name: &str) -> Option<(usize, usize)> {
    let (precision, scale) = name.strip_prefix("decimal(")?.strip_suffix(')')?.split_once(',')?;
    let precision: usize = precision.parse().ok()?;
    let scale: usize = scale.parse().ok()?;
    Some((precision.checked_sub(scale)?, scale))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_column_covers_only_the_values_of_its_declared_type() {
        let number = |name: &str| json!({"type": ["null", "number"], "hstream_type": name});
        let time =
            |format: &str, name: &str| json!({"type": "string", "format": format, "airbyte_type": name});
        let local = time("date-time", "timestamp_without_timezone");
        for (schema, covered, other) in [
            (json!({"type": "integer"}), "-7", r#""7""#),
            (json!({"type": "string"}), r#""7""#, "7"),
            (json!({"type": "array"}), r#"[1,"a"]"#, r#""[1]""#),
            (number("float"), r#""-Infinity""#, r#""x""#),
            (number("decimal(4,2)"), "-12.3400", "123.4"),
            (number("decimal(2,2)"), "0.25", "0.125"),
            (number("decimal(20,0)"), "18446744073709551615", r#""NaN""#),
            (local.clone(), r#""2026-01-05T10:00:00.5""#, r#""2026-01-05T10:00:00Z""#),
            (local, "null", r#""0000-00-00T00:00:00""#),
            (time("time", "time_without_timezone"), r#""23:00:00""#, r#""30:00:00""#),
        ] {
            let column = SourceColumn::new(schema);
            assert!(column.covers(covered) && !column.covers(other), "{column:?}");
        }
        let any = SourceColumn::new(json!({"hstream_type": "json"}));
        assert!(["7", r#""7""#, r#"{"$date":"2026-01-05"}"#].iter().all(|value| any.covers(value)));
    }
}
