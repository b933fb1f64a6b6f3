//! Chooses the planner features of a new query. `docs/decisions/0085-query-rules-and-features.md` gives the reasons.
//!
//! | The query | All nodes have the feature | A node lacks it |
//! | --- | --- | --- |
//! | has a better plan with a feature | uses it | does without it, with a warning |
//! | has no plan without it, or copies a view that uses it | uses it | is refused |

use crate::cluster::features::listed;
use crate::error::{Class, Result, ServerError};
use crate::query::definitions::definition::Definition;
use crate::query::definitions::inputs::Schemas;
use crate::query::definitions::release::StoredRelease;
use crate::query::running::manager::Queries;
use hstream_query::engine::{Binding, FeatureNames, feature};

impl Queries {
    /// Plans a new definition, whose sources are resolved, and enters its features. A query that has never used one
    /// gets the first plan. Returns a warning if a node keeps it from using a feature.
    ///
    /// # Errors
    /// [`Class::InvalidQuerySql`] if the query is invalid; [`Class::QueryNeedsUpgrade`] if a present node cannot run
    /// it.
    pub(in crate::query) fn choose_plan(
        &self,
        definition: &mut Definition,
        schemas: Schemas,
    ) -> Result<Option<String>> {
        self.choose_plan_among(definition, schemas, self.context.engine().features())
    }

    /// Like [`Queries::choose_plan`], for an unchanged statement. It gains no refusal, which would only restart its
    /// query and keep it from earlier releases.
    pub(in crate::query) fn choose_plan_again(
        &self,
        definition: &mut Definition,
        schemas: Schemas,
    ) -> Result<Option<String>> {
        let mut supported = self.context.engine().features();
        if !definition.features.contains(feature::FULL_YEARS.0) {
            supported.remove(feature::FULL_YEARS.0);
        }
        self.choose_plan_among(definition, schemas, supported)
    }

    fn choose_plan_among(
        &self,
        definition: &mut Definition,
        schemas: Schemas,
        supported: FeatureNames,
    ) -> Result<Option<String>> {
        let had_features = definition.rules().plans_with_features;
        if !definition.try_allow_features(schemas) {
            return self.check_plan(definition).map(|_| None);
        }
        let warning = self.choose_features(definition, supported)?;
        if !had_features
            && definition.features.is_empty()
            && self.binding(definition)?.second_plan_feature.is_none()
            && let Some(first) = self.with_first_plan(definition)
        {
            *definition = first;
        }
        Ok(warning)
    }

    /// Enters the features that are stored by name. A replaced query may keep its own, whichever nodes are present.
    fn choose_features(
        &self,
        definition: &mut Definition,
        supported: FeatureNames,
    ) -> Result<Option<String>> {
        // The new statement has already entered strict mode.
        let kept = definition.features.iter().filter(|name| *name != feature::STRICT.0).cloned().collect();
        let allowed = &self.common_features(&supported) | &kept;
        self.plan_with(definition, supported)?;
        let Err(shortfall) =
            self.context.ownership.check_features(&(&definition.needed_features() - &allowed))
        else {
            return Ok(None);
        };
        if self.plan_with(definition, allowed.clone()).is_ok()
            && definition.needed_features().is_subset(&allowed)
        {
            let missing = listed(&shortfall.features);
            let nodes = shortfall.listed_nodes();
            return Ok(Some(format!(
                "the query is planned without {missing}, because these nodes run an earlier release: {nodes}; create it \
                 again once they are upgraded"
            )));
        }
        Err(ServerError::new(Class::QueryNeedsUpgrade, format!("the query needs {shortfall}")))
    }

    /// Returns the facts about the plan of a definition.
    pub(in crate::query) fn binding(&self, definition: &Definition) -> Result<Binding> {
        let (query, context) = self.stored(definition)?;
        self.context.engine().bind(&query, &context).map_err(|error| self.sql_error(&error))
    }

    /// Returns those of the features that all present nodes have.
    pub(in crate::query) fn common_features(&self, features: &FeatureNames) -> FeatureNames {
        features - &self.context.ownership.check_features(features).err().unwrap_or_default().features
    }

    /// Enters in a definition the release that its functions need.
    ///
    /// # Errors
    /// [`Class::QueryNeedsUpgrade`] if a present node lacks one of the functions.
    pub(super) fn require_functions(&self, definition: &mut Definition, bound: &Binding) -> Result<()> {
        let newest = bound.newest_function;
        definition.release = newest.and_then(|(_, release)| StoredRelease::of(release));
        let Some((function, _)) = newest else { return Ok(()) };
        self.context.ownership.check_features(&definition.function_features()).map_err(|shortfall| {
            ServerError::new(Class::QueryNeedsUpgrade, format!("function {function} needs {shortfall}"))
        })
    }

    /// Checks the plan that a definition has with these features, and enters those that it uses.
    fn plan_with(&self, definition: &mut Definition, mut allowed: FeatureNames) -> Result<()> {
        // The statement has these features whatever its plan is.
        let mut written = self.context.engine().syntax_features(&definition.sql);
        written.extend(definition.features.take(feature::STRICT.0));
        allowed.remove(feature::STRICT.0);
        definition.features = &allowed | &written;
        definition.features = &self.check_plan(definition)?.features | &written;
        Ok(())
    }

    /// Returns `after` with only the features that `before` may use, if it has further ones and a plan without them.
    pub(in crate::query) fn with_plan_of(
        &self,
        before: &Definition,
        after: &Definition,
    ) -> Option<Definition> {
        if after.rules().plans_with_features && !before.rules().plans_with_features {
            return self.with_first_plan(after);
        }
        let mut kept = (!after.features.is_subset(&before.features)).then(|| after.clone())?;
        self.plan_with(&mut kept, before.features.clone()).ok()?;
        Some(kept)
    }

    /// Returns the definition with the first plan, if the query has one.
    fn with_first_plan(&self, definition: &Definition) -> Option<Definition> {
        if definition.is_strict() || definition.features.contains(feature::PUBLIC_SCHEMA.0) {
            return None;
        }
        let mut first = definition.clone();
        first.forbid_features();
        (!sources_need_features(definition) && self.context.plan(&first).is_ok()).then_some(first)
    }
}

/// Whether the first plan would ignore or misread a source of the query.
fn sources_need_features(definition: &Definition) -> bool {
    definition.is_table
        || definition.context().schemas.values().any(|schema| schema.is_declared())
        || definition.copies().any(|view| view.is_table || view.context().rules().plans_with_features)
}
