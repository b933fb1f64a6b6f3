//! Our dialect for `sqlparser`: operator precedence, and the operands that differ from standard SQL.

use super::keywords::{bare, begins_operand, interval_unit, is_any_word, is_reserved, is_word, units};
use super::subquery;
use crate::syntax::suggest::listed;
use hstream_query::engine::Rules;
use hstreamdb_proto::sql_value::pg_type::PgType;
use sqlparser::ast::{
    AccessExpr, Array, BinaryOperator, CastKind, DataType, DateTimeField, Expr, Ident, Interval, Map,
    MapEntry, ObjectName, Subscript, TypedString, UnaryOperator, Value,
};
use sqlparser::dialect::{Dialect, Precedence};
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Token, TokenWithSpan};
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;

type Parsed<T = Expr> = Result<T, ParserError>;

/// Precedence from lowest to highest, as in PostgreSQL. The postfix operators `::`, `[…]`, `.` and `->` bind tighter
/// than all.
const OR: u8 = 5;
const AND: u8 = 10;
const NOT: u8 = 15;
const IS: u8 = 17;
const COMPARISON: u8 = 20;
const PREDICATE: u8 = 22;
const OTHER: u8 = 25;
const SUM: u8 = 30;
const PRODUCT: u8 = 40;
const POWER: u8 = 42;
const TIME_ZONE: u8 = 44;
const SIGN: u8 = 50;

/// How often the parser may start an operand, per token. This bounds backtracking.
const MAX_ATTEMPTS_PER_TOKEN: usize = 16;

/// Words that are calls without parentheses in the standard dialect.
const TIME_FUNCTIONS: [&str; 5] =
    ["CURRENT_TIMESTAMP", "CURRENT_DATE", "CURRENT_TIME", "LOCALTIME", "LOCALTIMESTAMP"];
/// Types that can precede a string to form a constant.
const LITERAL_TYPES: [&str; 3] = ["DATE", "TIME", "TIMESTAMP"];
const STANDARD_LITERAL_TYPES: [&str; 6] = ["TIMESTAMPTZ", "DATETIME", "DECIMAL", "NUMERIC", "JSON", "JSONB"];

pub(crate) const NEGATIVE_INDEX: &str = "a negative index is not supported: use ELEMENT_AT(array, -1)";

/// The dialect for one statement.
#[derive(Debug)]
pub(super) struct Hooks {
    pub(super) standard_syntax: bool,
    /// See [`SessionRules::syntax`](hstream_query::engine::SessionRules::syntax).
    has_session_syntax: bool,
    /// Whether the statement has the words of a `CASE` expression. Otherwise `case - 1` is about a column.
    has_case: bool,
    /// Whether `OVERLAY` is written with keywords instead of commas.
    has_placing: bool,
    attempts_left: Cell<usize>,
    /// The positions of the subqueries that expressions have skipped. The statement layer parses them.
    pub(super) subqueries: RefCell<BTreeSet<usize>>,
    /// The token of the last construct that was refused. An error of `sqlparser` has only a text.
    pub(super) unsupported_at: Cell<Option<usize>>,
}

impl Dialect for Hooks {
    fn is_identifier_start(&self, c: char) -> bool {
        c.is_alphabetic()
    }

    fn is_identifier_part(&self, c: char) -> bool {
        c.is_alphanumeric()
    }

    fn parse_prefix(&self, parser: &mut Parser<'_>) -> Option<Parsed> {
        let Some(left) = self.attempts_left.get().checked_sub(1) else {
            return Some(Err(ParserError::RecursionLimitExceeded));
        };
        self.attempts_left.set(left);
        Some(self.prefixed(parser))
    }

