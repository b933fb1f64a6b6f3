//! Describes the copies of views that a query maintains, for its status.

use super::definition::Definition;
use super::inputs::{Input, flatten};
use super::report::Report;

/// The copy of a view that a statement names.
#[derive(Debug, serde::Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(crate) struct Recomputed {
    pub view: String,
    /// The copies within this one.
    pub includes: Vec<String>,
    /// The memory of all these. It is `None` until the owner reports it.
    pub held_bytes: Option<usize>,
}

/// Lists the name of each copy among and behind some inputs. A followed table has none.
pub(crate) fn views_in(inputs: &[Input]) -> Vec<String> {
    let copies = flatten(inputs).into_iter().filter_map(Input::as_view).filter(|copy| copy.log.is_none());
    copies.map(|copy| copy.name.clone()).collect()
}

impl Definition {
    pub(crate) fn recomputed(&self, report: &Report) -> Vec<Recomputed> {
        let copies = self.inputs.iter().enumerate().filter_map(|(slot, input)| {
            let copy = input.as_view().filter(|copy| copy.log.is_none())?;
            let held_bytes = report.copy_bytes.get(slot).copied();
            Some(Recomputed { view: copy.name.clone(), includes: views_in(&copy.inputs), held_bytes })
        });
        copies.collect()
    }
}
