//! Copies the rows of a table, and finds the binlog position from which its changes follow.
//!
//! Every transaction before that position is in the snapshot. On MySQL the snapshot can also have the first
//! transactions after it. Their events have whole rows, so applying them again ends on the same rows.

use super::{
    cell::Cell,
    column::Kind,
    config::Config,
    definition::{Description, Unfit, describe},
    key_order,
    moment::Moment,
    name::{TableName, quote},
    position::Position,
    record::Field,
    session::{LOCK_WAIT_TIMEOUT, SILENCE_TIMEOUT, Session, code_of, failure, field, within},
    table::Table,
};
use crate::{
    emitter::{Emitter, Operation, Truncation},
    parts::Parts,
    state::State,
};
use futures::FutureExt as _;
use hstream_airbyte::failure::Result;
use mysql_async::{Value, prelude::Queryable as _};
use std::pin::pin;

/// Under backpressure, the server keeps the read view and the table's metadata lock for at most this many seconds.
const MAX_STALL_SECONDS: u32 = 600;
/// Attempts to open a read view between two commits.
const VIEW_ATTEMPTS: u32 = 8;

#[derive(Debug)]
pub struct ReadView {
    pub description: Description,
    /// The view has all transactions before this position.
    pub position: Position,
    /// It has none after the location with this number.
    pub end: u64,
}

/// The reason why a snapshot cannot start.
#[derive(Debug)]
pub enum Obstacle {
    Unfit(Unfit),
    /// A later attempt can succeed.
    Busy(String),
}

/// Opens a read view of the table that has all transactions before `reader`. Its position has GTIDs only if that one
/// does.
pub async fn begin(
    session: &mut Session,
    table: &TableName,
    reader: &Position,
    config: &Config,
) -> Result<std::result::Result<ReadView, Obstacle>> {
    let busy = |cause: &str| Ok(Err(Obstacle::Busy(cause.to_owned())));
    let doing = &format!("start a snapshot of {table}");
    let time_limit = if session.is_mariadb { "max_statement_time" } else { "max_execution_time" };
    session
        .rows(&format!("SET SESSION {time_limit} = 0, net_write_timeout = {MAX_STALL_SECONDS}"), doing)
        .await?;
    session.rows("SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ", doing).await?;
    let description = match describe(session, table, config).await? {
        Ok(description) => description,
        Err(unfit) => return Ok(Err(Obstacle::Unfit(unfit))),
    };
    // A GTID counts as executed once its transaction is visible, but the file has the transaction earlier.
    let needs_lock = !session.has_gtids() && config.takes_snapshots;
    if needs_lock && let Some(obstacle) = lock(session, table).await? {
        return Ok(Err(obstacle));
    }
    let (mut position, mut end) = open_view(session, doing).await?;
    for _ in 1..VIEW_ATTEMPTS {
        if needs_lock || position.location.number() == end && position.includes(reader) {
            break;
        }
        (position, end) = open_view(session, doing).await?;
    }
    if config.takes_snapshots
        && (!position.includes(reader) || position.gtids.is_some() != reader.gtids.is_some())
    {
        return busy("it would lack transactions that are still committing");
    }
    position.gtids.take_if(|_| reader.gtids.is_none());
    if !describe(session, table, config).await?.is_ok_and(|now| now.definition == description.definition) {
        return busy("the table is being altered");
    }
    Ok(Ok(ReadView { description, position, end }))
}

/// Returns the bounds of a new view, as in [`ReadView`].
async fn open_view(session: &mut Session, doing: &str) -> Result<(Position, u64)> {
    let start = "START TRANSACTION WITH CONSISTENT SNAPSHOT, READ ONLY";
    if session.is_mariadb {
        session.rows(start, doing).await?;
        let status = session.rows("SHOW SESSION STATUS LIKE 'binlog\\_snapshot\\_%'", doing).await?;
        let value = |name: &str| {
            status.iter().find(|row| field(row, 0).ends_with(name)).map_or("", |row| field(row, 1))
        };
        let location = session.position(value("_file"), value("_position"), None)?.location;
        let file = location.file.replace('\\', "\\\\").replace('\'', "''");
        let sql = format!("SELECT IFNULL(BINLOG_GTID_POS('{file}', {}), 'unknown')", location.offset);
        let gtids = session.row(&sql, doing).await?;
        return Ok((
            session.position(value("_file"), value("_position"), Some(field(&gtids, 0)))?,
            location.number(),
        ));
    }
    let position = session.end_of_log().await?;
    // This also releases the table lock.
    session.rows(start, doing).await?;
    Ok((position, session.end_of_log().await?.location.number()))
}

