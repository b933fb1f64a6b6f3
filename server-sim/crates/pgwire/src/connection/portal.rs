//! Portals: statements with their parameters and their position in the result. A cursor is a portal that `DECLARE`
//! creates.

use super::Connection;
use super::prepared::Prepared;
use super::rows::{ALL, Rows};
use crate::backend::{Memory, Parameters};
use crate::error::{Error, Result, code};
use crate::types::{Format, RowEncoder};
use bytes::BytesMut;
use hstreamdb_proto::sql_value::Value;
use pgwire::messages::extendedquery::PortalSuspended;
use pgwire::messages::response::EmptyQueryResponse;
use std::mem;
use std::sync::Arc;

const MAX_PORTALS: usize = 1000;

pub(super) struct Portal {
    pub prepared: Arc<Prepared>,
    /// None, one for all columns, or one for each.
    pub formats: Vec<Format>,
    pub progress: Progress,
    /// The transaction or savepoint in which the portal was created.
    pub epoch: u64,
    /// Whether it outlasts a commit.
    pub hold: bool,
    pub _memory: Option<Memory>,
}

pub(super) enum Progress {
    Bound(Parameters),
    Started(Rows),
    /// A `FETCH`, which takes its rows from this cursor, between these positions.
    Fetching {
        cursor: String,
        from: u64,
        to: u64,
    },
    /// The statement has failed, or has completed and has no rows.
    Ended,
}

impl Connection<'_> {
    pub(super) fn new_portal(
        &self,
        prepared: Arc<Prepared>,
        parameters: Parameters,
        formats: Vec<Format>,
    ) -> Portal {
        let progress = Progress::Bound(parameters);
        Portal { prepared, formats, progress, epoch: self.state.epoch(), hold: false, _memory: None }
    }

    /// Checks that a portal can be added, and reserves its memory.
    pub(super) fn admit_portal(&self, name: &str, bytes: usize) -> Result<Option<Memory>> {
        if !name.is_empty() && self.portals.contains_key(name) {
            return Err(Error::new(code::DUPLICATE_CURSOR, format!("cursor \"{name}\" already exists")));
        }
        if !name.is_empty() && self.portals.len() >= MAX_PORTALS {
            let message = format!("a session can have at most {MAX_PORTALS} open cursors");
            return Err(Error::new(code::PROGRAM_LIMIT_EXCEEDED, message)
                .with_hint("Close cursors after use, or end the transaction."));
        }
        self.retain(name, size_of::<Portal>() + bytes)
    }

    /// Sends at most `limit` rows of a started portal, and then PortalSuspended or CommandComplete.
    pub(super) async fn advance(&mut self, name: &str, portal: &mut Portal, limit: u64) -> Result<()> {
        if portal.prepared.is_empty() {
            self.wire.output.send(EmptyQueryResponse::new());
            return Ok(());
        }
        let source = self.row_source(&portal.prepared);
        let columns = source.columns();
        let (tag, count, sent) = match mem::replace(&mut portal.progress, Progress::Ended) {
            Progress::Started(rows) if columns.is_empty() => (rows.tag, rows.count, 0),
            Progress::Started(mut rows) => {
                if rows.is_endless && limit == ALL {
                    let message = "EMIT CHANGES does not end, and most clients show no rows before the end";
                    self.warn(
                        &Error::new(code::WARNING, message)
                            .with_hint("Use a cursor, or COPY (SELECT …) TO STDOUT."),
                    );
                }
                let sent = self.send_rows(&mut rows, limit, &source, &portal.formats).await?;
                let tag = rows.tag;
                let count = rows.count.or((rows.tag == "SELECT").then_some(sent));
                portal.progress = Progress::Started(rows);
                (tag, count, sent)
            }
            Progress::Fetching { cursor, from, to } => {
                let mut rows = self.take_cursor(&cursor)?;
                if rows.position != from {
                    return Err(cannot_run(name).with_detail("Another statement has moved its cursor."));
                }
                let sent = self.send_rows(&mut rows, limit.min(to - from), &source, &portal.formats).await?;
                self.return_cursor(&cursor, rows);
                portal.progress = Progress::Fetching { cursor, from: from + sent, to };
                ("FETCH", Some(sent), sent)
            }
            Progress::Bound(_) | Progress::Ended => return Err(cannot_run(name)),
        };
        self.send_notices();
        match sent == limit {
            true => self.wire.output.send(PortalSuspended::new()),
            false => self.wire.output.complete(tag, count),
        }
        Ok(())
    }

    async fn send_rows(
        &mut self,
        rows: &mut Rows,
        limit: u64,
        source: &Prepared,
        formats: &[Format],
    ) -> Result<u64> {
        let mut encoder = RowEncoder::new(source.columns(), formats, self.state.settings().style());
        let Some(encoding) = self.state.settings().encoding() else {
            return self.stream(rows, limit, &mut |row, out| encoder.data_row(row, out)).await;
        };
        let mut message = BytesMut::new();
        let mut write = |row: &[u8], out: &mut BytesMut| {
            message.clear();
            encoder.data_row(row, &mut message)?;
            encoding.encode_row(&message, source.columns(), formats, out)
        };
        self.stream(rows, limit, &mut write).await
    }

    /// Starts `FETCH`, or runs `MOVE`.
    pub(super) async fn fetch(&mut self, name: &str, count: u64, is_move: bool) -> Result<Progress> {
        let mut rows = self.take_cursor(name)?;
        // The client may have left an earlier FETCH suspended.
        let unread = rows.fetched_to.saturating_sub(rows.position);
        self.stream(&mut rows, unread, &mut |_, _| Ok(())).await?;
        if count == 0 && rows.position > 0 && !is_move {
            return Err(Error::new(code::OBJECT_NOT_IN_PREREQUISITE_STATE, "cursor can only scan forward"));
        }
        rows.fetched_to = rows.position.saturating_add(count);
        let progress = match is_move {
            true => Progress::Started(Rows::none(
                "MOVE",
                Some(self.stream(&mut rows, count, &mut |_, _| Ok(())).await?),
            )),
            false => Progress::Fetching { cursor: name.to_owned(), from: rows.position, to: rows.fetched_to },
        };
        self.return_cursor(name, rows);
        Ok(progress)
    }

    /// Takes the rows out of a cursor. Unless they are returned, the cursor has failed, and its memory is free.
    fn take_cursor(&mut self, name: &str) -> Result<Rows> {
        let cursor = self.portals.get_mut(name).ok_or_else(|| missing("cursor", name))?;
        match mem::replace(&mut cursor.progress, Progress::Ended) {
            Progress::Started(rows) => Ok(rows),
            _ => Err(cannot_run(name)),
        }
    }

    fn return_cursor(&mut self, name: &str, rows: Rows) {
        if let Some(cursor) = self.portals.get_mut(name) {
            cursor.progress = Progress::Started(rows);
        }
    }
}

/// The memory of a set of parameters.
pub(super) fn bytes_of(parameters: &[Value<'_>]) -> usize {
    let contents = parameters.iter().map(|value| match value {
        Value::Text(text) | Value::Json(text) => text.len(),
        Value::Bytes(bytes) => bytes.len(),
        _ => 0,
    });
    size_of_val(parameters) + contents.sum::<usize>()
}

pub(super) fn missing(noun: &str, name: &str) -> Error {
    Error::new(code::INVALID_CURSOR_NAME, format!("{noun} \"{name}\" does not exist"))
}

fn cannot_run(name: &str) -> Error {
    Error::new(code::OBJECT_NOT_IN_PREREQUISITE_STATE, format!("portal \"{name}\" cannot be run"))
}
