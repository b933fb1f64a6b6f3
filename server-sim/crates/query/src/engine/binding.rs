//! The result of binding a continuous query.

use super::feature::FeatureNames;
use super::release::Release;
use super::view_traits::ViewTraits;

/// The facts about a continuous query that follow from its plan.
#[derive(Debug, Clone, Default)]
pub struct Binding {
    /// Those of [`Context::features`] that it uses. The views that it copies have their own.
    pub features: FeatureNames,
    /// A part that differs from its first plan, or that has none.
    pub second_plan_feature: Option<&'static str>,
    /// The name and the release of the newest function that it or one of its views calls.
    pub newest_function: Option<(&'static str, Release)>,
    /// The ways in which it can differ from its `SELECT` over stored records.
    pub warnings: Vec<String>,
    /// Its properties, most of which matter only for a view.
    pub traits: ViewTraits,
}
