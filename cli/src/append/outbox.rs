//! Records on their way from the input to the producer.

use super::line_numbers::LineNumbers;
use hstreamdb::{Record, RecordBatch};
use std::io;
use std::sync::Arc;
use tokio::sync::mpsc;

/// What one read of an input brought.
#[derive(Debug, Default)]
pub(super) struct Chunk {
    /// Name of the input.
    pub input: Arc<str>,
    pub records: RecordBatch,
    /// The line on which each record begins.
    pub lines: Vec<u64>,
    /// Lines that make no record, and why.
    pub refused: Vec<(u64, String)>,
    /// Remarks about the types of columns.
    pub notes: Vec<String>,
    /// Bytes of the input behind all that.
    pub bytes: u64,
    /// Records whose keys stood in front of them.
    pub keyed: u64,
    /// Lines do not tell which records are missing: several begin on one of them, or the input cannot be used at all.
    pub has_no_lines: bool,
    /// Why nothing follows from this input.
    pub end: Option<String>,
}

/// Gathers records and hands them over when the input is asked for more: so nothing waits while the input has nothing, and a fast
/// input makes large batches.
#[derive(Debug)]
pub(super) struct Outbox {
    pieces: mpsc::Sender<Chunk>,
    piece: Chunk,
    /// Lines to append; `None` for all.
    wanted: Option<LineNumbers>,
    /// Where the last record began.
    last_line: u64,
}

impl Outbox {
    pub fn new(input: &str, pieces: mpsc::Sender<Chunk>, wanted: Option<LineNumbers>) -> Self {
        Outbox { pieces, piece: Chunk { input: input.into(), ..Chunk::default() }, wanted, last_line: 0 }
    }

    pub fn wants(&self, line: u64) -> bool {
        self.wanted.as_ref().is_none_or(|wanted| wanted.contains(line))
    }

    pub fn push(&mut self, line: u64, record: Result<Record, String>) {
        self.piece.has_no_lines |= line == self.last_line;
        self.last_line = line;
        match record {
            Ok(record) => {
                self.piece.records.push_record(&record);
                self.piece.lines.push(line);
            }
            Err(reason) => self.piece.refused.push((line, reason)),
        }
    }

    /// A record of bytes, copied once.
    pub fn push_bytes(&mut self, line: u64, key: &str, payload: &[u8]) {
        self.piece.records.push(key, payload);
        self.piece.lines.push(line);
    }

    /// Remarks that go to stderr.
    pub fn notes(&mut self) -> &mut Vec<String> {
        &mut self.piece.notes
    }

    /// The last record had its key in front of it.
    pub fn count_key(&mut self) {
        self.piece.keyed += 1;
    }

    pub fn count(&mut self, bytes: usize) {
        self.piece.bytes += bytes as u64;
    }

    /// Hands over what was gathered; waits while the producer has enough.
    ///
    /// # Errors
    /// If the producer takes no more.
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
        self.pieces.blocking_send(piece).map_err(|_| io::Error::other("the producer takes no more"))
    }

    /// Hands over the rest, and why the input ended before its end, if it did. `is_useless`: appending the rest would fail, too.
    pub fn finish(&mut self, failure: Option<String>, is_useless: bool) {
        self.piece.end = failure;
        self.piece.has_no_lines |= is_useless;
        // Without a receiver the command is over.
        let _ = self.send();
    }
}
