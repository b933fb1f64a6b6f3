//! Classifies PostgreSQL's types by their JSON form.

use crate::catalog;
use hstream_airbyte::{failure::Result, postgres::error::ErrorContext as _};
use postgres::{Client, types::Type};
use serde_json::{Value, json};

const DOING: &str = "look up a column's type";
/// The digits of `money`, which is a 64-bit integer.
const MONEY_PRECISION: u16 = 19;
/// PostgreSQL adds this to a type modifier. A smaller number means that there is none.
const MODIFIER_OFFSET: i32 = 4;

/// Resolves domains and arrays down to a built-in type, whose id is below 10000. An enum or a composite has none.
const NAMES: &str = "
    WITH RECURSIVE chain (oid, modifier, suffix) AS (
        SELECT $1::oid, $2::int, ''
        UNION ALL
        SELECT CASE typtype WHEN 'd' THEN typbasetype ELSE typelem END, typtypmod, CASE typtype WHEN 'd' THEN suffix ELSE '[]' END
        FROM chain JOIN pg_type USING (oid) WHERE oid >= 10000 AND (typtype = 'd' OR typcategory = 'A' AND typelem <> 0)
    )
    SELECT format_type($1, $2),
        CASE WHEN $1 >= 10000 THEN coalesce(max(format_type(oid, modifier)) FILTER (WHERE oid < 10000), 'text') || max(suffix) END
    FROM chain";

/// A type with its modifier.
#[derive(Debug, Clone)]
pub struct SqlType {
    pub kind: ColumnType,
    pub name: String,
    /// For a user-defined type, a built-in one that holds its values.
    pub base_name: Option<String>,
}

impl SqlType {
    pub fn of(client: &mut Client, oid: u32, modifier: i32) -> Result<SqlType> {
        let row = client.query_one(NAMES, &[&oid, &modifier]);
        let (name, base_name) = row.and_then(|row| Ok((row.try_get(0)?, row.try_get(1)?))).reason(DOING)?;
        Ok(SqlType { kind: ColumnType::of(client, oid)?.modified(modifier), name, base_name })
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ColumnType {
    Boolean,
    Integer,
    Float,
    /// With its precision and scale, if it has them.
    Numeric(Option<(u16, u16)>),
    /// The number of places depends on `lc_monetary`.
    Money {
        places: usize,
    },
    Date,
    Time,
    Timestamp,
    ZonedTimestamp,
    Interval,
    Bytes,
    Json,
    Array {
        element: Box<ColumnType>,
        delimiter: u8,
    },
    /// Every other type, as PostgreSQL prints it.
    Text,
}

impl ColumnType {
    /// Classifies the common types without a query.
    pub fn built_in(oid: u32) -> Option<ColumnType> {
        Some(match Type::from_oid(oid) {
            Some(Type::BOOL) => ColumnType::Boolean,
            Some(Type::INT2 | Type::INT4 | Type::INT8 | Type::OID) => ColumnType::Integer,
            Some(Type::FLOAT4 | Type::FLOAT8) => ColumnType::Float,
            Some(Type::NUMERIC) => ColumnType::Numeric(None),
            Some(Type::DATE) => ColumnType::Date,
            Some(Type::TIME) => ColumnType::Time,
            Some(Type::TIMESTAMP) => ColumnType::Timestamp,
            Some(Type::TIMESTAMPTZ) => ColumnType::ZonedTimestamp,
            Some(Type::INTERVAL) => ColumnType::Interval,
            Some(Type::BYTEA) => ColumnType::Bytes,
            Some(Type::JSON | Type::JSONB) => ColumnType::Json,
            Some(Type::TEXT | Type::VARCHAR | Type::BPCHAR | Type::UUID) => ColumnType::Text,
            _ => return None,
        })
    }

    /// Looks up a type. A domain counts as its base type, and a type that no longer exists as text.
    fn of(client: &mut Client, oid: u32) -> Result<ColumnType> {
        Ok(match ColumnType::built_in(oid) {
            Some(known) => known,
            None if oid == Type::MONEY.oid() => {
                let row = client.query_one("SELECT scale(0::money::numeric)", &[]).reason(DOING)?;
                ColumnType::Money { places: row.try_get::<_, i32>(0).reason(DOING)?.clamp(0, 10) as usize }
            }
            _ => {
                let sql = "SELECT t.typbasetype, e.oid, e.typdelim, t.typtypmod FROM pg_type t
                           LEFT JOIN pg_type e ON e.typarray = t.oid AND e.oid = t.typelem WHERE t.oid = $1";
                let Some(row) = client.query_opt(sql, &[&oid]).reason(DOING)? else {
                    return Ok(ColumnType::Text);
                };
                match (row.try_get(0).reason(DOING)?, row.try_get(1).reason(DOING)?) {
                    (0, None) => ColumnType::Text,
                    (0, Some(element)) => ColumnType::Array {
                        element: Box::new(ColumnType::of(client, element)?),
                        delimiter: row.try_get::<_, i8>(2).reason(DOING)? as u8,
                    },
                    (base, _) => ColumnType::of(client, base)?.modified(row.try_get(3).reason(DOING)?),
                }
            }
        })
    }

    /// Applies the type modifier of a column or a domain.
    fn modified(self, modifier: i32) -> ColumnType {
        if self != ColumnType::Numeric(None) || modifier < MODIFIER_OFFSET {
            return self;
        }
        let bits = modifier - MODIFIER_OFFSET;
        // The scale has 11 bits with a sign. Since PostgreSQL 15 it can be negative, or above the precision.
        let precision = bits >> 16;
        let scale = bits << 21 >> 21;
        let whole = (precision - scale).max(0);
        let places = scale.max(0);
        ColumnType::Numeric(Some(((whole + places) as u16, places as u16)))
    }

    /// Returns whether the values of both types are written in the same way.
    pub fn has_form_of(&self, other: &ColumnType) -> bool {
        self == other || matches!((self, other), (ColumnType::Numeric(_), ColumnType::Numeric(_)))
    }

    /// Returns the JSON Schema of a column.
    pub fn schema(&self) -> Value {
        let (name, mut schema) = match self {
            ColumnType::Boolean => ("boolean", json!({})),
            ColumnType::Integer => ("integer", json!({})),
            ColumnType::Float => ("number", json!({"hstream_type": "float"})),
            ColumnType::Numeric(None) => ("number", json!({})),
            ColumnType::Numeric(Some((precision, scale))) => {
                return catalog::decimal_column(*precision, *scale);
            }
            ColumnType::Money { places } => return catalog::decimal_column(MONEY_PRECISION, *places as u16),
            ColumnType::Date => ("string", json!({"format": "date"})),
            ColumnType::Time => {
                ("string", json!({"format": "time", "airbyte_type": "time_without_timezone"}))
            }
            ColumnType::Timestamp => {
                ("string", json!({"format": "date-time", "airbyte_type": "timestamp_without_timezone"}))
            }
            ColumnType::ZonedTimestamp => {
                ("string", json!({"format": "date-time", "airbyte_type": "timestamp_with_timezone"}))
            }
            ColumnType::Interval => ("string", json!({"hstream_type": "interval"})),
            ColumnType::Bytes => ("string", json!({"hstream_type": "bytea"})),
            ColumnType::Json => return catalog::json_column(),
            // PostgreSQL does not fix the number of dimensions, so the items have no schema.
            ColumnType::Array { .. } => ("array", json!({})),
            ColumnType::Text => ("string", json!({})),
        };
        schema["type"] = json!([name, "null"]);
        schema
    }
}
