//! Chooses the dialect in which a statement is parsed. `docs/decisions/0052-sql-dialects.md` gives the reasons.
//!
//! | The statement | Its dialect |
//! | --- | --- |
//! | has the option `DIALECT` | that of the option |
//! | is strict | the latest |
//! | is a `CREATE OR REPLACE` that repeats a stored `SELECT` | that of the stored query |
//! | computes no rows, and needs a later dialect than the default | the latest |
//! | any other | the default of the node that the client called |

use super::schemas::KnownNames;
use crate::auth::Principal;
use crate::error::{Class, Result, ServerError};
use crate::query::definitions::definition::Definition;
use crate::query::definitions::rights::check_changed_name;
use crate::query::definitions::statement::{NewQuery, NewStatement, invalid_sql};
use crate::query::definitions::versions::fields::DefaultDialect;
use crate::query::running::manager::Queries;
use hstream_query::engine::{Command, Context, Dialect, Engine, Query, SqlError, Statement};
use hstream_query::internal::{RequestDefaults, ServerOptions, session};
use hstreamdb_proto::parse::sql::RowChange;
use std::borrow::Cow;
use std::sync::Arc;
use tokio::runtime::{Handle, RuntimeFlavor};

/// A statement as a client sent it.
#[derive(Debug, Clone, Copy)]
pub struct SqlText<'a> {
    pub text: &'a str,
    /// As in [`Context::parameters`].
    pub parameters: &'a str,
    /// Prefix for the stream names in the statement.
    pub namespace: &'a str,
    /// The default dialect of the node that the client called.
    pub default_dialect: DefaultDialect,
}

impl<'a> SqlText<'a> {
    /// A statement without parameters and without a namespace.
    pub fn new(text: &'a str, default_dialect: DefaultDialect) -> SqlText<'a> {
        SqlText { text, parameters: "", namespace: "", default_dialect }
    }

    /// The statement for which [`Queries::parse`] has returned this context. It gets that context again.
    pub fn parsed_as(text: &'a str, context: &'a Context) -> SqlText<'a> {
        let default_dialect = context.chose_first_dialect.then_some(Dialect::FIRST);
        SqlText { parameters: &context.parameters, ..SqlText::new(text, default_dialect) }
    }
}

impl NewQuery {
    /// Returns the statement of the query.
    pub fn text(&self) -> SqlText<'_> {
        let NewQuery { sql, namespace, parameters, default_dialect, .. } = self;
        SqlText { text: sql, parameters, namespace, default_dialect: *default_dialect }
    }
}

/// A statement without the options for the server, and the context that they and the defaults give it.
pub(crate) struct Choice<'a> {
    pub text: Cow<'a, str>,
    pub context: Context,
    pub options: ServerOptions,
    has_option: bool,
}

impl Queries {
    /// Returns the dialect that this node's configuration gives to statements.
    pub fn default_dialect(&self) -> DefaultDialect {
        let engine = self.context.engine.as_ref()?;
        Some(engine.default_dialect()).filter(|default| *default < engine.dialect())
    }

    /// Returns the latest dialect of this node.
    fn dialect(&self) -> Dialect {
        self.context.engine.as_ref().map_or(Dialect::STANDARD, |engine| engine.dialect())
    }

    /// Returns the suffix with which a statement gets the dialect of a context on this node. It is empty for the default.
    pub fn dialect_option(&self, context: &Context) -> String {
        let is_default = context.dialect == self.default_dialect().unwrap_or_else(|| self.dialect());
        if is_default { String::new() } else { format!(" WITH (DIALECT = {})", context.dialect.0) }
    }

