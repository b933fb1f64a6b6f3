//! Processes a source's messages: batches its records, and holds its states until those records are
//! durable.

use super::capture::{Capture, Recovered};
use super::confirmations::Confirmations;
use super::context::SourceContext;
use super::deletions;
use super::envelopes::Envelopes;
use super::idle_timer::IdleTimer;
use super::outcome::Errors;
use super::output::{BadRecord, Defect, Output, long_line};
use super::pending_states::PendingStates;
use super::saver::{Saved, Saver};
use super::target::{Row, Targets};
use super::truncation::truncate;
use crate::airbyte::capture::{Event, Timeline};
use crate::airbyte::{
    Changes, Cut, Damaged, Message, Record, State, StateUsability, States, StreamName, Tally, Trace,
};
use crate::manifest;
use crate::process::{Input, Line, Lines};
use crate::run::{Failure, Run};
use crate::task_log::Level;
use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::OptionFuture;
use hstream_records::shard_batcher::TooLarge;
use memchr::memmem;
use std::fmt::Write as _;

/// Limit for records and states that are read but not yet durable. Beyond it, reading stops.
const MAX_BUFFERED_BYTES: usize = 16 << 20;
/// Bytes read in one round before batches are sent.
const MAX_ROUND_BYTES: usize = 256 << 10;

/// The buffered records and states of a run.
pub(super) struct Reading<'r> {
    run: &'r Run,
    output: Output<'r>,
    /// Present while the source may still send its first TIMELINE message, and then replaced by `capture`.
    recovered: Option<Recovered>,
    capture: Option<Capture<'r>>,
    states: States,
    /// Pending states by stream. The key is `None` for states that cover all streams.
    ///
    /// With `capture`, a state waits for an entry of the commit log in place of a record.
    waiting: PendingStates<Option<StreamName>, State>,
    saver: Saver,
    confirmations: Confirmations,
    /// Present if the source has the extension, and so may send TRUNCATE and CATALOG messages.
    context: Option<&'r SourceContext>,
    /// Endless sources: the number of records at the last saved state.
    read_at_state: Option<u64>,
    /// Whether the status says that there are no new records.
    is_quiet: bool,
    envelopes: Envelopes,
    /// The counts over all streams, for states that cover all.
    tally: Tally,
    errors: Errors,
    /// Whether the source has logged an error in this run.
    has_logged_error: bool,
    idle_timer: IdleTimer,
    /// Reusable buffers for the current record.
    key: String,
    emitted_at: String,
}

