//! A connection for SQL statements, and the facts about its server.

use super::{
    config::Config,
    gtid::Gtids,
    name::quote,
    position::{Location, Position},
    tunnel,
};
use hstream_airbyte::{
    failure::{Failure, FailureKind, Result},
    tls::{Encryption, client_config},
};
use mysql_async::{Conn, DriverError, Error, OptsBuilder, Row, SslOpts, Value, prelude::Queryable as _};
use std::{collections::HashMap, io, time::Duration};
use tokio::runtime::{Builder, Runtime};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
/// The connection counts as dead if the server sends nothing for this long.
pub const SILENCE_TIMEOUT: Duration = Duration::from_secs(60);
/// Events have at most 1 GiB and a header, whatever the server's `max_allowed_packet` is.
const MAX_PACKET_BYTES: usize = (1 << 30) + (1 << 20);
pub const LOCK_WAIT_TIMEOUT: u16 = 1205;
const VARIABLES: &str = "'version', 'server_uuid', 'server_id', 'gtid_mode', 'lower_case_table_names', 'log_bin', \
    'binlog_format', 'binlog_row_image', 'binlog_row_value_options', 'log_slave_updates', 'log_replica_updates', \
    'binlog_expire_logs_seconds', 'expire_logs_days', 'binlog_expire_logs_auto_purge', 'innodb_native_foreign_keys', \
    'basedir', 'aurora_version'";

#[derive(Debug)]
pub struct Session {
    pub connection: Conn,
    pub is_mariadb: bool,
    /// Identifies the server, and so its binlog files.
    pub server: String,
    /// The user's account, as SQL.
    pub account: String,
    /// Whether the binlog has the changes that foreign keys make.
    pub logs_cascades: bool,
    /// `host:port`.
    pub address: String,
    variables: HashMap<String, String>,
}

/// Returns a runtime for the sessions of one thread.
pub fn runtime() -> Result<Runtime> {
    let runtime = Builder::new_current_thread().enable_all().build();
    runtime.map_err(|error| Failure::system(format!("cannot start the I/O runtime: {error}")))
}

/// Returns a field of a row, or an empty string.
pub fn field(row: &[String], index: usize) -> &str {
    row.get(index).map_or("", String::as_str)
}

/// Returns the number of an error that the server has sent.
pub fn code_of(error: &Error) -> Option<u16> {
    if let Error::Server(refusal) = error { Some(refusal.code) } else { None }
}

/// Fails an operation that takes longer than `limit`.
pub async fn within<T>(
    limit: Duration,
    operation: impl Future<Output = mysql_async::Result<T>>,
) -> mysql_async::Result<T> {
    let silence =
        || io::Error::new(io::ErrorKind::TimedOut, format!("no answer within {} s", limit.as_secs()));
    tokio::time::timeout(limit, operation).await.unwrap_or_else(|_| Err(silence().into()))
}

/// Converts an error. `doing` completes the phrase "cannot …".
pub fn failure(error: &Error, doing: &str, address: &str, account: &str) -> Failure {
    let Error::Server(refusal) = error else {
        return Failure::transient(format!(
            "cannot {doing}: the connection to {address} has failed: {}",
            cause(error)
        ));
    };
    let (kind, advice) = match refusal.code {
        1044 | 1045 | 1142 | 1143 | 1227 => {
            (FailureKind::Config, format!("; test the connector to see which grants {account} lacks"))
        }
        1381 => (FailureKind::Config, "; start the server with --log-bin".to_owned()),
        _ => (FailureKind::Transient, String::new()),
    };
    Failure { message: format!("cannot {doing} at {address}: {}{advice}", refusal.message), kind }
}

fn cause(error: &Error) -> String {
    let mut cause: &dyn std::error::Error = error;
    while let Some(next) = cause.source() {
        cause = next;
    }
    cause.to_string()
}

