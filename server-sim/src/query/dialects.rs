//! Chooses the dialect in which a statement is parsed.
//!
//! New statements get the lowest dialect of the present nodes, so that any node can take over their query. A stored query keeps
//! its dialect.

use super::definition::Definition;
use super::manager::Queries;
use super::statement::{NewStatement, invalid_sql};
use crate::cluster::NodeId;
use crate::error::{Class, Result, ServerError};
use hstream_query::engine::{Command, Context, Dialect, Query, SqlError};
use std::sync::Arc;

impl Queries {
    /// Returns the dialect of new statements.
    pub fn dialect(&self) -> Dialect {
        // A node without capabilities is starting or has no SQL. `check_nodes` refuses new queries in both cases.
        let others = self.node_dialects().into_iter().filter_map(|(_, dialect)| dialect);
        others.fold(self.context.dialect(), Dialect::min)
    }

    /// Returns a present node of an earlier release. Push queries and work queues came with the same release.
    pub(crate) fn earlier_node(&self) -> Option<NodeId> {
        let ownership = &self.context.ownership;
        if ownership.session().is_exclusive() {
            return None;
        }
        let present = ownership.present();
        let catalog = self.context.catalog.read();
        let earlier =
            present.into_iter().find(|node| catalog.capability(*node).is_some_and(|known| !known.push));
        earlier.map(|node| node.node)
    }

    /// Like [`Queries::earlier_node`], but includes nodes that have published no capabilities: they are starting, or
    /// run a release without SQL.
    pub(crate) fn possibly_earlier_node(&self) -> Option<NodeId> {
        let me = self.context.ownership.me();
        let silent =
            self.node_dialects().into_iter().find(|(node, dialect)| *node != me && dialect.is_none());
        self.earlier_node().or(silent.map(|(node, _)| node))
    }

    /// Returns the dialect of each present node that has published one. A node with an exclusive store has no peers.
    fn node_dialects(&self) -> Vec<(NodeId, Option<Dialect>)> {
        let ownership = &self.context.ownership;
        if ownership.session().is_exclusive() {
            return Vec::new();
        }
        let present = ownership.present();
        let catalog = self.context.catalog.read();
        let dialect = |node| catalog.capability(node).map(|capability| Dialect(capability.dialect));
        present.into_iter().map(|node| (node.node, dialect(node))).collect()
    }

    /// Lists the present nodes whose dialect passes `is_listed`, separated by commas.
    fn nodes_where(&self, is_listed: impl Fn(Option<Dialect>) -> bool) -> Option<String> {
        let nodes = self.node_dialects().into_iter().filter(|(_, dialect)| is_listed(*dialect));
        let nodes: Vec<String> = nodes.map(|(node, _)| node.to_string()).collect();
        (!nodes.is_empty()).then(|| nodes.join(", "))
    }

    /// Rejects a new query that some node could not run. Nodes without SQL would also let clients trim its journal.
    pub(super) fn check_nodes(&self, needed: Dialect) -> Result<()> {
        let Some(nodes) = self.nodes_where(|dialect| dialect.is_none_or(|dialect| dialect < needed)) else {
            return Ok(());
        };
        let text = format!(
            "nodes of an earlier release are in the cluster: {nodes}; queries can be created once they are upgraded"
        );
        Err(ServerError::new(Class::WrongExecutionPlan, text))
    }

    /// Converts an error of the engine for the client. If the statement needs a later dialect, it names the nodes to upgrade.
    pub fn sql_error(&self, error: &SqlError) -> ServerError {
        let is_earlier =
            |dialect: Option<Dialect>| dialect.is_some_and(|known| known < self.context.dialect());
        match (error.class == SqlError::DIALECT).then(|| self.nodes_where(is_earlier)).flatten() {
            Some(nodes) => {
                let text = format!("{error}; upgrade these nodes, which run an earlier release: {nodes}");
                ServerError::new(Class::InvalidQuerySql, text)
            }
            None => invalid_sql(error),
        }
    }

    /// Parses a statement in the dialect of the cluster. A `CREATE OR REPLACE` that repeats a stored statement keeps its dialect.
    ///
    /// # Errors
    /// [`Class::InvalidQuerySql`]; `UNIMPLEMENTED` if the node has no engine.
    pub fn parse(&self, text: &str, parameters: &str) -> Result<(Command, Context)> {
        self.parse_in("", text, parameters)
    }

    /// Like [`Queries::parse`], for a statement whose stream names get the prefix `namespace`.
    pub(super) fn parse_in(
        &self,
        namespace: &str,
        text: &str,
        parameters: &str,
    ) -> Result<(Command, Context)> {
        let engine = self.context.engine()?;
        if text.trim().is_empty() {
            return Err(ServerError::new(Class::InvalidQuerySql, "the statement is empty"));
        }
        let context = |dialect| Context::new(dialect).with_parameters(parameters);
        let current = self.dialect();
        // This test spares all other statements a second parse.
        if text.as_bytes().windows(7).any(|word| word.eq_ignore_ascii_case(b"replace")) {
            for dialect in (Dialect::FIRST.0..=engine.dialect().0).map(Dialect).filter(|one| *one != current)
            {
                let context = context(dialect);
                if let Ok(command) = engine.parse(text, &context)
                    && let Some(new) = NewStatement::of(command.clone(), text, &context, namespace)
                    && self.replaced(&new).is_some_and(|stored| new.repeats(&**engine, &stored))
                {
                    return Ok((command, context));
                }
            }
        }
        let context = context(current);
        Ok((engine.parse(text, &context).map_err(|error| self.sql_error(&error))?, context))
    }

    /// Returns the query whose statement `new` replaces.
    pub(super) fn replaced(&self, new: &NewStatement) -> Option<Arc<Definition>> {
        self.context.catalog.read().definitions().find(|one| new.replaces(one) && !one.is_deleted()).cloned()
    }

    /// Returns the name and the expression of each result column of a stored query.
    ///
    /// # Errors
    /// As [`Queries::stored`].
    pub fn columns_of(&self, definition: &Definition) -> Result<Vec<(String, String)>> {
        let (query, context) = self.stored(definition)?;
        self.context.engine()?.columns(&query, &context).map_err(|error| invalid_sql(&error))
    }

    /// Returns the `SELECT` of a stored query, and the context that gives it its meaning.
    ///
    /// # Errors
    /// [`Class::InvalidQuerySql`]; `UNIMPLEMENTED` if the node has no engine.
    pub fn stored(&self, definition: &Definition) -> Result<(Query, Context)> {
        let engine = &**self.context.engine()?;
        let stored =
            definition.parse(engine).and_then(|(query, _)| Ok((query, definition.plan_context(engine)?)));
        stored.map_err(|error| invalid_sql(&error))
    }
}
