//! Parses expressions.
//!
//! Precedence from lowest to highest: `OR`, `AND`, `NOT`, comparisons, `BETWEEN` and similar predicates, `+ -`, `* / %`, signs,
//! and the postfix operators `::`, `[…]` and `->`.

use super::cursor::{MAX_LEVELS, Parser, nearest};
use super::lexer::Token;
use crate::aggregates;
use crate::expression::{Arithmetic, Comparison, Expression, Operation};
use crate::functions::{self, Function, cast};
use crate::interval::Interval;
use crate::record::Column;
use crate::value::{Type, Value};
use hstream_query::engine::SqlError;

/// An infix operator.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Infix {
    /// `OR` and `AND`
    Joined(&'static str, Operation),
    /// `=`, `+` and the like
    Between(Operation),
    /// `[NOT] BETWEEN`, `[NOT] IN`, `IS [NOT] NULL`
    Range,
}

const OR: u8 = 1;
const AND: u8 = 2;
const NOT: u8 = 3;
const COMPARISON: u8 = 4;
const RANGE: u8 = 5;
const SUM: u8 = 6;
const PRODUCT: u8 = 7;

const SYMBOLS: [(&str, u8, Operation); 12] = [
    ("=", COMPARISON, Operation::Compare(Comparison::Equal)),
    ("<>", COMPARISON, Operation::Compare(Comparison::NotEqual)),
    ("!=", COMPARISON, Operation::Compare(Comparison::NotEqual)),
    ("<", COMPARISON, Operation::Compare(Comparison::Less)),
    ("<=", COMPARISON, Operation::Compare(Comparison::LessOrEqual)),
    (">", COMPARISON, Operation::Compare(Comparison::Greater)),
    (">=", COMPARISON, Operation::Compare(Comparison::GreaterOrEqual)),
    ("+", SUM, Operation::Arithmetic(Arithmetic::Add)),
    ("-", SUM, Operation::Arithmetic(Arithmetic::Subtract)),
    ("*", PRODUCT, Operation::Arithmetic(Arithmetic::Multiply)),
    ("/", PRODUCT, Operation::Arithmetic(Arithmetic::Divide)),
    ("%", PRODUCT, Operation::Arithmetic(Arithmetic::Remainder)),
];

static PATHS: [(&str, &Function); 4] = [
    ("->", &functions::FIELD),
    ("->>", &functions::FIELD_TEXT),
    ("#>", &functions::PATH),
    ("#>>", &functions::PATH_TEXT),
];

const UNITS: [&str; 7] = ["SECOND", "MINUTE", "HOUR", "DAY", "WEEK", "MONTH", "YEAR"];

/// Reserved words, which must be quoted to be used as column names.
const RESERVED: [&str; 13] =
    ["SELECT", "FROM", "WHERE", "GROUP", "HAVING", "AS", "AND", "OR", "NOT", "BETWEEN", "IN", "IS", "EMIT"];

pub(super) fn is_reserved(word: &str) -> bool {
    RESERVED.iter().any(|reserved| reserved.eq_ignore_ascii_case(word))
}

