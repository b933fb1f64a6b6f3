//! Tables that take their columns from a capture source. Decision 0095 has the reasons.

mod create;
mod table_set;
mod upkeep;

pub(super) use create::create;
pub(super) use upkeep::follow_sources;
