//! The rows of `information_schema`.

use super::objects::{NAMESPACES, PG_CATALOG, PUBLIC, relations};
use super::pg_types;
use super::rows::{Rows, UNSET, number, text};
use crate::values::Value;
use hstream_query::internal::{Relation, RelationColumn, RelationKind, Session};
use hstreamdb_proto::sql_value::pg_type::Base;

/// The `character_octet_length` of a string without a limit.
const UNLIMITED_OCTETS: u64 = 1 << 30;
const MAX_UTF8_BYTES: u64 = 4;

pub(super) fn fill(name: &str, session: &Session, rows: &mut Rows<'_>) {
    let database = &session.facts.database;
    if name == "schemata" {
        return NAMESPACES.iter().for_each(|(_, schema)| {
            rows.add(&|column| match column {
                "catalog_name" => text(database),
                "schema_name" => text(schema),
                "schema_owner" => text(&session.facts.user),
                _ => UNSET,
            });
        });
    }
    for (_, relation) in relations(session).filter(|(_, relation)| relation.kind != RelationKind::Index) {
        let (has_row, columns) = match name {
            "tables" => (true, Vec::new()),
            "views" => (relation.kind == RelationKind::View, Vec::new()),
            "table_constraints" => (!relation.primary_key.is_empty(), Vec::new()),
            "columns" => (false, relation.columns.iter().collect()),
            "key_column_usage" | "constraint_column_usage" => (false, relation.key_columns().collect()),
            _ => return,
        };
        if has_row {
            rows.add(&|column| of_relation(database, relation, column));
        }
        for (own, position) in columns.into_iter().zip(1..) {
            rows.add(&|column| {
                of_column(own, position, column).unwrap_or_else(|| of_relation(database, relation, column))
            });
        }
    }
}

fn yes_or_no(truth: bool) -> Value<'static> {
    text(if truth { "YES" } else { "NO" })
}

fn of_relation<'a>(database: &'a str, relation: &'a Relation, column: &str) -> Value<'a> {
    let is_table = relation.kind == RelationKind::Table;
    match column {
        "table_catalog" | "constraint_catalog" | "udt_catalog" => text(database),
        "table_schema" | "constraint_schema" => text(relation.namespace),
        "table_name" => text(&relation.name),
        "table_type" => text(if is_table { "BASE TABLE" } else { "VIEW" }),
        "view_definition" => relation.definition.as_deref().map_or(UNSET, text),
        "check_option" => text("NONE"),
        "constraint_name" => Value::text(relation.key_name()),
        "constraint_type" => text("PRIMARY KEY"),
        "is_insertable_into" => yes_or_no(is_table && relation.namespace == PUBLIC),
        "is_updatable" | "enforced" => yes_or_no(!relation.primary_key.is_empty()),
        "initially_deferred" | "identity_cycle" => yes_or_no(false),
        _ if column.starts_with("is_") => yes_or_no(false),
        _ => UNSET,
    }
}

fn of_column<'a>(own: &'a RelationColumn, position: u32, column: &str) -> Option<Value<'a>> {
    use Base::{
        BpChar, Date, Float4, Float8, Int2, Int4, Int8, Interval, Numeric, Text, Time, Timestamp,
        TimestampTz, VarChar,
    };
    let limit = own.pg_type.limit();
    Some(match (column, pg_types::scalar(own.pg_type)) {
        ("column_name", _) => text(&own.name),
        ("ordinal_position", _) => number(position),
        ("dtd_identifier", _) => Value::text(position.to_string()),
        ("column_default", _) => text(own.default.as_deref()?),
        ("is_nullable", _) => yes_or_no(!own.not_null),
        ("is_generated", _) => text("NEVER"),
        ("data_type", base) => text(base.map_or("ARRAY", |base| base.entry().sql_name)),
        ("udt_schema", _) => text(PG_CATALOG),
        ("udt_name", _) => Value::text(pg_types::name(own.pg_type)),
        ("character_maximum_length", Some(VarChar | BpChar)) => number(limit?),
        ("character_octet_length", Some(Text | VarChar | BpChar)) => {
            number(UNLIMITED_OCTETS.min(MAX_UTF8_BYTES * u64::from(limit.unwrap_or(u32::MAX))))
        }
        ("numeric_precision", Some(Int2 | Int4 | Int8)) => number(8 * own.pg_type.length()),
        ("numeric_precision", Some(Float4)) => number(f32::MANTISSA_DIGITS),
        ("numeric_precision", Some(Float8)) => number(f64::MANTISSA_DIGITS),
        ("numeric_precision", Some(Numeric)) => number(limit? >> 16),
        ("numeric_precision_radix", Some(Int2 | Int4 | Int8 | Float4 | Float8)) => number(2),
        ("numeric_precision_radix", Some(Numeric)) => number(10),
        ("numeric_scale", Some(Numeric)) => number(limit? & 0xffff),
        ("numeric_scale", Some(Int2 | Int4 | Int8)) | ("datetime_precision", Some(Date)) => number(0),
        ("datetime_precision", Some(Time | Timestamp | TimestampTz | Interval)) => number(6),
        _ => return None,
    })
}
