//! The set of captured tables, which follows the surveys of the catalog.

use super::{
    captured::Captured,
    context::Context,
    inspection::{GENERATED, generated_warning},
    names,
    prerequisites::naming_the_option,
    progress::{LsnText, Position, TableIdentity, TableProgress},
    survey::Survey,
    table::Table,
};
use crate::{
    catalog::StreamName,
    condition::{self, Condition},
    state::State,
};
use hstream_airbyte::failure::{Failure, Result};
use pg_walstream::Lsn;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};

/// See [`Roster::state_spacing`].
const TABLES_PER_SPACING: usize = 32;

pub struct Roster {
    /// In the order of the settings.
    tables: Vec<Captured>,
    /// The index in `tables` of each table id.
    places: BTreeMap<u32, usize>,
    /// The tables that have failed. Before the first survey, all tables of the saved state.
    inactive: BTreeMap<StreamName, TableProgress>,
    /// The tables that were reported as skipped. Before the first survey, `discovered`.
    announced: BTreeSet<StreamName>,
    /// The tables of the runtime's catalog.
    discovered: BTreeSet<StreamName>,
}

impl Roster {
    pub fn new(saved: BTreeMap<StreamName, TableProgress>, discovered: &[StreamName]) -> Roster {
        let discovered: BTreeSet<_> = discovered.iter().cloned().collect();
        Roster {
            tables: Vec::new(),
            places: BTreeMap::new(),
            inactive: saved,
            announced: discovered.clone(),
            discovered,
        }
    }

    pub fn get(&mut self, oid: u32) -> Option<&mut Captured> {
        self.tables.get_mut(*self.places.get(&oid)?)
    }

    /// Returns the tables that need a snapshot.
    pub fn due(&self, context: &Context<'_>) -> impl Iterator<Item = &Captured> {
        self.tables.iter().filter(|captured| captured.needs_snapshot(context))
    }

    /// Returns the factor by which states are spaced out. Each has all tables, so its cost grows with their number.
    pub fn state_spacing(&self) -> u32 {
        1 + (self.tables.len() / TABLES_PER_SPACING) as u32
    }

    /// Emits the state.
    pub fn save(&mut self, position: &Position, context: &mut Context<'_>) -> Result<()> {
        for captured in &mut self.tables {
            captured.assign_keys(context)?;
        }
        let active = self.tables.iter().map(|captured| (&captured.stream, &captured.progress));
        let streams =
            active.chain(&self.inactive).map(|(name, table)| (name.clone(), json!(table))).collect();
        context.has_unsaved_progress = false;
        let mut state = State { shared: json!(position), streams };
        context.config.selection.omitted.save(&mut state);
        context.warnings.set("inexact values", self.inexact_warning())?;
        let tables = self.tables.iter().map(|captured| &captured.table);
        context.warnings.set(GENERATED, generated_warning(tables, context.config))?;
        context.emitter.state(&state)
    }

    /// One warning covers all tables, because a status has room for only a few.
    fn inexact_warning(&self) -> Option<String> {
        let mut columns = Vec::new();
        for Captured { stream, progress, .. } in &self.tables {
            columns.extend(progress.inexact_columns.iter().map(|name| format!("{stream}.{name}")));
        }
        let names = columns.into_iter().reduce(|list, name| list + ", " + &name)?;
        Some(format!(
            "copies get NULL for the JSON value null, and arrays without their lower bounds; if that matters, change \
             such values in these columns and reset their tables: {names}"
        ))
    }

