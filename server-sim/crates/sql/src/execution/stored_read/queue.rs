//! Holds result rows until the caller takes them.

use bytes::Bytes;
use std::collections::VecDeque;

#[derive(Debug, Default)]
pub(super) struct RowQueue {
    rows: VecDeque<Bytes>,
    bytes: usize,
}

impl RowQueue {
    pub(super) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.bytes + self.rows.len() * size_of::<Bytes>()
    }

    pub(super) fn extend(&mut self, rows: Vec<Bytes>) {
        self.bytes += rows.iter().map(Bytes::len).sum::<usize>();
        if self.rows.is_empty() {
            self.rows = rows.into();
        } else {
            self.rows.extend(rows);
        }
    }

    /// Takes rows until they have `max_bytes`, and at least one.
    pub(super) fn take(&mut self, max_bytes: usize) -> Vec<Bytes> {
        let mut bytes = 0;
        let last = self.rows.iter().position(|row| {
            bytes += row.len();
            bytes >= max_bytes
        });
        self.bytes -= bytes;
        match last {
            Some(last) => self.rows.drain(..=last).collect(),
            None => std::mem::take(&mut self.rows).into(),
        }
    }
}
