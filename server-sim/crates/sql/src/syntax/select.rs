//! Parses the clauses of a `SELECT`.

use super::ast::{Emit, Item, Join, JoinKind, Located, Rows, Select, Setting, Table};
use super::cursor::Cursor;
use super::keywords::{begins_operand, is_any_word, is_prefix, is_sign, is_word};
use super::unsupported::{CLAUSES, STATEMENTS};
use hstream_query::engine::SqlError;
use hstreamdb_proto::sql_error::SqlState;
use sqlparser::ast::{Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, OrderByExpr, WindowSpec};
use sqlparser::parser::Parser;
use sqlparser::tokenizer::Token;

/// Maximum number of select items.
pub(super) const MAX_ITEMS: usize = 1000;
/// The column for the elements of an `UNNEST` in the select list.
const ELEMENT: &str = "UNNEST(…)";

/// If a value is `UNNEST(array)` or `EXPLODE(array)`, replaces it with the column [`ELEMENT`] and returns the array.
fn take_unnest_argument(value: &mut Located) -> Option<Located> {
    let Expr::Function(function) = &mut value.expr else { return None };
    let name = function.name.to_string();
    let is_unnest = ["UNNEST", "EXPLODE"].iter().any(|known| known.eq_ignore_ascii_case(&name));
    let FunctionArguments::List(list) = &mut function.args else { return None };
    let ([FunctionArg::Unnamed(FunctionArgExpr::Expr(array))], true) = (&mut list.args[..], is_unnest) else {
        return None;
    };
    let array = std::mem::replace(array, Expr::Tuple(Vec::new()));
    value.expr = Expr::Identifier(Ident::with_quote('"', ELEMENT));
    Some(Located { expr: array, tokens: value.tokens.start + 2..value.tokens.end - 1 })
}

