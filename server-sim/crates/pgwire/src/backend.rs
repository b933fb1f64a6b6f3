//! The traits that the server implements for the protocol.

use crate::commands::Settings;
use crate::error::{Error, Result};
use bytes::Bytes;
use futures::future::BoxFuture;
use hstreamdb_proto::sql_value::{Value, pg_type::PgType};
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncWrite};

/// A connection, with or without TLS.
pub trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Socket for T {}

/// The server as one connection sees it before the login.
pub trait Acceptor: Send {
    fn offers_tls(&self) -> bool;

    /// Performs the TLS handshake.
    fn start_tls(&mut self, socket: Box<dyn Socket>) -> BoxFuture<'_, std::io::Result<Box<dyn Socket>>>;

    /// Whether to ask for a password. An error refuses the client before it has sent one.
    fn needs_password(&mut self) -> Result<bool>;

    fn log_in<'a>(&'a mut self, login: Login<'a>) -> BoxFuture<'a, Result<Arc<dyn Backend>>>;

    /// Passes on a cancel request that matches no session of this node.
    fn forward_cancel(&mut self, key: CancelKey) -> BoxFuture<'_, ()>;
}

/// The identity that a client claims. It has no `Debug`, because of the password.
#[allow(missing_debug_implementations)]
pub struct Login<'a> {
    pub user: &'a str,
    pub database: &'a str,
    pub password: Option<&'a str>,
    pub uses_tls: bool,
    /// The result of `pg_backend_pid()`.
    pub process_id: i32,
}

/// Identifies a session in a cancel request. Both parts are random.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct CancelKey {
    pub process_id: i32,
    pub secret: i32,
}

/// The server as one session sees it. The connection cancels a call by dropping its future.
pub trait Backend: Send + Sync {
    /// Describes one statement without running it. `given` has the parameter types that the client has named, and may
    /// be short.
    fn prepare<'a>(
        &'a self,
        sql: &'a str,
        given: &'a [Option<PgType>],
        settings: &'a Settings,
    ) -> BoxFuture<'a, Result<Arc<dyn Statement>>>;

    /// Begins `COPY … FROM STDIN`. `relation` is SQL text. No `columns` means all.
    fn copy_in<'a>(
        &'a self,
        relation: &'a str,
        columns: &'a [String],
        settings: &'a Settings,
    ) -> BoxFuture<'a, Result<Box<dyn CopyIn>>>;

    /// Reserves memory for a large message, until it is processed. It may wait for a bounded time.
    fn reserve(&self, bytes: usize) -> BoxFuture<'_, Result<Memory>>;

    /// Reserves memory for prepared statements and portals, which the client may keep indefinitely.
    fn retain(&self, bytes: usize) -> Result<Memory>;

    /// Completes when the session must end even within a statement, for example because its token is revoked.
    fn ended(&self) -> BoxFuture<'static, Error>;

    /// Observes each error that the client is sent.
    fn note_error(&self, _error: &Error) {}

    /// Observes a transaction that PostgreSQL would have rolled back, in which so many statements have written.
    fn note_kept_writes(&self, _statements: u64, _application: &str) {}
}

/// A reservation, which is released on drop.
pub type Memory = Box<dyn Send + Sync>;

/// The values of a statement's parameters, in the order and with the types of its description.
pub type Parameters = Vec<Value<'static>>;