/// Locks the table against writes. While it waits for open transactions, new writers wait too, so the attempt is short.
async fn lock(session: &mut Session, table: &TableName) -> Result<Option<Obstacle>> {
    let doing = &format!("lock {table} for the start of its snapshot");
    session.rows("SET SESSION lock_wait_timeout = 1", doing).await?;
    let Err(error) = session.try_rows(&format!("LOCK TABLES {table} READ")).await else { return Ok(None) };
    let failure = session.failure(&error, doing);
    Ok(Some(match code_of(&error) {
        Some(LOCK_WAIT_TIMEOUT) => {
            let cause = "a long transaction writes to it; wait for that to end, or set gtid_mode = ON, which needs no lock";
            Obstacle::Busy(cause.to_owned())
        }
        Some(_) => Obstacle::Unfit(Unfit { failure, is_missing: false }),
        None => return Err(failure),
    }))
}

/// Emits the rows of the read view that [`begin`] has opened, from the table's bookmark on, and moves that.
///
/// `parts` come with the state to which their bookmarks are added.
pub async fn copy(
    session: &mut Session,
    name: &TableName,
    table: &mut Table,
    mut parts: Option<(Parts, State)>,
    emitter: &mut Emitter,
) -> Result<()> {
    let Session { connection, address, account, .. } = session;
    let failed = |error| failure(&error, &format!("copy the rows of {name}"), address, account);
    let writer = &table.writer;
    let bookmark = table.state.bookmark.as_ref();
    // The values of omitted columns stay in the database.
    let mut columns = vec!["NULL".to_owned(); writer.fields.len()];
    writer.captured.iter().for_each(|index| columns[*index] = expression(&writer.fields[*index]));
    let order = if parts.is_some() { key_order::clauses(table, bookmark) } else { String::new() };
    let sql = format!("SELECT {} FROM {name}{order}", columns.join(", "));
    // The binary protocol of a prepared statement has all bits of a float.
    let statement = within(SILENCE_TIMEOUT, connection.prep(sql)).await.map_err(failed)?;
    let mut rows = within(SILENCE_TIMEOUT, connection.exec_iter(&statement, ())).await.map_err(failed)?;
    match parts.as_mut().zip(bookmark) {
        Some(((parts, _), bookmark)) => parts.resume(bookmark, &writer.stream, emitter)?,
        None => emitter.truncate(&writer.stream, Truncation::Snapshot)?,
    }
    loop {
        let mut next = pin!(rows.next());
        // Most rows are in the buffer, and need no timer.
        let row = match next.as_mut().now_or_never() {
            Some(row) => row,
            None => within(SILENCE_TIMEOUT, next).await,
        };
        let Some(row) = row.map_err(failed)? else { return Ok(()) };
        let text = |&index: &usize| key_order::text(row.as_ref(index)?, &writer.fields[index].kind);
        let key = || writer.key.iter().map(text).collect();
        if let Some((parts, state)) = &mut parts
            && let Some(next) = parts.before_row(&writer.stream, emitter, key)?
        {
            state.streams.insert(writer.stream.clone(), table.state.entry(Some(&next)));
            emitter.state(state)?;
            table.state.bookmark = Some(next);
        }
        writer.write(emitter, Operation::Snapshot, None, |column| {
            row.as_ref(column).map_or(Cell::Absent, cell)
        })?;
    }
}

/// Selects a column in the form that the binlog has.
fn expression(field: &Field) -> String {
    let column = quote(&field.name);
    match field.kind {
        Kind::Enum(_) | Kind::Set(_) | Kind::Bit(_) => format!("CAST({column} AS UNSIGNED)"),
        Kind::Uuid | Kind::Inet4 | Kind::Inet6 => format!("UNHEX(HEX({column}))"),
        _ => column,
    }
}

fn cell(value: &Value) -> Cell<'_> {
    match *value {
        Value::NULL => Cell::Null,
        Value::Bytes(ref bytes) => Cell::Bytes(bytes),
        Value::Int(number) => Cell::Signed(number),
        Value::UInt(number) => Cell::Unsigned(number),
        Value::Float(number) => Cell::Float(number),
        Value::Double(number) => Cell::Double(number),
        Value::Date(year, month, day, hour, minute, second, micros) => {
            let [month, day, hour, minute, second] = [month, day, hour, minute, second].map(u32::from);
            Cell::Moment(Moment {
                is_negative: false,
                year: year.into(),
                month,
                day,
                hour,
                minute,
                second,
                micros,
            })
        }
        Value::Time(is_negative, days, hour, minute, second, micros) => {
            let hour = days.saturating_mul(24).saturating_add(hour.into());
            Cell::Moment(Moment {
                is_negative,
                hour,
                minute: minute.into(),
                second: second.into(),
                micros,
                ..Moment::default()
            })
        }
    }
}
