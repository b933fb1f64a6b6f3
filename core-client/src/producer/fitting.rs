//! The steps with which each way to append applies the declared columns.

use super::{
    Producer,
    flow::QueueSlot,
    waiting_post::{Part, Refusal},
};
use crate::{
    declared::{ColumnCheck, Converted, Doubt, FitOptions, OnMisfit},
    error::{Error, Result},
    record::{RecordView, Records},
};
use std::sync::Arc;

impl Producer {
    /// Internal. Returns the options for a file or a frame: its own arguments, or else the producer's options.
    #[doc(hidden)]
    pub fn fit_options(&self, converts: bool, on_misfit: Option<OnMisfit>) -> FitOptions {
        self.shared().settings.fit.for_input(converts, on_misfit)
    }

    /// Internal. Returns a handle for records to which the caller has applied [`fit_options`](Self::fit_options).
    #[doc(hidden)]
    pub fn unchecked(&self) -> Producer {
        Producer { handle: self.handle.clone(), checks: false }
    }

    /// Internal. Returns a handle for one post with the records of several calls. `None` means that each call needs its
    /// own post, because a misfit would fail all of them.
    #[doc(hidden)]
    pub fn for_merged_calls(&self) -> Option<Producer> {
        match self.check().filter(|_| self.shared().settings.fit.on_misfit == OnMisfit::Refuse) {
            Some(check) => check.is_undeclared().then(|| self.unchecked()),
            None => Some(self.clone()),
        }
    }

    fn check(&self) -> Option<&Arc<ColumnCheck>> {
        self.shared().settings.check.as_ref().filter(|_| self.checks)
    }

    /// See [`ColumnCheck::examine`].
    pub(super) fn examine(&self, records: &(impl Records + ?Sized)) -> Result<Converted, Doubt> {
        self.check().map_or(Ok(None), |check| check.examine(records))
    }

    /// Checks the records of a call that has capacity. Later appends stay behind `slot` during a lookup.
    pub(super) async fn fit(
        &self,
        records: &(impl Records + ?Sized),
        slot: &mut Option<QueueSlot>,
    ) -> Result<Converted> {
        let Some(check) = self.check() else { return Ok(None) };
        let doubt = match check.examine(records) {
            Ok(converted) => return Ok(converted),
            Err(doubt) => doubt,
        };
        *slot = self.keep(slot.take());
        Box::pin(check.refresh(doubt)).await;
        check.decide(records).map_err(|error| self.refused(records.count(), error))
    }

    /// Checks the records of a call that cannot wait.
    pub(super) fn fit_now(&self, records: &(impl Records + ?Sized)) -> Result<Converted> {
        let Some(check) = self.check() else { return Ok(None) };
        let fitted = check.examine(records).or_else(|_| check.decide_now(records));
        fitted.map_err(|error| self.refused(records.count(), error))
    }

    /// Checks a post that has waited for a lookup. The post may come from another handle.
    pub(super) fn fit_part(&self, part: &mut Part) -> Result<()> {
        let Some(check) = part.doubt.and(self.shared().settings.check.as_ref()) else { return Ok(()) };
        if let Some(batch) =
            check.decide(&part.batch).map_err(|error| self.refused(part.batch.len(), error))?
        {
            part.batch = *batch;
        }
        Ok(())
    }

    /// A single misfit fails alone. A larger call can have valid records, which a named producer must not leave out.
    fn refused(&self, records: usize, error: Error) -> Error {
        if records > 1 {
            self.stop_if_named(&error);
        }
        self.named(error)
    }
}

/// Fails a post like one with a record that is too large, so that `flush` and `on_batch` report it too.
pub(super) fn refusal(part: Part, error: &Error) -> Vec<Refusal> {
    vec![Refusal { is_rest: true, ..Refusal::new(part, error) }]
}

/// Returns the record of a single append after its conversion.
pub(super) fn only_view(converted: &Converted) -> Option<RecordView<'_>> {
    converted.as_ref()?.views().next()
}
