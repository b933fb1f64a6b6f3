//! Passes parsed records from the input thread to the producer.

use super::annotations::Annotations;
use super::declared::Check;
use super::line_numbers::LineNumbers;
use hstreamdb::{PayloadKind, Record, RecordBatch};
use std::io;
use std::sync::Arc;
use tokio::sync::mpsc;

/// The records and errors from one read of an input.
#[derive(Debug, Default)]
pub(super) struct Chunk {
    /// Name of the input.
    pub input: Arc<str>,
    pub records: RecordBatch,
    /// The line on which each record begins.
    pub lines: Vec<u64>,
    /// Rejected lines and their reasons.
    pub refused: Vec<(u64, String)>,
    /// Remarks about the types of columns.
    pub notes: Vec<String>,
    /// Number of records that are sent although they do not fit the declared columns.
    pub misfits: u64,
    /// Number of input bytes that this chunk covers.
    pub bytes: u64,
    /// Number of records that had a key before the separator.
    pub keyed: u64,
    /// Line numbers cannot identify the missing records, because several start on one line or the whole input is
    /// unusable.
    pub has_no_lines: bool,
    /// The error that ended this input.
    pub end: Option<String>,
}

/// Collects records and sends them before the next read. No record waits on an idle input, and a fast input produces
/// large batches.
#[derive(Debug)]
pub(super) struct Outbox {
    pieces: mpsc::Sender<Chunk>,
    piece: Chunk,
    /// Set if the stream has declared columns.
    pub check: Option<Check>,
    /// Lines to append; `None` for all.
    wanted: Option<LineNumbers>,
    /// Starting line of the last record.
    last_line: u64,
    /// Number of records before the last one on its line.
    earlier_on_line: u64,
    annotations: Annotations,
}

impl Outbox {
    pub fn new(input: &str, pieces: mpsc::Sender<Chunk>, wanted: Option<LineNumbers>) -> Self {
        Outbox {
            pieces,
            piece: Chunk { input: input.into(), ..Chunk::default() },
            check: None,
            wanted,
            last_line: 0,
            earlier_on_line: 0,
            annotations: Annotations::default(),
        }
    }

    pub fn with_annotations(self, annotations: Annotations) -> Self {
        Outbox { annotations, ..self }
    }

    pub fn wants(&self, line: u64) -> bool {
        self.wanted.as_ref().is_none_or(|wanted| wanted.contains(line))
    }

    pub fn push(&mut self, line: u64, record: Result<Record, String>) {
        let record = record.and_then(|record| self.checked(line, record));
        self.piece.has_no_lines |= line == self.last_line;
        self.earlier_on_line = if line == self.last_line { self.earlier_on_line + 1 } else { 0 };
        self.last_line = line;
        let identify = |record: Record| {
            Ok((self.annotations.key_of(line, self.earlier_on_line, record.kind, &record.payload)?, record))
        };
        match record.and_then(identify) {
            Ok((idempotency_key, record)) => {
                self.piece.records.push_record(&record);
                self.annotations.apply(&mut self.piece.records, idempotency_key.as_deref());
                self.piece.lines.push(line);
            }
            Err(reason) => self.piece.refused.push((line, reason)),
        }
    }

    /// Adds a raw record, copying its payload once.
    pub fn push_bytes(&mut self, line: u64, key: &str, payload: &[u8]) {
        if self.check.is_some() {
            return self.push(line, Ok(Record::raw(payload.to_vec()).with_key(key)));
        }
        let idempotency_key = match self.annotations.key_of(line, 0, PayloadKind::Raw, payload) {
            Ok(found) => found,
            Err(reason) => return self.piece.refused.push((line, reason)),
        };
        self.piece.records.push(key, payload);
        self.annotations.apply(&mut self.piece.records, idempotency_key.as_deref());
        self.piece.lines.push(line);
    }

    fn checked(&mut self, line: u64, mut record: Record) -> Result<Record, String> {
        if let Some(check) = &mut self.check {
            self.piece.misfits += u64::from(check.apply(line, &mut record, &mut self.piece.notes)?);
        }
        Ok(record)
    }

    /// Notes to print on stderr.
    pub fn notes(&mut self) -> &mut Vec<String> {
        &mut self.piece.notes
    }

    /// Counts a record that had a key before the separator.
    pub fn count_key(&mut self) {
        self.piece.keyed += 1;
    }

    pub fn count(&mut self, bytes: usize) {
        self.piece.bytes += bytes as u64;
    }

    /// Sends the collected records. Blocks while the queue is full.
    ///
    /// # Errors
    /// The producer has stopped.
    pub fn send(&mut self) -> io::Result<()> {
        let Chunk { lines, refused, notes, end, .. } = &self.piece;
        if lines.is_empty() && refused.is_empty() && notes.is_empty() && end.is_none() {
            return Ok(());
        }
        let next = Chunk {
            input: self.piece.input.clone(),
            records: RecordBatch::with_capacity(self.piece.lines.len(), self.piece.records.payload_bytes()),
            ..Chunk::default()
        };
        let piece = std::mem::replace(&mut self.piece, next);
        self.pieces.blocking_send(piece).map_err(|_| io::Error::other("the producer has stopped"))
    }

    /// Sends the remaining records and the error that ended the input, if any. `is_useless` means that appending the
    /// rest would fail too.
    pub fn finish(&mut self, failure: Option<String>, is_useless: bool) {
        self.piece.end = failure;
        self.piece.has_no_lines |= is_useless;
        // A closed channel means that the command has ended.
        let _ = self.send();
    }
}