    /// Writes the defaults of a request into its statement, so that they reach whichever node runs it.
    pub(crate) fn with_defaults<'a>(&self, sql: &'a str, defaults: RequestDefaults) -> Cow<'a, str> {
        let added = self.context.engine.as_ref().and_then(|engine| engine.add_options(sql, defaults));
        added.map_or(sql.into(), Cow::Owned)
    }

    /// Returns the options that a statement has for the server.
    pub(crate) fn options_of(&self, sql: &str) -> ServerOptions {
        let taken = self.context.engine.as_ref().and_then(|engine| engine.take_options(sql).ok()?);
        taken.map(|(options, _)| options).unwrap_or_default()
    }

    /// Refuses to replace a query whose state this node cannot read, or to move a query to an earlier dialect.
    pub(in crate::query) fn check_replaceable(&self, query: &Definition, new: &Context) -> Result<()> {
        query.check_engine(&**self.context.engine()?).map_err(|error| invalid_sql(&error))?;
        let (id, from, to) = (&query.id, query.dialect_number(), new.dialect.0);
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

    /// Parses a statement that a client has sent to this node.
    ///
    /// # Errors
    /// [`Class::InvalidQuerySql`], [`Class::PermissionDenied`]; `UNIMPLEMENTED` if the node has no engine.
    pub async fn parse(
        &self,
        caller: &Principal,
        text: &str,
        parameters: &str,
    ) -> Result<(Command, Context)> {
        self.parse_text(caller, SqlText { parameters, ..SqlText::new(text, self.default_dialect()) }).await
    }

    /// Like [`Queries::parse`], for a statement that another node may have forwarded.
    ///
    /// # Errors
    /// As [`Queries::parse`].
    pub async fn parse_text(&self, caller: &Principal, sql: SqlText<'_>) -> Result<(Command, Context)> {
        let words = self.context.engine()?.words(sql.text);
        let known = self.known_names(caller, &words, sql.namespace);
        let mut parsed = self.parse_with(sql, &known);
        if parsed
            .as_ref()
            .map_or(true, |(command, choice)| self.needs_current_schemas(command, &choice.context, sql))
        {
            self.refresh_names().await;
            let current = self.known_names(caller, &words, sql.namespace);
            if current != known {
                parsed = self.parse_with(sql, &current);
            }
        }
        if parsed.is_err() {
            // The parser does not know a table that the caller may not see, so its error would mislead.
            check_changed_name(caller, sql.text, sql.namespace)?;
        }
        parsed.map(|(command, choice)| (command, choice.context))
    }

    /// Like [`Queries::parse_text`], without a call to the store. It may miss a change that another node has just made.
    ///
    /// # Errors
    /// As [`Queries::parse`].
    pub fn parse_cached(&self, caller: &Principal, sql: SqlText<'_>) -> Result<(Command, Context)> {
        self.parse_chosen(caller, sql).map(|(command, choice)| (command, choice.context))
    }

    /// Whether a change of columns on another node can alter the meaning of a statement. A view read is exempt: the view's owner
    /// parses it, and has made every change to the view itself.
    fn needs_current_schemas(&self, command: &Command, context: &Context, sql: SqlText<'_>) -> bool {
        let is_view =
            |name: &str| self.context.catalog.read().view(&format!("{}{name}", sql.namespace)).is_some();
        match command {
            _ if !context.rules().knows_columns => false,
            Command::Statement(Statement::Select { query, emits: false, .. }) => match &query.sources[..] {
                [] => false,
                [name] if is_view(name) => {
                    !self.context.engine().is_ok_and(|engine| engine.is_view_read(query, context))
                }
                _ => true,
            },
            // The table's run refuses a statement that was bound with another definition.
            Command::ChangeTable(statement) => !statement.reads.is_empty(),
            Command::Catalog(_) => true,
            command => computes_rows(command),
        }
    }

    /// Applies the options of a statement, or else their defaults.
    pub(super) fn choose<'a>(&self, sql: SqlText<'a>, known: &KnownNames) -> Result<Choice<'a>> {
        let engine = self.context.engine()?;
        let option = engine.take_dialect(sql.text).map_err(|error| invalid_sql(&error))?;
        let (latest, has_option) = (self.dialect(), option.is_some());
        let (wanted, text): (_, Cow<'a, str>) = match option {
            Some((dialect, _)) if dialect > latest => {
                let text = format!("this node lacks SQL dialect {}", dialect.0);
                return Err(self.sql_error(&SqlError { class: SqlError::DIALECT, at: None, text }));
            }
            Some((dialect, text)) => (Some(dialect), text.into()),
            None => (sql.default_dialect, sql.text.into()),
        };
        let taken = engine.take_options(&text).map_err(|error| invalid_sql(&error))?;
        let (options, text) =
            taken.map_or((ServerOptions::default(), text), |(all, rest)| (all, rest.into()));
        let is_session = session::is_session(sql.parameters);
        let is_strict = options.strict.unwrap_or_else(|| {
            is_session
                || !known.strict_tables.is_empty()
                    && RowChange::of(&text).is_some_and(|change| known.strict_tables.contains(&change.target))
        });
        let wanted = wanted.filter(|_| has_option || !is_strict);
        if is_strict && wanted == Some(Dialect::FIRST) {
            let text = "SQL dialect 1 has no strict mode".to_owned();
            return Err(self.sql_error(&SqlError { class: SqlError::DIALECT, at: None, text }));
        }
        let mut context =
            new_context(&**engine, wanted.map_or(latest, |wanted| wanted.min(latest)), sql, known);
        context.chose_first_dialect = wanted == Some(Dialect::FIRST);
        (context.is_strict, context.waits) =
            (is_strict, is_strict || is_session || options.wait == Some(true));
        Ok(Choice { text, context, options, has_option: has_option || is_strict })
    }

    pub(super) fn parse_chosen<'a>(
        &self,
        caller: &Principal,
        sql: SqlText<'a>,
    ) -> Result<(Command, Choice<'a>)> {
        let words = self.context.engine()?.words(sql.text);
        self.parse_with(sql, &self.known_names(caller, &words, sql.namespace))
    }

    fn parse_with<'a>(&self, sql: SqlText<'a>, known: &KnownNames) -> Result<(Command, Choice<'a>)> {
        let engine = self.context.engine()?;
        if sql.text.trim().is_empty() {
            return Err(ServerError::new(Class::InvalidQuerySql, "the statement is empty"));
        }
        let choice = self.choose(sql, known)?;
        let (text, chosen) = (&*choice.text, choice.context.dialect);
        let context = |dialect| new_context(&**engine, dialect, sql, known);
        // This test spares all other statements a second parse.
        if !choice.has_option && text.as_bytes().windows(7).any(|word| word.eq_ignore_ascii_case(b"replace"))
        {
            for dialect in (Dialect::FIRST.0..=engine.dialect().0).map(Dialect).filter(|one| *one != chosen) {
                let context = context(dialect);
                if let Ok(command) = engine.parse(text, &context)
                    && let Some(new) = NewStatement::of(command.clone(), text, &context, sql.namespace)
                    && self.replaced(&new).is_some_and(|stored| new.repeats(&**engine, &stored))
                {
                    return Ok((command, Choice { context, ..choice }));
                }
            }
        }
        let error = match without_stalling(text, &choice.context, || engine.parse(text, &choice.context)) {
            Ok(command) => return Ok((command, choice)),
            Err(error) => error,
        };
        // Tools send statements such as `SHOW FUNCTIONS` without regard to the default, and these have only one meaning.
        let latest = context(self.dialect());
        if !choice.has_option
            && latest.dialect > chosen
            && let Ok(command) = engine.parse(text, &latest)
            && !computes_rows(&command)
        {
            return Ok((command, Choice { context: latest, ..choice }));
        }
        Err(self.sql_error(&error))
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

/// Moves the other tasks of this thread elsewhere while a large statement is bound.
pub(super) fn without_stalling<T>(text: &str, context: &Context, bind: impl FnOnce() -> T) -> T {
    const MAX_INLINE_BYTES: usize = 64 << 10;
    const BYTES_PER_VALUE: usize = 8;
    // A row gets all columns of its target, however short its text is.
    let rows = text.matches('(').count() + context.parameters.matches('[').count();
    let columns = context.schemas.values().map(|schema| schema.columns.len()).max().unwrap_or(0);
    let bytes = (text.len() + context.parameters.len()).max(rows.saturating_mul(columns * BYTES_PER_VALUE));
    let has_threads =
        || Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread);
    if bytes > MAX_INLINE_BYTES && has_threads() { tokio::task::block_in_place(bind) } else { bind() }
}

/// Returns the context of a new statement. [`Dialect::FIRST`] knows no columns, and has only the first plan.
fn new_context(engine: &dyn Engine, dialect: Dialect, sql: SqlText<'_>, known: &KnownNames) -> Context {
    let mut context = Context::new(dialect).with_parameters(sql.parameters);
    if dialect > Dialect::FIRST {
        (context.schemas, context.tables) = (known.schemas.clone(), known.tables.clone());
        context.features = engine.features();
    } else {
        context.needs_first_plan = true;
    }
    context
}

/// Whether a statement has a query, or values to insert.
fn computes_rows(command: &Command) -> bool {
    match command {
        Command::Statement(statement) | Command::IfNotExists(statement) => matches!(
            statement,
            Statement::CreateStreamAs { .. }
                | Statement::CreateView { .. }
                | Statement::Insert { .. }
                | Statement::InsertSelect { .. }
                | Statement::Select { .. }
                | Statement::Explain(_)
        ),
        Command::Describe(..)
        | Command::ShowFunctions
        | Command::Catalog(_)
        | Command::SetHold { .. }
        | Command::Refresh(..)
        | Command::AlterStream { .. }
        | Command::CreateLimitedStream { .. } => false,
        _ => true,
    }
}
