//! Messages for records that do not fit the table.

use super::mapping::Plan;
use hstream_airbyte::failure::Failure;

impl Plan {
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