impl Cursor<'_> {
    /// Parses the clauses from `SELECT` to `QUALIFY`.
    pub(super) fn clauses(&mut self) -> Result<Select, SqlError> {
        let start = self.at();
        self.refuse(&STATEMENTS)?;
        self.expect("SELECT")?;
        let mut select = Select { distinct: self.quantifier()?, ..Select::default() };
        if select.distinct.is_some() && *self.peek(1) == Token::LParen && self.take_words(&["ON"]) {
            (select.distinct, select.distinct_on) = (None, self.parenthesised(Self::sort_key)?);
        }
        let is_test = self.rules.session.syntax
            && self.source.token(start.saturating_sub(2)).eq_ignore_ascii_case("EXISTS");
        select.items = match is_test && is_word(self.peek(0), "FROM") {
            true => vec![Item::All { at: start, qualifier: None }],
            false => self.list(Self::item)?,
        };
        if select.items.len() > MAX_ITEMS {
            return Err(self.refused_at(start, format!("a query has at most {MAX_ITEMS} columns")));
        }
        if self.take("FROM") {
            select.from = Some(self.from(&mut select.options)?);
        } else if !self.has_standard_syntax() || !self.follows_select_list() {
            self.refuse(&CLAUSES)?;
            return Err(self.unexpected());
        }
        if self.take("WHERE") {
            select.filter = Some(self.expression()?);
        }
        if self.take("GROUP") {
            self.group_by(&mut select)?;
        }
        let at = self.at();
        if self.take("HAVING") {
            select.having = Some((at, self.expression()?));
        }
        if is_word(self.peek(2), "AS") && self.take_words(&["WINDOW"]) {
            select.named_windows = self.list(Self::named_window)?;
        }
        if self.take_words(&["QUALIFY"]) {
            select.qualify = Some(self.expression()?);
        }
        if self.rules.session.set_functions {
            return self.move_set_functions(&mut select).map(|()| select);
        }
        if self.has_standard_syntax() {
            self.move_unnest(&mut select)?;
        }
        if self.rules.strict {
            self.move_series(&mut select)?;
        }
        Ok(select)
    }

    /// `name AS (PARTITION BY … ORDER BY …)`
    fn named_window(&mut self) -> Result<(String, WindowSpec), SqlError> {
        let name = self.name("a name")?;
        self.expect("AS")?;
        self.expect("(")?;
        Ok((name, self.standard(Parser::parse_window_spec)?))
    }

    /// Turns the select item `UNNEST(array)` into a table in `FROM`.
    fn move_unnest(&self, select: &mut Select) -> Result<(), SqlError> {
        let mut calls = select.items.iter_mut().filter_map(|item| match item {
            Item::Named { value, alias } => Some((take_unnest_argument(value)?, alias)),
            _ => None,
        });
        let Some((array, alias)) = calls.next() else { return Ok(()) };
        if let Some((second, _)) = calls.next() {
            let message = "a select list can have only one UNNEST: write CROSS JOIN UNNEST(…) for each array";
            return Err(self.refused_at(second.tokens.start, message));
        }
        alias.get_or_insert_with(|| "unnest".to_owned());
        let at = array.tokens.start;
        let rows = Rows::Unnest {
            array: Box::new(array),
            has_ordinal: false,
            is_item: true,
            is_series: false,
            is_call: false,
        };
        let tables = &mut select.from.get_or_insert_default().tables;
        let join = (!tables.is_empty()).then(|| Join::new(JoinKind::Inner));
        tables.push(Table { alias: Some(ELEMENT.to_owned()), join, ..Table::new(at, rows) });
        Ok(())
    }

    /// Parses the clauses that apply to the result of a query.
    pub(super) fn result_clauses(&mut self, select: &mut Select) -> Result<(), SqlError> {
        if self.take_words(&["PARTITION", "BY"]) {
            select.partition_by = Some(self.expression()?);
        }
        if self.take_standard("ORDER") {
            self.expect("BY")?;
            select.order_by = self.list(Self::sort_key)?;
        }
        // ksqlDB writes LIMIT after EMIT CHANGES.
        self.limit(select)?;
        select.emit = self.emit()?;
        self.limit(select)?;
        select.options.extend(self.options()?);
        self.limit(select)?;
        self.refuse(&CLAUSES)
    }

    fn sort_key(&mut self) -> Result<(usize, OrderByExpr), SqlError> {
        Ok((self.at(), self.standard(Parser::parse_order_by_expr)?))
    }

    /// Whether the next token can follow a select list without `FROM`.
    fn follows_select_list(&self) -> bool {
        matches!(self.peek(0), Token::SemiColon | Token::EOF | Token::RParen)
            || is_any_word(
                self.peek(0),
                &[
                    "WHERE",
                    "GROUP",
                    "HAVING",
                    "ORDER",
                    "LIMIT",
                    "OFFSET",
                    "EMIT",
                    "UNION",
                    "INTERSECT",
                    "EXCEPT",
                    "ON",
                    "RETURNING",
                ],
            )
    }

    /// Parses `DISTINCT` or `ALL`, unless the word is a column. Returns the position of `DISTINCT`.
    fn quantifier(&mut self) -> Result<Option<usize>, SqlError> {
        let at = self.at();
        let is_star =
            *self.peek(1) == Token::Mul && (*self.peek(2) == Token::Comma || is_word(self.peek(2), "FROM"));
        if is_word(self.peek(0), "TOP") && matches!(self.peek(1), Token::Number(..)) {
            return Err(self
                .refused(SqlState::Unsupported.fault("TOP is not supported: end the statement with LIMIT")));
        }
        let has_prefix = (is_word(self.peek(0), "DISTINCT") && is_prefix(self.peek(1)))
            || (self.rules.signed_quantifiers && is_sign(self.peek(1)));
        if !(is_star || has_prefix || begins_operand(self.peek(1)))
            || self.take_words(&["ALL"])
            || !self.take_words(&["DISTINCT"])
        {
            return Ok(None);
        }
        Ok(Some(at))
    }

    pub(super) fn item(&mut self) -> Result<Item, SqlError> {
        let at = self.at();
        if *self.peek(0) == Token::Mul {
            self.skip(1);
            if is_any_word(self.peek(0), &["EXCEPT", "REPLACE"]) {
                return Err(self.refused(
                    SqlState::Unsupported.fault("* EXCEPT and * REPLACE are not supported: list the columns"),
                ));
            }
            return Ok(Item::All { at, qualifier: None });
        }
        if (self.peek(3), self.peek(4)) == (&Token::Period, &Token::Mul) {
            self.take_schema();
        }
        if let (Token::Word(word), Token::Period, Token::Mul) = (self.peek(0), self.peek(1), self.peek(2)) {
            let qualifier = Some(word.value.clone());
            self.skip(3);
            return Ok(Item::All { at, qualifier });
        }
        let value = self.expression()?;
        let is_key = is_word(self.peek(usize::from(is_word(self.peek(0), "AS"))), "@key");
        if self.rules.session.syntax
            && self.source.token(self.at() - 1).eq_ignore_ascii_case("INTERVAL")
            && is_any_word(self.peek(0), &["YEAR", "MONTH", "DAY", "HOUR", "MINUTE", "SECOND"])
        {
            return Err(self.refused(
                SqlState::Unsupported.fault("a unit after the type INTERVAL is not supported: remove it"),
            ));
        }
        Ok(match self.alias()?.inspect(|_| self.note_alias()) {
            Some(_) if is_key => Item::Key(value),
            alias => Item::Named { value, alias },
        })
    }

    /// Parses `LIMIT`, `OFFSET` and `FETCH FIRST`, in any order.
    fn limit(&mut self, select: &mut Select) -> Result<(), SqlError> {
        loop {
            if select.limit.is_none() && self.take_standard("LIMIT") {
                select.limit = if self.take_words(&["ALL"]) { None } else { Some(self.expression()?) };
            } else if select.offset.is_none() && self.take_words(&["OFFSET"]) {
                select.offset = Some(self.expression()?);
                let _ = self.take_words(&["ROWS"]) || self.take_words(&["ROW"]);
            } else if select.limit.is_none() && self.take_words(&["FETCH"]) {
                self.one_of(&[("FIRST", ()), ("NEXT", ())])?;
                select.limit = Some(self.expression()?);
                self.one_of(&[("ROWS", ()), ("ROW", ())])?;
                self.expect("ONLY")?;
            } else {
                return Ok(());
            }
        }
    }

    /// Parses an optional `EMIT CHANGES`, `EMIT FINAL` or `EMIT ON WINDOW CLOSE`.
    fn emit(&mut self) -> Result<Option<(usize, Emit)>, SqlError> {
        let at = self.at();
        if !self.take("EMIT") {
            return Ok(None);
        }
        if self.take("ON") {
            self.expect("WINDOW")?;
            return self.expect("CLOSE").map(|()| Some((at, Emit::Final)));
        }
        self.one_of(&[("FINAL", Emit::Final), ("CHANGES", Emit::Changes)]).map(|emit| Some((at, emit)))
    }

    /// Parses an optional `WITH (name = value, …)`.
    pub(super) fn options(&mut self) -> Result<Vec<Setting>, SqlError> {
        if self.take("WITH") { self.settings() } else { Ok(Vec::new()) }
    }

    /// Parses `(name = value, …)`.
    pub(super) fn settings(&mut self) -> Result<Vec<Setting>, SqlError> {
        self.parenthesised(|cursor| {
            let at = cursor.at();
            let name = cursor.name("an option")?;
            cursor.expect("=")?;
            // A stream may be named like a keyword.
            let is_stream =
                name.eq_ignore_ascii_case("DEAD_LETTER_STREAM") && matches!(cursor.peek(0), Token::Word(_));
            if is_stream {
                cursor.take_schema();
            }
            Ok(Setting {
                at,
                name,
                value: if is_stream { cursor.identifier()? } else { cursor.expression()? },
            })
        })
    }
}
