//! Chooses between the first and the second plan of a new query. `docs/decisions/0074-plan-versions.md` gives the reasons.
//!
//! | The query | All nodes have the second plan | A node lacks it |
//! | --- | --- | --- |
//! | is the same in both plans | first | first |
//! | has a better second plan | second | first, with a warning |
//! | has only a second plan | second | refused |

use crate::cluster::NodeId;
use crate::error::{Class, Result, ServerError};
use crate::query::definitions::definition::{Definition, SECOND_PLAN_FORMAT};
use crate::query::definitions::inputs::{Schemas, SecondPlan};
use crate::query::running::manager::Queries;
use hstream_query::engine::Dialect;

impl Queries {
    /// Plans a new definition, whose sources are resolved, and enters its plan. A query that has the second plan keeps it.
    /// Returns a warning if a node forces it to have the first.
    ///
    /// # Errors
    /// [`Class::InvalidQuerySql`] if the query is invalid, or if a present node cannot run it.
    pub(in crate::query) fn choose_plan(
        &self,
        definition: &mut Definition,
        schemas: Schemas,
    ) -> Result<Option<String>> {
        if definition.dialect() == Dialect::FIRST {
            return self.check_plan(definition).map(|()| None);
        }
        let had_second_plan = !definition.has_first_plan();
        definition.set_plan(Some(SecondPlan { schemas }));
        self.check_plan(definition)?;
        if had_second_plan {
            return Ok(None);
        }
        let (query, context) = self.stored(definition)?;
        let feature = self.context.engine()?.second_plan_feature(&query, &context);
        let Some(first) = self.with_first_plan(definition) else {
            let feature = required_feature(definition).or(feature).unwrap_or("this statement");
            return self.check_schema_nodes(feature).map(|()| None);
        };
        let warning = match (feature, self.nodes_with_only_first_plan()) {
            (Some(_), None) => return Ok(None),
            (None, _) => None,
            (Some(feature), Some(nodes)) => Some(format!(
                "the query is planned without {feature}, because these nodes run an earlier release: {nodes}; create it \
                 again once they are upgraded"
            )),
        };
        *definition = first;
        Ok(warning)
    }

    /// Returns the definition with the first plan, if the query has one.
    pub(in crate::query) fn with_first_plan(&self, definition: &Definition) -> Option<Definition> {
        let mut first = definition.clone();
        first.set_plan(None);
        (required_feature(definition).is_none() && self.context.plan(&first).is_ok()).then_some(first)
    }

    /// Refuses a feature that needs the second plan while a node lacks it.
    ///
    /// # Errors
    /// [`Class::InvalidQuerySql`], with the nodes.
    pub fn check_schema_nodes(&self, feature: &str) -> Result<()> {
        let Some(nodes) = self.nodes_with_only_first_plan() else { return Ok(()) };
        let text = format!(
            "release 0.7 is needed for {feature}; upgrade these nodes, which run an earlier release: {nodes}"
        );
        Err(ServerError::new(Class::InvalidQuerySql, text))
    }

    /// Whether all present nodes have the second plan.
    pub fn has_only_current_nodes(&self) -> bool {
        self.nodes_with_only_first_plan().is_none()
    }

    fn nodes_with_only_first_plan(&self) -> Option<String> {
        let nodes = self.nodes_lacking(|known| known.format >= SECOND_PLAN_FORMAT);
        (!nodes.is_empty()).then(|| Vec::from_iter(nodes.iter().map(NodeId::to_string)).join(", "))
    }
}

/// Names a source of a query that the first plan would ignore or misread.
fn required_feature(definition: &Definition) -> Option<&'static str> {
    if definition.is_table || definition.copies().any(|view| view.is_table) {
        Some("a table")
    } else if definition.context().schemas.values().any(|schema| schema.is_declared()) {
        Some("declared columns")
    } else {
        definition.copies().any(|view| view.second_plan.is_some()).then_some("a view that this query reads")
    }
}
