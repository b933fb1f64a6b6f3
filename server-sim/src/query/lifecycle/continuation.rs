//! Decides what becomes of the state of a query whose statement is replaced.

use crate::error::{Result, ServerError};
use crate::query::definitions::definition::{Definition, start_positions};
use crate::query::definitions::inputs::{Input, StreamInput};
use crate::query::definitions::report::GONE;
use crate::query::definitions::statement::{NewStatement, refused};
use crate::query::running::manager::Queries;
use hstream_query::Engine;
use hstream_query::engine::{Replacement, StatePolicy};

const GROUPS_DISCARDED: &str = "the new statement groups rows differently, so the query has discarded its groups and counts only new records";
const GROUPS_KEPT: &str = "the source no longer has all records that the view has counted, so the view keeps its groups \
                           instead of reading the source again";
const RECORDS_MISSING: &str = "the view was rebuilt, but its source no longer has all records that the view had counted, so it \
                               counts only the remaining ones";
const STATE_DISCARDED: &str = "the statement or one of its views has changed, so the query has discarded its state; it starts \
                               from the current rows of its views and from the unread records of its streams";
const DISCARDED_ON_REQUEST: &str = "the query has discarded its state; it starts from the current rows of its tables and views, and \
                                    from the unread records of its streams; run STATE = DISCARD only once, because each \
                                    repetition discards the state again";
const TYPES_CHANGED: &str = "the declared columns of a source have changed, so the query has discarded its state and counts only \
                             new records";
const PLAN_KEPT: &str = "the query keeps its state, and with it the plan of an earlier release; to get the current plan, \
                               drop the query and create it again, or run the statement once WITH (STATE = DISCARD)";

/// The effect of a replacement on the state of its query.
#[derive(Debug, Clone)]
pub(crate) enum Continuation {
    /// The query keeps its position. The notice says what it does not keep, or not do.
    Resume { notice: Option<String> },
    /// The query keeps its position in the streams that it names, discards its state, and copies its views again.
    Reset { notice: Option<String> },
    /// The view starts again with empty state: where it once began, or else at the oldest records of its sources. The
    /// notice says what it can no longer count.
    Rebuild { keeps_start: bool, notice: Option<String> },
}

impl Continuation {
    /// Returns the notice, if it reports state that is lost or counts other records than it should.
    pub(super) fn loss(&self) -> Option<&str> {
        let (Continuation::Resume { notice }
        | Continuation::Reset { notice }
        | Continuation::Rebuild { notice, .. }) = self;
        notice.as_deref().filter(|notice| *notice != PLAN_KEPT && *notice != GROUPS_KEPT)
    }
}

impl Queries {
    /// `after` has the new statement and its sources. It keeps the plan of `before` if only its new plan would cost the
    /// query its state.
    pub(super) async fn continuation(
        &self,
        before: &Definition,
        after: &mut Definition,
        new: &NewStatement,
    ) -> Result<Continuation> {
        if new.server_options.state == Some(StatePolicy::Discard) {
            return Ok(Continuation::Reset { notice: Some(DISCARDED_ON_REQUEST.to_owned()) });
        }
        let mut chosen = self.continuation_as(before, after, new).await;
        let would_empty = matches!(chosen, Ok(Continuation::Reset { notice: Some(_) }));
        if new.is_refresh && would_empty && self.can_count_from_earliest(before, after).await? {
            chosen = Ok(Continuation::Rebuild { keeps_start: false, notice: None });
        }
        let is_lossless = matches!(chosen, Ok(Continuation::Resume { notice: None }));
        let Some(kept) = self.with_plan_of(before, after).filter(|_| !is_lossless) else { return chosen };
        let notice = match (self.continuation_as(before, &kept, new).await, &chosen) {
            (Ok(Continuation::Resume { notice: None }), _) => {
                let is_harmless = self.may_rebuild_unchanged(before, new);
                if (after.is_function_of_tables() && is_harmless) || self.can_rebuild(before, after).await? {
                    return Ok(Continuation::Rebuild { keeps_start: true, notice: None });
                }
                PLAN_KEPT.to_owned()
            }
            // The statement itself costs some state, and its new plan would cost more.
            (
                Ok(Continuation::Resume { notice: Some(loss) }),
                Ok(Continuation::Resume { notice: Some(other) }),
            ) if loss != *other => format!("{loss}; otherwise {PLAN_KEPT}"),
            _ => return chosen,
        };
        *after = kept;
        Ok(Continuation::Resume { notice: Some(notice) })
    }

