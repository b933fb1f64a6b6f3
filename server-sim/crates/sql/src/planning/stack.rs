//! Collects the facts about a view and the views that it copies.

use super::builder::Builder;
use super::following::{has_ttl, reads_origin};
use crate::logical::query::Blocks;
use crate::operators::pipeline::Pipeline;
use hstream_query::engine::{SqlError, ViewTraits};
use std::ops::Range;

#[derive(Debug, Default)]
pub(super) struct Stack {
    pub(super) traits: ViewTraits,
    /// The index among the sources, and the stages, of each copy that the query itself names.
    pub(super) copies: Vec<(usize, Range<usize>)>,
    /// The last stage of each copy of a grouped view.
    pub(super) copied_groups: Vec<usize>,
    /// Whether a copy evaluates `NOW()` or a random value once for each row.
    pub(super) copies_fixed_values: bool,
    /// Whether an operator of the query itself keeps records, or values that it has computed from them.
    pub(super) keeps_records: bool,
    tracks_all_failures: bool,
}

impl Stack {
    pub(super) fn note_blocks(&mut self, blocks: &Blocks, is_copy: bool) {
        for block in blocks.subqueries.iter().chain([&blocks.root]) {
            let grouping = block.select.grouping.as_ref();
            let follows_arrival = grouping.is_some_and(|grouping| grouping.needs_time_order());
            let has_windows = grouping.is_some_and(|grouping| grouping.window.is_some());
            self.traits.copies_arrival_order |= is_copy && follows_arrival;
            self.keeps_records |= has_windows && !is_copy;
            if follows_arrival || has_windows || has_ttl(block) || reads_origin(block) {
                self.note_history(is_copy);
            }
        }
    }

    pub(super) fn note_history(&mut self, is_copy: bool) {
        self.traits.copies_history |= is_copy;
        self.traits.keeps_history |= !is_copy;
    }

    pub(super) fn apply_to(self, pipeline: Pipeline) -> Pipeline {
        let tracked = (!self.tracks_all_failures).then_some(self.copied_groups);
        pipeline.tracking_failures(self.traits.failures_prefix, tracked).with_copies(self.copies)
    }
}

impl Builder<'_> {
    pub(super) fn is_copy(&self) -> bool {
        !self.prefix.is_empty()
    }

    /// Gives a view the slot for its current failures. Without a table, it has only those of copied groups: their own
    /// view reports them with each read, so no counter has them.
    pub(super) fn track_failures(&mut self) -> Result<(), SqlError> {
        self.graph.stack.tracks_all_failures = self.following.is_some();
        if self.following.is_some() || !self.graph.stack.copied_groups.is_empty() {
            self.graph.stack.traits.failures_prefix = Some(self.take_slot()?);
        }
        Ok(())
    }
}