    fn get_next_precedence(&self, parser: &Parser<'_>) -> Option<Parsed<u8>> {
        let token = peek(parser, 0);
        let next = peek(parser, 1);
        Some(Ok(match token {
            Token::Eq | Token::DoubleEq | Token::Neq | Token::Spaceship => COMPARISON,
            Token::Lt | Token::LtEq | Token::Gt | Token::GtEq => COMPARISON,
            Token::StringConcat | Token::AtArrow | Token::Ampersand | Token::Pipe => OTHER,
            Token::ShiftLeft | Token::ShiftRight | Token::Tilde | Token::TildeAsterisk => OTHER,
            Token::ExclamationMarkTilde | Token::ExclamationMarkTildeAsterisk => OTHER,
            Token::CustomBinaryOperator(_) | Token::Question | Token::ArrowAt => OTHER,
            Token::Plus | Token::Minus => SUM,
            Token::Mul | Token::Div | Token::Mod => PRODUCT,
            Token::Caret => POWER,
            _ if is_word(token, "OR") => OR,
            _ if is_word(token, "AND") => AND,
            _ if is_word(token, "IS") && self.standard_syntax => IS,
            _ if is_word(token, "IS") || self.is_predicate(parser, 0) => PREDICATE,
            _ if is_word(token, "NOT") && self.is_predicate(parser, 1) => PREDICATE,
            _ if self.standard_syntax && is_word(token, "AT") && is_word(next, "TIME") => TIME_ZONE,
            _ if self.standard_syntax && is_word(token, "OVERLAPS") && *next == Token::LParen => PREDICATE,
            _ => 0,
        }))
    }

    fn prec_value(&self, precedence: Precedence) -> u8 {
        match precedence {
            Precedence::Or => OR,
            Precedence::And => AND,
            Precedence::UnaryNot => NOT,
            Precedence::Is => IS,
            Precedence::Eq => COMPARISON,
            Precedence::Between | Precedence::Like => PREDICATE,
            Precedence::PlusMinus => SUM,
            Precedence::MulDivModOp => PRODUCT,
            Precedence::AtTz => TIME_ZONE,
            Precedence::DoubleColon | Precedence::Period => SIGN,
            _ => OTHER,
        }
    }

    fn supports_array_typedef_with_brackets(&self) -> bool {
        true
    }

    fn supports_filter_during_aggregation(&self) -> bool {
        self.standard_syntax
    }

    fn supports_window_function_null_treatment_arg(&self) -> bool {
        self.standard_syntax
    }

    fn supports_named_fn_args_with_expr_name(&self) -> bool {
        self.standard_syntax
    }

    fn supports_named_fn_args_with_colon_operator(&self) -> bool {
        self.standard_syntax
    }

    fn supports_named_fn_args_with_assignment_operator(&self) -> bool {
        self.standard_syntax
    }

    fn supports_extract_comma_syntax(&self) -> bool {
        self.standard_syntax
    }

    fn supports_comma_separated_trim(&self) -> bool {
        self.standard_syntax
    }

    fn supports_bitwise_shift_operators(&self) -> bool {
        self.standard_syntax
    }
}

impl Hooks {
    pub(super) fn new(tokens: &[TokenWithSpan], Rules { standard_syntax, session, .. }: Rules) -> Hooks {
        let has = |word: &&str| tokens.iter().any(|token| is_word(&token.token, word));
        let attempts_left = Cell::new(tokens.len() * MAX_ATTEMPTS_PER_TOKEN);
        let has_case = ["WHEN", "THEN", "END"].iter().all(has);
        let has_placing = has(&"PLACING");
        Hooks {
            standard_syntax,
            has_session_syntax: session.syntax,
            has_case,
            has_placing,
            attempts_left,
            unsupported_at: Cell::new(None),
            subqueries: RefCell::default(),
        }
    }

    /// Parses an operand with its prefix and postfix operators.
    fn prefixed(&self, parser: &mut Parser<'_>) -> Parsed {
        let (op, precedence) = match peek(parser, 0) {
            // The sign belongs to the number, since the smallest integer has no positive counterpart.
            Token::Minus if matches!(peek(parser, 1), Token::Number(..)) => {
                return self.postfix(negative_number(parser), parser);
            }
            Token::Minus => (UnaryOperator::Minus, SIGN),
            Token::Plus => (UnaryOperator::Plus, SIGN),
            Token::Tilde => (UnaryOperator::BitwiseNot, SIGN),
            token if is_word(token, "NOT") => (UnaryOperator::Not, NOT),
            token if is_word(token, "SYMMETRIC") && is_word(&parser.get_current_token().token, "BETWEEN") => {
                let prefix = parser.parse_identifier()?;
                return Ok(Expr::Prefixed { prefix, value: Box::new(parser.parse_subexpr(PREDICATE)?) });
            }
            _ => return self.postfix(self.operand(parser)?, parser),
        };
        parser.advance_token();
        Ok(Expr::UnaryOp { op, expr: Box::new(parser.parse_subexpr(precedence)?) })
    }

