//! The input of a table whose stream a source may capture. Its queue has a [`Mark`] before and after the batches of each entry.

use super::{Content, Input, Slice};
use crate::capture::{Captured, Gate, Mark, SourceLookup};
use hstream_store::LogStore;
use std::sync::Arc;

#[derive(Debug)]
pub(super) struct Capture {
    store: Arc<dyn LogStore>,
    lookup: Arc<dyn SourceLookup>,
    /// The last mark that a step has taken.
    mark: Mark,
    /// Whether the last batches belonged to no entry.
    is_foreign: bool,
}

impl Capture {
    pub fn gate(&self) -> Gate {
        Gate::new(self.store.clone(), self.lookup.clone(), self.mark.clone())
    }

    pub fn note_full(&mut self) {
        self.mark =
            if self.mark.log == 0 { Mark { is_open: false, ..self.mark.clone() } } else { self.mark.full() };
    }
}

impl Input {
    /// Makes the input wait for the commits of a source. Call it before [`Input::feed`].
    pub fn await_commits(&mut self, store: Arc<dyn LogStore>, lookup: Arc<dyn SourceLookup>, mut mark: Mark) {
        // The table publishes nothing until it has compared its positions with the commit log.
        mark.is_open |= matches!(lookup.known(), Captured::By(_));
        self.capture = Some(Box::new(Capture { store, lookup, mark, is_foreign: false }));
    }

    pub fn mark(&self) -> Option<&Mark> {
        self.capture.as_ref().map(|capture| &capture.mark)
    }

    /// Whether the steps so far have only a part of an entry.
    pub fn is_within_entry(&self) -> bool {
        self.mark().is_some_and(|mark| mark.is_open)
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
        (capture.mark, capture.is_foreign) = (Mark::clone(mark), false);
        self.queue.pop_front().is_some()
    }
}
