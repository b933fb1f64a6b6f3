//! The rows of `pg_depend`. A view depends on its sources as a whole, through its rule.

use super::objects::{self, PG_CATALOG, PUBLIC};
use super::rows::{Rows, UNSET, number, text};
use hstream_query::engine::{Relation, RelationKind, Session};

const NORMAL: &str = "n";
const AUTOMATIC: &str = "a";
const INTERNAL: &str = "i";

/// The relation that lists an object, and the object's OID.
type Object = (&'static str, u32);

/// Whether a relation has a row in `pg_rewrite`.
pub(super) fn has_rule(relation: &Relation) -> bool {
    relation.kind == RelationKind::View && relation.namespace == PUBLIC
}

pub(super) fn fill(session: &Session, rows: &mut Rows<'_>) {
    let class = |name: &str| objects::declared(PG_CATALOG, name).map_or(UNSET, |one| number(one.oid));
    let mut add = |object: Object, on: Object, column_index: Option<usize>, kind: &'static str| {
        rows.add(&|column| match column {
            "classid" => class(object.0),
            "objid" => number(object.1),
            "refclassid" => class(on.0),
            "refobjid" => number(on.1),
            "refobjsubid" => column_index.map_or(UNSET, |index| number(index + 1)),
            "deptype" => text(kind),
            _ => UNSET,
        });
    };
    let schema = ("pg_namespace", objects::namespace_oid(PUBLIC).unwrap_or_default());
    for (oid, relation) in objects::own_relations(session) {
        let this = ("pg_class", oid);
        match (relation.kind, &relation.index_of) {
            (_, Some((table, _))) => {
                let Some(table_oid) = session.oid_of(&table.name) else { continue };
                for own in &relation.columns {
                    let index = table.columns.iter().position(|column| column.name == own.name);
                    add(this, ("pg_class", table_oid), index, AUTOMATIC);
                }
            }
            (RelationKind::Index, None) => {
                add(this, ("pg_constraint", oid - Session::INDEX + Session::CONSTRAINT), None, INTERNAL);
            }
            _ => add(this, schema, None, NORMAL),
        }
        for index in &relation.primary_key {
            add(("pg_constraint", oid + Session::CONSTRAINT), this, Some(*index), AUTOMATIC);
        }
        for (index, column) in relation.columns.iter().enumerate().filter(|(_, own)| own.default.is_some()) {
            add(("pg_attrdef", relation.default_oid(column)), this, Some(index), AUTOMATIC);
        }
        if has_rule(relation) {
            let rule = ("pg_rewrite", oid + Session::RULE);
            add(rule, this, None, INTERNAL);
            objects::sources(session, relation)
                .for_each(|(oid, _)| add(rule, ("pg_class", oid), None, NORMAL));
        }
    }
}
