//! `COPY … FROM STDIN`. One part of the rows is stored while the next is decoded, so the parts keep their order.

use super::changes::reserve;
use super::stream_target::{KEY, StreamTarget};
use super::table_target::TableTarget;
use super::target::{FailedPart, PART_BYTES, Target};
use crate::node_state::access::Access;
use crate::postgres::errors::pg_error;
use crate::query::Settings;
use crate::statement::InsertTarget;
use futures::future::BoxFuture;
use hstream_pgwire::{Column, CopyIn, Error, Outcome, Page, Result, code};
use hstream_query::engine::{Schema, SchemaColumn, SchemaKind};
use hstream_query::{StateMemory, scaled};
use hstreamdb_proto::sql_value::Value;
use hstreamdb_proto::sql_value::declared::DeclaredColumn;
use hstreamdb_proto::sql_value::pg_type::{Base, PgType};
use std::collections::BTreeSet;
use tokio::task::JoinHandle;

/// A `COPY` with up to this much input stores nothing if it fails, as in PostgreSQL.
const WHOLE_INPUT_BYTES: usize = 4 << 20;
/// The memory of a load, as a multiple of the size of its buffered rows.
const COPIES: usize = 3;
/// A part can exceed its size, because rows arrive in groups. This bounds that for short rows of a wide relation.
const MAX_PART_BYTES: usize = 512 << 20;

const UNDECLARED: &str = "the stream has no declared columns, so COPY has stored all values as strings, and unquoted names in lower case; \
    ALTER STREAM … ADD COLUMNS gives them types";

/// Begins a copy into `relation`, which is SQL text. No `listed` columns means all.
pub(in crate::postgres) async fn copy_in(
    node: &Access,
    relation: &str,
    listed: &[String],
    settings: Settings,
) -> Result<Box<dyn CopyIn>> {
    let InsertTarget { stream, schema } =
        InsertTarget::find(node, relation).await.map_err(|error| pg_error(&error, ""))?;
    let warnings =
        BTreeSet::from_iter((schema.is_none() && !listed.is_empty()).then(|| UNDECLARED.to_owned()));
    let schema = match schema {
        Some(schema) => schema,
        None => text_columns(listed)?.into(),
    };
    let fields = schema.columns.iter().map(DeclaredColumn::try_from).collect::<Result<Vec<_>, _>>();
    let fields = fields.map_err(|why| Error::new(code::FEATURE_NOT_SUPPORTED, why))?;
    let columns = columns(&stream.name, &schema, &fields, listed)?;
    let relation = stream.name.clone();
    let target: Box<dyn Target> = match schema.kind {
        SchemaKind::Table => {
            Box::new(TableTarget::new(node, &stream.name, fields, &columns, settings).await?)
        }
        _ => Box::new(StreamTarget::new(node, stream, fields, &columns)),
    };
    Ok(Box::new(Load {
        node: node.clone(),
        relation,
        columns,
        target,
        part_bytes: scaled(PART_BYTES),
        max_part_bytes: scaled(MAX_PART_BYTES),
        progress: Progress::default(),
        storing: None,
        warnings,
        memory: reserve(COPIES * scaled(PART_BYTES)).await?,
    }))
}

/// The columns of an undeclared stream.
fn text_columns(listed: &[String]) -> Result<Schema> {
    let mut schema = Schema { kind: SchemaKind::Stream, columns: Vec::new(), primary_key: Vec::new() };
    for name in listed.iter().filter(|name| *name != KEY) {
        if schema.position(name, true).is_none() {
            let added = schema.add(SchemaColumn { is_quoted: true, ..SchemaColumn::of_field(name, "TEXT") });
            added.map_err(|why| Error::new(code::PROGRAM_LIMIT_EXCEEDED, why))?;
        }
    }
    Ok(schema)
}

/// Returns the columns of the input, in their declared spelling.
fn columns(
    relation: &str,
    schema: &Schema,
    fields: &[DeclaredColumn],
    listed: &[String],
) -> Result<Vec<Column>> {
    let named = |name: &str, pg_type| Column { name: name.to_owned(), field: Some(name.to_owned()), pg_type };
    let of_field =
        |field: &DeclaredColumn| named(&field.name, field.data_type.map_or(PgType::TEXT, PgType::from));
    let mut columns = match (listed, fields) {
        ([], []) => vec![Column { field: None, ..named("record", Base::Jsonb.into()) }],
        ([], _) => fields.iter().map(of_field).collect(),
        _ => Vec::new(),
    };
    for name in listed {
        let column = match schema.position(name, true).and_then(|index| fields.get(index)) {
            Some(field) => of_field(field),
            None if name == KEY && schema.kind == SchemaKind::Stream => named(KEY, PgType::TEXT),
            None => {
                let text = format!("column \"{name}\" of relation \"{relation}\" does not exist");
                return Err(Error::new(code::UNDEFINED_COLUMN, text));
            }
        };
        if columns.contains(&column) {
            return Err(Error::new(
                code::DUPLICATE_COLUMN,
                format!("column \"{name}\" specified more than once"),
            ));
        }
        columns.push(column);
    }
    Ok(columns)
}