    /// Whether a view may be rebuilt although its statement needs no rebuild. That outdates its readers. Programs
    /// repeat their definitions with `STATE = REBUILD` at each start, and those of the readers would then be refused.
    pub(super) fn may_rebuild_unchanged(&self, view: &Definition, new: &NewStatement) -> bool {
        let options = new.server_options;
        let is_requested =
            options.state == Some(StatePolicy::Rebuild) && (new.is_refresh || options.cascade == Some(true));
        is_requested || !self.has_stateful_readers(view)
    }

    /// Whether a query that reads a view would lose state or repeat results, if its own statement were repeated after a
    /// rebuild.
    fn has_stateful_readers(&self, view: &Definition) -> bool {
        let catalog = self.context.catalog.read();
        let mut readers =
            catalog.definitions().filter(|one| one.all_copies().any(|copy| copy.task == view.task));
        readers.any(|reader| !reader.is_function_of_tables())
    }

    async fn continuation_as(
        &self,
        before: &Definition,
        after: &Definition,
        new: &NewStatement,
    ) -> Result<Continuation> {
        let engine = self.context.engine();
        let (old_inputs, new_inputs) = (before.inputs(), after.inputs());
        let has_same_views = have_same_views(engine, &old_inputs, &new_inputs);
        let (select, context) = self.stored(after)?;
        let stored = before.parse(engine).and_then(|old| Ok((old, before.plan_context(engine)?))).ok();
        let old = stored.as_ref().map(|((query, _), context)| (query, context));
        let compared = old.filter(|_| context.rules().compares_replacements);
        let changes = compared.map(|old| engine.replacement(old, (&select, &context))).unwrap_or_default();
        let repeats = has_same_views && new.repeats(engine, before);
        // Such a view is computed from the current rows of its tables, so a rebuild loses nothing.
        let is_complete = after.is_view
            && context.rules().plans_with_features
            && new_inputs.iter().all(Input::is_of_tables);
        if is_complete && has_same_views && self.has_lost_changes(before).await? {
            return Ok(Continuation::Rebuild { keeps_start: false, notice: None });
        }
        if repeats && !changes.changes_types && before.context().has_same_plan(&context) {
            return Ok(Continuation::Resume { notice: None });
        }
        // A statement that an earlier release accepted by mistake no longer parses, and its state is wrong.
        let was_pipeline = old.is_none_or(|(query, context)| engine.is_pipeline(query, context));
        let was_grouped = old.is_some_and(|(query, _)| query.is_grouped);
        let has_pipeline = was_pipeline || engine.is_pipeline(&select, &context);
        let has_same_groups = has_same_views
            && (!(was_grouped || has_pipeline)
                || old.is_some_and(|old| engine.keeps_groups(old, (&select, &context))));
        let changes_types = changes.changes_types && (was_grouped || has_pipeline);
        let keeps_groups = has_same_groups && !changes_types;
        let known = known_streams(&old_inputs, &new_inputs);
        // Other parameters are a change of the statement, and have its effects.
        let changes_meaning = changes.changes_meaning && before.context().parameters == context.parameters;
        let changes_mode = before.is_strict() != after.is_strict();
        let erases_totals = !has_same_groups || !changes.new_columns.is_empty();
        // A new plan of a pipeline, and a new type, discard the state with a warning.
        if changes_meaning
            && changes_mode
            && erases_totals
            && !(has_pipeline || changes_types)
            && !self.can_rebuild(before, after).await?
        {
            return Err(other_mode(before, &changes));
        }
        let was_from_earliest = stored.as_ref().is_some_and(|((_, options), _)| options.from_earliest);
        // Such a query has already started there, so `STATE` decides whether it may continue without its state.
        let has_started =
            !before.is_view && was_from_earliest && !keeps_groups && new.server_options.state.is_some();
        if !new.options.from_earliest || known.is_empty() || has_started {
            let would_be_false = match keeps_groups {
                true => changes.mixes_ages || changes_meaning,
                false => {
                    (changes_meaning && (repeats || changes_mode))
                        || (changes_types && (repeats || has_same_groups))
                }
            };
            if would_be_false && self.can_rebuild(before, after).await? {
                return Ok(Continuation::Rebuild { keeps_start: true, notice: None });
            }
            return Ok(match keeps_groups {
                true => Continuation::Resume { notice: partial_counts(&changes, before.is_view) },
                // A reset would keep the counts of dropped rows. It also knows which dead letters were written.
                false if is_complete && after.dead_letters.is_none() => {
                    Continuation::Rebuild { keeps_start: false, notice: None }
                }
                false if changes_types => Continuation::Reset { notice: Some(TYPES_CHANGED.to_owned()) },
                false if has_pipeline || !has_same_views => Continuation::Reset {
                    notice: ((was_pipeline || was_grouped) && !is_complete)
                        .then(|| STATE_DISCARDED.to_owned()),
                },
                false => Continuation::Resume { notice: Some(GROUPS_DISCARDED.to_owned()) },
            });
        }
        if repeats && keeps_groups && !changes_meaning {
            return Ok(Continuation::Resume { notice: None });
        }
        if before.is_view {
            let has_all_records = self.is_untrimmed(&known).await?;
            if has_all_records || !keeps_groups {
                let notice = (!has_all_records).then(|| RECORDS_MISSING.to_owned());
                return Ok(Continuation::Rebuild { keeps_start: false, notice });
            }
        }
        let streams = new_inputs.iter().filter_map(Input::as_stream).count();
        if keeps_groups && (was_from_earliest || known.len() < streams) {
            let notices = before
                .is_view
                .then(|| GROUPS_KEPT.to_owned())
                .into_iter()
                .chain(partial_counts(&changes, false));
            return Ok(Continuation::Resume {
                notice: notices.reduce(|first, second| format!("{first}; {second}")),
            });
        }
        let id = &before.id;
        let name = &before.result.name;
        Err(refused(match before.is_view {
            true => format!(
                "START = EARLIEST would rebuild view {name}, but its source no longer has all records that the view has \
                 counted; omit the option to keep the groups, or run DROP VIEW {name} first"
            ),
            false => format!(
                "START = EARLIEST would write results to {name} a second time; omit the option to continue from the current \
                 position, or run TERMINATE QUERY {id} and DROP STREAM {name} first"
            ),
        }))
    }