impl Parser<'_> {
    pub(super) fn expression(&mut self) -> Result<Expression, SqlError> {
        self.operands(OR)
    }

    /// An expression without columns.
    pub(super) fn constant(&mut self) -> Result<Expression, SqlError> {
        let (offset, known) = (self.offset(), self.columns.len());
        self.no_aggregates = Some("aggregates are not allowed in a constant");
        let constant = self.expression()?;
        if self.columns.len() > known {
            return Err(self.refused_at(offset, "expected a constant; put strings in single quotes"));
        }
        Ok(constant)
    }

    /// Parses operands and infix operators with a precedence of at least `weakest`.
    fn operands(&mut self, weakest: u8) -> Result<Expression, SqlError> {
        self.levels += 1;
        if self.levels > MAX_LEVELS {
            return Err(self.too_deep());
        }
        let mut left = self.signed()?;
        while let Some((infix, strength)) = self.infix().filter(|(_, strength)| *strength >= weakest) {
            left = self.combined(left, infix, strength)?;
        }
        self.levels -= 1;
        Ok(left)
    }

    /// Peeks at the next infix operator and its precedence.
    fn infix(&self) -> Option<(Infix, u8)> {
        let begins_range = |token: &Token| Self::is_word(token, "BETWEEN") || Self::is_word(token, "IN");
        match self.peek() {
            Token::Symbol(found) => {
                let (_, strength, operation) = SYMBOLS.iter().find(|(symbol, ..)| symbol == found)?;
                Some((Infix::Between(*operation), *strength))
            }
            token if Self::is_word(token, "OR") => Some((Infix::Joined("OR", Operation::Or), OR)),
            token if Self::is_word(token, "AND") => Some((Infix::Joined("AND", Operation::And), AND)),
            token if Self::is_word(token, "IS") || begins_range(token) => Some((Infix::Range, RANGE)),
            token if Self::is_word(token, "NOT") && begins_range(self.peek_second()) => {
                Some((Infix::Range, RANGE))
            }
            _ => None,
        }
    }

    fn combined(&mut self, left: Expression, infix: Infix, strength: u8) -> Result<Expression, SqlError> {
        match infix {
            Infix::Range => self.range(left),
            Infix::Between(operation) => {
                self.advance();
                let right = self.operands(strength + 1)?;
                self.call(operation, vec![left, right])
            }
            // Flatten the chain into one call, so that a long chain does not count as deep nesting.
            Infix::Joined(word, operation) => {
                let mut operands = vec![left];
                while Self::is_word(self.peek(), word) {
                    self.advance();
                    operands.push(self.operands(strength + 1)?);
                }
                self.call(operation, operands)
            }
        }
    }

    fn range(&mut self, value: Expression) -> Result<Expression, SqlError> {
        if self.word("IS") {
            let is_negated = self.word("NOT");
            self.expect_word("NULL")?;
            let is_null = self.call(Operation::IsNull, vec![value])?;
            return self.negated_if(is_negated, is_null);
        }
        let is_negated = self.word("NOT");
        let found = if self.word("IN") {
            self.expect_symbol("(")?;
            let mut operands = vec![value];
            operands.extend(self.list(Self::expression)?);
            self.expect_symbol(")")?;
            self.call(Operation::Function(&functions::IN), operands)?
        } else {
            self.expect_word("BETWEEN")?;
            let function =
                if self.word("SYMMETRIC") { &functions::BETWEEN_SYMMETRIC } else { &functions::BETWEEN };
            let from = self.operands(SUM)?;
            self.expect_word("AND")?;
            let to = self.operands(SUM)?;
            self.call(Operation::Function(function), vec![value, from, to])?
        };
        self.negated_if(is_negated, found)
    }

    fn negated_if(&self, is_negated: bool, expression: Expression) -> Result<Expression, SqlError> {
        if is_negated { self.call(Operation::Not, vec![expression]) } else { Ok(expression) }
    }

    /// Parses a value with its prefix and postfix operators.
    fn signed(&mut self) -> Result<Expression, SqlError> {
        if Self::is_word(self.peek(), "NOT") {
            self.advance();
            let negated = self.operands(NOT)?;
            return self.call(Operation::Not, vec![negated]);
        }
        let is_negative = match self.peek() {
            Token::Symbol("-") => true,
            Token::Symbol("+") => false,
            _ => {
                let value = self.value()?;
                return self.behind(value);
            }
        };
        self.advance();
        match self.peek().clone() {
            // The smallest integer has no positive counterpart.
            Token::Number(digits) if is_negative => {
                let number = self.number(&format!("-{digits}"))?;
                self.behind(number)
            }
            _ => {
                let operand = self.operands(PRODUCT + 1)?;
                let sign = if is_negative { Arithmetic::Subtract } else { Arithmetic::Add };
                self.call(Operation::Arithmetic(sign), vec![Expression::Constant(Value::Integer(0)), operand])
            }
        }
    }

    /// Parses postfix operators.
    fn behind(&mut self, mut value: Expression) -> Result<Expression, SqlError> {
        loop {
            value = if let Some(path) = self.operator(&PATHS) {
                let key = self.value()?;
                self.call(Operation::Function(path), vec![value, key])?
            } else if self.operator(&[("::", ())]).is_some() {
                let target = self.target()?;
                self.call(Operation::Cast(target), vec![value])?
            } else if self.operator(&[("[", ())]).is_some() {
                let end = |index| Expression::Constant(Value::Integer(index));
                let from = if *self.peek() == Token::Symbol(":") { end(0) } else { self.expression()? };
                let value = if self.symbol(":") {
                    let to =
                        if *self.peek() == Token::Symbol("]") { end(i64::MAX) } else { self.expression()? };
                    self.call(Operation::Function(&functions::SLICE), vec![value, from, to])?
                } else {
                    self.call(Operation::Function(&functions::ITEM), vec![value, from])?
                };
                self.expect_symbol("]")?;
                value
            } else {
                return Ok(value);
            };
        }
    }

    fn value(&mut self) -> Result<Expression, SqlError> {
        // Handle parentheses first, because deep recursion goes through here.
        if self.operator(&[("(", ())]).is_some() {
            let expression = self.expression()?;
            return self.expect_symbol(")").map(|()| expression);
        }
        self.simple_value()
    }

    fn simple_value(&mut self) -> Result<Expression, SqlError> {
        match self.peek().clone() {
            Token::Number(digits) => self.number(&digits),
            Token::Text(text) => {
                self.advance();
                Ok(Expression::Constant(Value::Text(text.into())))
            }
            Token::Symbol(open @ ("{" | "[")) => {
                self.advance();
                let close = if open == "{" { "}" } else { "]" };
                let elements = self.until(close)?;
                self.call(Operation::Function(&functions::ARRAY), elements)
            }
            Token::Quoted(_) => self.column(),
            Token::Word(word) if !is_reserved(&word) => self.named(&word),
            _ => {
                self.expected.push("an expression");
                Err(self.unexpected())
            }
        }
    }

    /// A value that begins with a word.
    fn named(&mut self, word: &str) -> Result<Expression, SqlError> {
        let constant = |value| Ok(Expression::Constant(value));
        let upper = word.to_ascii_uppercase();
        match (upper.as_str(), self.peek_second().clone()) {
            ("CAST", Token::Symbol("(")) => {
                self.advance();
                self.advance();
                let value = self.expression()?;
                self.expect_word("AS")?;
                let target = self.target()?;
                self.expect_symbol(")")?;
                self.call(Operation::Cast(target), vec![value])
            }
            (_, Token::Symbol("(")) => self.function(&upper),
            (kind @ ("DATE" | "TIME" | "TIMESTAMP"), Token::Text(text)) => {
                self.advance();
                let kind = match kind {
                    "DATE" => Type::Date,
                    "TIME" => Type::Time,
                    _ => Type::Timestamp,
                };
                let value = kind.read(&text).map_err(|error| self.refused(&error))?;
                self.advance();
                constant(value)
            }
            ("INTERVAL", Token::Number(_) | Token::Text(_) | Token::Symbol("-")) => {
                constant(Value::Interval(self.interval()?))
            }
            ("TRUE" | "FALSE", _) => {
                self.advance();
                constant(Value::Boolean(upper == "TRUE"))
            }
            ("NULL", _) => {
                self.advance();
                constant(Value::Null)
            }
            _ => self.column(),
        }
    }

    fn number(&mut self, digits: &str) -> Result<Expression, SqlError> {
        let number = match digits.parse() {
            Ok(integer) => Some(Value::Integer(integer)),
            // An integer that is too large becomes a float. `7.0` is always a float.
            Err(_) => digits.parse().ok().and_then(crate::number::finite).map(Value::Float),
        };
        let number = number.ok_or_else(|| self.refused("this number is too large"))?;
        self.advance();
        Ok(Expression::Constant(number))
    }

    /// Parses `INTERVAL 5 MINUTE`. The number may be quoted, as in standard SQL.
    pub(super) fn interval(&mut self) -> Result<Interval, SqlError> {
        self.expect_word("INTERVAL")?;
        let is_negative = self.operator(&[("-", ())]).is_some();
        let (Token::Number(digits) | Token::Text(digits)) = self.peek().clone() else {
            self.expected.push("a whole number");
            return Err(self.unexpected());
        };
        let count =
            digits.trim().parse::<i64>().map_err(|_| self.refused("an interval needs a whole number"))?;
        let offset = self.offset();
        self.advance();
        let Some(unit) = UNITS.into_iter().find(|unit| {
            let plural = |word: &str| word.len() == unit.len() + 1 && word.ends_with(['s', 'S']);
            match self.peek() {
                Token::Word(word) => {
                    word.eq_ignore_ascii_case(unit)
                        || plural(word) && word[..unit.len()].eq_ignore_ascii_case(unit)
                }
                _ => false,
            }
        }) else {
            self.expected.extend(UNITS);
            return Err(self.unexpected());
        };
        self.advance();
        Interval::of(if is_negative { -count } else { count }, unit)
            .ok_or_else(|| self.refused_at(offset, "this interval is too long"))
    }

    fn target(&mut self) -> Result<cast::Target, SqlError> {
        let to = self.one_of(&cast::TYPES)?;
        let mut levels = 0_u8;
        while self.operator(&[("[", ())]).is_some() {
            self.expect_symbol("]")?;
            levels = levels.checked_add(1).filter(|levels| *levels < 30).ok_or_else(|| self.too_deep())?;
        }
        Ok(cast::Target { to, levels })
    }

    /// Parses a possibly empty list of expressions up to the closing symbol.
    pub(super) fn until(&mut self, close: &'static str) -> Result<Vec<Expression>, SqlError> {
        if self.symbol(close) {
            return Ok(Vec::new());
        }
        let expressions = self.list(Self::expression)?;
        self.expect_symbol(close)?;
        Ok(expressions)
    }

    fn function(&mut self, name: &str) -> Result<Expression, SqlError> {
        let offset = self.offset();
        if let Some((name, arguments)) =
            aggregates::NAMES.into_iter().find(|(aggregate, _)| *aggregate == name)
        {
            return self.aggregate(name, arguments);
        }
        let Some(function) = functions::named(name) else {
            let known = functions::all().map(|function| function.name);
            let known = known.chain(aggregates::NAMES.into_iter().map(|(name, _)| name));
            return Err(self.refused(&format!("there is no function {name}{}", nearest(name, known))));
        };
        self.advance();
        self.advance();
        let arguments = self.until(")")?;
        self.counted(offset, name, function.arguments, arguments.len())?;
        self.call(Operation::Function(function), arguments)
    }

    pub(super) fn counted(
        &self,
        offset: usize,
        name: &str,
        (fewest, most): (usize, usize),
        found: usize,
    ) -> Result<(), SqlError> {
        if (fewest..=most).contains(&found) {
            return Ok(());
        }
        let takes = if fewest == most { fewest.to_string() } else { format!("{fewest} to {most}") };
        let arguments = if most == 1 { "argument" } else { "arguments" };
        Err(self.refused_at(offset, &format!("{name} takes {takes} {arguments}, not {found}")))
    }

    /// `name`, `stream.name` or `@key`
    pub(super) fn column(&mut self) -> Result<Expression, SqlError> {
        let offset = self.offset();
        if let Token::Word(word) = self.peek().clone()
            && word.starts_with('@')
        {
            let known = [Column::Key, Column::Id, Column::Time, Column::Attributes];
            let column = known.iter().find(|column| column.name().eq_ignore_ascii_case(&word)).cloned();
            let column = column.ok_or_else(|| {
                let near = nearest(&word, known.iter().map(Column::name));
                self.refused(&format!("there is no column {word}{near}"))
            })?;
            self.advance();
            return Ok(self.numbered(column));
        }
        let mut name = self.name("a column")?;
        if self.operator(&[(".", ())]).is_some() {
            self.qualifiers.push((name, offset));
            if matches!(self.peek(), Token::Word(word) if word.starts_with('@')) {
                return self.column();
            }
            name = self.name("a column")?;
        }
        Ok(self.numbered(Column::Member(name)))
    }

    fn numbered(&mut self, column: Column) -> Expression {
        let next = self.columns.len();
        Expression::Column(*self.columns.entry(column).or_insert(next))
    }
}
