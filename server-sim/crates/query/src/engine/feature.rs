//! The features of the planner: the steps that change the operators or the stored state of a continuous query.
//!
//! To add one, add a line to the list `STORED_BY_NAME`, and call `try_use` before the step. The server then announces
//! the feature, stores it with each query that uses it, and keeps these queries from the nodes that lack it.

use std::collections::BTreeSet;

/// A feature of the planner, with its name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Feature(pub &'static str);

/// The names of features. It may include those of later releases.
pub type FeatureNames = BTreeSet<String>;

/// Defines a constant for each feature, and the list of them.
macro_rules! features {
    ($list:ident: $($constant:ident = $name:literal,)*) => {
        $(#[doc = $name] pub const $constant: Feature = Feature($name);)*
        const $list: &[Feature] = &[$($constant),*];
    };
}

// Definitions store these names, so a released name never changes.
features! {
    STORED_BY_NAME:
    TABLE_DELETIONS = "CHANGE_COLUMN for a table without it",
    TABLE_LOG = "the change log of a table",
    CHANGE_KEY = "the option CHANGE_KEY",
    OUTCOMES = "statements that return their outcome",
    ARRAY_SUBQUERY = "ARRAY(SELECT)",
    EQUAL_INTERVALS = "grouping of equal intervals",
    KEY_GROUPING = "grouping by a primary key",
    NTILE = "NTILE",
    PUBLIC_SCHEMA = "the schema public",
    SIGNED_QUANTIFIER = "a sign after ALL or DISTINCT",
    SOURCE_OPTIONS = "the table options INPUT, FOLLOW_SOURCE and LINEAGE",
    STRICT = "strict mode",
    IN_PLACE_MIGRATIONS = "migrations in place",
    INDEXES = "indexes",
    SESSION_ZONES = "the time zone of a session",
    WITHDRAWALS = "the withdrawal of replaced results",
    CORRECTIONS = "the corrected expressions of release 0.9",
    FULL_YEARS = "the refusal of two-digit years",
}

// The features of release 0.7. A definition has one mark for all of them, so this list never grows.
features! {
    SECOND_PLAN:
    CLOCK_CONDITION = "a view with a condition on NOW()",
    COLUMN_LIST = "a column list after the name of a table",
    DECLARED_COLUMNS = "declared columns",
    EXCEPT = "EXCEPT",
    GROUPING = "GROUPING",
    GROUPING_SETS = "GROUP BY with grouping sets",
    INTERSECT = "INTERSECT",
    INTERVAL_PRECISION = "the precision of an interval",
    LATE_DISTINCT = "DISTINCT after GROUP BY or OVER",
    NARROW_COPY = "a copy of a view with only the needed columns",
    NATURAL_JOIN = "NATURAL JOIN",
    NESTED_JOIN = "a nested join",
    OPEN_WINDOWS = "a windowed subquery in a view without GRACE",
    RANKING = "ORDER BY, LIMIT or DISTINCT ON in a view or a subquery",
    REORDERED_JOIN = "a reordered join",
    SERIES = "GENERATE_SERIES in FROM",
    SUBQUERY = "this form of subquery",
    TABLE = "a table",
}

impl Feature {
    /// Whether a query that uses the feature stores its name.
    pub fn is_stored_by_name(self) -> bool {
        !SECOND_PLAN.contains(&self)
    }
}

/// Returns the features of this release that are stored by name.
pub fn supported() -> FeatureNames {
    STORED_BY_NAME.iter().map(|feature| feature.0.to_owned()).collect()
}
