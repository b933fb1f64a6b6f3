//! Chooses the dialect in which a statement is parsed. `docs/decisions/0052-sql-dialects.md` gives the reasons.
//!
//! | The statement | Its dialect |
//! | --- | --- |
//! | has the option `DIALECT` | that of the option |
//! | is strict | the latest |
//! | is a `CREATE OR REPLACE` that repeats a stored `SELECT` | that of the stored query |
//! | computes no rows, and needs a later dialect than the default | the latest |
//! | any other | the default of the node that the client called |

use super::parsed::{Parsed, SqlText};
use super::rendering::{rendered, with_options};
use super::schemas::KnownNames;
use super::settings::Settings;
use super::stalling::without_stalling;
use crate::error::{Class, Result, ServerError};
use crate::query::definitions::definition::Definition;
use crate::query::definitions::statement::{NewStatement, invalid_sql};
use crate::query::definitions::versions::fields::DefaultDialect;
use crate::query::running::manager::Queries;
use hstream_query::engine::{
    Action, Cause, Context, Dialect, Engine, Outline, Query, ServerOptions, SqlError,
};
use hstreamdb_proto::parse::sql::RowChange;
use std::sync::Arc;

/// Whether the dialect that a statement or its node has chosen has a strict mode.
pub(super) fn has_strict_mode(outline: &Outline, settings: Settings) -> bool {
    outline.dialect.or(settings.default_dialect) != Some(Dialect::FIRST)
}

/// Gives another text the option `DIALECT` of a statement.
pub(super) fn with_dialect_of(outline: &Outline, text: &str) -> String {
    let dialect = outline.dialect.map(|dialect| dialect.0.to_string());
    with_options(text, [("DIALECT", dialect.as_deref())])
}

impl Queries {
    /// Returns the dialect that this node's configuration gives to statements.
    pub fn default_dialect(&self) -> DefaultDialect {
        let engine = self.context.engine();
        Some(engine.default_dialect()).filter(|default| *default < engine.dialect())
    }

    /// Returns the settings of a statement that this node has written itself.
    pub(crate) fn settings(&self) -> Settings {
        Settings::new(self.default_dialect())
    }

    /// Returns the latest dialect of this node.
    fn dialect(&self) -> Dialect {
        self.context.engine().dialect()
    }

    /// Returns the suffix with which a statement gets the dialect of a context on this node. It is empty for the
    /// default.
    pub fn dialect_option(&self, context: &Context) -> String {
        let is_default = context.dialect == self.default_dialect().unwrap_or_else(|| self.dialect());
        if is_default { String::new() } else { format!(" WITH (DIALECT = {})", context.dialect.0) }
    }

    /// Refuses to replace a query whose state this node cannot read, or to move a query to an earlier dialect.
    pub(in crate::query) fn check_replaceable(&self, query: &Definition, new: &Context) -> Result<()> {
        query.check_engine(self.context.engine()).map_err(|error| invalid_sql(&error))?;
        let id = &query.id;
        let from = query.dialect_number();
        let to = new.dialect.0;
        if from <= to {
            return Ok(());
        }
        let text =
            format!("query {id} has SQL dialect {from}, and gets dialect {to} only if you drop it first");
        Err(self.sql_error(&SqlError { class: SqlError::DIALECT, at: None, text }))
    }

    /// Converts an error of the engine for the client. If the statement needs a later dialect, it says how to get that.
    pub fn sql_error(&self, error: &SqlError) -> ServerError {
        let latest = self.dialect();
        if error.class != SqlError::DIALECT || latest == Dialect::FIRST {
            return invalid_sql(error);
        }
        let advice = format!("to use dialect {0}, end the statement with WITH (DIALECT = {0})", latest.0);
        invalid_sql(&SqlError { text: format!("{}; {advice}", error.text), ..*error })
    }

