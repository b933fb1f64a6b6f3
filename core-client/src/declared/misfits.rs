//! The reasons why records do not fit, and the choice of those that a user sees.

use std::collections::HashMap;

/// Maximum number of reported values of one column.
const MAX_PER_COLUMN: usize = 5;
/// Maximum number of reported columns and fields. Some inputs use data as field names.
const MAX_NAMES: usize = 50;

/// One reason why a record does not fit.
#[derive(Debug, Clone)]
pub struct Misfit {
    /// The column or field. It is empty if the reason concerns the whole record.
    name: String,
    /// Names the column and quotes no value, so that a library can log it.
    pub reason: String,
    with_value: Option<String>,
    pub(super) is_extra_field: bool,
}

impl Misfit {
    /// A reason that reads the same for every record.
    pub fn of_layout(name: &str, reason: String) -> Misfit {
        Misfit { name: name.to_owned(), reason, with_value: None, is_extra_field: false }
    }

    pub(super) fn of_extra_field(name: &str, reason: String) -> Misfit {
        Misfit { is_extra_field: true, ..Misfit::of_layout(name, reason) }
    }

    pub(super) fn of_value(name: &str, reason: String, with_value: String) -> Misfit {
        Misfit { name: name.to_owned(), reason, with_value: Some(with_value), is_extra_field: false }
    }

    /// The reason, with the beginning of the value.
    pub fn detailed(&self) -> &str {
        self.with_value.as_ref().unwrap_or(&self.reason)
    }
}

/// Limits the warnings about one input.
#[derive(Debug, Default)]
pub struct MisfitLog {
    counts: HashMap<String, usize>,
}

impl MisfitLog {
    /// Counts a misfit, and returns whether to report it.
    pub fn admits(&mut self, misfit: &Misfit) -> bool {
        if let Some(count) = self.counts.get_mut(&misfit.name) {
            *count += usize::from(misfit.with_value.is_some());
            return misfit.with_value.is_some() && *count <= MAX_PER_COLUMN;
        }
        self.counts.len() < MAX_NAMES && self.counts.insert(misfit.name.clone(), 1).is_none()
    }
}
