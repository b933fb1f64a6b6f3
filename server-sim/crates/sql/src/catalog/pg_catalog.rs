//! The rows of `pg_catalog`. The relations for features that this server lacks are empty.

use super::names::{created_index, index_definition};
use super::objects::{NAMESPACES, PG_CATALOG, PUBLIC, ROLE, database_oid, namespace_oid, relations};
use super::pg_types::{self, COLLATIONS};
use super::rows::{Rows, TRUE, UNSET, number, text};
use super::{dependencies, keywords, settings, statistics};
use crate::values::Value;
use hstream_query::engine::{Relation, RelationColumn, RelationKind, Session};
use hstreamdb_proto::sql_value::pg_type::PgType;

const HEAP: u32 = 2;
const BTREE: u32 = 403;
const INTERNAL_LANGUAGE: u32 = 12;
const TABLESPACE: u32 = 1663;
pub(super) const UTF8: u32 = 6;

pub(super) fn fill(name: &str, session: &Session, rows: &mut Rows<'_>) {
    let facts = &session.facts;
    let mut add_all = |objects: &[(u32, &str)]| {
        objects.iter().for_each(|(oid, name)| rows.add(&|column| built_in(*oid, name, column)));
    };
    match name {
        "pg_namespace" => add_all(&NAMESPACES),
        "pg_am" => add_all(&[(HEAP, "heap"), (BTREE, "btree")]),
        "pg_proc" => pg_types::FUNCTIONS.iter().for_each(|(oid, name)| add_all(&[(*oid, name)])),
        "pg_collation" => add_all(&COLLATIONS),
        "pg_tablespace" => add_all(&[(TABLESPACE, "pg_default")]),
        "pg_database" => add_all(&[(database_oid(session), &facts.database)]),
        "pg_language" => add_all(&[(INTERNAL_LANGUAGE, "internal")]),
        "pg_roles" | "pg_user" | "pg_authid" | "pg_shadow" => add_all(&[(ROLE, &facts.user)]),
        "pg_type" => pg_types::all().for_each(|pg_type| rows.add(&|column| of_type(pg_type, column))),
        "pg_opclass" | "pg_opfamily" => {
            for (oid, base) in pg_types::operator_classes() {
                let name = format!("{}_ops", base.entry().name.trim_start_matches("any"));
                rows.add(&|column| match column {
                    "opcintype" => number(base.entry().oid),
                    _ => built_in(oid, &name, column),
                });
            }
        }
        "pg_settings" | "pg_show_all_settings" => settings::fill(session, rows),
        "pg_prepared_statements" | "pg_cursors" => {
            for (_, values) in facts.handles.iter().filter(|(relation, _)| *relation == name) {
                rows.add(&|column| {
                    values.iter().find(|(own, _)| *own == column).map_or(UNSET, |(_, value)| value.clone())
                });
            }
        }
        "pg_timezone_names" => settings::fill_zones(rows),
        "pg_get_keywords" => keywords::fill(rows),
        "pg_depend" => dependencies::fill(session, rows),
        _ if name.starts_with("pg_stat") => statistics::fill(name, session, rows),
        _ => relations(session).for_each(|(oid, relation)| add_relation(name, session, oid, relation, rows)),
    }
}