/// Counts of rows from the start of the input.
#[derive(Default)]
struct Progress {
    read: u64,
    sent: u64,
    stored: u64,
    /// The rows between `stored` and `sent` that are stored too.
    scattered: u64,
    /// Whether further rows between `stored` and `sent` may be stored.
    is_uncertain: bool,
}

impl Progress {
    /// Adds to an error which rows were stored. Many programs show only the message.
    fn explain(&self, mut error: Error) -> Error {
        let Progress { sent, stored, scattered, is_uncertain, .. } = *self;
        if stored + scattered == 0 && !is_uncertain {
            let field = if error.detail.is_none() { &mut error.detail } else { &mut error.hint };
            field.get_or_insert_with(|| "COPY has stored no rows.".into());
            return error;
        }
        let rest = match (is_uncertain, scattered) {
            (true, _) => format!("possibly some of rows {} to {sent}", stored + 1),
            (false, 0) => "no others".to_owned(),
            (false, _) => format!("{scattered} of rows {} to {sent}", stored + 1),
        };
        error.message = format!("{}; COPY has stored the first {stored} rows, and {rest}", error.message);
        error.after_write()
    }
}

struct Load {
    node: Access,
    relation: String,
    columns: Vec<Column>,
    target: Box<dyn Target>,
    part_bytes: usize,
    max_part_bytes: usize,
    progress: Progress,
    storing: Option<JoinHandle<Result<Vec<String>, FailedPart>>>,
    warnings: BTreeSet<String>,
    memory: StateMemory,
}

impl Load {
    /// Waits for the part that is being stored.
    async fn settle(&mut self) -> Result<()> {
        let Some(storing) = self.storing.take() else { return Ok(()) };
        let stored = storing.await;
        self.progress.is_uncertain = stored.is_err();
        match stored.map_err(|why| Error::new(code::STATEMENT_COMPLETION_UNKNOWN, why.to_string()))? {
            Ok(warnings) => {
                self.progress.stored = self.progress.sent;
                self.warnings.extend(warnings);
                Ok(())
            }
            Err(FailedPart { error, leading, scattered }) => {
                self.progress.stored += leading;
                (self.progress.scattered, self.progress.is_uncertain) = (scattered, error.has_written);
                Err(error)
            }
        }
    }

    /// Begins to store the buffered rows, with the rights that the token has now.
    async fn send(&mut self, is_last: bool) -> Result<()> {
        let has_rows = self.progress.read > self.progress.sent;
        if has_rows && self.storing.is_some() {
            self.target.prepare(&self.node).await;
        }
        self.settle().await?;
        if has_rows {
            let node = self.node.current().map_err(|error| pg_error(&error, ""))?;
            self.storing = Some(tokio::spawn(self.target.take(node, is_last && self.progress.sent == 0)));
            self.progress.sent = self.progress.read;
        }
        Ok(())
    }
}

impl CopyIn for Load {
    fn columns(&self) -> &[Column] {
        &self.columns
    }

    fn push(&mut self, row: &[Value<'_>]) -> Result<()> {
        if self.target.bytes() > self.max_part_bytes {
            let text =
                "these short rows take too much memory with all columns of their target: list more columns";
            return Err(Error::new(code::PROGRAM_LIMIT_EXCEEDED, text));
        }
        self.target.push(row).map(|()| self.progress.read += 1)
    }

    fn drain(&mut self, input_bytes: usize) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let bytes = self.target.bytes();
            let may_be_whole = self.progress.sent == 0
                && input_bytes <= scaled(WHOLE_INPUT_BYTES)
                && bytes < self.max_part_bytes / 2;
            if bytes < self.part_bytes || (may_be_whole && self.memory.resize(COPIES * bytes).await.is_ok()) {
                return Ok(());
            } else if self.node.statements.draining.is_cancelled() {
                // The client learns which rows were stored only while the node still runs.
                return Err(Error::new(code::ADMIN_SHUTDOWN, "the server is stopping"));
            }
            self.send(false).await?;
            // Parts of the usual size follow the rows that were held back.
            if bytes > 2 * self.part_bytes {
                self.settle().await?;
                // Shrinking cannot fail.
                let _ = self.memory.resize(COPIES * self.part_bytes).await;
            }
            Ok(())
        })
    }

    fn finish(mut self: Box<Self>) -> BoxFuture<'static, Result<Outcome>> {
        Box::pin(async move {
            let sent = self.send(true).await;
            sent.and(self.settle().await).map_err(|error| self.progress.explain(error))?;
            let page = Page { warnings: self.warnings.into_iter().collect(), ..Page::default() };
            Ok(Outcome { count: Some(self.progress.stored), page, more: None })
        })
    }

    fn abort(mut self: Box<Self>, error: Error) -> BoxFuture<'static, Error> {
        Box::pin(async move {
            // The part that was being stored has earlier rows, so its error comes first.
            let earlier = self.settle().await.err().filter(|_| !error.is_fatal);
            let error = self.progress.explain(earlier.unwrap_or(error));
            // A client that has given up, or has disconnected, does not read the error.
            if error.has_written {
                let Progress { stored, sent, .. } = self.progress;
                let relation = &self.relation;
                tracing::warn!(
                    relation,
                    stored,
                    sent,
                    "a COPY did not complete, but the rows that it has stored stay"
                );
            }
            error
        })
    }
}