    /// Whether a view can count the same records again, without another effect. A join with a view would find other
    /// rows now.
    async fn can_rebuild(&self, before: &Definition, after: &Definition) -> Result<bool> {
        let (old_inputs, new_inputs) = (before.inputs(), after.inputs());
        let known = known_streams(&old_inputs, &new_inputs);
        let has_same_streams = known.len() == old_inputs.len() && known.len() == new_inputs.len();
        Ok(before.is_view
            && after.dead_letters.is_none()
            && has_same_streams
            && self.is_untrimmed(&known).await?)
    }

    /// Like [`Queries::can_rebuild`], also for a view that has or gains other sources, unless it looks rows up.
    pub(super) async fn can_rebuild_on_request(
        &self,
        before: &Definition,
        after: &Definition,
    ) -> Result<bool> {
        if self.context.traits_of(before).looks_up_rows {
            self.can_rebuild(before, after).await
        } else {
            self.can_read_again(before, after).await
        }
    }

    /// Whether a view with `START = EARLIEST` can count all its records again.
    async fn can_count_from_earliest(&self, before: &Definition, after: &Definition) -> Result<bool> {
        Ok(self.is_from_earliest(before)
            && !before.names_no_stream()
            && self.can_read_again(before, after).await?)
    }

    /// Whether a view keeps all its streams, and can read its records again without writing a dead letter twice.
    async fn can_read_again(&self, before: &Definition, after: &Definition) -> Result<bool> {
        let old_inputs = before.inputs();
        let known = known_streams(&old_inputs, &after.inputs());
        let streams = old_inputs.iter().filter_map(Input::as_stream).count();
        Ok(before.is_view
            && after.dead_letters.is_none()
            && known.len() == streams
            && self.is_untrimmed(&known).await?)
    }

