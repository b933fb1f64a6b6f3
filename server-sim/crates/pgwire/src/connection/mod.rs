//! Runs a session: takes its messages in order, and answers them.
//!
//! | file | job |
//! | --- | --- |
//! | `requests` | Query, and the messages of extended queries |
//! | `prepared` | prepared statements |
//! | `portal` | portals and cursors |
//! | `handles` | lists both for the catalog |
//! | `execution` | starts each kind of statement |
//! | `rows` | streams a result |
//! | `batch` | gathers the pipelined runs of a write |
//! | `copying` | the `COPY` sub-protocols |
//! | `interrupts` | cancel requests, timeouts and shutdown |

mod batch;
mod copying;
mod execution;
mod handles;
mod interrupts;
mod portal;
mod prepared;
mod requests;
mod rows;
#[cfg(test)]
mod tests;

pub(crate) use interrupts::Interrupts;

use crate::backend::{Backend, Memory};
use crate::commands::SessionState;
use crate::error::{Error, Result, code};
use crate::wire::{Frame, Wire, decode, tag};
use batch::Batch;
use bytes::BytesMut;
use pgwire::messages::Message;
use pgwire::messages::response::{ReadyForQuery, TransactionStatus};
use pgwire::messages::startup::ParameterStatus;
use portal::Portal;
use prepared::Prepared;
use std::collections::HashMap;
use std::sync::Arc;

/// The unnamed statement and the unnamed portal need no reservation up to this size.
const UNRESERVED_BYTES: usize = 16 * 1024;

pub(crate) struct Connection<'w> {
    wire: &'w mut Wire,
    backend: Arc<dyn Backend>,
    state: SessionState,
    interrupts: Interrupts,
    /// The unnamed statement and the unnamed portal have the empty name.
    statements: HashMap<String, Arc<Prepared>>,
    portals: HashMap<String, Portal>,
    batch: Option<Batch>,
    /// Whether an extended query has failed, so that messages are ignored until Sync.
    is_skipping: bool,
    /// The unsent bytes at the end of the output that answer the Bind of the unnamed portal, and its Describe.
    bind_bytes: usize,
}

impl<'w> Connection<'w> {
    pub(crate) fn new(
        wire: &'w mut Wire,
        backend: Arc<dyn Backend>,
        state: SessionState,
        interrupts: Interrupts,
    ) -> Self {
        let (statements, portals) = Default::default();
        Connection {
            wire,
            backend,
            state,
            interrupts,
            statements,
            portals,
            batch: None,
            is_skipping: false,
            bind_bytes: 0,
        }
    }

    /// Runs the session. The error that ends it is left in the output.
    pub(crate) async fn serve(mut self) {
        if let Err(error) = self.answer_messages().await {
            self.abandon_batch();
            if error.code != code::CONNECTION_FAILURE {
                self.report(error);
            }
        }
        self.state.close();
        self.log_kept_writes();
    }

    async fn answer_messages(&mut self) -> Result<()> {
        self.ready().await?;
        let mut previous = tag::SYNC;
        loop {
            let frame = self.receive(previous).await?;
            if self.batch.as_ref().is_some_and(|batch| !batch.continues_with(&frame)) {
                self.finish_batch().await?;
            }
            match frame.tag {
                tag::TERMINATE => return Ok(()),
                // The rest of a failed COPY.
                tag::COPY_DATA | tag::COPY_DONE | tag::COPY_FAIL => continue,
                tag::SYNC => self.ready().await?,
                _ if self.is_skipping => {}
                tag::FLUSH => self.flush().await?,
                other => {
                    if let Err(error) = self.answer(other, frame.body).await {
                        // The gathered writes precede this message, and so does an error of theirs.
                        self.finish_batch().await?;
                        self.fail(error)?;
                    }
                    if matches!(other, tag::QUERY | tag::FUNCTION_CALL) {
                        self.ready().await?;
                    }
                }
            }
            previous = frame.tag;
        }
    }

    /// Returns the next message. Before it waits, it does the work for which the client may be waiting.
    async fn receive(&mut self, previous: u8) -> Result<Frame> {
        if let Some(frame) = self.receive_for_batch().await? {
            return Ok(frame);
        }
        self.finish_batch().await?;
        if self.wire.output.is_full() || (self.is_skipping && !self.wire.has_message()) {
            self.flush().await?;
        }
        let is_idle = matches!(previous, tag::SYNC | tag::QUERY | tag::FUNCTION_CALL);
        let frame = tokio::select! {
            biased;
            error = self.interrupts.between_messages(is_idle.then_some(&self.state)) => return Err(error),
            frame = self.wire.receive(Some(&*self.backend)) => frame?,
        };
        if is_idle || previous == tag::FLUSH {
            self.interrupts.forget_cancel();
        }
        Ok(frame)
    }

