//! Parses `FROM`: tables, joins, and a window in our spelling or in that of Flink or ksqlDB.

use super::ast::{From, Join, JoinKind, Located, Rows, Setting, Table, Window};
use super::cursor::Cursor;
use super::keywords::{bare, is_any_word, is_word};
use super::unsupported::CLAUSES;
use crate::syntax::suggest::nearest;
use hstream_query::engine::SqlError;
use sqlparser::tokenizer::Token;

/// SLIDE is the upstream manual's name for SESSION.
const WINDOWS: [&str; 4] = ["TUMBLE", "HOP", "SESSION", "SLIDE"];
/// Maximum number of tables in one `FROM`.
const MAX_TABLES: usize = 16;

impl Cursor<'_> {
    /// Parses the tables of a query. The settings of a `WINDOW` clause are added to `options`.
    pub(super) fn from(&mut self, options: &mut Vec<Setting>) -> Result<From, SqlError> {
        let (first, mut window) = self.table()?;
        let mut tables = vec![first];
        let mut has_comma = false;
        loop {
            let at = self.at();
            has_comma |= *self.peek(0) == Token::Comma;
            let Some((kind, has_condition)) = self.join_kind()? else { break };
            // In standard SQL a comma binds less tightly than JOIN. Only these two kinds then give other rows.
            if has_comma && matches!(kind, JoinKind::Right | JoinKind::Full) {
                let message =
                    "a right or full join cannot follow a comma: put the join first, or write CROSS JOIN";
                return Err(self.refused_at(at, message));
            }
            if tables.len() == MAX_TABLES {
                return Err(self.refused(&format!("FROM has at most {MAX_TABLES} tables")));
            }
            let (table, None) = self.table()? else {
                let message =
                    "only the first table can have a window: move each windowed GROUP BY into a subquery";
                return Err(self.refused(message));
            };
            let is_unnest = matches!(table.rows, Rows::Unnest { .. });
            tables.push(Table { join: Some(self.join(kind, has_condition, is_unnest)?), ..table });
        }
        let at = self.at();
        let is_window = window.is_none() && *self.peek(2) == Token::LParen;
        if is_window && self.take_words(&["WINDOW"]) {
            window = Some(self.window_clause(at, options)?);
        }
        self.refuse(&CLAUSES)?;
        Ok(From { tables, window })
    }

    fn table(&mut self) -> Result<(Table, Option<Window>), SqlError> {
        let at = self.at();
        if is_word(self.peek(1), "UNNEST") {
            self.take_words(&["LATERAL"]);
        }
        let is_call = *self.peek(1) == Token::LParen;
        let (rows, window) = if self.is_standard() && *self.peek(0) == Token::LParen {
            (self.rows_in_parentheses()?, None)
        } else if is_call && self.take_words(&["UNNEST"]) {
            self.expect("(")?;
            let array = Box::new(self.expression()?);
            self.expect(")")?;
            (
                Rows::Unnest { array, has_ordinal: self.take_words(&["WITH", "ORDINALITY"]), is_item: false },
                None,
            )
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
        let has_columns = !matches!(rows, Rows::Named(_))
            && bare(self.peek(0)).is_some()
            && *self.peek(1) == Token::LParen
            && !is_any_word(
                self.peek(0),
                &["JOIN", "ON", "USING", "WITHIN", "WHERE", "WITH", "UNION", "HAVING", "QUALIFY"],
            );
        let alias = if has_columns { Some(self.name("a name")?) } else { self.alias()? };
        let columns = if alias.is_some() && self.is_standard() { self.column_names()? } else { Vec::new() };
        Ok((Table { alias, columns, ..Table::new(at, rows) }, window))
    }

    /// Parses the words that start a join. Also returns whether it needs a condition.
    fn join_kind(&mut self) -> Result<Option<(JoinKind, bool)>, SqlError> {
        if self.take_standard(",") || self.take_words(&["CROSS", "JOIN"]) {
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
        let (at, word) = (self.at(), bare(self.peek(0)).unwrap_or_default());
        let Some(name) = WINDOWS.into_iter().find(|name| name.eq_ignore_ascii_case(word)) else {
            self.refuse(&CLAUSES)?;
            let near = nearest(word, WINDOWS);
            return Err(self.refused(&match near.is_empty() {
                true => {
                    format!("{word}(…) is not supported: FROM takes a stream, a view, a subquery, UNNEST or a window")
                }
                false => format!("there is no window {word}{near}"),
            }));
        };
        self.skip(1);
        self.expect("(")?;
        if matches!(self.peek(1), Token::Word(_)) {
            self.take_words(&["TABLE"]);
        }
        let rows = match self.is_standard() && *self.peek(0) == Token::LParen {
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
