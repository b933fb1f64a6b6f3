//! Logical plans: the output of binding, and the input of planning and of the operators.

pub(crate) mod access_path;
pub(crate) mod assignment;
pub(crate) mod equalities;
pub(crate) mod feature_use;
pub(crate) mod key_ranges;
pub(crate) mod operator_plans;
pub(crate) mod query;
pub(crate) mod select;
pub(crate) mod series;
pub(crate) mod table;
pub(crate) mod table_change;
pub(crate) mod upkeep;
