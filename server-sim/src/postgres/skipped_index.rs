//! Accepts a plain `CREATE INDEX` on a table without a key, with a warning.
//!
//! pandas sends it between `CREATE TABLE` and the rows, so a refusal would leave a replaced table empty. Such an index
//! changes no result.

use super::caller::Caller;
use crate::auth::Right;
use crate::statement::is_keyless_table;
use async_trait::async_trait;
use hstream_pgwire::{
    Description, Error, Kind, Outcome, Page, Parameters, Result, Settings, Statement, code,
};
use hstreamdb_proto::parse::sql;
use hstreamdb_proto::sql_value::pg_type::PgType;

pub(super) struct SkippedIndex {
    table: String,
    description: Description,
}

impl SkippedIndex {
    /// Returns `None` for any other statement, and for an index that the engine is to refuse.
    pub(super) fn prepare(caller: &Caller, text: &str) -> Result<Option<SkippedIndex>> {
        let Some((table, column)) = parse(text) else { return Ok(None) };
        let node = caller.access()?;
        let may_manage = node.caller().check(Right::Manage, &table).is_ok();
        if !may_manage || !is_keyless_table(&node, &table) {
            return Ok(None);
        }
        let streams = &node.as_server().streams;
        let schema = streams.by_name(&table).and_then(|stream| streams.schema(&stream));
        if !schema
            .is_some_and(|schema| schema.columns.iter().any(|one| one.name.eq_ignore_ascii_case(&column)))
        {
            return Err(Error::new(code::UNDEFINED_COLUMN, format!("column \"{column}\" does not exist")));
        }
        // It stores nothing, so a transaction can still roll back.
        let description = Description {
            kind: Kind::Read,
            tag: "CREATE INDEX",
            parameters: Vec::new(),
            columns: Vec::new(),
        };
        Ok(Some(SkippedIndex { table, description }))
    }

    fn outcome(&self) -> Outcome {
        let warning = format!(
            "no index was created, so each read scans all of \"{}\"; for reads by key, create a table with a primary key",
            self.table
        );
        Outcome { page: Page { warnings: vec![warning], ..Page::default() }, ..Outcome::default() }
    }
}

/// Returns the table and the column of `CREATE INDEX name ON table (column)`.
fn parse(text: &str) -> Option<(String, String)> {
    let mut tokens = sql::code(text).peekable();
    tokens.next_if(|token| token.is("CREATE"))?;
    tokens.next_if(|token| token.is("INDEX"))?;
    tokens.next()?.name()?;
    tokens.next_if(|token| token.is("ON"))?;
    let table = sql::relation_name(&mut tokens)?;
    tokens.next_if(|token| token.is("("))?;
    let column = tokens.next()?.name()?;
    tokens.next_if(|token| token.is(")"))?;
    tokens.all(|token| token.is(";")).then_some((table, column))
}

#[async_trait]
impl Statement for SkippedIndex {
    fn description(&self) -> &Description {
        &self.description
    }

    async fn run(&self, _: Parameters, _: &Settings) -> Result<Outcome> {
        Ok(self.outcome())
    }

    async fn run_many(&self, _: &[Parameters], _: &[&[Option<PgType>]]) -> Vec<Result<Outcome>> {
        vec![Ok(self.outcome())]
    }
}
