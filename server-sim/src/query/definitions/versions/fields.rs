//! The values of the version fields, and their meaning.

use crate::cluster::features::listed;
use hstream_query::engine::{Cause, Context, Dialect, Engine, FeatureNames, Schema, SqlError, feature};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The first format of definitions. A release ignores queries with a higher format than it knows.
pub(super) const FORMAT: u32 = 1;
/// The format of push queries in dialect 1.
pub(super) const PUSH_FORMAT: u32 = 2;
/// The format of queries in dialect 2 with the first plan.
pub(super) const DIALECT_FORMAT: u32 = 3;
/// The format of queries with the [second plan](SecondPlan).
pub(super) const SECOND_PLAN_FORMAT: u32 = 4;
/// The highest format that this release reads. Earlier releases would delete the journal of a query with a higher one.
pub(super) const NEWEST_FORMAT: u32 = SECOND_PLAN_FORMAT;
/// Releases 0.8 to 1.0 store this in place of dialect 2 if a query needs features by name.
pub(super) const NEEDS_FEATURES: u32 = u32::MAX;

/// Name prefix of the journals of queries in [`FORMAT`].
pub(super) const JOURNALS: &str = ".journal-";
/// The same in the next two formats.
pub(super) const PROTECTED_JOURNALS: &str = ".state-";
/// The same in [`SECOND_PLAN_FORMAT`].
pub(super) const SECOND_PLAN_JOURNALS: &str = ".state4-";
/// All name prefixes of journals. They differ because a release deletes a journal with a known prefix and an unknown
/// format.
pub(crate) const JOURNAL_PREFIXES: [&str; 3] = [JOURNALS, PROTECTED_JOURNALS, SECOND_PLAN_JOURNALS];
/// Prefix of the hidden streams that hold the rows of push queries.
pub(super) const PUSH_RESULTS: &str = ".results-";
/// The same in [`SECOND_PLAN_FORMAT`].
pub(super) const SECOND_PLAN_RESULTS: &str = ".results4-";
/// All name prefixes of such streams.
pub(crate) const PUSH_RESULT_PREFIXES: [&str; 2] = [PUSH_RESULTS, SECOND_PLAN_RESULTS];

/// The dialect that a node gives to statements that choose none. `None` is the latest.
pub type DefaultDialect = Option<Dialect>;

/// Marks a query whose planner may use features.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct SecondPlan {
    /// The columns that its sources had when it was created, as in [`Context::schemas`].
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) schemas: BTreeMap<String, Arc<Schema>>,
}

/// Returns the format of a query that has no statement yet.
pub(crate) fn earliest_format(is_push: bool) -> u32 {
    if is_push { PUSH_FORMAT } else { FORMAT }
}

/// Returns the context of a stored statement, without its parameters.
pub(super) fn context(
    dialect: Dialect,
    chose_first_dialect: bool,
    plan: Option<&SecondPlan>,
    features: &FeatureNames,
) -> Context {
    let mut context = Context::new(dialect);
    // Release 0.6 leaves the field as it is when it moves the query to a later dialect.
    context.chose_first_dialect = chose_first_dialect && dialect == Dialect::FIRST;
    context.needs_first_plan = plan.is_none();
    context.schemas = plan.map(|plan| plan.schemas.clone()).unwrap_or_default();
    context.features.clone_from(features);
    context.is_strict = features.contains(feature::STRICT.0);
    context
}

/// Checks that an engine can give a stored statement its meaning and its plan.
///
/// # Errors
/// The reason why it cannot.
pub(crate) fn check_engine(engine: &dyn Engine, context: &Context) -> Result<(), SqlError> {
    const REASON: &str = "the query needs a later release than this node has";
    match &context.features - &engine.features() {
        missing if !missing.is_empty() => {
            Err(Cause::Release.error(format!("{REASON}, because it uses {}", listed(&missing))))
        }
        _ if context.dialect > engine.dialect() => Err(Cause::Release.error(REASON)),
        _ => Ok(()),
    }
}