impl<'r> Reading<'r> {
    pub fn new(
        run: &'r Run,
        output: Output<'r>,
        states: States,
        context: Option<&'r SourceContext>,
        recovered: Option<Recovered>,
        confirmations: Option<Input>,
    ) -> Reading<'r> {
        Reading {
            run,
            output,
            recovered,
            capture: None,
            states,
            waiting: PendingStates::default(),
            saver: Saver::new(run.saved.clone()),
            read_at_state: confirmations.as_ref().map(|_| 0),
            confirmations: Confirmations::new(confirmations),
            context,
            is_quiet: false,
            envelopes: Envelopes::default(),
            tally: Tally::default(),
            errors: Errors::default(),
            has_logged_error: false,
            idle_timer: IdleTimer::new(run.program.stall, run.progress.clone()),
            key: String::new(),
            emitted_at: String::new(),
        }
    }

    /// Returns the stream statuses and errors that the source has reported.
    pub fn targets_and_errors(&self) -> (&Targets, &Errors) {
        (&self.output.targets, &self.errors)
    }

    /// Returns the streams that the run writes.
    pub fn output(&mut self) -> &mut Output<'r> {
        &mut self.output
    }

    /// Reads the output to its end, and stores batches and states concurrently.
    pub async fn read(&mut self, lines: &mut Lines) -> Result<(), Failure> {
        loop {
            self.advance()?;
            if self.is_quiet && self.read_at_state != Some(self.output.appender.batcher.watermark().read()) {
                self.is_quiet = false;
                self.run.progress.waits(None);
            }
            let room = self.output.appender.batcher.pending_bytes() + self.waiting.held() + self.saver.held()
                < MAX_BUFFERED_BYTES;
            self.idle_timer.held_back(!room);
            tokio::select! {
                biased;
                stored = self.output.appender.work() => stored?,
                Some(committed) = OptionFuture::from(self.capture.as_mut().map(Capture::work)) => committed?,
                saved = self.saver.work() => self.saved(saved?),
                () = self.confirmations.work() => {}
                line = lines.next(), if room => match line.map_err(unreadable)? {
                    Some(line) => self.round(line, lines).await?,
                    None => return Ok(()),
                },
                () = self.idle_timer.too_long() => {
                    return Err(Failure::passing("the source has stalled: it sends nothing"));
                }
            }
        }
    }

    /// Waits until all records are durable and their states are stored. After an error, call it
    /// again for the rest.
    pub async fn finish(&mut self) -> Result<(), Failure> {
        loop {
            self.advance()?;
            self.saver.hurry();
            if self.output.appender.is_idle()
                && self.capture.as_ref().is_none_or(Capture::is_idle)
                && self.saver.is_idle()
            {
                return Ok(());
            }
            tokio::select! {
                stored = self.output.appender.work() => stored?,
                Some(committed) = OptionFuture::from(self.capture.as_mut().map(Capture::work)) => committed?,
                saved = self.saver.work() => self.saved(saved?),
            }
        }
    }

    /// Stores checkpoint entries other than states.
    pub async fn save(&mut self, changes: Changes) -> Result<(), Failure> {
        self.saver.add(changes, []);
        self.finish().await
    }

    /// Processes `first` and all lines that are already available, so that a fast source is handled
    /// in batches.
    async fn round(&mut self, first: Line, lines: &mut Lines) -> Result<(), Failure> {
        self.idle_timer.broken();
        let mut line = first;
        let mut left = MAX_ROUND_BYTES;
        let is_included = self.run.program.is_included();
        loop {
            // A killed program can leave half a line at the end.
            let is_valid_json = is_included && !lines.is_at_end();
            let bytes = match line {
                Line::Whole(line) if self.captured(&line, is_valid_json).await? => line.len() + 1,
                Line::Whole(line) if self.repeated_record(&line)? => line.len() + 1,
                Line::Whole(line) => self.take(line).await?,
                Line::TooLong { start, bytes } => self.too_long(&start, bytes).await?,
            };
            left = left.saturating_sub(bytes);
            if left == 0 {
                break;
            }
            line = match lines.next().now_or_never() {
                Some(Ok(Some(next))) => next,
                // The next call sees the end or the error again.
                _ => break,
            };
        }
        self.output.store_declarations().await
    }

    /// Processes a message of a source with transactions. Returns false for any other line.
    async fn captured(&mut self, line: &[u8], is_valid_json: bool) -> Result<bool, Failure> {
        let Some(capture) = &mut self.capture else { return Ok(false) };
        let Some(event) = Event::parse(line, is_valid_json) else { return Ok(false) };
        let event = event.map_err(|damaged| malformed(self.run, &damaged))?;
        if matches!(event, Event::Row(_)) {
            self.tally.record();
        }
        if matches!(event, Event::Row(_) | Event::Truncate(_)) {
            self.output.store_declarations().await?;
        }
        capture.handle(event, &mut self.key, &mut self.output).await?;
        Ok(true)
    }

    async fn start_capture(&mut self, context: &'r SourceContext, timeline: Timeline) -> Result<(), Failure> {
        let Some(recovered) = self.recovered.take() else { return Ok(()) };
        self.finish().await?;
        self.capture = Some(Capture::start(self.run, context, recovered, timeline, &mut self.output).await?);
        Ok(())
    }

    /// Processes a record in a known envelope. Returns false if the line needs [`Reading::take`].
    fn repeated_record(&mut self, line: &[u8]) -> Result<bool, Failure> {
        let Some((envelope, data)) = self.envelopes.open(line) else { return Ok(false) };
        let target = &mut self.output.targets[envelope.target];
        let row = Row { data, emitted_at: &envelope.emitted_at, meta: None };
        let is_added = target.push(&mut self.output.appender.batcher, row, &mut self.key)?.is_ok();
        if is_added {
            target.tally.record();
            self.tally.record();
        }
        Ok(is_added)
    }

    /// Processes a line and returns its length.
    async fn take(&mut self, line: Bytes) -> Result<usize, Failure> {
        let message = Message::parse(&line);
        if let (None, Some(context)) = (&message, self.context) {
            match Event::parse(&line, false) {
                Some(Ok(Event::Truncate(message))) => {
                    return truncate(self.run, context, &message, &mut self.output)
                        .await
                        .map(|()| line.len() + 1);
                }
                Some(Ok(Event::Timeline(timeline))) => {
                    return Box::pin(self.start_capture(context, timeline)).await.map(|()| line.len() + 1);
                }
                Some(Err(damaged)) if matches!(damaged.kind, "TRUNCATE" | "TIMELINE") => {
                    return Err(malformed(self.run, &damaged));
                }
                _ => {}
            }
        }
        let is_error = matches!(&message, Some(Message::Log(entry)) if entry.level == Level::ERROR);
        if is_error && !std::mem::replace(&mut self.has_logged_error, true) {
            Box::pin(deletions::distrust_unfinished(self.run, &self.output.targets)).await?;
        }
        match Message::log(message, &line, &self.run.log) {
            Some(Message::Record(record)) => {
                if let Err(TooLarge { bytes }) = self.record(&line, &record)? {
                    let stream = record.stream();
                    let defect = Defect::TooLarge(bytes);
                    self.output
                        .skip(BadRecord { stream, key: &self.key, data: record.text(), defect }, None)
                        .await?;
                }
            }
            Some(Message::State(state)) => self.state(state)?,
            Some(Message::Trace(Trace::Error(error))) => self.errors.add(error),
            Some(Message::Trace(Trace::StreamStatus(status))) => {
                if let Some(reset_ms) = status.quota_reset {
                    self.idle_timer.quota(reset_ms);
                }
                if let (Some(target), _) = self.output.targets.find(status.stream.borrowed()) {
                    target.status = Some(status.status);
                }
            }
            Some(Message::Catalog(catalog)) if self.context.is_some() => match &mut self.capture {
                Some(capture) => Box::pin(capture.declare(catalog, &mut self.output)).await?,
                None => {
                    self.output.declare(catalog.streams);
                    self.output.store_declarations().await?;
                }
            },
            Some(Message::Control(control)) => configure(self.run, control.config).await?,
            Some(Message::Damaged(damaged)) => return Err(malformed(self.run, &damaged)),
            _ => {}
        }
        Ok(line.len() + 1)
    }

    fn record(&mut self, line: &[u8], record: &Record) -> Result<Result<(), TooLarge>, Failure> {
        self.tally.record();
        let name = record.stream();
        let (target, is_new) = self.output.targets.find(name);
        let Some(target) = target else {
            if is_new {
                let text = format!(
                    "the source sends records of stream {name}, which was not selected; they are \
                     skipped"
                );
                self.run.log.line(Level::WARN, &text);
                self.run.progress.note(text);
            }
            return Ok(Ok(()));
        };
        if record.has_file {
            return Err(Failure::lasting(format!(
                "the source copies the files of stream {name}, and this server stores records only; choose a way of delivery that \
                 reads the files as records, often \"delivery_method\" in the source's configuration"
            )));
        }
        target.tally.record();
        self.emitted_at.clear();
        if let Some(time) = record.emitted_at {
            // Writing to a `String` cannot fail.
            let _ = write!(self.emitted_at, "{time}");
        }
        self.envelopes.learn(line, record, target.position, &self.emitted_at);
        let meta = record.meta.as_deref().and_then(|meta| std::str::from_utf8(meta).ok());
        target.push(
            &mut self.output.appender.batcher,
            Row { data: record.text(), emitted_at: &self.emitted_at, meta },
            &mut self.key,
        )
    }

    /// Handles a line that exceeds the length limit.
    async fn too_long(&mut self, start: &[u8], bytes: u64) -> Result<usize, Failure> {
        match Cut::of(start) {
            None => self.run.log.line(Level::WARN, &long_line(bytes)),
            Some(Cut { kind: "RECORD", stream: Some(stream) }) => {
                self.tally.record();
                if let (Some(target), _) = self.output.targets.find(stream.borrowed()) {
                    target.tally.record();
                    // Skip the stream name and other fields before the data.
                    let data = memmem::find(start, br#""data":"#).and_then(|at| start.get(at + 7..));
                    let data = &String::from_utf8_lossy(data.unwrap_or(start));
                    let record = BadRecord {
                        stream: stream.borrowed(),
                        key: "",
                        data,
                        defect: Defect::TooLong(bytes),
                    };
                    match &mut self.capture {
                        Some(capture) => capture.truncated_row(record, &mut self.output).await?,
                        None => self.output.skip(record, None).await?,
                    }
                }
            }
            Some(Cut { kind, .. }) => {
                return Err(Failure::lasting(format!("{}: it is a {kind} message", long_line(bytes))));
            }
        }
        Ok(start.len())
    }

    fn state(&mut self, state: State) -> Result<(), Failure> {
        let about = state.stream().cloned();
        let tally = match &about {
            None => &mut self.tally,
            Some(stream) => match self.output.targets.find(stream.borrowed()) {
                (Some(target), _) => &mut target.tally,
                (None, _) => return Ok(()),
            },
        };
        tally.state(state.source_records).map_err(|missing| {
            let stream = about.as_ref().map(|stream| format!("stream {stream}: ")).unwrap_or_default();
            Failure::passing(format!("records are missing: {stream}{missing}"))
        })?;
        match self.states.check(&state).map_err(Failure::passing)? {
            StateUsability::Cursor => {
                let bytes = state.text.len();
                let last_record = self.output.appender.batcher.watermark().read();
                self.waiting.push(
                    about,
                    self.capture.as_mut().map_or(last_record, Capture::covering_entry),
                    state,
                    bytes,
                );
                self.release();
            }
            StateUsability::Empty => {
                let text = "the source has sent an empty state, which does not replace the last good one";
                self.run.log.line(Level::WARN, text);
            }
            StateUsability::NoCursor => {}
        }
        Ok(())
    }

    /// Passes the states that cover only durable records to the saver.
    fn release(&mut self) {
        let durable_record = self.output.appender.batcher.watermark().durable();
        for (about, state) in
            self.waiting.take(self.capture.as_ref().map_or(durable_record, Capture::durable_entry))
        {
            let changes = self.states.put(&state);
            let covered: Vec<String> = match about {
                None => self.output.targets.iter().map(|target| target.stream.name.clone()).collect(),
                Some(stream) => {
                    let (target, _) = self.output.targets.find(stream.borrowed());
                    target.map(|target| target.stream.name.clone()).into_iter().collect()
                }
            };
            self.saver.add(changes, covered);
        }
    }

    /// Starts all writes that are ready.
    fn advance(&mut self) -> Result<(), Failure> {
        match &mut self.capture {
            Some(capture) => capture.advance(&mut self.output)?,
            None => self.output.appender.stored.clear(),
        }
        self.output.appender.start();
        self.release();
        Ok(())
    }

    fn saved(&mut self, (changes, streams): Saved) {
        streams.iter().for_each(|stream| self.run.progress.state_saved(stream));
        self.confirmations.add(changes);
        let read = self.output.appender.batcher.watermark().read();
        if self.read_at_state.as_mut().is_some_and(|before| std::mem::replace(before, read) == read)
            && self.output.appender.batcher.pending_bytes() == 0
        {
            self.is_quiet = true;
            self.run.progress.waits(Some(("there are no new records".to_owned(), None)));
        }
    }
}

/// Sends a configuration update to the run loop, which stores it.
pub(super) async fn configure(run: &Run, config: Bytes) -> Result<(), Failure> {
    let failed = |_| Failure::passing("the source has replaced its configuration, and it cannot be stored");
    run.controls.send(manifest::without_injected(&run.program, config)).await.map_err(failed)
}

fn malformed(run: &Run, damaged: &Damaged) -> Failure {
    Failure::passing(run.log.mask(&damaged.to_string()))
}

fn unreadable(error: std::io::Error) -> Failure {
    Failure::passing(format!("the output of the source cannot be read: {error}"))
}
