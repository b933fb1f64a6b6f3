//! The server that a run reads, and further readers of its binlog.

use super::{
    binlog::{Binlog, Interruption},
    charset::Charset,
    column::Kind,
    config::Config,
    definition::Definition,
    name::TableName,
    position::{Location, Position},
    record::RecordWriter,
    session::Session,
    statement::Captured,
    transaction::Transactions,
};
use hstream_airbyte::failure::Failure;
use std::{cell::RefCell, collections::HashMap, rc::Rc};

#[derive(Debug)]
pub struct Origin<'a> {
    pub config: &'a Config,
    pub captured: Captured,
    /// The server's identity. Locations are meaningless on any other.
    pub server: String,
    pub is_mariadb: bool,
    pub logs_cascades: bool,
    /// The character sets that this run has loaded.
    charsets: RefCell<HashMap<String, Rc<Charset>>>,
}

impl<'a> Origin<'a> {
    pub fn new(config: &'a Config, session: &Session) -> Origin<'a> {
        Origin {
            config,
            captured: Captured::default(),
            server: session.server.clone(),
            is_mariadb: session.is_mariadb,
            logs_cascades: session.logs_cascades,
            charsets: RefCell::default(),
        }
    }

    pub async fn end_of_log(&self) -> Result<Position, Failure> {
        let mut session = self.session().await?;
        let end = session.end_of_log().await;
        session.close().await;
        end
    }

    pub async fn session(&self) -> Result<Session, Failure> {
        Session::reopen(self.config, &self.server).await
    }

    /// Returns a writer that converts text as this server does.
    pub async fn writer(&self, name: &TableName, definition: &Definition) -> Result<RecordWriter, Failure> {
        let mut writer = RecordWriter::new(name, definition, self.config)?;
        for (field, column) in writer.fields.iter_mut().zip(&definition.columns) {
            if field.kind == Kind::Text {
                field.charset = Some(self.charset(&column.charset).await?);
            }
        }
        Ok(writer)
    }

    async fn charset(&self, name: &str) -> Result<Rc<Charset>, Failure> {
        if let Some(known) = self.charsets.borrow().get(name) {
            return Ok(known.clone());
        }
        let mut session = self.session().await?;
        let charset = Rc::new(Charset::load(&mut session, name).await?);
        session.close().await;
        self.charsets.borrow_mut().insert(name.to_owned(), charset.clone());
        Ok(charset)
    }

    /// Reads the transactions from `location` to the current end, on a connection of their own.
    pub async fn transactions(&self, location: &Location) -> Result<Transactions, Interruption> {
        Ok(Transactions::new(Binlog::at(self.session().await?, location).await?, self.captured.clone()))
    }
}
