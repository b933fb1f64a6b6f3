//! Reads and writes the version fields of stored queries. They give a statement its [`Rules`], name its hidden streams,
//! and decide which nodes can run it. `docs/decisions/0085-query-rules-and-features.md` gives the reasons.

pub(crate) mod fields;

use super::capability::SqlCapability;
use super::definition::Definition;
use super::inputs::{Input, Schemas, ViewCopy};
use super::release::StoredRelease;
use crate::store::StoreError;
use crate::task::{decode_definition, new_task};
use bytes::Bytes;
use fields::{
    DIALECT_FORMAT, FORMAT, JOURNALS, NEEDS_FEATURES, NEWEST_FORMAT, PROTECTED_JOURNALS, PUSH_FORMAT,
    PUSH_RESULTS, SECOND_PLAN_FORMAT, SECOND_PLAN_JOURNALS, SECOND_PLAN_RESULTS, SecondPlan, check_engine,
    context,
};
use hstream_query::Engine;
use hstream_query::engine::{Context, Dialect, FeatureNames, Rules, SqlError, feature};

impl ViewCopy {
    /// Returns the settings with which the statement must be parsed.
    pub(in crate::query) fn context(&self) -> Context {
        context(Dialect(self.dialect), self.chose_first_dialect, self.second_plan.as_ref(), &self.features)
            .with_parameters(&self.parameters)
    }
}

/// The meaning and the plan of the statement.
impl Definition {
    /// Returns the settings with which the statement must be parsed.
    pub fn context(&self) -> Context {
        let dialect = Dialect(self.dialect_number());
        context(dialect, self.chose_first_dialect, self.second_plan.as_ref(), &self.features)
            .with_parameters(&self.parameters)
    }

    /// Returns the rules of the query. The engine of a node with `--sql-dialect` applies that flag when it plans.
    pub(in crate::query) fn rules(&self) -> Rules {
        self.context().rules()
    }

    /// Returns the dialect as users see it.
    pub fn dialect_number(&self) -> u32 {
        self.dialect.unwrap_or(Dialect::FIRST.0)
    }

    /// Whether the statement would have the same meaning in this context, given the same sources.
    pub(super) fn is_parsed_as(&self, context: &Context) -> bool {
        (self.dialect_number(), &self.parameters) == (context.dialect.0, &context.parameters)
    }

    /// Sets the statement. Its dialect must not be earlier than the current one.
    pub(in crate::query) fn set_statement(&mut self, sql: String, context: &Context) {
        (self.sql, self.parameters) = (sql, context.parameters.clone());
        self.features.remove(feature::STRICT.0);
        self.features.extend(context.is_strict.then(|| feature::STRICT.0.to_owned()));
        if context.skips_errors() {
            self.errors_skipped_ms = Some(u64::MAX);
        }
        self.chose_first_dialect |= context.chose_first_dialect;
        if context.dialect > Dialect::FIRST {
            self.chose_first_dialect = false;
            (self.format, self.dialect) = (self.format.max(DIALECT_FORMAT), Some(context.dialect.0));
        }
    }

    /// Lets the planner use features and these columns. Returns `false` if the dialect has only the first plan.
    pub(in crate::query) fn try_allow_features(&mut self, schemas: Schemas) -> bool {
        let is_possible = self.format >= DIALECT_FORMAT;
        if is_possible {
            (self.format, self.second_plan) = (SECOND_PLAN_FORMAT, Some(SecondPlan { schemas }));
        }
        is_possible
    }

    /// Gives the query the first plan.
    pub(in crate::query) fn forbid_features(&mut self) {
        (self.format, self.second_plan) = (self.format.min(DIALECT_FORMAT), None);
        self.features.clear();
    }

    /// Whether the query, or a view behind it, has taken columns from a declaration.
    pub(super) fn uses_declarations(&self) -> bool {
        let plans = self.all_copies().flat_map(|copy| &copy.second_plan).chain(&self.second_plan);
        plans.flat_map(|plan| plan.schemas.values()).any(|schema| schema.is_declared())
    }

    /// Returns the definition of this view for a query that reads it.
    pub(in crate::query) fn to_copy(&self) -> ViewCopy {
        ViewCopy {
            name: self.result.name.clone(),
            task: self.task.clone(),
            sql: self.sql.clone(),
            dialect: self.dialect_number(),
            parameters: self.parameters.clone(),
            chose_first_dialect: self.context().chose_first_dialect,
            second_plan: self.second_plan.clone(),
            features: self.features.clone(),
            is_table: self.is_table,
            log: None,
            generation: self.generation,
            inputs: self.inputs(),
        }
    }
}

