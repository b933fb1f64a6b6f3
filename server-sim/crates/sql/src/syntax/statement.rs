//! Parses statements.

use super::cursor::Cursor;
use super::keywords::is_word;
use super::server_options::{BOOLEANS, HOLD_RECORDS};
use super::statement_ast::{Create, Statement};
use super::unsupported::{AFTER_EXPLAIN, OBJECTS, STATEMENTS};
use hstream_query::engine::{Action, Kind, SqlError};
use sqlparser::tokenizer::Token;

const KINDS: [(&str, Kind); 4] =
    [("STREAM", Kind::Stream), ("QUERY", Kind::Query), ("VIEW", Kind::View), ("CONNECTOR", Kind::Connector)];
const PLURAL_KINDS: [(&str, Kind); 4] = [
    ("STREAMS", Kind::Stream),
    ("QUERIES", Kind::Query),
    ("VIEWS", Kind::View),
    ("CONNECTORS", Kind::Connector),
];
const PAUSABLE_KINDS: [(&str, Kind); 2] = [("QUERY", Kind::Query), ("CONNECTOR", Kind::Connector)];

fn plain(action: Action) -> Result<Statement, SqlError> {
    Ok(Statement::Plain(action))
}

impl Cursor<'_> {
    /// Parses the whole text as one statement.
    pub(crate) fn statement(&mut self) -> Result<Statement, SqlError> {
        let at = self.at() + 1;
        let statement = match self.take_explain() {
            true => {
                self.refuse(&AFTER_EXPLAIN)?;
                Statement::Explain(at, Box::new(self.command()?))
            }
            false => self.command()?,
        };
        self.end_of_statement().map(|()| statement)
    }

    fn take_explain(&mut self) -> bool {
        let is_next = is_word(self.peek(0), "EXPLAIN");
        self.skip(usize::from(is_next));
        is_next
    }

    fn command(&mut self) -> Result<Statement, SqlError> {
        if self.take_words(&["ALTER", "STREAM"]) {
            return self.alter_stream();
        }
        if self.take_words(&["CREATE", "INDEX"]) {
            return plain(Action::CreateIndex(self.create_index()?));
        }
        if self.take_words(&["DROP", "INDEX"]) {
            return plain(Action::DropIndex(self.drop_index()?));
        }
        if self.is_set_owner() {
            return self.set_owner();
        }
        if self.is_set_hold() {
            return self.set_hold();
        }
        if self.take_words(&["REFRESH"]) {
            let kinds = [("VIEW", Kind::View), ("QUERY", Kind::Query)];
            let kind = if self.take_view_synonym() { Kind::View } else { self.one_of(&kinds)? };
            return Ok(Statement::Plain(Action::Refresh(kind, self.resource("a name")?)));
        }
        if self.is_query() || (self.rules.session.syntax && is_word(self.peek(0), "VALUES")) {
            return self.select().map(Statement::Select);
        }
        self.refuse(&STATEMENTS)?;
        self.expecting("SELECT");
        if self.take("CREATE") {
            return self.create();
        }
        if self.take("INSERT") {
            return self.insert();
        }
        self.expecting("EXPLAIN");
        if self.take("SHOW") || self.take_words(&["LIST"]) {
            return self.show();
        }
        if self.take_standard("DESCRIBE") || self.take_words(&["DESC"]) {
            // A resource can be named like a keyword.
            if self.is_query() && !matches!(self.peek(1), Token::SemiColon | Token::EOF) {
                return self.select().map(Statement::DescribeSelect);
            }
            let kind = if matches!(self.peek(1), Token::Word(_)) { Some(self.kind()?) } else { None };
            return Ok(Statement::Plain(Action::Describe(kind, self.resource("a name")?)));
        }
        if self.take("DROP") {
            return self.drop_resource();
        }
        if self.take("TERMINATE") {
            // ksqlDB omits the word QUERY.
            if !self.has_standard_syntax()
                || matches!(self.peek(1), Token::Word(_))
                || is_word(self.peek(0), "QUERY")
            {
                self.expect("QUERY")?;
            }
            return plain(Action::Terminate(self.resource("a query")?));
        }
        if self.take("PAUSE") {
            return plain(Action::Pause(self.one_of(&PAUSABLE_KINDS)?, self.resource("a name")?));
        }
        self.expect("RESUME")?;
        plain(Action::Resume(self.one_of(&PAUSABLE_KINDS)?, self.resource("a name")?))
    }

    /// Parses `ALTER kind name SET (HOLD_RECORDS = value)`.
    fn set_hold(&mut self) -> Result<Statement, SqlError> {
        self.expect("ALTER")?;
        let kind = self.kind()?;
        let name = self.resource("a name")?;
        ["SET", "(", HOLD_RECORDS, "="].into_iter().try_for_each(|token| self.expect(token))?;
        let holds_records = self.one_of(&BOOLEANS)?;
        self.expect(")")?;
        Ok(Statement::Plain(Action::SetHold { kind, name, holds_records }))
    }

    /// Whether the statement is `ALTER kind name OWNER TO …`.
    pub(super) fn is_set_owner(&self) -> bool {
        // The kind can have two words, and the name a schema.
        let has_clause = |at| is_word(self.peek(at), "OWNER") && is_word(self.peek(at + 1), "TO");
        let name = 2 + usize::from(is_word(self.peek(1), "MATERIALIZED"));
        is_word(self.peek(0), "ALTER")
            && self.has_standard_syntax()
            && has_clause(name + if *self.peek(name + 1) == Token::Period { 3 } else { 1 })
    }

    fn set_owner(&mut self) -> Result<Statement, SqlError> {
        self.expect("ALTER")?;
        let kind = self.kind()?;
        let name = self.resource("a name")?;
        ["OWNER", "TO"].into_iter().try_for_each(|token| self.expect(token))?;
        let owner =
            if self.take("CURRENT_USER") { None } else { Some(self.folded_name("the name of a token")?) };
        plain(Action::SetOwner { kind, name, owner })
    }

    /// Consumes another name for a view. A table of ksqlDB is the state of a query, too.
    fn take_view_synonym(&mut self) -> bool {
        self.take_words(&["MATERIALIZED", "VIEW"]) || self.take_words(&["TABLE"])
    }

    fn kind(&mut self) -> Result<Kind, SqlError> {
        if self.take_view_synonym() { Ok(Kind::View) } else { self.one_of(&KINDS) }
    }

    fn drop_resource(&mut self) -> Result<Statement, SqlError> {
        let kind = self.kind()?;
        let before = self.existence(false)?;
        let name = self.resource("a name")?;
        let if_exists = before || self.existence(false)?;
        // Nothing depends on a query or a connector.
        let cascades = !self.take_words(&["RESTRICT"]) && self.take_standard("CASCADE");
        if cascades && matches!(kind, Kind::Stream | Kind::View) {
            let mut with_subscriptions = false;
            if self.take_words(&["WITH"]) {
                ["(", "SUBSCRIPTIONS", "="].into_iter().try_for_each(|token| self.expect(token))?;
                with_subscriptions = self.one_of(&BOOLEANS)?;
                self.expect(")")?;
            }
            return plain(Action::DropCascade { kind, name, if_exists, with_subscriptions });
        }
        plain(Action::Drop { kind, name, if_exists })
    }

    fn show(&mut self) -> Result<Statement, SqlError> {
        if self.take_words(&["MATERIALIZED", "VIEWS"]) || self.take_words(&["TABLES"]) {
            return plain(Action::Show(Kind::View));
        }
        match PLURAL_KINDS.into_iter().find(|(word, _)| self.take(word)) {
            Some((_, kind)) => plain(Action::Show(kind)),
            None if self.take_standard("FUNCTIONS") => Ok(Statement::Plain(Action::ShowFunctions)),
            None if self.take_standard("CREATE") => {
                plain(Action::ShowCreate(self.kind()?, self.resource("a name")?))
            }
            None => Err(self.unexpected()),
        }
    }

    /// `IF EXISTS` or `IF NOT EXISTS`, also as `EXIST`.
    fn existence(&mut self, is_negated: bool) -> Result<bool, SqlError> {
        if !self.take("IF") {
            return Ok(false);
        }
        if is_negated {
            self.expect("NOT")?;
        }
        self.one_of(&[("EXISTS", true), ("EXIST", true)])
    }

    fn create(&mut self) -> Result<Statement, SqlError> {
        let or_replace = self.take("OR");
        if or_replace {
            self.expect("REPLACE")?;
        }
        self.refuse(&OBJECTS)?;
        let kind = if self.take("STREAM") {
            Kind::Stream
        } else if self.take("VIEW") || self.take_view_synonym() {
            Kind::View
        } else if or_replace {
            return Err(self.unexpected());
        } else {
            return self.create_connector();
        };
        let at = self.at();
        let if_not_exists = self.take_words(&["IF", "NOT", "EXISTS"]);
        if or_replace && if_not_exists {
            return Err(self.refused_at(at, "OR REPLACE and IF NOT EXISTS exclude each other"));
        }
        let name = self.resource(if kind == Kind::View { "a view" } else { "a stream" })?;
        let columns = match (self.peek(0), kind) {
            (Token::LParen, Kind::Stream) if self.has_standard_syntax() && !or_replace => {
                Some(self.column_list()?)
            }
            (Token::LParen, Kind::Stream) if or_replace => {
                return Err(self.refused("OR REPLACE is for queries: ALTER STREAM changes declared columns"));
            }
            (Token::LParen, Kind::Stream) => return Err(self.unexpected()),
            _ => None,
        };
        if kind == Kind::View {
            self.note_view();
        }
        let has_names = kind == Kind::View && self.has_standard_syntax() && *self.peek(0) == Token::LParen;
        let names = if has_names { Some(self.parenthesised(Self::new_column_name)?) } else { None };
        let options =
            if kind == Kind::Stream || self.has_standard_syntax() { self.options()? } else { Vec::new() };
        let mut select = match self.take("AS") {
            true if columns.is_some() => {
                let message = "a stream with AS SELECT has no column list: create the stream, then use INSERT INTO … SELECT";
                return Err(self.refused_at(self.at() - 1, message));
            }
            true => Some(self.select()?),
            false if or_replace || kind == Kind::View => return Err(self.unexpected()),
            false => None,
        };
        let renamed_text = select
            .as_mut()
            .zip(names)
            .map(|(select, names)| self.rename_columns(select, &names))
            .transpose()?;
        Ok(Statement::Create(Create {
            kind,
            name,
            or_replace,
            if_not_exists,
            columns,
            options,
            select,
            renamed_text,
        }))
    }

    fn create_connector(&mut self) -> Result<Statement, SqlError> {
        let is_source = self.one_of(&[("SOURCE", true), ("SINK", false)])?;
        self.expect("CONNECTOR")?;
        let before = self.existence(true)?;
        let name = self.resource("a connector")?;
        self.expect(if is_source { "FROM" } else { "TO" })?;
        let target = self.folded_name("a connector type")?;
        let if_not_exists = before || self.existence(true)?;
        self.expect("WITH")?;
        Ok(Statement::CreateConnector { name, is_source, target, if_not_exists, config: self.settings()? })
    }
}
