//! Records the [features](hstream_query::engine::feature) that the plan of a query uses.
//!
//! The operators of a continuous query and their order are part of its stored state. A stored query may therefore use
//! only the features with which it was created.

use crate::expressions::functions::INTERVAL_KEY;
use crate::expressions::{Expression, Operation};
use hstream_query::engine::feature::EQUAL_INTERVALS;
use hstream_query::engine::{Context, Feature, FeatureNames};
use std::cell::RefCell;

/// The features that a query may use, and those that it has used so far.
#[derive(Debug, Clone)]
pub(crate) struct FeatureUse {
    /// The allowed ones among those that are stored by name. `None` allows no feature of any kind.
    allowed: Option<FeatureNames>,
    used: RefCell<Vec<Feature>>,
}

impl FeatureUse {
    pub(crate) fn new(context: &Context) -> FeatureUse {
        let allowed = context.rules().plans_with_features.then(|| context.features.clone());
        FeatureUse { allowed, used: RefCell::default() }
    }

    /// Records that the query uses a feature, or returns `false` if it may not.
    ///
    /// The record decides which nodes can run the query, so call this after all other conditions of the step.
    #[must_use]
    pub(crate) fn try_use(&self, feature: Feature) -> bool {
        let is_allowed = self
            .allowed
            .as_ref()
            .is_some_and(|names| !feature.is_stored_by_name() || names.contains(feature.0));
        let mut used = self.used.borrow_mut();
        if is_allowed && !used.contains(&feature) {
            used.push(feature);
        }
        is_allowed
    }

    /// Returns the key for a value of unknown type. It has only the length of an interval, if the query compares
    /// intervals.
    pub(crate) fn key_of(&self, value: Expression) -> Expression {
        if !self.used.borrow().contains(&EQUAL_INTERVALS) {
            return value;
        }
        let depth = value.depth();
        Expression::Call {
            operation: Operation::Function(&INTERVAL_KEY),
            arguments: vec![value],
            depth: depth + 1,
        }
    }

    /// The name of the first feature that was used.
    pub(crate) fn first(&self) -> Option<&'static str> {
        self.used.borrow().first().map(|feature| feature.0)
    }

    /// The used features that are stored by name.
    pub(crate) fn names_to_store(&self) -> FeatureNames {
        let used = self.used.borrow();
        used.iter()
            .filter(|feature| feature.is_stored_by_name())
            .map(|feature| feature.0.to_owned())
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hstream_query::engine::feature::TABLE;

    #[test]
    fn only_allowed_features_are_used_and_only_used_ones_are_stored() {
        let mut context = Context::latest();
        context.features = ["used", "unused"].map(String::from).into();
        let wanted = [Feature("other"), TABLE, Feature("used")];
        let features = FeatureUse::new(&context);
        assert_eq!(wanted.map(|one| features.try_use(one)), [false, true, true]);
        assert_eq!(features.first(), Some(TABLE.0));
        assert_eq!(Vec::from_iter(features.names_to_store()), ["used"]);

        context.needs_first_plan = true;
        let features = FeatureUse::new(&context);
        assert_eq!((wanted.map(|one| features.try_use(one)), features.first()), ([false; 3], None));
    }
}