    async fn answer(&mut self, kind: u8, body: Result<BytesMut>) -> Result<()> {
        let bind_bytes = std::mem::take(&mut self.bind_bytes);
        let start = self.wire.output.bytes.len();
        match kind {
            tag::QUERY => self.query(self.decode(body?, 1)?).await,
            tag::PARSE => self.parse(body?).await,
            tag::BIND => self.bind(self.decode(body?, 2)?),
            tag::DESCRIBE => self.describe(self.decode(body?, 1)?).map(|()| {
                if bind_bytes > 0 {
                    self.bind_bytes = bind_bytes + self.wire.output.bytes.len() - start;
                }
            }),
            tag::EXECUTE => self.execute(self.decode(body?, 1)?, bind_bytes).await,
            tag::CLOSE => self.close(self.decode(body?, 1)?),
            tag::FUNCTION_CALL => Err(Error::new(
                code::FEATURE_NOT_SUPPORTED,
                "fast-path function calls and large objects are not supported",
            )),
            _ => Err(Error::protocol(format!("invalid frontend message type {kind}")).fatal()),
        }
    }

    /// Decodes a message that begins with so many strings in the client's encoding.
    fn decode<M: Message>(&self, mut body: BytesMut, strings: usize) -> Result<M> {
        if let Some(encoding) = self.state.settings().encoding() {
            body = encoding.decode_strings(&body, strings)?;
        }
        decode(body, strings)
    }

    /// Ends a Query or a pipeline.
    async fn ready(&mut self) -> Result<()> {
        self.is_skipping = false;
        self.state.end_implicit();
        self.settle();
        for (name, value) in self.state.take_reports() {
            self.wire
                .output
                .send_text(ParameterStatus::new(name.to_owned(), value), self.state.settings().encoding());
        }
        let status = TransactionStatus::try_from(self.state.status()).unwrap_or(TransactionStatus::Error);
        self.wire.output.send(ReadyForQuery::new(status));
        self.flush().await?;
        self.wire.shrink();
        Ok(())
    }

    /// Reports the first error since the last ReadyForQuery. Returns an error that ends the session.
    fn fail(&mut self, error: Error) -> Result<()> {
        if error.is_fatal || self.state.settings().exits_on_error() {
            return Err(error.fatal());
        }
        if !std::mem::replace(&mut self.is_skipping, true) {
            self.report(error);
        }
        Ok(())
    }

    fn report(&mut self, mut error: Error) {
        self.state.fail(&mut error);
        self.settle();
        self.backend.note_error(&error);
        self.log_kept_writes();
        self.wire.output.error(&error, self.state.settings().encoding());
    }

    /// Frameworks discard the error of their `ROLLBACK`, so the server's log may be its only trace.
    fn log_kept_writes(&mut self) {
        if let statements @ 1.. = self.state.take_kept_writes() {
            self.backend.note_kept_writes(statements, self.state.settings().application());
        }
    }

    /// Sends the warnings of the session's state, and closes the portals whose transaction has ended.
    fn settle(&mut self) {
        self.send_notices();
        if let Some(ended) = self.state.take_ended() {
            self.portals.retain(|_, portal| !ended.closes(portal.epoch, portal.hold));
        }
    }

    fn send_notices(&mut self) {
        self.state.take_notices().iter().for_each(|notice| self.warn(notice));
    }

    fn warn(&mut self, warning: &Error) {
        if self.state.settings().shows_warnings() {
            self.wire.output.warning(warning, self.state.settings().encoding());
        }
    }

    async fn flush(&mut self) -> Result<()> {
        self.bind_bytes = 0;
        tokio::select! {
            biased;
            result = self.wire.flush() => result,
            error = self.interrupts.between_messages(None) => Err(error),
        }
    }

    /// Reserves the memory of a statement or a portal.
    fn retain(&self, name: &str, bytes: usize) -> Result<Option<Memory>> {
        (!name.is_empty() || bytes > UNRESERVED_BYTES)
            .then(|| self.backend.retain(name.len() + bytes))
            .transpose()
    }
}
