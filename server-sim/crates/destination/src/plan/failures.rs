//! Messages for records that do not fit the table.

use super::mapping::Plan;
use crate::skipped::Rejections;
use hstream_airbyte::{
    failure::{Failure, Result},
    output,
};

impl Plan {
    /// Reports that an unfinished snapshot cannot find the rows that it lacks.
    pub fn note_lost_candidates(&self, rejections: &Rejections) -> Result<()> {
        let reason = format!(
            "the key of the table {} has changed during a snapshot, so deleted rows may remain",
            self.table
        );
        if rejections.is_tracking() {
            rejections.note_lasting(|| reason);
            return Ok(());
        }
        output::warn(&format!("snapshot of {}", self.table), &format!("{reason} until the next one"))
    }

    pub(super) fn lacks_column(&self, field: &str) -> Failure {
        let setting = if self.policy.is_included {
            ", or set \"extra_fields\" to \"ignore\" or, as the table's owner, to \"add\""
        } else {
            ""
        };
        Failure::config(format!(
            "the table {} has no column for the field {field:?}; add the column{setting}",
            self.table
        ))
    }

    pub(super) fn lacks_key_column(&self, field: &str) -> Failure {
        Failure::config(format!(
            "the table {} has no writable column for the field {field:?}, which is a part of the key of the records",
            self.table
        ))
    }

    pub(super) fn lacks_key_value(&self, field: &str) -> Failure {
        Failure::config(format!(
            "a record for the table {} has no value for {field:?}, which is a part of its primary key",
            self.table
        ))
    }

    pub(super) fn cannot_delete(&self, marker: &str) -> Failure {
        Failure::config(format!(
            "the records include deletions, but the table {} has no key that they fill; give it a primary key, or a column \
             {marker:?} to store every change",
            self.table
        ))
    }
}