    /// Adds, reviews and removes tables. Returns false, and does nothing, if a table was described after the survey
    /// began.
    pub fn review(&mut self, survey: Survey, context: &mut Context<'_>) -> Result<bool> {
        let is_overtaken = |captured: &Captured| {
            let agrees = |(table, _): &(Table, _)| table.signature == captured.table.signature;
            captured.table.read_at > survey.began && !survey.tables.iter().any(agrees)
        };
        if self.tables.iter().any(is_overtaken) {
            return Ok(false);
        }
        if survey.publication.oid != context.publication.oid {
            return Err(Failure::transient(format!(
                "the publication {} was replaced",
                survey.publication.sql_name
            )));
        }
        context.publication = survey.publication;
        let mut active: BTreeMap<_, _> = self.tables.drain(..).map(|one| (one.stream.clone(), one)).collect();
        let mut inactive = std::mem::take(&mut self.inactive);
        let mut announced = std::mem::take(&mut self.announced);

        for (table, problem) in survey.tables {
            let stream = table.stream();
            announced.remove(&stream);
            match (problem, active.remove(&stream), inactive.remove(&stream)) {
                (Some(problem), ..) => self.fail(stream, &problem, context)?,
                (None, Some(mut captured), _) => {
                    captured.departure = None;
                    captured.review(table, context)?;
                    self.tables.push(captured);
                }
                (None, None, saved) => self.admit(table, saved, context)?,
            }
        }
        let mut unusable = survey.skipped;
        for (name, problem) in survey.unresolved {
            let known = active.keys().chain(inactive.keys()).find(|stream| name.is(stream));
            let stream = known.cloned().unwrap_or_else(|| name.stream());
            match active.get_mut(&stream) {
                Some(captured) => _ = captured.departure.get_or_insert((survey.position, Some(problem))),
                None => unusable.push((stream, problem)),
            }
        }
        for (stream, problem) in unusable {
            announced.remove(&stream);
            if active.remove(&stream).is_some() || inactive.remove(&stream).is_some() {
                self.fail(stream, &problem, context)?;
            } else {
                context.emitter.condition(&stream, Condition::Skipped, &problem)?;
                self.announced.insert(stream);
            }
        }

        // The log can still have changes of a table that is gone.
        for mut captured in active.into_values() {
            captured.departure.get_or_insert((survey.position, None));
            self.tables.push(captured);
        }
        let config = context.config;
        let is_matched =
            |stream: &StreamName| config.selection.includes(names::schema_of(stream), &stream.name);
        announced.extend(inactive.keys().cloned());
        for stream in announced.into_iter().filter(is_matched) {
            report_absence(&stream, inactive.get(&stream).map(|saved| saved.identity.oid), context)?;
        }
        self.index();
        Ok(true)
    }

    /// Settles or removes the tables that have waited for the log to reach `position`.
    pub fn advance(&mut self, position: Lsn, context: &mut Context<'_>) -> Result<()> {
        let has_left =
            |captured: &Captured| captured.departure.as_ref().is_some_and(|(at, ..)| *at <= position);
        while let Some(place) = self.tables.iter().position(has_left) {
            let Captured { stream, departure, table, .. } = self.tables.remove(place);
            match departure {
                Some((_, Some(problem))) => self.fail(stream, &problem, context)?,
                _ => report_absence(&stream, Some(table.oid), context)?,
            }
            context.has_unsaved_progress = true;
            self.index();
        }
        for captured in &mut self.tables {
            if captured.can_settle(position, context) {
                captured.settle(context)?;
            }
            captured.conclude_tally(position, context)?;
        }
        Ok(())
    }

    fn admit(&mut self, table: Table, saved: Option<TableProgress>, context: &mut Context<'_>) -> Result<()> {
        let identity = TableIdentity::of(&table, &context.publication);
        let is_new = saved.is_none();
        if is_new && !identity.is_usable() {
            // It was created during the survey. The next one publishes it.
            return Ok(());
        }
        let since = (is_new && !context.config.takes_snapshot).then_some(LsnText(Lsn(0)));
        let progress = saved
            .filter(|saved| saved.follows_from().is_some())
            .unwrap_or(TableProgress::new(identity, since));
        let mut captured = Captured::new(table.clone(), progress);
        // The runtime needs the columns of a table that it has not discovered.
        if is_new && !self.discovered.contains(&captured.stream) {
            captured.declare(context)?;
        }
        captured.progress.is_inherited |= !is_new && captured.progress.shape.is_none();
        captured.review(table, context)?;
        captured.report(context)?;
        self.tables.push(captured);
        context.has_unsaved_progress = true;
        Ok(())
    }

    /// Sets a table aside. It gets a snapshot once a survey finds no problem.
    fn fail(&mut self, stream: StreamName, problem: &str, context: &mut Context<'_>) -> Result<()> {
        if !context.config.policy.isolates_tables {
            return Err(naming_the_option(Failure::transient(problem), context.config));
        }
        context.emitter.condition(&stream, Condition::Failed, problem)?;
        self.inactive.insert(stream, TableProgress::default());
        context.has_unsaved_progress = true;
        Ok(())
    }

    /// A renamed table is listed twice until its old name has left. That one is later in the list, and gets the
    /// changes.
    fn index(&mut self) {
        self.places = self.tables.iter().map(|captured| captured.table.oid).zip(0..).collect();
    }
}

fn report_absence(stream: &StreamName, oid: Option<u32>, context: &mut Context<'_>) -> Result<()> {
    let reason = match context.describe(oid.as_slice())?.pop().map(|table| table.stream()) {
        Some(new) if new != *stream => condition::renaming(stream, new),
        _ => format!("the table {stream} was dropped or renamed, or has become a partition"),
    };
    context.emitter.condition(stream, Condition::Dropped, &reason)
}
