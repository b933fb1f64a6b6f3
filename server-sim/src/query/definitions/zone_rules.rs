//! Finds the queries whose state was computed with earlier rules of a time zone.

use super::definition::Definition;
use hstream_query::internal::{Warning, Zone, quoted_name};

impl Definition {
    fn zone_changed_since(&self, version: Option<&str>) -> Option<&'static str> {
        Zone::changed_in(&self.sql, version).or_else(|| Zone::changed_in(&self.parameters, version))
    }

    /// Notes that the state has only values of the current rules.
    pub(in crate::query) fn use_current_zone_rules(&mut self) {
        self.zone_rules = self.zone_changed_since(None).map(|_| Zone::rules_version().to_owned());
    }

    /// Returns a zone of the statement that has changed since the state began.
    pub(in crate::query) fn outdated_zone(&self) -> Option<&'static str> {
        // Other queries never compute a value of an earlier record again.
        let keeps_rows = !self.is_table && (self.is_view || self.copies().next().is_some());
        if !keeps_rows {
            return None;
        }
        self.zone_changed_since(self.zone_rules.as_deref())
    }

    /// Returns the warning for an [outdated zone](Definition::outdated_zone).
    pub(in crate::query) fn zone_warning(&self) -> Option<Warning> {
        let zone = self.outdated_zone()?;
        let remedy = if self.is_view {
            format!("REFRESH VIEW {} WITH (STATE = REBUILD, CASCADE = TRUE)", quoted_name(&self.result.name))
        } else {
            format!("REFRESH QUERY {} WITH (STATE = DISCARD)", quoted_name(&self.id))
        };
        let message = format!(
            "{} was computed with earlier rules of the time zone {zone}, so it can differ from its SELECT; run {remedy}",
            self.reader_id()
        );
        Some(Warning::new("outdated", message))
    }
}