fn add_relation(name: &str, session: &Session, oid: u32, relation: &Relation, rows: &mut Rows<'_>) {
    let has_key = !relation.primary_key.is_empty();
    match (name, relation.kind, has_key) {
        ("pg_class", ..) => rows.add(&|column| class(session, oid, relation, column)),
        ("pg_index" | "pg_indexes", ..) if relation.index_of.is_some() => {
            rows.add(&|column| index(session, oid, relation, column))
        }
        ("pg_index" | "pg_constraint", _, true) => rows.add(&|column| key(oid, relation, column)),
        ("pg_rewrite", ..) if dependencies::has_rule(relation) => rows.add(&|column| match column {
            "oid" => number(oid + Session::RULE),
            "rulename" => text("_RETURN"),
            "ev_class" => number(oid),
            "ev_type" => text("1"),
            "ev_enabled" => text("O"),
            "is_instead" => TRUE,
            _ => UNSET,
        }),
        ("pg_attribute" | "pg_attrdef", ..) => {
            for (own, position) in relation.columns.iter().zip(1_u32..) {
                if name == "pg_attribute" || own.default.is_some() {
                    rows.add(&|column| match column {
                        "oid" => number(relation.default_oid(own)),
                        "attrelid" | "adrelid" => number(oid),
                        "attnum" | "adnum" => number(position),
                        _ => attribute(own, column),
                    });
                }
            }
        }
        ("pg_tables", RelationKind::Table, _)
        | ("pg_views", RelationKind::View, _)
        | ("pg_indexes", _, true) => {
            rows.add(&|column| match column {
                "schemaname" => text(relation.namespace),
                "tablename" | "viewname" => text(&relation.name),
                "tableowner" | "viewowner" => text(&session.facts.user),
                "hasindexes" => Value::Boolean(session.has_index(relation)),
                "definition" => relation.definition.as_deref().map_or(UNSET, text),
                "indexname" => Value::text(relation.key_name()),
                "indexdef" => Value::text(index_definition(relation, false)),
                _ => UNSET,
            });
        }
        _ => {}
    }
}

fn namespace(name: &str) -> Value<'static> {
    namespace_oid(name).map_or(UNSET, number)
}

/// A column of an object that every session has. The prefix of the column tells the kind of the object.
fn built_in<'a>(oid: u32, name: &'a str, column: &str) -> Value<'a> {
    match column {
        "oid" | "usesysid" | "opcfamily" => number(oid),
        _ if column.ends_with("name") => text(name),
        _ if column.ends_with("owner") || column == "datdba" => number(ROLE),
        _ if column.ends_with("namespace") => namespace(PG_CATALOG),
        "amtype" => text(if oid == HEAP { "t" } else { "i" }),
        "prokind" => text("f"),
        "prolang" => number(INTERNAL_LANGUAGE),
        "opcmethod" | "opfmethod" => number(BTREE),
        "encoding" => number(UTF8),
        "dattablespace" => number(TABLESPACE),
        "datlocprovider" | "collprovider" => text("c"),
        "datcollate" | "datctype" | "collcollate" | "collctype" => text("C"),
        "datconnlimit" | "rolconnlimit" | "collencoding" => number(-1),
        "datallowconn" | "rolcanlogin" | "rolinherit" | "collisdeterministic" | "opcdefault" => TRUE,
        _ => UNSET,
    }
}

fn class<'a>(session: &Session, oid: u32, relation: &'a Relation, column: &str) -> Value<'a> {
    let (kind, method) = match relation.kind {
        RelationKind::Table => ("r", HEAP),
        RelationKind::View => ("v", 0),
        RelationKind::Index => ("i", BTREE),
    };
    match column {
        "oid" => number(oid),
        "relname" => text(&relation.name),
        "relnamespace" => namespace(relation.namespace),
        "relowner" => number(ROLE),
        "relkind" => text(kind),
        "relam" => number(method),
        // The number of rows is unknown.
        "reltuples" => Value::Float(-1.0),
        "relhasindex" => Value::Boolean(session.has_index(relation)),
        "relhasrules" => Value::Boolean(dependencies::has_rule(relation)),
        "relpersistence" => text("p"),
        "relnatts" => number(relation.columns.len()),
        "relispopulated" => TRUE,
        "relreplident" => text(if method == HEAP && relation.namespace == PUBLIC { "d" } else { "n" }),
        _ => UNSET,
    }
}

fn attribute<'a>(own: &'a RelationColumn, column: &str) -> Value<'a> {
    match column {
        "attname" => text(&own.name),
        "atttypid" => number(own.pg_type.oid()),
        "atttypmod" => number(own.pg_type.modifier),
        "attndims" => number(own.pg_type.levels),
        "attnotnull" => Value::Boolean(own.not_null),
        "atthasdef" => Value::Boolean(own.default.is_some()),
        "adbin" => own.default.as_deref().map_or(UNSET, text),
        "attstattarget" | "attcacheoff" => number(-1),
        "attislocal" => TRUE,
        _ => of_type(own.pg_type, column),
    }
}

