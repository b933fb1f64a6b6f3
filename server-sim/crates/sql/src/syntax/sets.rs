//! Parses `UNION`, `INTERSECT` and `EXCEPT`. Each becomes a `SELECT *` over its members.

use super::ast::{From, Item, Rows, Select, SetOperator, Table};
use super::cursor::Cursor;
use hstream_query::engine::SqlError;
use sqlparser::tokenizer::Token;

/// Maximum number of members in a chain of set operations.
const MAX_MEMBERS: usize = 256;
/// Maximum number of operations in a chain that take the result of an earlier one. Consecutive unions of one kind count
/// once.
const MAX_LEVELS: usize = 32;

/// `SELECT * FROM table`
pub(super) fn all_from(table: Table) -> Select {
    Select {
        items: vec![Item::All { at: table.at, qualifier: None }],
        tokens: table.at..table.at,
        from: Some(From { tables: vec![table], ..From::default() }),
        ..Select::default()
    }
}

/// The size of a chain of set operations so far.
#[derive(Default)]
struct Chain {
    members: usize,
    levels: usize,
}

impl Cursor<'_> {
    /// Parses members and the operators between them. `INTERSECT` binds more tightly than the others.
    pub(super) fn set_operations(&mut self) -> Result<Select, SqlError> {
        let start = self.at();
        let chain = &mut Chain::default();
        let is_wrapped = self.has_standard_syntax() && *self.peek(0) == Token::LParen;
        let mut members = vec![self.intersection(chain)?];
        let mut is_distinct = false;
        loop {
            if self.take_standard("UNION") {
                let is_all = self.is_all();
                if is_all && is_distinct {
                    self.add_level(chain)?;
                    members = vec![self.union(start, members, true)];
                }
                is_distinct = !is_all;
                members.push(self.intersection(chain)?);
            } else if self.take_words(&["EXCEPT"]) {
                self.add_level(chain)?;
                let operator = SetOperator { is_except: true, is_all: self.is_all() };
                let left = match <[Select; 1]>::try_from(members) {
                    Ok([only]) => only,
                    Err(members) => self.union(start, members, is_distinct),
                };
                let right = self.intersection(chain)?;
                (members, is_distinct) = (vec![self.combined(start, operator, [left, right])], false);
            } else {
                break;
            }
        }
        Ok(match <[Select; 1]>::try_from(members) {
            Ok([only]) if chain.members == 1 && !is_wrapped => only,
            // The clauses that follow apply to the result, and need a `SELECT` of their own.
            Ok(only) => self.union(start, only.into(), false),
            Err(members) => self.union(start, members, is_distinct),
        })
    }

    fn intersection(&mut self, chain: &mut Chain) -> Result<Select, SqlError> {
        let start = self.at();
        let mut result = self.counted_member(chain)?;
        while self.take_words(&["INTERSECT"]) {
            self.add_level(chain)?;
            let operator = SetOperator { is_except: false, is_all: self.is_all() };
            let right = self.counted_member(chain)?;
            result = self.combined(start, operator, [result, right]);
        }
        Ok(result)
    }

    fn counted_member(&mut self, chain: &mut Chain) -> Result<Select, SqlError> {
        chain.members += 1;
        match chain.members {
            ..=MAX_MEMBERS => self.member(),
            _ => Err(self.refused(format!("a UNION has at most {MAX_MEMBERS} members"))),
        }
    }

    fn add_level(&self, chain: &mut Chain) -> Result<(), SqlError> {
        chain.levels += 1;
        match chain.levels {
            ..=MAX_LEVELS => Ok(()),
            _ => Err(self.refused(format!(
                "a query has at most {MAX_LEVELS} INTERSECT, EXCEPT and changes from UNION to UNION ALL"
            ))),
        }
    }

    /// Parses an optional `ALL` or `DISTINCT`.
    fn is_all(&mut self) -> bool {
        let is_all = self.take("ALL");
        self.take_words(&["DISTINCT"]);
        is_all
    }

    fn union(&self, start: usize, members: Vec<Select>, is_distinct: bool) -> Select {
        let all = all_from(Table::new(start, Rows::Selects(members)));
        Select { distinct: is_distinct.then_some(start), tokens: start..self.at(), ..all }
    }

    fn combined(&self, start: usize, operator: SetOperator, members: [Select; 2]) -> Select {
        let both = self.union(start, members.into(), false);
        Select { set_operator: Some(operator), ..self.union(start, vec![both], false) }
    }
}