    /// Whether a query has skipped removed records, or will when it continues.
    async fn has_lost_changes(&self, query: &Definition) -> Result<bool> {
        // It is rebuilt when it starts, and keeps its readers current.
        if self.due_rebuild(query).is_some_and(|rebuild| rebuild.is_from_tables) {
            return Ok(false);
        }
        // The live report is empty while the query restores its state.
        let stored = self.context.catalog.read().report(&query.id).map(|report| (**report).clone());
        let reports = [self.report_of(&query.id), stored.unwrap_or_default()];
        let log = &self.context.journals;
        let starts = start_positions(&query.read_sources());
        log.catch_up(&Vec::from_iter(starts.keys().copied())).await?;
        let is_behind = starts.iter().any(|(shard, (start, _))| {
            let positions = reports.iter().flat_map(|report| &report.positions);
            let next = positions.filter(|one| one.0 == *shard).fold(*start, |next, one| next.max(one.1));
            log.trim_point(*shard).is_ok_and(|first| first > next)
        });
        Ok(is_behind || reports.iter().any(|report| report.dropped.contains_key(GONE)))
    }

    /// Whether the sources still have every record from the query's start positions on.
    async fn is_untrimmed(&self, streams: &[&StreamInput]) -> Result<bool> {
        let log = &self.context.records;
        let starts = || streams.iter().flat_map(|stream| &stream.start);
        log.catch_up(&Vec::from_iter(starts().map(|(shard, ..)| *shard))).await?;
        Ok(starts().all(|(shard, start, _)| log.trim_point(*shard).is_ok_and(|first| first <= *start)))
    }
}

/// Returns the error for a change of mode that would erase totals.
fn other_mode(query: &Definition, changes: &Replacement) -> ServerError {
    refused(format!(
        "{} was not replaced, because the other mode computes {} differently, and the records cannot be counted again; keep the \
         mode WITH (STRICT = {}), or start with empty groups WITH (STATE = DISCARD), which you must run only once",
        query.reader_id(),
        if changes.new_columns.is_empty() { "its groups".to_owned() } else { changes.new_columns.join(", ") },
        if query.is_strict() { "TRUE" } else { "FALSE" },
    ))
}

/// Returns the warning for groups whose columns do not count the same records.
fn partial_counts(changes: &Replacement, offers_rebuild: bool) -> Option<String> {
    let columns = changes.new_columns.join(", ");
    let effect = match changes {
        Replacement { mixes_ages: true, .. } => format!(
            "new aggregates count only new records and are combined with older ones, so the existing groups have false values in {columns}"
        ),
        _ if !columns.is_empty() => format!("new aggregates count only new records, which affects {columns}"),
        Replacement { changes_condition: true, .. } => {
            "the new WHERE applies only to new records, and the groups keep their earlier counts".to_owned()
        }
        Replacement { changes_meaning: true, .. } => {
            "the other mode can give other values for parts of JSON documents, and the groups keep the earlier ones".to_owned()
        }
        _ => return None,
    };
    Some(match offers_rebuild {
        true => format!(
            "{effect}; to count the stored records again, drop the view and create it WITH (START = EARLIEST)"
        ),
        false => effect,
    })
}

/// Lists the streams that both statements name.
fn known_streams<'a>(old: &'a [Input], new: &[Input]) -> Vec<&'a StreamInput> {
    old.iter()
        .filter(|old| new.iter().any(|new| new.is_same_stream(old)))
        .filter_map(Input::as_stream)
        .collect()
}

/// Whether two statements name the same definitions of views, at the same indices.
fn have_same_views(engine: &dyn Engine, old: &[Input], new: &[Input]) -> bool {
    let are_in = |inputs: &[Input], others: &[Input]| {
        let mut views = inputs.iter().enumerate().filter(|(_, input)| input.as_view().is_some());
        views.all(|(index, view)| others.get(index).is_some_and(|other| other.is_same(view, engine)))
    };
    are_in(old, new) && are_in(new, old)
}
