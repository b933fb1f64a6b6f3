//! The input of a table whose stream a source may capture. Its queue has a [`Mark`] before and after the batches of
//! each entry.

use super::{Content, Input, Slice};
use crate::capture::{Captured, Gate, Mark, SourceLookup};
use hstream_store::LogStore;
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Debug)]
pub(super) struct Capture {
    store: Arc<dyn LogStore>,
    lookup: Arc<dyn SourceLookup>,
    /// The last mark that a step has taken.
    mark: Mark,
    /// Whether the last batches belonged to no entry.
    is_foreign: bool,
    /// Set until the gate has compared the positions with the commit log. The table publishes nothing before that.
    is_starting: bool,
}

impl Capture {
    pub fn gate(&self) -> Gate {
        Gate::new(self.store.clone(), self.lookup.clone(), self.mark.clone(), self.is_starting)
    }

    pub fn note_full(&mut self) {
        self.is_starting = false;
        self.mark =
            if self.mark.log == 0 { Mark { is_open: false, ..self.mark.clone() } } else { self.mark.full() };
    }
}

impl Input {
    /// Makes the input wait for the commits of a source. Call it before [`Input::feed`].
    pub fn await_commits(&mut self, store: Arc<dyn LogStore>, lookup: Arc<dyn SourceLookup>, mark: Mark) {
        let is_starting = matches!(lookup.known(), Captured::By(_));
        self.capture = Some(Box::new(Capture { store, lookup, mark, is_foreign: false, is_starting }));
    }

    pub fn mark(&self) -> Option<&Mark> {
        self.capture.as_ref().map(|capture| &capture.mark)
    }

    /// Whether the steps so far may have only a part of an entry.
    pub fn is_within_entry(&self) -> bool {
        self.capture.as_ref().is_some_and(|capture| capture.mark.is_open || capture.is_starting)
    }

    /// Returns the mark for the journal. Its entry is unfinished while the operator has work left.
    pub fn durable_mark(&self, is_busy: bool) -> Option<Mark> {
        let Capture { mark, .. } = self.capture.as_deref().filter(|capture| !capture.is_starting)?;
        Some(Mark { is_open: mark.is_open || (is_busy && mark.log != 0), ..mark.clone() })
    }

    /// Returns the time of the entry that has caused the last step.
    pub fn entry_ms(&self) -> Option<u64> {
        let capture = self.capture.as_ref().filter(|capture| capture.mark.log != 0 && !capture.is_foreign)?;
        Some(capture.mark.time_ms)
    }

    /// Whether the queue has the end of an entry.
    pub fn has_entry_end(&self) -> bool {
        self.capture.is_some()
            && self.queue.iter().any(|next| matches!(&next.content, Content::Mark(mark) if !mark.is_open))
    }

    /// Returns the rows and bytes of the next entry, if the queue begins with all of it.
    pub fn next_entry_size(&self) -> Option<(usize, usize)> {
        let mut queue = self.queue.iter();
        queue.next().filter(|first| matches!(&first.content, Content::Mark(mark) if mark.is_open))?;
        let mut rows = 0;
        let mut bytes = 0;
        for next in queue {
            if let Content::Mark(_) = next.content {
                return Some((rows, bytes));
            }
            (rows, bytes) = (rows + next.batch.records as usize, bytes + next.batch.bytes.len());
        }
        None
    }

    /// Takes the input for work on another thread, and leaves one without shards.
    pub fn lend(&mut self) -> Input {
        std::mem::replace(self, Input::new(self.log.clone(), BTreeMap::new(), 0))
    }

    /// Takes batches of one entry, or batches that belong to none.
    pub(super) fn take_captured(&mut self, max_rows: usize) -> Vec<Slice> {
        if self.take_mark() && !self.is_within_entry() {
            return Vec::new();
        }
        let slices = self.take_slices(max_rows, usize::MAX);
        if self.is_within_entry() {
            self.take_mark();
        } else if let Some(capture) = &mut self.capture {
            capture.is_foreign |= !slices.is_empty();
        }
        slices
    }

    fn take_mark(&mut self) -> bool {
        let next = self.queue.front().map(|next| &next.content);
        let (Some(capture), Some(Content::Mark(mark))) = (&mut self.capture, next) else { return false };
        (capture.mark, capture.is_foreign, capture.is_starting) = (Mark::clone(mark), false, false);
        self.queue.pop_front().is_some()
    }
}