/// The demands on nodes.
impl Definition {
    /// Returns the features that the query and its copies of views store by name.
    pub(in crate::query) fn needed_features(&self) -> FeatureNames {
        self.all_copies()
            .flat_map(|copy| &copy.features)
            .chain(&self.features)
            .cloned()
            .chain(self.table_features())
            .collect()
    }

    /// Returns the feature for the query's functions, unless all nodes that may share the cluster have them.
    pub(in crate::query) fn function_features(&self) -> FeatureNames {
        self.release
            .filter(|release| *release > StoredRelease::PRECEDING)
            .map(StoredRelease::feature)
            .into_iter()
            .collect()
    }

    /// Returns all features that a node needs in order to run the query.
    pub(in crate::query) fn node_features(&self) -> FeatureNames {
        &self.needed_features() | &self.function_features()
    }

    /// Whether a node's engine has the dialect of the query.
    pub(super) fn is_supported_by(&self, node: &SqlCapability) -> bool {
        self.dialect_number() <= node.dialect
    }

    /// Like [`check_engine`], and covers the copies of views.
    pub(in crate::query) fn check_engine(&self, engine: &dyn Engine) -> Result<(), SqlError> {
        let mut context = self.context();
        context.features = self.needed_features();
        check_engine(engine, &context)
    }
}

/// The names of hidden streams.
impl Definition {
    /// Returns the name of the journal stream.
    pub fn journal_name(&self) -> String {
        self.protected_journal.clone().unwrap_or_else(|| format!("{JOURNALS}{}", self.task))
    }

    /// Chooses the name of a new journal stream.
    pub(in crate::query) fn name_new_journal(&mut self) {
        self.protected_journal =
            (self.format > FORMAT).then(|| format!("{}{}", self.journal_prefix(), new_task()));
    }

    /// Whether the current journal has the prefix of an earlier format.
    pub(in crate::query) fn needs_protected_journal(&self) -> bool {
        !self.journal_name().starts_with(self.journal_prefix())
    }

    fn journal_prefix(&self) -> &'static str {
        match self.format {
            ..=FORMAT => JOURNALS,
            PUSH_FORMAT | DIALECT_FORMAT => PROTECTED_JOURNALS,
            SECOND_PLAN_FORMAT.. => SECOND_PLAN_JOURNALS,
        }
    }

    /// Returns the name of the hidden stream for the rows of a push query.
    pub(in crate::query) fn push_results_name(&self) -> String {
        format!(
            "{}{}",
            if self.second_plan.is_none() { PUSH_RESULTS } else { SECOND_PLAN_RESULTS },
            self.task
        )
    }
}

/// Encoding and decoding.
impl Definition {
    pub fn encode(&self) -> Result<Bytes, StoreError> {
        let mut stored = self.clone();
        if self.all_copies().any(|copy| !copy.features.is_empty()) {
            stored.view_features = self.all_copies().map(|copy| copy.features.clone()).collect();
        }
        if self.followed().next().is_some() {
            stored.view_logs = self.all_copies().map(|copy| copy.log.clone()).collect();
        }
        let text = serde_json::to_vec(&stored);
        text.map(Bytes::from).map_err(|error| StoreError::Io(format!("query {}: {error}", self.id)))
    }

    pub fn decode(key: &str, value: &[u8]) -> Result<Definition, StoreError> {
        let mut query: Definition = decode_definition(key, value, NEWEST_FORMAT, "query")?;
        let mut features = std::mem::take(&mut query.view_features).into_iter();
        let mut logs = std::mem::take(&mut query.view_logs).into_iter();
        visit_copies(&mut query.inputs, &mut |copy| {
            (copy.features, copy.log) = (features.next().unwrap_or_default(), logs.next().flatten());
        });
        if query.dialect == Some(NEEDS_FEATURES) && !query.needed_features().is_empty() {
            query.dialect = Some(Dialect::STANDARD.0);
        }
        Ok(query)
    }
}

/// Visits each copy of a view, in the order of [`Definition::all_copies`].
fn visit_copies(inputs: &mut [Input], visit: &mut impl FnMut(&mut ViewCopy)) {
    for input in inputs {
        if let Input::View(view) = input {
            visit(view);
            visit_copies(&mut view.inputs, visit);
        }
    }
}

#[cfg(test)]
mod tests;