    /// Parses postfix operators from left to right, so `a->'b'::INTEGER` casts the field.
    fn postfix(&self, mut value: Expr, parser: &mut Parser<'_>) -> Parsed {
        loop {
            let operator = peek(parser, 0).clone();
            let path = match operator {
                Token::Arrow => Some(BinaryOperator::Arrow),
                Token::LongArrow => Some(BinaryOperator::LongArrow),
                Token::HashArrow => Some(BinaryOperator::HashArrow),
                Token::HashLongArrow => Some(BinaryOperator::HashLongArrow),
                Token::DoubleColon | Token::LBracket | Token::Period => None,
                _ => return Ok(value),
            };
            parser.advance_token();
            let root = Box::new(value);
            value = match (path, operator) {
                // The binder accepts this only in strict mode.
                (Some(op), Token::Arrow | Token::LongArrow)
                    if matches!((peek(parser, 0), peek(parser, 1)), (Token::Minus, Token::Number(..)))
                        && !(self.has_session_syntax && *peek(parser, 2) == Token::DoubleColon) =>
                {
                    Expr::BinaryOp { left: root, op, right: Box::new(negative_number(parser)) }
                }
                (Some(_), _) if *peek(parser, 0) == Token::Minus => {
                    return self.refuse(parser, NEGATIVE_INDEX);
                }
                (Some(op), _) => Expr::BinaryOp { left: root, op, right: Box::new(self.key(parser)?) },
                (None, Token::DoubleColon) => cast(root, parser.parse_data_type()?),
                (None, Token::LBracket) => Expr::CompoundFieldAccess {
                    root,
                    access_chain: vec![AccessExpr::Subscript(subscript(parser)?)],
                },
                (None, _) => {
                    let field = Expr::Identifier(name(parser)?);
                    Expr::CompoundFieldAccess { root, access_chain: vec![AccessExpr::Dot(field)] }
                }
            };
        }
    }

    /// Parses the operand after `->`. In a PostgreSQL session, a cast belongs to it: drivers write `a -> $1::TEXT`.
    fn key(&self, parser: &mut Parser<'_>) -> Parsed {
        let mut key = self.operand(parser)?;
        while self.has_session_syntax && parser.consume_token(&Token::DoubleColon) {
            key = cast(Box::new(key), parser.parse_data_type()?);
        }
        Ok(key)
    }

    fn operand(&self, parser: &mut Parser<'_>) -> Parsed {
        match peek(parser, 0) {
            _ if self.standard_syntax
                && parser.get_current_token().token == Token::LParen
                && (is_query(parser, 0)
                    || (self.has_session_syntax
                        && is_word(peek(parser, 0), "VALUES")
                        && *peek(parser, 1) == Token::LParen)) =>
            {
                self.skip_subquery(parser, subquery::VALUE)
            }
            token
                if self.standard_syntax
                    && is_any_word(token, &["EXISTS", "ARRAY"])
                    && *peek(parser, 1) == Token::LParen
                    && is_query(parser, 2) =>
            {
                let kind = if is_word(token, "ARRAY") { subquery::ARRAY } else { subquery::EXISTS };
                (0..2).for_each(|_| parser.advance_token());
                self.skip_subquery(parser, kind).inspect(|_| parser.advance_token())
            }
            Token::LParen => {
                parser.advance_token();
                let values = list(parser, Token::RParen)?;
                Ok(<[Expr; 1]>::try_from(values)
                    .map_or_else(Expr::Tuple, |[value]| Expr::Nested(Box::new(value))))
            }
            Token::LBracket => array(parser),
            Token::LBrace => braces(parser),
            Token::Number(..)
            | Token::SingleQuotedString(_)
            | Token::HexStringLiteral(_)
            | Token::Placeholder(_) => parser.parse_value().map(Expr::Value),
            Token::Colon if self.standard_syntax && bare(peek(parser, 1)).is_some() => {
                let span = parser.next_token().span;
                Ok(Expr::Value(Value::Placeholder(format!(":{}", name(parser)?.value)).with_span(span)))
            }
            token if is_word(token, "SELECT") => self.refuse(parser, super::unsupported::SUBQUERIES),
            token @ Token::Word(_) if !is_reserved(token) => self.word(parser),
            _ => parser.expected_ref("an expression", parser.peek_token_ref()),
        }
    }

