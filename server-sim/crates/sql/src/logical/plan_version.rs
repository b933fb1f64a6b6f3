//! Chooses between the two plans of a continuous query.
//!
//! The operators of a query and their order are part of its stored state. The first plan is that of release `ecff041c`, and never
//! changes. A query gets the second plan only if it uses something that the first lacks.

use hstream_query::engine::Context;
use std::cell::Cell;

/// Whether a query may have the second plan, and whether it has needed that so far.
#[derive(Debug, Clone)]
pub(crate) struct PlanVersion {
    needs_first: bool,
    feature: Cell<Option<&'static str>>,
}

impl PlanVersion {
    pub(crate) fn new(context: &Context) -> PlanVersion {
        PlanVersion { needs_first: context.needs_first_plan, feature: Cell::new(None) }
    }

    /// Returns whether the query may use a feature of the second plan, such as "a reordered join", and notes that it does.
    pub(crate) fn allows(&self, feature: &'static str) -> bool {
        if !self.needs_first {
            self.feature.set(self.feature.get().or(Some(feature)));
        }
        !self.needs_first
    }

    /// The first feature that was [allowed](PlanVersion::allows).
    pub(crate) fn feature(&self) -> Option<&'static str> {
        self.feature.get()
    }
}
