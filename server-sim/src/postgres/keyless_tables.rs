//! A table without a primary key is a declared stream that keeps its records. pandas creates no other kind.

use crate::error::{Class, Result};
use crate::node_state::access::Access;
use crate::statement::Described;
use hstream_query::internal::SchemaKind;
use hstreamdb_proto::parse::sql::{self, with_option};
use hstreamdb_proto::sql_value::pg_type::PgType;

/// The engine reports this only for a `CREATE TABLE` whose columns are valid.
const NO_KEY: &str = ">: a table needs a PRIMARY KEY;";

/// Describes any statement. A table that a stream cannot replace, such as one with defaults, keeps its error.
pub(super) async fn describe(node: &Access, text: &str, given: &[Option<PgType>]) -> Result<Described> {
    match Described::new(node, text, given).await {
        Err(error) if error.class() == Some(Class::InvalidQuerySql) && error.detail().contains(NO_KEY) => {
            let Some(text) = for_stream(text) else { return Err(error) };
            let text = with_option(&text, "DURATION", "UNLIMITED");
            Box::pin(Described::new(node, &text, given)).await.map_err(|_| error)
        }
        described => described,
    }
}

/// Whether a stream is as `CREATE TABLE` would create it.
pub(super) fn exists(node: &Access, name: &str) -> bool {
    let streams = &node.as_server().streams;
    streams.by_name(name).is_some_and(|stream| {
        stream.backlog_secs == 0
            && streams.retention_bytes(&stream) == 0
            && streams.schema(&stream).is_some_and(|schema| schema.kind == SchemaKind::Stream)
    })
}

/// Converts `CREATE TABLE` or `DROP TABLE` to the statement for a stream.
pub(super) fn for_stream(text: &str) -> Option<String> {
    let noun = sql::code(text).nth(1).filter(|noun| noun.is("TABLE"))?;
    Some(format!("{}STREAM{}", &text[..noun.start], &text[noun.start + noun.text.len()..]))
}