    /// Whether the token at this offset begins a predicate that `NOT` can precede.
    fn is_predicate(&self, parser: &Parser<'_>, offset: usize) -> bool {
        let token = peek(parser, offset);
        let is_pattern = is_any_word(token, &["LIKE", "ILIKE", "RLIKE", "REGEXP"])
            || (is_word(token, "SIMILAR") && is_word(peek(parser, offset + 1), "TO"));
        is_any_word(token, &["BETWEEN", "IN"]) || (self.standard_syntax && is_pattern)
    }

    /// Skips a subquery up to its closing parenthesis, and returns a [placeholder](subquery) for it.
    fn skip_subquery(&self, parser: &mut Parser<'_>, kind: &str) -> Parsed {
        self.subqueries.borrow_mut().insert(parser.index() - 1);
        let span = parser.get_current_token().span;
        let mut open = 0;
        loop {
            match peek(parser, 0) {
                Token::RParen if open == 0 => {
                    return Ok(Expr::Value(Value::Placeholder(kind.to_owned()).with_span(span)));
                }
                Token::LParen => open += 1,
                Token::RParen => open -= 1,
                Token::EOF => return parser.expected_ref(")", parser.peek_token_ref()),
                _ => {}
            }
            parser.advance_token();
        }
    }

    /// Parses an operand that begins with a word.
    fn word(&self, parser: &mut Parser<'_>) -> Parsed {
        let token = peek(parser, 0);
        let next = peek(parser, 1);
        let word = bare(token).map(str::to_ascii_uppercase).unwrap_or_default();
        let is_string = matches!(next, Token::SingleQuotedString(_));
        let has_zone = is_any_word(next, &["WITH", "WITHOUT"]) && is_word(peek(parser, 2), "TIME");
        let is_literal = match self.standard_syntax {
            true if is_any_word(token, &STANDARD_LITERAL_TYPES) => is_string,
            standard_syntax => {
                is_any_word(token, &LITERAL_TYPES) && (is_string || (standard_syntax && has_zone))
            }
        };
        if is_literal {
            let data_type = parser.parse_data_type()?;
            let value = parser.parse_value()?;
            return Ok(Expr::TypedString(TypedString { data_type, value, uses_odbc_syntax: false }));
        }
        let is_count = |token: &Token| matches!(token, Token::Number(..) | Token::SingleQuotedString(_));
        let is_interval = is_count(next)
            || (*next == Token::Minus && is_count(peek(parser, 2)))
            || (self.standard_syntax && matches!(next, Token::LParen | Token::Placeholder(_)));
        let is_case = begins_operand(next) && !is_word(next, "WITH")
            || (self.has_case && matches!(next, Token::Minus | Token::Plus | Token::LBracket))
            || (self.has_case && is_word(next, "NOT") && !self.is_predicate(parser, 2));
        match word.as_str() {
            "INTERVAL" if is_interval => {
                parser.advance_token();
                self.interval(parser)
            }
            "CASE" if self.standard_syntax && is_case => {
                parser.advance_token();
                parser.parse_case_expr()
            }
            _ if self.has_session_syntax
                && is_string
                && PgType::named(&word.to_ascii_lowercase()).is_some() =>
            {
                let data_type = parser.parse_data_type()?;
                Ok(cast(Box::new(Expr::Value(parser.parse_value()?)), data_type))
            }
            "LAMBDA"
                if bare(next).is_some_and(|_| !is_reserved(next)) && *peek(parser, 2) == Token::Colon =>
            {
                self.refuse(parser, "lambda functions are not supported")
            }
            "ARRAY" if self.standard_syntax && *next == Token::LBracket => {
                parser.advance_token();
                array(parser)
            }
            _ if (self.has_session_syntax || !word.is_empty()) && *next == Token::LParen => {
                self.call(&word, parser)
            }
            "NULL" => Ok(Expr::Value(Value::Null.with_span(parser.next_token().span))),
            "TRUE" | "FALSE" => {
                Ok(Expr::Value(Value::Boolean(word == "TRUE").with_span(parser.next_token().span)))
            }
            _ if self.standard_syntax && TIME_FUNCTIONS.contains(&word.as_str()) => {
                let name = name(parser)?;
                parser.parse_time_functions(ObjectName::from(vec![name]))
            }
            _ => {
                let first = name(parser)?;
                match parser.consume_token(&Token::Period) {
                    true => Ok(Expr::CompoundIdentifier(vec![first, name(parser)?])),
                    false => Ok(Expr::Identifier(first)),
                }
            }
        }
    }

