//! Finds the copies of views and tables that no longer match their originals.

use super::context::QueryContext;
use crate::query::definitions::definition::Definition;
use crate::query::definitions::inputs::{Input, ViewCopy, flatten};
use crate::query::definitions::report::GONE;
use crate::task::DesiredState;
use hstream_query::engine::{Effect, Warning};
use std::collections::{BTreeMap, BTreeSet};

/// A search for the outdated copies behind one query.
struct Outdated<'a> {
    context: &'a QueryContext,
    /// The tables and views of which that query has copies. Its readers may not know of others.
    copied: BTreeSet<&'a str>,
    /// For each visited view, whether it must be replaced.
    visited: BTreeMap<String, bool>,
    /// The tables and views whose definitions differ from a copy.
    changed: BTreeSet<String>,
    /// The queries to replace. Each follows those that it reads.
    order: Vec<String>,
    /// The outdated queries that a cascade will refresh instead.
    scheduled: Vec<String>,
}

impl Outdated<'_> {
    /// Returns whether a query must be replaced.
    fn visit(&mut self, query: &Definition) -> bool {
        let own = query.reader_id().to_string();
        if let Some(known) = self.visited.get(&own) {
            return *known;
        }
        // Replacements can make the current definitions name each other in a cycle.
        self.visited.insert(own.clone(), false);
        let mut is_outdated = false;
        for copy in query.copies() {
            let current = self.context.catalog.read().view(&copy.name).cloned();
            let Some(current) = current.filter(|_| self.copied.contains(copy.name.as_str())) else {
                continue;
            };
            if self.visit(&current) {
                is_outdated = true;
            } else if self.context.change_of(copy).is_some()
                && !self.context.is_unaffected(query, copy, &current)
            {
                is_outdated = true;
                self.changed.insert(current.reader_id().to_string());
            }
        }
        if is_outdated {
            self.visited.insert(own.clone(), true);
            // A refresh does not help a query whose sources stay outdated.
            match self.order.is_empty() && self.context.awaits_cascade(query) {
                true => self.scheduled.push(own),
                false => self.order.push(own),
            }
        }
        is_outdated
    }

    fn remedy(&self) -> String {
        let scheduled = self.scheduled.join(", then ");
        let order = self.order.join(", then ");
        let wait = format!("the server is refreshing {scheduled}");
        let replace =
            format!("replace {order} (repeat the statement with CREATE OR REPLACE, or create it again)");
        match (scheduled.is_empty(), order.is_empty()) {
            (true, _) => replace,
            (false, true) => wait,
            (false, false) => format!("{wait}; after that, {replace}"),
        }
    }
}

impl QueryContext {
    /// Whether an unfinished cascade includes a query. It skips one that is stopped.
    fn awaits_cascade(&self, query: &Definition) -> bool {
        let catalog = self.catalog.read();
        query.intent.wanted == DesiredState::Running
            && catalog.cascades.values().any(|(cascade, _)| {
                cascade.queries.iter().any(|(id, _)| *id == query.id)
                    && catalog.view(&cascade.view).is_some_and(|view| cascade.has_begun(view))
            })
    }

