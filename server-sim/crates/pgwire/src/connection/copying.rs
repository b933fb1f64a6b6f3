//! The sub-protocols of `COPY … FROM STDIN` and `COPY … TO STDOUT`.

use super::Connection;
use super::prepared::refuse_parameters;
use super::rows::ALL;
use crate::backend::{Column, CopyIn};
use crate::copy::{Options, Reader, Writer};
use crate::error::{Error, Result, code};
use crate::wire::{CHUNK_BYTES, COPY_PIECE_BYTES, decode, tag};
use pgwire::messages::copy::{CopyDone, CopyFail, CopyInResponse, CopyOutResponse};
use std::time::Duration;

/// A `COPY FROM` holds memory that other statements need, so it waits only this long for a message.
const IDLE_TIMEOUT: Duration = Duration::from_secs(300);

impl Connection<'_> {
    /// Returns the number of rows.
    pub(super) async fn copy_out(&mut self, sql: &str, options: &Options) -> Result<u64> {
        let statement = self.prepare_in_engine(sql, &[]).await?;
        refuse_parameters(&statement.description().parameters)?;
        let columns = &statement.description().columns;
        if columns.is_empty() {
            return Err(Error::new(code::FEATURE_NOT_SUPPORTED, "COPY query must have a RETURNING clause"));
        }
        let options = &options.for_client(self.state.settings().encoding(), columns)?;
        let mut writer = Writer::new(options, columns, self.state.settings().style())?;
        let mut rows = self.run(&*statement, Vec::new()).await?;
        self.wire.output.send(response(CopyOutResponse::new, options, columns));
        writer.begin(&mut self.wire.output.bytes);
        let count = self.stream(&mut rows, ALL, &mut |row, out| writer.row(row, out)).await?;
        writer.end(&mut self.wire.output.bytes);
        self.wire.output.send(CopyDone::new());
        Ok(count)
    }

    /// Returns the number of rows.
    pub(super) async fn copy_in(
        &mut self,
        relation: &str,
        columns: &[String],
        options: &Options,
    ) -> Result<Option<u64>> {
        self.state.admit_write("COPY FROM")?;
        let mut target = tokio::select! {
            target = self.backend.copy_in(relation, columns, self.state.settings()) => target?,
            error = self.interrupts.in_statement(false) => return Err(error),
        };
        if let Err(error) = self.receive_rows(&mut *target, relation, options).await {
            let is_fatal = error.is_fatal;
            let error = target.abort(error).await;
            return Err(if is_fatal { error.fatal() } else { error });
        }
        let outcome = target.finish().await?;
        self.state.note_write(outcome.count);
        self.open_page(outcome.page)?;
        Ok(outcome.count)
    }

    async fn receive_rows(
        &mut self,
        target: &mut dyn CopyIn,
        relation: &str,
        options: &Options,
    ) -> Result<()> {
        let options = &options.for_client(self.state.settings().encoding(), target.columns())?;
        let mut reader = Reader::new(
            options,
            relation,
            target.columns(),
            self.wire.max_message_bytes,
            self.state.settings().style(),
        )?;
        self.wire.output.send(response(CopyInResponse::new, options, target.columns()));
        self.flush().await?;
        let mut input_bytes = 0;
        let mut undrained = 0;
        // The reader buffers an incomplete row.
        let mut row_bytes = 0;
        let mut row_memory = Vec::new();
        loop {
            // Many clients send one message per row, so the work between messages is done once per piece.
            let frame = if self.wire.has_message() && undrained < COPY_PIECE_BYTES {
                self.wire.receive(None).await?
            } else {
                input_bytes += undrained;
                target.drain(input_bytes).await?;
                undrained = 0;
                tokio::select! {
                    biased;
                    error = self.interrupts.in_statement(false) => return Err(error),
                    frame = self.wire.receive(None) => frame?,
                    () = tokio::time::sleep(IDLE_TIMEOUT) => {
                        let message = format!("COPY received no data for {IDLE_TIMEOUT:?}");
                        return Err(Error::new(code::QUERY_CANCELED, message));
                    }
                }
            };
            match frame.tag {
                tag::COPY_DATA => {
                    let data = frame.body?;
                    let rows = reader.rows();
                    reader.feed(&data, &mut |row| target.push(row))?;
                    undrained += data.len();
                    row_bytes = if reader.rows() == rows { row_bytes + data.len() } else { 0 };
                    if row_memory.len() < row_bytes / CHUNK_BYTES {
                        row_memory.push(self.backend.retain(CHUNK_BYTES)?);
                    }
                }
                tag::COPY_DONE => {
                    reader.finish(&mut |row| target.push(row))?;
                    return Ok(());
                }
                tag::COPY_FAIL => {
                    let CopyFail { message, .. } = decode(frame.body?, 0)?;
                    return Err(Error::new(
                        code::QUERY_CANCELED,
                        format!("COPY from stdin failed: {message}"),
                    ));
                }
                // Clients send these after each Execute, before they know that it starts a copy.
                tag::FLUSH | tag::SYNC => {}
                other => {
                    return Err(Error::protocol(format!(
                        "unexpected message type 0x{other:02X} during COPY from stdin"
                    ))
                    .fatal());
                }
            }
        }
    }
}

fn response<M>(new: fn(i8, i16, Vec<i16>) -> M, options: &Options, columns: &[Column]) -> M {
    let format = options.format().code();
    new(format as i8, columns.len() as i16, vec![format; columns.len()])
}
