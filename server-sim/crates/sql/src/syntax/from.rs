//! Parses `FROM`: tables, joins, and a window in our spelling or in that of Flink or ksqlDB.

use super::ast::{From, Join, JoinKind, Located, Rows, Setting, Table, Window};
use super::cursor::{Cursor, starts_clause};
use super::keywords::{bare, is_any_word, is_word};
use super::query::MAX_DEPTH;
use super::set_functions::isolate;
use super::unsupported::CLAUSES;
use crate::syntax::suggest::nearest;
use hstream_query::engine::SqlError;
use hstreamdb_proto::sql_error::SqlState;
use sqlparser::tokenizer::Token;

/// SLIDE is the upstream manual's name for SESSION.
const WINDOWS: [&str; 4] = ["TUMBLE", "HOP", "SESSION", "SLIDE"];
/// Maximum number of tables in one `FROM`.
const MAX_TABLES: usize = 64;
const SERIES: &str = "generate_series";

/// Makes the tables from `first` on the right side of a join.
fn join_right_side(tables: &mut [Table], first: usize, join: Join) {
    let nested = tables.len() - first - 1;
    tables[first].join = Some(Join { nested, ..join });
}

impl Cursor<'_> {
    /// Parses the tables of a query. The settings of a `WINDOW` clause are added to `options`.
    pub(super) fn from(&mut self, options: &mut Vec<Setting>) -> Result<From, SqlError> {
        let mut from = From::default();
        self.joined_tables(&mut from)?;
        while self.take_standard(",") {
            let first = from.tables.len();
            self.operand(&mut from)?;
            let join = self.join(JoinKind::Inner, false, false)?;
            self.joins(&mut from)?;
            // A comma binds less tightly than JOIN. Only these two kinds then give other rows.
            let mut later = from.tables[first..].iter().flat_map(|table| &table.join);
            match later.any(|join| matches!(join.kind, JoinKind::Right | JoinKind::Full)) {
                true => {
                    from.tables[first].begins_nesting = true;
                    join_right_side(&mut from.tables, first, join);
                }
                false => from.tables[first].join = Some(join),
            }
        }
        let at = self.at();
        let is_window = from.window.is_none() && *self.peek(2) == Token::LParen;
        if is_window && self.take_words(&["WINDOW"]) {
            from.window = Some(self.window_clause(at, options)?);
        }
        self.refuse(&CLAUSES)?;
        Ok(from)
    }

    /// Parses a table and its joins, up to a comma.
    fn joined_tables(&mut self, from: &mut From) -> Result<(), SqlError> {
        self.operand(from)?;
        self.joins(from)
    }

    fn joins(&mut self, from: &mut From) -> Result<(), SqlError> {
        loop {
            let at = self.at();
            let is_natural = self.take_words(&["NATURAL"]);
            let (kind, has_condition) = match self.join_kind()? {
                Some((_, false)) | None if is_natural => {
                    return Err(self.refused_at(at, "NATURAL must precede an inner or an outer JOIN"));
                }
                Some(found) => found,
                None => return Ok(()),
            };
            let first = from.tables.len();
            self.operand(from)?;
            let is_unnest = matches!(from.tables[first..], [Table { rows: Rows::Unnest { .. }, .. }]);
            let join = Join { is_natural, ..self.join(kind, has_condition && !is_natural, is_unnest)? };
            let has_names = is_natural || !join.using.is_empty();
            let is_tested = |on: &Located| !self.source.text(&on.tokens).eq_ignore_ascii_case("TRUE");
            match &mut from.tables[first..] {
                [
                    table @ Table {
                        rows: Rows::Unnest { is_series: true, .. } | Rows::Unnest { is_call: true, .. },
                        ..
                    },
                ] if has_names
                    || join.on.as_ref().is_some_and(is_tested)
                    || matches!(kind, JoinKind::Right | JoinKind::Full) =>
                {
                    isolate(table);
                }
                [_, _, ..] if has_names => {
                    let message = "USING and NATURAL need one table on their right side: write ON";
                    return Err(self.refused_at(at, message));
                }
                _ => {}
            }
            join_right_side(&mut from.tables, first, join);
        }
    }

    /// Parses a table, or joined tables in parentheses. The first of them has no join yet.
    fn operand(&mut self, from: &mut From) -> Result<(), SqlError> {
        if self.is_parenthesised_join() {
            if self.depth == MAX_DEPTH {
                return Err(self.refused(format!("joins can be nested at most {MAX_DEPTH} levels deep")));
            }
            self.depth += 1;
            self.skip(1);
            let first = from.tables.len();
            self.joined_tables(from)?;
            from.tables[first].begins_nesting = true;
            self.depth -= 1;
            self.expect(")")?;
            let at = self.at();
            return match self.alias()? {
                Some(_) => Err(self.refused_at(at, "a join in parentheses takes no alias: use a subquery")),
                None => Ok(()),
            };
        }
        if from.tables.len() == MAX_TABLES {
            return Err(self.refused(format!("FROM has at most {MAX_TABLES} tables")));
        }
        let (table, window) = self.table()?;
        if window.is_some() && !from.tables.is_empty() {
            let message =
                "only the first table can have a window: move each windowed GROUP BY into a subquery";
            return Err(self.refused(message));
        }
        from.window = from.window.take().or(window);
        from.tables.push(table);
        Ok(())
    }

    /// Whether a parenthesis is next that contains tables, rather than a query or `VALUES`.
    fn is_parenthesised_join(&self) -> bool {
        if !self.has_standard_syntax() || *self.peek(0) != Token::LParen || is_word(self.peek(1), "VALUES") {
            return false;
        }
        if !self.is_query() {
            return true;
        }
        // In `((SELECT …) a JOIN b …)`, the query is only the first table.
        let (start, end) = (self.at(), self.source.after_parentheses(self.at()));
        let mut token = start + 1;
        if self.source.token(token) != "(" {
            return false;
        }
        while token + 1 < end {
            match self.source.token(token).to_ascii_uppercase().as_str() {
                "(" => token = self.source.after_parentheses(token),
                "JOIN" => return true,
                "SELECT" | "ORDER" | "LIMIT" | "OFFSET" => return false,
                _ => token += 1,
            }
        }
        false
    }

    fn table(&mut self) -> Result<(Table, Option<Window>), SqlError> {
        let at = self.at();
        let schemas = self.schemas;
        let is_function = is_word(self.peek(1), "UNNEST")
            || self.is_function_at(1)
            || (is_word(self.peek(1), SERIES) && *self.peek(2) == Token::LParen);
        let has_lateral = (is_function || *self.peek(1) == Token::LParen) && self.take_words(&["LATERAL"]);
        let mut is_lateral = has_lateral && !is_function;
        let is_call = *self.peek(1) == Token::LParen;
        let is_series = is_call && self.has_standard_syntax() && is_word(self.peek(0), SERIES);
        let catalog = self.catalog_relation()?;
        let (rows, window) = if let Some(relation) = catalog {
            (Rows::Named(relation.name.clone()), None)
        } else if self.has_standard_syntax() && *self.peek(0) == Token::LParen {
            (self.rows_in_parentheses()?, None)
        } else if let Some(rows) = self.zipped_arrays()? {
            is_lateral = true;
            (rows, None)
        } else if is_series || (is_call && self.take_words(&["UNNEST"])) {
            let array = Box::new(if is_series { self.expression()? } else { self.unnest_argument()? });
            let has_ordinal = self.take_words(&["WITH", "ORDINALITY"]);
            (Rows::Unnest { array, has_ordinal, is_item: false, is_series, is_call: false }, None)
        } else if self.is_function_at(0) {
            (self.function_rows()?, None)
        } else if is_call {
            let is_wrapped = self.take_words(&["TABLE"]) && self.take("(");
            let (rows, window) = self.window_function()?;
            if is_wrapped {
                self.expect(")")?;
            }
            (rows, Some(window))
        } else {
            (Rows::Named(self.resource("a stream")?), None)
        };
        let has_columns = (!matches!(rows, Rows::Named(_))
            || (self.has_standard_syntax() && !starts_clause(self.peek(0))))
            && bare(self.peek(0)).is_some()
            && *self.peek(1) == Token::LParen
            && !is_any_word(
                self.peek(0),
                &["JOIN", "ON", "USING", "WITHIN", "WHERE", "WITH", "UNION", "HAVING", "QUALIFY"],
            )
            && !(is_any_word(self.peek(0), &["INTERSECT", "EXCEPT"]) && self.is_member_ahead());
        let mut alias = if has_columns { Some(self.name("a name")?) } else { self.alias()? };
        if alias.is_some() {
            self.note_relation();
        }
        let mut columns =
            if alias.is_some() && self.has_standard_syntax() { self.column_names()? } else { Vec::new() };
        if is_series || matches!(rows, Rows::Unnest { is_call: true, .. }) {
            let function = self.source.token(at + usize::from(has_lateral));
            let name = alias.get_or_insert_with(|| function.to_ascii_lowercase());
            if is_series && columns.is_empty() {
                columns.push(name.clone());
            }
        }
        let has_schema = matches!(rows, Rows::Named(_)) && self.schemas > schemas;
        Ok((Table { alias, columns, is_lateral, has_schema, catalog, ..Table::new(at, rows) }, window))
    }

    /// Whether a PostgreSQL session calls a function other than a window this many tokens ahead.
    fn is_function_at(&self, ahead: usize) -> bool {
        let name = self.peek(ahead);
        self.rules.session.set_functions
            && *self.peek(ahead + 1) == Token::LParen
            && bare(name).is_some()
            && !(is_any_word(name, &WINDOWS) || is_word(name, "TABLE"))
    }

    /// Whether the parenthesis after the next word starts a query. `(select, b)` is a list of columns.
    fn is_member_ahead(&self) -> bool {
        self.is_query_at(1) && !matches!(self.peek(3), Token::Comma | Token::RParen)
    }

    fn unnest_argument(&mut self) -> Result<Located, SqlError> {
        self.expect("(")?;
        let array = self.expression()?;
        self.expect(")").map(|()| array)
    }

    /// Parses the words that start a join. Also returns whether it needs a condition.
    fn join_kind(&mut self) -> Result<Option<(JoinKind, bool)>, SqlError> {
        if self.take_words(&["CROSS", "JOIN"]) {
            return Ok(Some((JoinKind::Inner, false)));
        }
        if self.take_standard("JOIN") {
            return Ok(Some((JoinKind::Inner, true)));
        }
        let kinds = [
            ("INNER", JoinKind::Inner),
            ("LEFT", JoinKind::Left),
            ("RIGHT", JoinKind::Right),
            ("FULL", JoinKind::Full),
        ];
        let Some((_, kind)) = kinds.into_iter().find(|(word, _)| self.take_words(&[word])) else {
            return Ok(None);
        };
        if kind != JoinKind::Inner {
            self.take("OUTER");
        }
        self.expect("JOIN").map(|()| Some((kind, true)))
    }

    /// Parses what follows the table of a join. ksqlDB writes `WITHIN` before `ON`.
    fn join(&mut self, kind: JoinKind, has_condition: bool, is_unnest: bool) -> Result<Join, SqlError> {
        let mut join = Join { within: self.within()?, ..Join::new(kind) };
        self.refuse(&CLAUSES)?;
        if has_condition && self.take("ON") {
            join.on = Some(self.expression()?);
        } else if has_condition && self.take("USING") {
            join.using = self.parenthesised(|cursor| cursor.name("a column"))?;
        } else if has_condition && !is_unnest {
            return Err(self.unexpected());
        }
        if join.within.is_none() {
            join.within = self.within()?;
        }
        Ok(join)
    }

    fn within(&mut self) -> Result<Option<Located>, SqlError> {
        if !self.take("WITHIN") {
            return Ok(None);
        }
        match self.peek(0) {
            Token::Number(..) => self.duration().map(Some),
            _ => self.expression().map(Some),
        }
    }

    /// `TUMBLE([TABLE] stream, …)` and the like.
    fn window_function(&mut self) -> Result<(Rows, Window), SqlError> {
        let at = self.at();
        let word = bare(self.peek(0)).unwrap_or_default();
        let Some(name) = WINDOWS.into_iter().find(|name| name.eq_ignore_ascii_case(word)) else {
            self.refuse(&CLAUSES)?;
            let near = nearest(word, WINDOWS);
            return Err(self.refused(match near.is_empty() {
                true => {
                    SqlState::Unsupported.fault(format!("{word}(…) is not supported: FROM takes a stream, a view, a subquery, UNNEST, GENERATE_SERIES or a window"))
                }
                false => SqlState::UndefinedObject.fault(format!("there is no window {word}{near}")),
            }));
        };
        self.skip(1);
        self.expect("(")?;
        if matches!(self.peek(1), Token::Word(_)) {
            self.take_words(&["TABLE"]);
        }
        let rows = match self.has_standard_syntax() && *self.peek(0) == Token::LParen {
            true => self.rows_in_parentheses()?,
            false => Rows::Named(self.resource("a stream")?),
        };
        let partition = match name == "SESSION" && self.take_words(&["PARTITION", "BY"]) {
            true => Some(self.expression()?),
            false => None,
        };
        self.expect(",")?;
        let arguments = self.list(Self::expression)?;
        self.expect(")").map(|()| (rows, Window { at, name, arguments, partition }))
    }

    /// `TUMBLING (SIZE 1 HOUR, …)`, `HOPPING (SIZE 1 HOUR, ADVANCE BY 1 MINUTE, …)` or `SESSION (1 HOUR, …)`
    fn window_clause(&mut self, at: usize, options: &mut Vec<Setting>) -> Result<Window, SqlError> {
        let name = self.one_of(&[("TUMBLING", "TUMBLE"), ("HOPPING", "HOP"), ("SESSION", "SESSION")])?;
        self.expect("(")?;
        if name != "SESSION" {
            self.expect("SIZE")?;
        }
        let mut arguments = vec![self.duration()?];
        if name == "HOP" {
            [",", "ADVANCE", "BY"].into_iter().try_for_each(|token| self.expect(token))?;
            arguments.push(self.duration()?);
        }
        while self.take(",") {
            let at = self.at();
            let name = self.one_of(&[("RETENTION", "KEEP"), ("GRACE", "GRACE")])?;
            if name == "GRACE" {
                self.expect("PERIOD")?;
            }
            options.push(Setting { at, name: name.to_owned(), value: self.duration()? });
        }
        self.expect(")").map(|()| Window { at, name, arguments, partition: None })
    }
}
