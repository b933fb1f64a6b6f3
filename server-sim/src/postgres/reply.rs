//! The tags, columns and rows of statements other than `SELECT`.

use crate::operations::structure::structure;
use crate::query::Action;
use crate::statement::Reply;
use hstream_pgwire::{Column, Page};
use hstream_query::engine::Kind;
use hstreamdb_proto::parse::sql::code;
use hstreamdb_proto::sql_value::pg_type::Base::{self, Bool, Int8, Jsonb, Text};
use hstreamdb_proto::sql_value::pg_type::PgType;
use prost::Message as _;
use serde_json::{Value, json};

/// The field of a row that has only one value.
const VALUE: &str = "value";

const DEFINITION_TAGS: &str = "CREATE STREAM,CREATE TABLE,CREATE TABLES,CREATE VIEW,CREATE CONNECTOR,ALTER STREAM,ALTER TABLE,\
    ALTER VIEW,ALTER QUERY,ALTER CONNECTOR,DROP STREAM,DROP TABLE,DROP VIEW,DROP QUERY,DROP CONNECTOR,CREATE,ALTER,DROP,PAUSE,RESUME,\
    TERMINATE,REFRESH,CREATE INDEX,DROP INDEX";

/// Returns the tag of a statement that changes a definition. Its command does not tell a table from a view.
pub(super) fn definition_tag(sql: &str) -> &'static str {
    let mut words = code(sql).take(5).map(|token| token.text.to_ascii_uppercase());
    let verb = words.next().unwrap_or_default();
    let known = |tag: &str| DEFINITION_TAGS.split(',').find(|known| *known == tag);
    words.find_map(|noun| known(&format!("{verb} {noun}"))).or_else(|| known(&verb)).unwrap_or("CREATE QUERY")
}

/// Returns the tag of a statement that changes rows.
pub(super) fn change_tag(sql: &str) -> &'static str {
    let tags = [("INSERT", "INSERT 0"), ("UPDATE", "UPDATE"), ("DELETE", "DELETE")];
    let verb = code(sql).find_map(|token| tags.into_iter().find(|(verb, _)| token.is(verb)));
    verb.map_or("TRUNCATE TABLE", |(_, tag)| tag)
}

/// Returns the rows of `RETURNING`, and the warnings.
pub(super) fn page(reply: Reply) -> Page {
    let Reply { returned, mut warnings, side_warnings, .. } = reply;
    warnings.extend(side_warnings);
    Page { rows: returned.unwrap_or_default().rows, warnings, ..Page::default() }
}

/// The form of the result of `SHOW`, `DESCRIBE` or `EXPLAIN`.
#[derive(Clone, Copy)]
pub(super) enum Listing {
    /// One row per object. Each column has a name, a field and a type.
    Objects(&'static [(&'static str, &'static str, Base)]),
    /// One value in a column with this name.
    One(&'static str, Base),
    /// One row per line.
    Plan,
}

impl Listing {
    pub(super) fn of(action: &Action) -> Option<Listing> {
        Some(match action {
            Action::Show(Kind::Stream) => Listing::Objects(&[
                ("name", "streamName", Text),
                ("shards", "shardCount", Int8),
                ("replicas", "replicationFactor", Int8),
                ("retention_seconds", "backlogDuration", Int8),
            ]),
            Action::Show(Kind::View) => Listing::Objects(&[
                ("name", "viewId", Text),
                ("status", "status", Text),
                ("query", "queryName", Text),
                ("owner", "owner", Text),
                ("sql", "sql", Text),
            ]),
            Action::Show(Kind::Query) => Listing::Objects(&[
                ("name", "id", Text),
                ("status", "status", Text),
                ("node", "nodeId", Int8),
                ("is_table", "isTable", Bool),
                ("rows_read", "rowsRead", Int8),
                ("rows_behind", "rowsBehind", Int8),
                ("rows_dropped", "rowsDropped", Jsonb),
                ("trouble", "trouble", Text),
                ("warnings", "warnings", Jsonb),
            ]),
            Action::Show(Kind::Connector) => Listing::Objects(&[
                ("name", "name", Text),
                ("type", "type", Text),
                ("target", "target", Text),
                ("status", "status", Text),
                ("owner", "owner", Text),
            ]),
            Action::ShowFunctions => Listing::Objects(&[
                ("name", "name", Text),
                ("category", "category", Text),
                ("signature", "signature", Text),
                ("description", "description", Text),
            ]),
            Action::Describe(..) | Action::DescribeSelect(_) => Listing::One("description", Jsonb),
            Action::ShowCreate(..) => Listing::One("create_statement", Text),
            Action::Explain(_) => Listing::Plan,
            _ => return None,
        })
    }

    /// Some clients show rows only under the tag `SELECT`.
    pub(super) fn tag(self) -> &'static str {
        if matches!(self, Listing::Plan) { "EXPLAIN" } else { "SELECT" }
    }

    pub(super) fn columns(self) -> Vec<Column> {
        let column = |(name, field, base): (&str, &str, Base)| Column {
            name: name.to_owned(),
            field: Some(field.to_owned()),
            pg_type: PgType::of(base),
        };
        match self {
            Listing::Objects(columns) => columns.iter().copied().map(column).collect(),
            Listing::One(name, base) => vec![column((name, VALUE, base))],
            Listing::Plan => vec![column(("QUERY PLAN", VALUE, Text))],
        }
    }

    pub(super) fn page(self, Reply { values, warnings, .. }: Reply) -> Page {
        let objects = values.into_iter().flat_map(|value| match (self, value) {
            (Listing::Objects(_), Value::Array(objects)) => objects,
            (Listing::Plan, Value::String(plan)) => plan.lines().map(|line| json!({ VALUE: line })).collect(),
            (_, value) => vec![json!({ VALUE: value })],
        });
        Page {
            rows: objects.filter_map(structure).map(|row| row.encode_to_vec().into()).collect(),
            warnings,
            ..Page::default()
        }
    }
}