impl Session {
    pub async fn open(config: &Config) -> Result<Session> {
        let address = format!("{}:{}", config.host, config.port);
        let connection =
            connect(config).await.map_err(|error| connect_failure(&error, &address, &config.user))?;
        let mut session = Session {
            connection,
            is_mariadb: false,
            server: String::new(),
            account: quote(&config.user),
            logs_cascades: false,
            address,
            variables: HashMap::new(),
        };
        let doing = "prepare a session";
        // Values arrive in UTC and in their column's character set, as the binlog has them.
        let settings = "SET NAMES utf8mb4, character_set_results = NULL, time_zone = '+00:00', sql_mode = '', \
            sql_quote_show_create = 1, sql_select_limit = 18446744073709551615, autocommit = 1, lock_wait_timeout = 30";
        session.rows(settings, doing).await?;
        let rows = session
            .rows(&format!("SHOW GLOBAL VARIABLES WHERE Variable_name IN ({VARIABLES})"), doing)
            .await?;
        session.variables =
            rows.iter().map(|row| (field(row, 0).to_owned(), field(row, 1).to_owned())).collect();
        session.is_mariadb = session.variable("version").contains("MariaDB");
        session.server =
            session.variable(if session.is_mariadb { "server_id" } else { "server_uuid" }).to_owned();
        session.logs_cascades = session.variable("innodb_native_foreign_keys") == "OFF";
        let row = session.row("SELECT CURRENT_USER()", doing).await?;
        if let Some((user, host)) = field(&row, 0).rsplit_once('@') {
            session.account = format!("{}@{}", quote(user), quote(host));
        }
        Ok(session)
    }

    /// Opens a further connection, and fails if the host name now leads to a server other than `server`.
    pub async fn reopen(config: &Config, server: &str) -> Result<Session> {
        let session = Session::open(config).await?;
        if session.server != server {
            return Err(Failure::transient(format!("another server has taken over {}", session.address)));
        }
        Ok(session)
    }

    /// Says goodbye, so that the server does not log an aborted connection.
    pub async fn close(self) {
        let _ = within(CONNECT_TIMEOUT, self.connection.disconnect()).await;
    }

    /// Returns a global variable, or an empty string if the server does not have it.
    pub fn variable(&self, name: &str) -> &str {
        self.variables.get(name).map_or("", String::as_str)
    }

    /// Returns whether the names of tables are compared without their case.
    pub fn ignores_case(&self) -> bool {
        self.variable("lower_case_table_names") != "0"
    }

    /// Returns whether the server is one of Amazon RDS or Aurora.
    pub fn is_rds(&self) -> bool {
        self.variable("basedir").contains("/rdsdbbin/") || !self.variable("aurora_version").is_empty()
    }

    pub fn has_gtids(&self) -> bool {
        self.is_mariadb || self.variable("gtid_mode") == "ON"
    }

    pub fn failure(&self, error: &Error, doing: &str) -> Failure {
        failure(error, doing, &self.address, &self.account)
    }

    /// Runs a statement, and returns its rows as text. NULL becomes an empty string.
    pub async fn try_rows(&mut self, sql: &str) -> mysql_async::Result<Vec<Vec<String>>> {
        let text = |value: Value| match value {
            Value::Bytes(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
            _ => String::new(),
        };
        let rows: Vec<Row> = within(SILENCE_TIMEOUT, self.connection.query(sql)).await?;
        Ok(rows.into_iter().map(|row| row.unwrap().into_iter().map(text).collect()).collect())
    }

    pub async fn rows(&mut self, sql: &str, doing: &str) -> Result<Vec<Vec<String>>> {
        self.try_rows(sql).await.map_err(|error| self.failure(&error, doing))
    }

    /// Returns the first row, which is empty if there is none.
    pub async fn row(&mut self, sql: &str, doing: &str) -> Result<Vec<String>> {
        Ok(self.rows(sql, doing).await?.into_iter().next().unwrap_or_default())
    }

    /// Returns the statement that shows the end of the binlog, and its filters.
    pub fn log_status_statement(&self) -> &'static str {
        let is_renamed = !self.is_mariadb && self.connection.server_version() >= (8, 2, 0);
        if is_renamed { "SHOW BINARY LOG STATUS" } else { "SHOW MASTER STATUS" }
    }

    /// Returns the end of the binlog.
    pub async fn end_of_log(&mut self) -> Result<Position> {
        let doing = "find the end of the binlog";
        let row = self.row(self.log_status_statement(), doing).await?;
        let gtids = match self.is_mariadb {
            true => Some(field(&self.row("SELECT @@GLOBAL.gtid_binlog_pos", doing).await?, 0).to_owned()),
            false => self.has_gtids().then(|| field(&row, 4).to_owned()),
        };
        self.position(field(&row, 0), field(&row, 1), gtids.as_deref())
    }

    /// Parses a position that this server has reported.
    pub fn position(&self, file: &str, offset: &str, gtids: Option<&str>) -> Result<Position> {
        let Some(offset) = offset.parse().ok().filter(|_| !file.is_empty()) else {
            return Err(Failure::config(format!(
                "{} writes no binlog; start the server with --log-bin",
                self.address
            )));
        };
        let parse = if self.is_mariadb { Gtids::parse_mariadb } else { Gtids::parse_mysql };
        let malformed = || Failure::system(format!("{} has reported malformed GTIDs", self.address));
        let gtids = gtids.map(|text| parse(text).ok_or_else(malformed)).transpose()?;
        Ok(Position {
            server: self.server.clone(),
            location: Location { file: file.into(), offset },
            created: None,
            gtids,
        })
    }

