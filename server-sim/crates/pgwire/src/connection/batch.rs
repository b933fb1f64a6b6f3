//! Gathers the pipelined runs of one write, so that they share an append.
//!
//! An Execute only adds its parameters to the batch. The messages between the runs are answered as usual, but the
//! output is held back. When the batch has run, each result is inserted at its place, and all output after an error is
//! dropped.

use super::Connection;
use super::portal::{self, Portal, Progress};
use super::prepared::Prepared;
use super::rows::ALL;
use crate::backend::{Kind, Memory, Parameters, Statement};
use crate::error::{Error, Result, code};
use crate::types::Format;
use crate::wire::{CHUNK_BYTES, Frame, tag};
use std::mem;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The limit on the parameters and the held output.
const MAX_BYTES: usize = 1024 * 1024;
const MAX_RUNS: usize = 4096;
/// The time for which a batch waits for further messages. Sync and Flush end the wait.
const LINGER: Duration = Duration::from_millis(10);

pub(super) struct Batch {
    prepared: Arc<Prepared>,
    statement: Arc<dyn Statement>,
    formats: Vec<Format>,
    sets: Vec<Parameters>,
    /// For each set, the statement to which it was bound.
    origins: Vec<Arc<dyn Statement>>,
    /// For each set, the offset of its result in the output.
    places: Vec<usize>,
    /// For each set, the bytes before its place that answer its Bind.
    bind_bytes: Vec<usize>,
    /// The memory of the sets.
    bytes: usize,
    /// One reservation for each full chunk.
    memory: Vec<Memory>,
    deadline: Instant,
}

impl Batch {
    /// Whether this is the batch's statement, or a named one that differs only in its parameter types.
    fn takes_runs_of(&self, other: &Arc<Prepared>) -> bool {
        let text = other.in_engine().and_then(|statement| statement.text());
        Arc::ptr_eq(other, &self.prepared)
            || (other.unnamed_parse.is_none()
                && text.is_some()
                && text == self.statement.text()
                && other.columns() == self.prepared.columns())
    }

    /// Whether a message can be answered before the batch has run. It must leave nothing behind if a run fails.
    pub(super) fn continues_with(&self, frame: &Frame) -> bool {
        let Ok(body) = &frame.body else { return false };
        match frame.tag {
            // The unnamed portal.
            tag::BIND | tag::EXECUTE => body.starts_with(&[0]),
            tag::DESCRIBE => true,
            tag::PARSE => self.prepared.unnamed_parse.as_deref() == Some(&body[..]),
            _ => false,
        }
    }
}