    fn call(&self, word: &str, parser: &mut Parser<'_>) -> Parsed {
        if self.standard_syntax && matches!(word, "SUBSTRING" | "SUBSTR") {
            return parser.parse_substring();
        }
        let name = name(parser)?;
        match word {
            "CAST" => parser.parse_cast_expr(CastKind::Cast),
            _ if !self.standard_syntax => parser.parse_function(ObjectName::from(vec![name])),
            "TRY_CAST" | "SAFE_CAST" => parser.parse_cast_expr(CastKind::TryCast),
            "EXTRACT" => parser.parse_extract_expr(),
            "POSITION" => parser.parse_position_expr(name),
            "TRIM" => parser.parse_trim_expr(),
            "OVERLAY" if self.has_placing => parser.parse_overlay_expr(),
            "CEIL" | "FLOOR" => parser.parse_ceil_floor_expr(word == "CEIL"),
            _ => parser.parse_function(ObjectName::from(vec![name])),
        }
    }

    /// Parses what follows `INTERVAL`: `5 MINUTE`, `'5' MINUTE`, `(n) MINUTE` or `'5 minutes'`.
    pub(super) fn interval(&self, parser: &mut Parser<'_>) -> Parsed {
        let is_negative = parser.consume_token(&Token::Minus);
        let is_string = matches!(peek(parser, 0), Token::SingleQuotedString(_) | Token::Placeholder(_));
        let count = self.operand(parser)?;
        let units = units(self.standard_syntax);
        let unit = bare(peek(parser, 0)).and_then(interval_unit).filter(|unit| units.contains(unit));
        match unit {
            Some(_) => parser.advance_token(),
            None if self.standard_syntax && is_string => {}
            None => return parser.expected_ref(&listed(units), parser.peek_token_ref()),
        }
        let next = (peek(parser, 0), peek(parser, 1), peek(parser, 2));
        let has_precision = matches!(next, (Token::LParen, Token::Number(..), Token::RParen));
        let leading_precision = match self.standard_syntax && unit.is_some() && has_precision {
            true => parser.parse_optional_precision()?,
            false => None,
        };
        if is_word(peek(parser, 0), "TO") {
            return self.refuse(
                parser,
                "intervals with a range of units are not supported: write INTERVAL '1 day 02:30:00'",
            );
        }
        let interval = Expr::Interval(Interval {
            value: Box::new(count),
            leading_field: unit.map(|unit| DateTimeField::Custom(Ident::new(unit))),
            leading_precision,
            last_field: None,
            fractional_seconds_precision: None,
        });
        Ok(if is_negative {
            Expr::UnaryOp { op: UnaryOperator::Minus, expr: Box::new(interval) }
        } else {
            interval
        })
    }
}

fn peek<'p>(parser: &'p Parser<'_>, ahead: usize) -> &'p Token {
    &parser.peek_nth_token_ref(ahead).token
}