/// A prepared statement or a cursor: the relation of the catalog that lists it, and its values by column.
pub type Handle = (&'static str, Vec<(&'static str, Value<'static>)>);

/// A prepared statement.
pub trait Statement: Send + Sync {
    fn description(&self) -> &Description;

    /// Runs the statement. Fails with [`Error::result_type_changed`] if the description no longer holds.
    fn run<'a>(&'a self, parameters: Parameters, settings: &'a Settings) -> BoxFuture<'a, Result<Outcome>>;

    /// Runs a statement of the kind [`Kind::Insert`] once for each set, in order.
    ///
    /// Returns a result for each set up to the first error, which comes last. Later sets must have had no effect,
    /// unless that error says so. If there are fewer results and no error, the connection calls again with the other
    /// sets. `types` has the [`Statement::known_types`] of the statement to which each set was bound.
    fn run_many<'a>(
        &'a self,
        sets: &'a [Parameters],
        types: &'a [&'a [Option<PgType>]],
        settings: &'a Settings,
    ) -> BoxFuture<'a, Vec<Result<Outcome>>>;

    /// Precedes each [`Statement::run`]. Only a statement that reads the handles of its session calls `list`.
    fn offer_handles(&self, _list: &dyn Fn() -> Vec<Handle>) {}

    /// Whether it reads a stream, a table or a view. The catalog does not count.
    fn reads_rows(&self) -> bool {
        true
    }

    /// Statements with the same text can run together. Drivers prepare one for each combination of parameter types.
    fn text(&self) -> Option<&str> {
        None
    }

    /// The parameter types that were given or inferred. The others are only described as text.
    fn known_types(&self) -> &[Option<PgType>] {
        &[]
    }
}

/// The properties of a statement that depend neither on its parameters nor on the data.
#[derive(Debug, Clone)]
pub struct Description {
    pub kind: Kind,
    /// The command tag without its count, such as `SELECT`, `INSERT 0` or `CREATE VIEW`.
    pub tag: &'static str,
    pub parameters: Vec<PgType>,
    /// Empty if the statement returns no rows.
    pub columns: Vec<Column>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Changes nothing, and ends.
    Read,
    /// `SELECT … EMIT CHANGES`.
    Changes,
    /// A change of rows, whose pipelined runs are gathered.
    Insert,
    /// Any other change of rows or definitions.
    Write,
}

impl Kind {
    pub fn writes(self) -> bool {
        matches!(self, Kind::Insert | Kind::Write)
    }
}

/// A column of a result, or of the target of `COPY`.
#[derive(Debug, Clone, PartialEq)]
pub struct Column {
    /// The name that the client sees. It need not be unique.
    pub name: String,
    /// The field of the encoded row. `None` stands for the whole row as JSON.
    pub field: Option<String>,
    pub pg_type: PgType,
}

/// The result of a run. Its rows are those of `page`, followed by those of `more`.
#[derive(Default)]
#[allow(missing_debug_implementations)]
pub struct Outcome {
    /// The number of changed rows. Without it, the tag `SELECT` gets the number of rows sent, and other tags get none.
    pub count: Option<u64>,
    pub page: Page,
    pub more: Option<Box<dyn Pages>>,
}

/// A part of a result.
#[derive(Debug, Default)]
pub struct Page {
    /// Each is an encoded `Struct`.
    pub rows: Vec<Bytes>,
    pub warnings: Vec<String>,
    /// The calls of `set_config`: the name, the value, and whether it is local to the transaction.
    pub settings: Vec<(String, String, bool)>,
}

/// The rest of a result. It holds the result's memory, and dropping it ends the read.
pub trait Pages: Send {
    /// Returns `None` at the end. It is not called again after that, after an error, or after its future was dropped.
    fn next(&mut self) -> BoxFuture<'_, Result<Option<Page>>>;
}

/// The target of `COPY … FROM STDIN`.
pub trait CopyIn: Send {
    fn columns(&self) -> &[Column];

    /// Buffers a row, which has one value for each column.
    fn push(&mut self, row: &[Value<'_>]) -> Result<()>;

    /// Stores buffered rows if there are enough, and waits while too many are in flight. It is called after about 8 KiB
    /// of input, with the size of all input so far. Its future is never dropped.
    fn drain(&mut self, input_bytes: usize) -> BoxFuture<'_, Result<()>>;

    /// Stores the remaining rows, and returns the count. The error says which rows were stored.
    fn finish(self: Box<Self>) -> BoxFuture<'static, Result<Outcome>>;

    /// Ends the copy after any other error, including those of `push` and `drain`. Adds to it which rows were stored.
    fn abort(self: Box<Self>, error: Error) -> BoxFuture<'static, Error>;
}