impl Connection<'_> {
    /// Returns the statement of a portal whose run can be gathered, and whether it belongs to the current batch.
    fn gatherable(&self, name: &str, limit: u64) -> Option<(Arc<dyn Statement>, bool)> {
        let Portal { prepared, formats, progress: Progress::Bound(_), .. } = self.portals.get(name)? else {
            return None;
        };
        let statement =
            prepared.in_engine().filter(|statement| statement.description().kind == Kind::Insert)?;
        let may_suspend = limit != ALL && !prepared.columns().is_empty();
        // A batch skips the repetitions of its Parse, so its statement must still be the unnamed one.
        let is_replaced = prepared.unnamed_parse.is_some()
            && self.statements.get("").is_none_or(|unnamed| !Arc::ptr_eq(unnamed, prepared));
        let belongs = |batch: &Batch| batch.takes_runs_of(prepared) && *formats == batch.formats;
        (!may_suspend && !is_replaced).then(|| (statement.clone(), self.batch.as_ref().is_some_and(belongs)))
    }

    /// Adds a portal's run to a batch, if it is suitable. Runs any other batch first.
    pub(super) async fn gather(&mut self, name: &str, limit: u64, bind_bytes: usize) -> Result<bool> {
        let (statement, belongs) = self.gatherable(name, limit).unzip();
        if self.batch.is_some() && belongs != Some(true) {
            Box::pin(self.run_batch()).await?;
        }
        let (Some(statement), Some(portal)) = (statement, self.portals.get_mut(name)) else {
            return Ok(false);
        };
        self.state.admit_write(statement.description().tag)?;
        let Progress::Bound(parameters) = mem::replace(&mut portal.progress, Progress::Ended) else {
            return Ok(false);
        };
        let batch = self.batch.get_or_insert_with(|| Batch {
            prepared: portal.prepared.clone(),
            statement: statement.clone(),
            formats: portal.formats.clone(),
            sets: Vec::new(),
            origins: Vec::new(),
            places: Vec::new(),
            bind_bytes: Vec::new(),
            bytes: 0,
            memory: Vec::new(),
            deadline: Instant::now() + LINGER,
        });
        batch.bytes += portal::bytes_of(&parameters);
        batch.sets.push(parameters);
        batch.origins.push(statement);
        batch.bind_bytes.push(bind_bytes);
        batch.places.push(self.wire.output.bytes.len());
        Ok(true)
    }

    /// Returns the next message if there is a batch that may still grow. Batches stay small while memory is short.
    pub(super) async fn receive_for_batch(&mut self) -> Result<Option<Frame>> {
        let Some(batch) = &mut self.batch else { return Ok(None) };
        let bytes = batch.bytes + self.wire.output.bytes.len();
        if bytes >= MAX_BYTES || batch.sets.len() >= MAX_RUNS {
            return Ok(None);
        }
        while batch.memory.len() < bytes / CHUNK_BYTES {
            let Ok(memory) = self.backend.retain(CHUNK_BYTES) else { return Ok(None) };
            batch.memory.push(memory);
        }
        timeout_at(batch.deadline, self.wire.receive(Some(&*self.backend))).await.ok().transpose()
    }

    /// Runs the batch, if there is one, and reports its error. Returns only errors that end the session.
    pub(super) async fn finish_batch(&mut self) -> Result<()> {
        if self.batch.is_none() {
            return Ok(());
        }
        Box::pin(self.run_batch()).await.or_else(|error| self.fail(error))
    }

    /// Drops the batch with its held output.
    pub(super) fn abandon_batch(&mut self) {
        if let Some(batch) = self.batch.take() {
            self.wire.output.bytes.truncate(batch.places[0]);
        }
    }

    async fn run_batch(&mut self) -> Result<()> {
        let Some(batch) = self.batch.take() else { return Ok(()) };
        let held = mem::take(&mut self.wire.output.bytes);
        let mut portal = self.new_portal(batch.prepared.clone(), Vec::new(), batch.formats.clone());
        self.wire.output.raw(&held[..batch.places[0]]);
        let types = Vec::from_iter(batch.origins.iter().map(|origin| origin.known_types()));
        let mut done = 0;
        while let sets @ [_, ..] = &batch.sets[done..] {
            self.interrupts.begin_statement(self.state.settings());
            let results = self
                .interrupts
                .write(batch.statement.run_many(sets, &types[done..], self.state.settings()))
                .await;
            let results = results.map_err(|mut error| {
                if error.has_written && sets.len() > 1 {
                    error.message += &format!(", and so may the next {} of the pipeline", sets.len() - 1);
                }
                error
            })?;
            if !(1..=sets.len()).contains(&results.len()) {
                return Err(
                    Error::new(code::INTERNAL_ERROR, "a batch has the wrong number of results").after_write()
                );
            }
            results.iter().flatten().for_each(|outcome| self.state.note_write(outcome.count));
            for result in results {
                let result =
                    result.inspect_err(|error| self.wire.output.retract_bind(batch.bind_bytes[done], error));
                let outcome = result.map_err(Error::without_offset)?;
                portal.progress = Progress::Started(self.open_rows(batch.statement.description(), outcome)?);
                self.advance("", &mut portal, ALL).await?;
                let next = batch.places.get(done + 1).copied().unwrap_or(held.len());
                self.wire.output.raw(&held[batch.places[done]..next]);
                done += 1;
            }
        }
        Ok(())
    }
}
