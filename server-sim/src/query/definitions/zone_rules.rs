//! Finds the queries whose state was computed with other rules of a time zone.

use super::definition::Definition;
use crate::cluster::ownership::Ownership;
use hstream_query::Engine;
use hstream_query::engine::{Warning, Zone, quoted_name};

/// The feature of each node that has the same time zone rules as this one.
pub(super) fn zone_rules_feature() -> String {
    format!("time zone rules {}", Zone::rules_version())
}

impl Definition {
    fn zone_changed_since(&self, version: Option<&str>) -> Option<&'static str> {
        Zone::changed_in(&self.sql, version).or_else(|| Zone::changed_in(&self.parameters, version))
    }

    /// Notes the rules of a state that has no values of earlier rules yet. They are unknown while a node has other
    /// rules, because the query can move there.
    pub(in crate::query) fn note_zone_rules(&mut self, nodes: &Ownership) {
        let names_changed_zone = self.zone_changed_since(None).is_some();
        let is_known = names_changed_zone && nodes.check_features(&[zone_rules_feature()].into()).is_ok();
        self.zone_rules = is_known.then(|| Zone::rules_version().to_owned());
    }

    /// Returns a zone of the statement that has changed since the state began.
    pub(in crate::query) fn outdated_zone(&self, engine: &dyn Engine) -> Option<&'static str> {
        let zone = self.zone_changed_since(self.zone_rules.as_deref())?;
        self.keeps_computed_values(engine).then_some(zone)
    }

    /// Whether values from earlier records can meet those from later ones, as in a group, a window or a join.
    fn keeps_computed_values(&self, engine: &dyn Engine) -> bool {
        if self.is_table {
            return false;
        }
        if self.is_view {
            return true;
        }
        let Ok((query, _)) = self.parse(engine) else { return false };
        query.is_grouped
            || self.plan_context(engine).is_ok_and(|context| engine.is_pipeline(&query, &context))
    }

    /// Returns the warnings about the time zone in which the query computes.
    pub(in crate::query) fn zone_warnings(&self, engine: &dyn Engine) -> Vec<Warning> {
        self.outdated_zone_warning(engine).into_iter().chain(self.utc_warning()).collect()
    }

    /// Returns the warning for an [outdated zone](Definition::outdated_zone).
    fn outdated_zone_warning(&self, engine: &dyn Engine) -> Option<Warning> {
        let zone = self.outdated_zone(engine)?;
        let remedy = if self.is_view {
            format!("REFRESH VIEW {} WITH (STATE = REBUILD, CASCADE = TRUE)", quoted_name(&self.result.name))
        } else {
            format!("REFRESH QUERY {} WITH (STATE = DISCARD), which empties its state", quoted_name(&self.id))
        };
        let message = format!(
            "{} may have been computed with earlier rules of the time zone {zone}, so it can differ from its SELECT; \
             once all nodes run the same release, run {remedy}",
            self.reader_id()
        );
        Some(Warning::new("outdated", message))
    }
}
