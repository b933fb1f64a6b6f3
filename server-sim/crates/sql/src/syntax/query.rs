//! Parses a whole query: `WITH`, `UNION`, and the clauses that apply to its result.

use super::ast::{From, Item, Rows, Select, Table};
use super::cursor::Cursor;
use super::keywords::is_word;
use hstream_query::engine::SqlError;
use sqlparser::tokenizer::Token;

/// Maximum nesting of queries.
pub(super) const MAX_DEPTH: usize = 16;
/// Maximum number of subqueries within the expressions of one `SELECT`.
const MAX_SUBQUERIES: usize = 16;
/// Maximum number of members in a `UNION`.
const MAX_MEMBERS: usize = 64;

/// `SELECT * FROM (members)`
fn all_of(at: usize, members: Vec<Select>) -> Select {
    Select {
        items: vec![Item::All { at, qualifier: None }],
        from: Some(From { tables: vec![Table::new(at, Rows::Selects(members))], window: None }),
        ..Select::default()
    }
}

impl Cursor<'_> {
    /// Whether a query starts here.
    pub(super) fn is_query(&self) -> bool {
        let mut ahead = 0;
        while self.is_standard() && ahead < MAX_DEPTH && *self.peek(ahead) == Token::LParen {
            ahead += 1;
        }
        is_word(self.peek(ahead), "SELECT") || (self.is_standard() && is_word(self.peek(ahead), "WITH"))
    }

    /// Parses `[WITH …] SELECT … [UNION …] [ORDER BY …] [EMIT …] [WITH (…)]`.
    pub(crate) fn select(&mut self) -> Result<Box<Select>, SqlError> {
        if self.depth == MAX_DEPTH {
            return Err(self.refused(&format!("queries can be nested at most {MAX_DEPTH} levels deep")));
        }
        self.depth += 1;
        let start = self.at();
        let with = if self.take_words(&["WITH"]) { self.list(Self::named_query)? } else { Vec::new() };
        let mut select = Box::new(self.union()?);
        self.result_clauses(&mut select)?;
        self.subqueries(start, &mut select)?;
        (select.with, select.tokens) = (with, start..self.at());
        self.depth -= 1;
        Ok(select)
    }

    /// `name [(columns)] AS (query)`
    fn named_query(&mut self) -> Result<Table, SqlError> {
        if is_word(self.peek(0), "RECURSIVE") && !is_word(self.peek(1), "AS") {
            return Err(self.refused("WITH RECURSIVE is not supported"));
        }
        let (at, alias) = (self.at(), Some(self.name("a name")?));
        let columns = self.column_names()?;
        self.expect("AS")?;
        let _ = self.take_words(&["MATERIALIZED"]) || self.take_words(&["NOT", "MATERIALIZED"]);
        Ok(Table { alias, columns, ..Table::new(at, self.rows_in_parentheses()?) })
    }

    fn union(&mut self) -> Result<Select, SqlError> {
        let start = self.at();
        let is_wrapped = self.is_standard() && *self.peek(0) == Token::LParen;
        let (mut members, mut count, mut is_distinct) = (vec![self.member()?], 1, false);
        while self.take_standard("UNION") {
            count += 1;
            if count > MAX_MEMBERS {
                return Err(self.refused(&format!("a UNION has at most {MAX_MEMBERS} members")));
            }
            let is_all = self.take("ALL");
            self.take_words(&["DISTINCT"]);
            if is_all && is_distinct {
                let tokens = start..self.at();
                members = vec![Select { distinct: Some(start), tokens, ..all_of(start, members) }];
            }
            is_distinct = !is_all;
            members.push(self.member()?);
        }
        match members.pop() {
            Some(only) if count == 1 && !is_wrapped => Ok(only),
            last => {
                members.extend(last);
                Ok(Select { distinct: is_distinct.then_some(start), ..all_of(start, members) })
            }
        }
    }

    fn member(&mut self) -> Result<Select, SqlError> {
        if self.is_standard() && *self.peek(0) == Token::LParen {
            self.skip(1);
            let select = self.select()?;
            return self.expect(")").map(|()| *select);
        }
        let start = self.at();
        let mut select = self.clauses()?;
        self.subqueries(start, &mut select)?;
        select.tokens = start..self.at();
        Ok(select)
    }

    /// Parses the subqueries that the expressions since `start` have skipped.
    fn subqueries(&mut self, start: usize, select: &mut Select) -> Result<(), SqlError> {
        let end = self.at();
        let skipped = self.skipped_subqueries(start);
        if let Some(at) = skipped.iter().nth(MAX_SUBQUERIES) {
            return Err(self.refused_at(
                *at,
                &format!("the expressions of a SELECT have at most {MAX_SUBQUERIES} subqueries"),
            ));
        }
        for at in skipped {
            self.seek(at + 1);
            select.subqueries.push((at, *self.select()?));
            self.expect(")")?;
            self.seek(end);
        }
        Ok(())
    }

    /// Parses `(query)` or `(VALUES …)`.
    pub(super) fn rows_in_parentheses(&mut self) -> Result<Rows, SqlError> {
        self.expect("(")?;
        let rows = match self.take_words(&["VALUES"]) {
            true => {
                Rows::Values(self.list(|cursor| Ok((cursor.at(), cursor.parenthesised(Self::expression)?)))?)
            }
            false => Rows::Selects(vec![*self.select()?]),
        };
        self.expect(")").map(|()| rows)
    }

    /// Parses an optional list of names in parentheses.
    pub(super) fn column_names(&mut self) -> Result<Vec<String>, SqlError> {
        match self.peek(0) {
            Token::LParen => self.parenthesised(|cursor| cursor.name("a column")),
            _ => Ok(Vec::new()),
        }
    }
}