    /// Applies the options of a statement, or else their defaults.
    pub(super) fn choose(
        &self,
        sql: SqlText<'_>,
        outline: &Arc<Outline>,
        known: &KnownNames,
    ) -> Result<Parsed> {
        let engine = self.context.engine();
        let latest = self.dialect();
        let settings = sql.settings;
        if let Some(dialect) = outline.dialect.filter(|dialect| *dialect > latest) {
            return Err(
                self.sql_error(&Cause::Version.error(format!("this node lacks SQL dialect {}", dialect.0)))
            );
        }
        let mut options = outline.options;
        options.strict = options.strict.or(settings.strict.filter(|_| outline.accepts_strict));
        options.skip_errors =
            options.skip_errors.or((settings.skips_errors && outline.may_skip_errors).then_some(true));
        // `WAIT` would turn a continuous `INSERT … SELECT` into a single copy.
        options.wait =
            options.wait.or((settings.wait && outline.changes_rows && !outline.stores_query).then_some(true));
        let is_strict = options.strict.unwrap_or_else(|| {
            settings.session.always_strict
                || !known.strict_tables.is_empty()
                    && RowChange::of(sql.text)
                        .is_some_and(|change| known.strict_tables.contains(&change.target))
        });
        let wanted = outline.dialect.or(settings.default_dialect.filter(|_| !is_strict));
        if is_strict && wanted == Some(Dialect::FIRST) {
            return Err(self.sql_error(&Cause::Version.error("SQL dialect 1 has no strict mode")));
        }
        let mut context = new_context(engine, wanted.map_or(latest, |wanted| wanted.min(latest)), sql, known);
        context.chose_first_dialect = wanted == Some(Dialect::FIRST);
        (context.is_strict, context.waits) =
            (is_strict, is_strict || settings.session.row_counts || options.wait == Some(true));
        if options.skip_errors == Some(true) {
            context.skips_errors_before_ms = u64::MAX;
        }
        if !settings.session.zone.is_utc() {
            context.view_times = self.view_times(known);
        }
        // A stream would ignore the options of a table.
        context.session_rules.keyless_tables &= outline.options == ServerOptions::default();
        // A definition must have the same spaces whether or not it is forwarded, because `OR REPLACE` compares texts.
        let forwarded = (outline.stores_query && options != outline.options)
            .then(|| engine.outline(&rendered(sql.text, outline.options, options)).ok())
            .flatten();
        let stored = forwarded.as_ref().filter(|forwarded| forwarded.options == options).unwrap_or(outline);
        let text = Arc::<str>::from(sql.text);
        let plain_text = stored.plain_text.as_deref().map_or_else(|| text.clone(), Arc::from);
        let namespace = sql.namespace.to_owned();
        let outline = outline.clone();
        Ok(Parsed {
            text,
            plain_text,
            namespace,
            settings,
            outline,
            options,
            context,
            refreshes_readers: false,
            keeps_position: false,
        })
    }

    /// Parses a statement in the dialect that it has got, or in the one that the table above prefers.
    pub(super) fn parse_in_dialect(&self, parsed: Parsed, known: &KnownNames) -> Result<(Action, Parsed)> {
        let engine = self.context.engine();
        let text = &*parsed.plain_text;
        let chosen = parsed.context.dialect;
        if parsed.text.trim().is_empty() {
            return Err(ServerError::new(Class::InvalidQuerySql, "the statement is empty"));
        }
        let context = |dialect| new_context(engine, dialect, parsed.request(), known);
        let parse_in = |context: &Context| engine.parse(text, context).ok();
        let is_free = parsed.outline.dialect.is_none() && !parsed.context.is_strict;
        if is_free && parsed.outline.replaces {
            for dialect in (Dialect::FIRST.0..=engine.dialect().0).map(Dialect).filter(|one| *one != chosen) {
                let context = context(dialect);
                let Some(Action::CreateQuery(creation)) = parse_in(&context) else { continue };
                let new = NewStatement::of(creation.clone(), text, &context, &parsed.namespace);
                if self.replaced(&new).is_some_and(|stored| new.repeats(engine, &stored)) {
                    return Ok((Action::CreateQuery(creation), Parsed { context, ..parsed }));
                }
            }
        }
        let error = match without_stalling(text, &parsed.context, || engine.parse(text, &parsed.context)) {
            Ok(action) => return Ok((action, parsed)),
            Err(error) => error,
        };
        // Tools send statements such as `SHOW FUNCTIONS` without regard to the default, and these have only one
        // meaning.
        let latest = context(self.dialect());
        if is_free
            && latest.dialect > chosen
            && let Some(action) = parse_in(&latest)
            && !action.computes_rows()
        {
            return Ok((action, Parsed { context: latest, ..parsed }));
        }
        Err(self.sql_error(&error))
    }

    /// Returns the query whose statement `new` replaces.
    pub(crate) fn replaced(&self, new: &NewStatement) -> Option<Arc<Definition>> {
        self.context.catalog.read().definitions().find(|one| new.replaces(one) && !one.is_deleted()).cloned()
    }

    /// Returns the name and the expression of each result column of a stored query.
    ///
    /// # Errors
    /// As [`Queries::stored`].
    pub fn columns_of(&self, definition: &Definition) -> Result<Vec<(String, String)>> {
        let (query, context) = self.stored(definition)?;
        self.context.engine().columns(&query, &context).map_err(|error| invalid_sql(&error))
    }

    /// Returns the `SELECT` of a stored query, and the context that gives it its meaning.
    ///
    /// # Errors
    /// [`Class::InvalidQuerySql`].
    pub fn stored(&self, definition: &Definition) -> Result<(Query, Context)> {
        let engine = self.context.engine();
        let stored =
            definition.parse(engine).and_then(|(query, _)| Ok((query, definition.plan_context(engine)?)));
        stored.map_err(|error| invalid_sql(&error))
    }
}

/// Returns the context of a new statement. [`Dialect::FIRST`] knows no columns, and has only the first plan.
fn new_context(engine: &dyn Engine, dialect: Dialect, sql: SqlText<'_>, known: &KnownNames) -> Context {
    let mut context = Context::new(dialect).with_parameters(sql.parameters);
    (context.session_rules, context.typed_parameters) = (sql.settings.session, sql.typed_parameters.cloned());
    if dialect > Dialect::FIRST {
        (context.schemas, context.tables) = (known.schemas.clone(), known.tables.clone());
        context.features = engine.features();
    } else {
        context.needs_first_plan = true;
    }
    context
}
