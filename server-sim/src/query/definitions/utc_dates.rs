//! Finds the queries that take dates in UTC only since a column has changed its type.
//!
//! A session outside UTC could not have created such a query, but a migration from `TIMESTAMP` to `TIMESTAMPTZ`
//! refreshes it without a session.

use super::definition::Definition;
use super::inputs::parse_stored;
use hstream_query::Engine;
use hstream_query::engine::{Effect, TypedParameters, Warning, Zone};

/// Offsets that stand for all zones, in seconds. Only in the second do the hours begin at other instants than in UTC.
const OFFSETS: [i32; 2] = [3600, 900];

impl Definition {
    /// Whether the statement takes other dates or times of day than a session with this offset. Returns `None` if it
    /// cannot be described.
    fn differs_at(&self, offset: i32, engine: &dyn Engine) -> Option<bool> {
        let (zone, _) = Zone::of_seconds_east(offset)?;
        let parameters = TypedParameters::described(&[]);
        let uses = parameters.described.clone().unwrap_or_default();
        let mut context = self.context();
        context.typed_parameters = Some(parameters);
        context.session_rules.zone = zone;
        parse_stored(engine, &self.sql, &context).ok()?;
        Some(uses.takes_dates())
    }

    /// Notes whether this replacement of `before` takes dates in UTC although no statement has asked for that.
    pub(in crate::query) fn note_move_to_utc(
        &mut self,
        before: &Definition,
        is_refresh: bool,
        engine: &dyn Engine,
    ) {
        let has_moved = |offset: i32| {
            let is_new = before.has_moved_to_utc || before.differs_at(offset, engine) == Some(false);
            is_new && self.differs_at(offset, engine) == Some(true)
        };
        self.has_moved_to_utc = is_refresh && OFFSETS.into_iter().any(has_moved);
    }

    /// Returns the warning for a query that has moved to UTC.
    pub(super) fn utc_warning(&self) -> Option<Warning> {
        if !self.has_moved_to_utc {
            return None;
        }
        let message = format!(
            "{} takes dates and times of day in UTC, because a column that it reads has changed its type; replace it \
             and name the zone with AT TIME ZONE, or accept UTC by repeating its statement with CREATE OR REPLACE",
            self.reader_id()
        );
        Some(Warning::new("outdated", message).with_effect(Effect::UtcDates))
    }
}
