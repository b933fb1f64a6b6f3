//! Logical plans: the output of binding, and the input of planning and of the operators.

pub(crate) mod operator_plans;
pub(crate) mod plan_version;
pub(crate) mod query;
pub(crate) mod select;