    /// Returns the end of each binlog file, oldest first.
    pub async fn log_files(&mut self) -> Result<Vec<Location>> {
        let end = |row: &Vec<String>| Location {
            file: field(row, 0).into(),
            offset: field(row, 1).parse().unwrap_or(0),
        };
        Ok(self.rows("SHOW BINARY LOGS", "list the binlog files").await?.iter().map(end).collect())
    }
}

async fn connect(config: &Config) -> mysql_async::Result<Conn> {
    // Without a handler for local files, the client refuses a server's requests for them.
    let options = OptsBuilder::default()
        .ip_or_hostname(&config.host)
        .tcp_port(config.port)
        .prefer_socket(false)
        .user(Some(&config.user))
        .pass(config.password.as_ref().map(|password| &password.0))
        .max_allowed_packet(Some(MAX_PACKET_BYTES))
        .tcp_keepalive(Some(SILENCE_TIMEOUT))
        .connect_attribute("program_name", "hstream-source");
    let attempt = |tls: Option<SslOpts>| within(CONNECT_TIMEOUT, Conn::new(options.clone().ssl_opts(tls)));
    let verifies = matches!(config.encryption, Encryption::VerifyCa | Encryption::VerifyFull);
    let tls = match &config.certificates {
        _ if config.encryption == Encryption::Disable => return attempt(None).await,
        Some(text) => SslOpts::default()
            .with_root_certs(vec![text.clone().into_bytes().into()])
            .with_disable_built_in_roots(true),
        None => SslOpts::default().with_danger_accept_invalid_certs(!verifies),
    };
    let result = match attempt(Some(tls.clone())).await {
        Err(Error::Driver(DriverError::NoClientSslFlagFromServer))
            if config.encryption == Encryption::Prefer =>
        {
            attempt(None).await
        }
        // The library's option to skip the name check has no effect, so this asks for a name that the certificate has.
        Err(error) if config.encryption != Encryption::VerifyFull => match certified_name(&error.to_string())
        {
            Some(name) => attempt(Some(tls.with_danger_tls_hostname_override(Some(name)))).await,
            None => Err(error),
        },
        result => result,
    };
    match result {
        // The library has the rules of the web PKI, which many private certificates do not follow.
        Err(error @ Error::Io(_))
            if cause(&error).contains("certificate") && (config.certificates.is_some() || !verifies) =>
        {
            let tls = client_config(config.encryption, config.certificates.as_deref()).map_err(|_| error)?;
            within(CONNECT_TIMEOUT, tunnel::connect(options, &config.host, config.port, tls)).await
        }
        result => result,
    }
}

/// Returns the first name in rustls's error about a certificate for other names.
fn certified_name(error: &str) -> Option<String> {
    let (_, names) = error.split_once("certificate is only valid for ")?;
    let (name, _) = names.split_once('(')?.1.split_once(')')?;
    Some(name.trim_matches('"').replace('*', "any"))
}

fn connect_failure(error: &Error, address: &str, user: &str) -> Failure {
    let cause = cause(error);
    match error {
        Error::Server(refusal)
            if matches!(refusal.code, 1045 | 1130 | 1251 | 1698 | 1862 | 3118 | 3159 | 4151) =>
        {
            Failure::config(format!(
                "{address} refuses the user {user:?}: {}; check \"user\", \"password\" and \"sslmode\"",
                refusal.message
            ))
        }
        Error::Driver(DriverError::NoClientSslFlagFromServer) => {
            Failure::config(format!("{address} does not offer TLS; enable it there, or change \"sslmode\""))
        }
        Error::Driver(DriverError::UnknownAuthPlugin { .. } | DriverError::CleartextPluginDisabled) => {
            Failure::config(format!(
                "cannot log in to {address} as {user:?}: {cause}; use caching_sha2_password or mysql_native_password"
            ))
        }
        _ if cause.contains("certificate") => Failure::config(format!(
            "no encrypted connection to {address}: {cause}; correct the server's certificate, \"ca_certificate\" or \"sslmode\""
        )),
        _ => Failure::transient(format!(
            "cannot reach MySQL at {address}: {cause}; check the host, the port and the server"
        )),
    }
}