impl Hooks {
    /// Refuses a construct that begins at the next token.
    fn refuse<T>(&self, parser: &Parser<'_>, message: &str) -> Parsed<T> {
        let span = parser.peek_token_ref().span;
        self.unsupported_at.set(super::source::position(span));
        Err(ParserError::ParserError(format!("{message}{}", span.start)))
    }
}

fn name(parser: &mut Parser<'_>) -> Parsed<Ident> {
    match peek(parser, 0) {
        Token::Word(_) => parser.parse_identifier(),
        _ => parser.expected_ref("a column", parser.peek_token_ref()),
    }
}

fn cast(expr: Box<Expr>, data_type: DataType) -> Expr {
    Expr::Cast { kind: CastKind::DoubleColon, expr, data_type, format: None }
}

fn negative_number(parser: &mut Parser<'_>) -> Expr {
    let span = parser.next_token().span;
    Expr::Value(Value::Number(format!("-{}", parser.next_token().token), false).with_span(span))
}

/// Parses the rest of a list whose first expressions are known, including the closing symbol.
fn rest_of_list(parser: &mut Parser<'_>, mut values: Vec<Expr>, close: Token) -> Parsed<Vec<Expr>> {
    while parser.consume_token(&Token::Comma) {
        values.push(parser.parse_expr()?);
    }
    parser.expect_token(&close).map(|_| values)
}

fn list(parser: &mut Parser<'_>, close: Token) -> Parsed<Vec<Expr>> {
    let first = parser.parse_expr()?;
    rest_of_list(parser, vec![first], close)
}

/// `[1, 2]`
fn array(parser: &mut Parser<'_>) -> Parsed {
    parser.advance_token();
    let elem =
        if parser.consume_token(&Token::RBracket) { Vec::new() } else { list(parser, Token::RBracket)? };
    Ok(Expr::Array(Array { elem, named: false }))
}

/// The array `{1, 2}`, or the object `{'a': 1}`.
fn braces(parser: &mut Parser<'_>) -> Parsed {
    parser.advance_token();
    if parser.consume_token(&Token::RBrace) {
        return Ok(Expr::Array(Array { elem: Vec::new(), named: false }));
    }
    let mut key = parser.parse_expr()?;
    if *peek(parser, 0) != Token::Colon {
        return Ok(Expr::Array(Array {
            elem: rest_of_list(parser, vec![key], Token::RBrace)?,
            named: false,
        }));
    }
    let mut entries = Vec::new();
    loop {
        parser.expect_token(&Token::Colon)?;
        entries.push(MapEntry { key: Box::new(key), value: Box::new(parser.parse_expr()?) });
        if !parser.consume_token(&Token::Comma) {
            return parser.expect_token(&Token::RBrace).map(|_| Expr::Map(Map { entries }));
        }
        key = parser.parse_expr()?;
    }
}

/// Parses the rest of `[1]`, `[1:2]`, `[1:]` or `[:2]`.
fn subscript(parser: &mut Parser<'_>) -> Parsed<Subscript> {
    let unless = |parser: &mut Parser<'_>, token: Token| {
        (*peek(parser, 0) != token).then(|| parser.parse_expr()).transpose()
    };
    let subscript = match (unless(parser, Token::Colon)?, parser.consume_token(&Token::Colon)) {
        (Some(index), false) => Subscript::Index { index },
        (lower_bound, _) => {
            Subscript::Slice { lower_bound, upper_bound: unless(parser, Token::RBracket)?, stride: None }
        }
    };
    parser.expect_token(&Token::RBracket).map(|_| subscript)
}

/// Whether a query begins this many tokens ahead.
fn is_query(parser: &Parser<'_>, ahead: usize) -> bool {
    let [word, name, next] = [0, 1, 2].map(|more| peek(parser, ahead + more));
    let is_named = matches!(name, Token::Word(_))
        && !is_reserved(name)
        && (is_word(next, "AS") || *next == Token::LParen);
    is_word(word, "SELECT") || (is_word(word, "WITH") && is_named)
}