    /// Returns `dropped` or `replaced` if the view no longer matches its copy.
    pub(in crate::query) fn change_of(&self, copy: &ViewCopy) -> Option<&'static str> {
        let Some(view) = self.catalog.read().view(&copy.name).cloned() else { return Some("dropped") };
        (!view.to_copy().is_same(copy, self.engine())).then_some("replaced")
    }

    /// Returns the warnings about the tables and views of which a query has copies.
    pub(in crate::query) fn about_copies(&self, query: &Definition) -> Vec<Warning> {
        let names = BTreeSet::from_iter(query.all_copies().map(|copy| copy.name.as_str()));
        let hindered =
            Vec::from_iter(names.iter().copied().chain([query.result.name.as_str()]).filter_map(|name| {
                let why = self.catalog.read().view(name)?.captured.as_ref()?.obstacle.clone()?;
                let message = format!("table {name} lacks the current columns of its source: {why}");
                Some(Warning::new("differs from source", message))
            }));
        let remnants = self.tables_of(query).into_values().filter(|table| table.is_remnant());
        let views =
            Vec::from_iter(names.into_iter().filter_map(|name| self.catalog.read().view(name).cloned()));
        let zones = Vec::from_iter(views.iter().flat_map(|view| view.zone_warnings(self.engine())));
        let incomplete = views.into_iter().chain(remnants).filter_map(|view| {
            let source = view.reader_id();
            let removed = self.streams.known_removed_unread(&source);
            (removed.records > view.cleared_rows.get(GONE).copied().unwrap_or(0)).then(|| {
                let message = format!(
                    "{} reads {source}, which lost {removed} to retention or a trim",
                    query.reader_id()
                );
                let effect = if view.is_table { Effect::Incomplete } else { Effect::Advice };
                Warning::new("incomplete", message).about(&view.result.name).with_effect(effect)
            })
        });
        self.outdated_copies(query).into_iter().chain(incomplete).chain(hindered).chain(zones).collect()
    }

    /// Returns a column that a query uses and its table no longer has, with its new name if it was renamed.
    fn lost_column(&self, query: &Definition) -> Option<(String, Option<String>)> {
        query.all_copies().filter(|copy| copy.is_table).find_map(|copy| {
            let table = self.catalog.read().view(&copy.name).cloned()?;
            let (old, new) = (self.table_info(&copy.sql)?.schema, self.table_info(&table.sql)?);
            let mut names = old.columns.into_iter().map(|column| column.name);
            let lost = names.find(|name| {
                new.schema.position(name, true).is_none() && self.uses_column(query, &copy.name, name)
            })?;
            let new_name = new.lineage.former_names.get(&lost).cloned();
            Some((lost, new_name))
        })
    }

    /// Returns the end of the warning for a query that writes a stream from a column that has since been widened.
    fn misfit_clause(&self, query: &Definition) -> Option<String> {
        let widened = query.all_copies().filter(|copy| copy.is_table && !query.is_view).find_map(|copy| {
            let table = self.catalog.read().view(&copy.name).cloned()?;
            let (old, new) = (self.table_info(&copy.sql)?.schema, self.table_info(&table.sql)?.schema);
            new.columns.into_iter().find(|now| {
                old.columns.iter().any(|before| before.name == now.name && before.data_type != now.data_type)
                    && self.uses_column(query, &copy.name, &now.name)
            })
        })?;
        Some(format!(
            "; column {} is now {}, so results may not fit the columns of {}, and SQL then drops them",
            widened.name, widened.data_type, query.result.name
        ))
    }

    /// Returns the warning for a query with a copy of an earlier definition of a table or a view, also behind other
    /// views.
    pub(in crate::query) fn outdated_copies(&self, query: &Definition) -> Option<Warning> {
        query.copies().next()?;
        let inputs = query.inputs();
        let copies = flatten(&inputs).into_iter().filter_map(Input::as_view);
        let mut found = Outdated {
            context: self,
            copied: copies.map(|copy| copy.name.as_str()).collect(),
            visited: BTreeMap::new(),
            changed: BTreeSet::new(),
            order: Vec::new(),
            scheduled: Vec::new(),
        };
        if !found.visit(query) {
            return None;
        }
        let (clause, effect) = match self.lost_column(query) {
            Some((lost, Some(now))) => (format!("; column {lost} is now called {now}"), Effect::Advice),
            // Later rows lack its values, so a sum would stand still while a count continues.
            Some((lost, None)) if found.scheduled.is_empty() => {
                (format!("; column {lost} was dropped, so leave it out"), Effect::Incomplete)
            }
            Some((lost, None)) => (format!("; column {lost} was dropped"), Effect::Advice),
            None => (self.misfit_clause(query).unwrap_or_default(), Effect::Advice),
        };
        let message = format!(
            "{} has a copy of an earlier definition of {}, so it can differ from its SELECT; {}{clause}",
            query.reader_id(),
            Vec::from_iter(found.changed.iter().map(String::as_str)).join(" and "),
            found.remedy(),
        );
        Some(Warning::new("outdated", message).with_effect(effect))
    }
}