fn of_type(pg_type: PgType, column: &str) -> Value<'static> {
    let entry = pg_type.base.entry();
    let is_array = pg_type.levels > 0;
    match column {
        "oid" => number(pg_type.oid()),
        "typname" => Value::text(pg_types::name(pg_type)),
        "typnamespace" => namespace(PG_CATALOG),
        "typowner" => number(ROLE),
        "typlen" | "attlen" => number(pg_type.length()),
        "typbyval" | "attbyval" => Value::Boolean(pg_types::is_by_value(pg_type)),
        "typalign" | "attalign" => text(pg_types::alignment(pg_type)),
        "typstorage" | "attstorage" => text(pg_types::storage(pg_type)),
        "typcollation" | "attcollation" => number(pg_types::collation(pg_type)),
        "typtype" => text(if matches!(pg_types::category(pg_type), 'P' | 'X') { "p" } else { "b" }),
        "typisdefined" => TRUE,
        "typdelim" => text(","),
        "typtypmod" => number(-1),
        "typcategory" => Value::text(pg_types::category(pg_type).to_string()),
        "typelem" if is_array => number(entry.oid),
        "typinput" | "typoutput" | "typreceive" | "typsend" => {
            pg_types::function(pg_type, column).map_or(UNSET, |(oid, _)| number(oid))
        }
        _ if is_array => UNSET,
        "typelem" => entry.base.vector_element().map_or(UNSET, |element| number(element.entry().oid)),
        "typarray" => number(entry.array_oid),
        _ => UNSET,
    }
}

fn operator_class(column: &RelationColumn) -> String {
    pg_types::operator_class(column.pg_type).0.to_string()
}

/// A column of the index or the constraint of a primary key.
fn key(oid: u32, table: &Relation, column: &str) -> Value<'static> {
    match column {
        "oid" => number(oid + Session::CONSTRAINT),
        "indexrelid" | "conindid" => number(oid + Session::INDEX),
        "indrelid" | "conrelid" => number(oid),
        "conname" => Value::text(table.key_name()),
        "connamespace" => namespace(table.namespace),
        "contype" => text("p"),
        "confupdtype" | "confdeltype" | "confmatchtype" => text(" "),
        "indnatts" | "indnkeyatts" => number(table.primary_key.len()),
        "indkey" | "conkey" => Value::array(table.primary_key.iter().map(|index| (index + 1).to_string())),
        "indcollation" => {
            Value::array(table.key_columns().map(|own| pg_types::collation(own.pg_type).to_string()))
        }
        "indclass" => Value::array(table.key_columns().map(operator_class)),
        "indoption" => Value::array(table.primary_key.iter().map(|_| "0".to_owned())),
        "indisunique" | "indisprimary" | "indimmediate" | "indisvalid" | "indisready" | "indislive" => TRUE,
        "convalidated" | "conislocal" | "connoinherit" => TRUE,
        _ => UNSET,
    }
}

/// A column of the result of `CREATE INDEX`.
fn index<'a>(session: &Session, oid: u32, relation: &'a Relation, column: &str) -> Value<'a> {
    let Some((table, index)) = &relation.index_of else { return UNSET };
    let columns = relation.columns.iter();
    match column {
        "schemaname" => text(table.namespace),
        "tablename" => text(&table.name),
        "indexname" => text(&index.name),
        "indexdef" => Value::text(created_index(table, index, false)),
        "indexrelid" => number(oid),
        "indrelid" => session.oid_of(&table.name).map_or(UNSET, number),
        "indnatts" | "indnkeyatts" => number(columns.len()),
        "indkey" => {
            let positions =
                columns.filter_map(|own| table.columns.iter().position(|one| one.name == own.name));
            Value::array(positions.map(|position| (position + 1).to_string()))
        }
        "indcollation" => Value::array(columns.map(|own| pg_types::collation(own.pg_type).to_string())),
        "indclass" => Value::array(columns.map(operator_class)),
        "indoption" => {
            let flags =
                index.columns.iter().map(|own| u8::from(own.is_descending) | u8::from(own.nulls_first) << 1);
            Value::array(flags.map(|flags| flags.to_string()))
        }
        "indimmediate" | "indisvalid" | "indisready" | "indislive" => TRUE,
        _ => UNSET,
    }
}
