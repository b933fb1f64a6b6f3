//! The rows of `information_schema`.

use super::objects::{NAMESPACES, PG_CATALOG, PUBLIC, relations, sources};
use super::pg_types::{self, COLLATIONS};
use super::privileges;
use super::rows::{Rows, UNSET, number, text};
use crate::values::Value;
use hstream_query::engine::{Relation, RelationColumn, RelationKind, Session};
use hstreamdb_proto::sql_value::pg_type::{Base, PgType};

/// The `character_octet_length` of a string without a limit.
const UNLIMITED_OCTETS: u64 = 1 << 30;
const MAX_UTF8_BYTES: u64 = 4;

pub(super) fn fill(name: &str, session: &Session, rows: &mut Rows<'_>) {
    let objects: &[(u32, &str)] = match name {
        "schemata" => &NAMESPACES,
        "collations" | "collation_character_set_applicability" | "usage_privileges" | "role_usage_grants" => {
            &COLLATIONS
        }
        // These have one row.
        "character_sets" | "enabled_roles" | "information_schema_catalog_name" => &COLLATIONS[..1],
        _ => {
            let all = relations(session).filter(|(_, relation)| relation.kind != RelationKind::Index);
            return all.for_each(|(oid, relation)| add_relation(name, session, oid, relation, rows));
        }
    };
    objects.iter().for_each(|(_, name)| rows.add(&|column| built_in(session, name, column)));
}

/// A column of an object that every session has.
fn built_in<'a>(session: &'a Session, name: &'a str, column: &str) -> Value<'a> {
    text(match column {
        "schema_name" | "collation_name" | "default_collate_name" | "object_name" => name,
        "catalog_name" | "collation_catalog" | "default_collate_catalog" | "object_catalog" => {
            &session.facts.database
        }
        "collation_schema" | "default_collate_schema" | "object_schema" => PG_CATALOG,
        "schema_owner" | "role_name" | "grantor" => &session.facts.user,
        "character_set_name" | "form_of_use" => "UTF8",
        "character_repertoire" => "UCS",
        "pad_attribute" => "NO PAD",
        "grantee" => "PUBLIC",
        "object_type" => "COLLATION",
        "privilege_type" => "USAGE",
        "is_grantable" => "NO",
        _ => return UNSET,
    })
}

fn add_relation(name: &str, session: &Session, oid: u32, relation: &Relation, rows: &mut Rows<'_>) {
    let whole = |column: &str| of_relation(&session.facts.database, relation, column);
    let granted = |privilege: &'static str, column: &str| match column {
        "grantor" | "grantee" => text(&session.facts.user),
        "privilege_type" => text(privilege),
        "with_hierarchy" => yes_or_no(privilege == "SELECT"),
        _ => whole(column),
    };
    let columns = || relation.columns.iter().zip(1_u32..);
    match name {
        "tables" => rows.add(&whole),
        "views" if relation.kind == RelationKind::View => rows.add(&whole),
        "table_constraints" | "constraint_table_usage" if !relation.primary_key.is_empty() => {
            rows.add(&whole)
        }
        "columns" | "column_udt_usage" | "data_type_privileges" => {
            for (own, position) in columns() {
                rows.add(&|column| of_column(own, position, column).unwrap_or_else(|| whole(column)));
            }
        }
        "key_column_usage" | "constraint_column_usage" => {
            for (own, position) in relation.key_columns().zip(1..) {
                rows.add(&|column| of_column(own, position, column).unwrap_or_else(|| whole(column)));
            }
        }
        "element_types" => {
            for (own, position) in columns().filter(|(own, _)| own.pg_type.levels > 0) {
                rows.add(&|column| {
                    of_element(own.pg_type, position, column).unwrap_or_else(|| whole(column))
                });
            }
        }
        "view_table_usage" => {
            for (_, source) in sources(session, relation) {
                rows.add(&|column| if column == "table_name" { text(source) } else { whole(column) });
            }
        }
        "table_privileges" | "role_table_grants" => {
            for privilege in privileges::on_relation(session, oid) {
                rows.add(&|column| granted(privilege, column));
            }
        }
        "column_privileges" | "role_column_grants" => {
            for privilege in
                privileges::on_relation(session, oid).filter(|one| !matches!(*one, "DELETE" | "TRUNCATE"))
            {
                for (own, position) in columns() {
                    rows.add(&|column| {
                        of_column(own, position, column).unwrap_or_else(|| granted(privilege, column))
                    });
                }
            }
        }
        _ => {}
    }
}

fn of_element(array: PgType, position: u32, column: &str) -> Option<Value<'static>> {
    Some(match column {
        "collection_type_identifier" => Value::text(position.to_string()),
        "dtd_identifier" => Value::text(format!("a{position}")),
        "data_type" => text(array.base.entry().sql_name),
        "udt_schema" => text(PG_CATALOG),
        "udt_name" => text(array.base.entry().name),
        _ => return None,
    })
}

fn yes_or_no(truth: bool) -> Value<'static> {
    text(if truth { "YES" } else { "NO" })
}

fn of_relation<'a>(database: &'a str, relation: &'a Relation, column: &str) -> Value<'a> {
    let is_table = relation.kind == RelationKind::Table;
    match column {
        "table_catalog" | "constraint_catalog" | "udt_catalog" | "object_catalog" | "view_catalog" => {
            text(database)
        }
        "table_schema" | "constraint_schema" | "object_schema" | "view_schema" => text(relation.namespace),
        "table_name" | "object_name" | "view_name" => text(&relation.name),
        "object_type" => text("TABLE"),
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
