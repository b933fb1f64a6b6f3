//! Runs MySQL or MariaDB in a temporary folder.

use crate::support::Connector;
use hstream_testkit::{HANG_TIMEOUT, eventually_blocking, free_port};
use mysql_async::{Conn, OptsBuilder, Row, prelude::Queryable as _};
use serde_json::{Value, json};
use std::{
    fs,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    sync::Mutex,
};
use tempfile::TempDir;
use tokio::runtime::Runtime;

pub const PASSWORD: &str = "s3cret/word";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Flavour {
    /// With GTIDs.
    Mysql,
    MysqlWithoutGtids,
    Mariadb,
}

/// A server with the database `shop` and the user `reader`, who has only the documented grants. It is killed on drop.
#[derive(Debug)]
pub struct Server {
    pub flavour: Flavour,
    pub port: u16,
    options: Vec<String>,
    process: Child,
    folder: TempDir,
}

/// A session of the user `root`.
#[derive(Debug)]
pub struct Client {
    connection: Option<Conn>,
    runtime: Runtime,
}

/// Returns a path below the folder that `dev/test-servers.sh` fills.
fn installed(path: &str) -> PathBuf {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../.setup").join(path);
    path.canonicalize()
        .unwrap_or_else(|_| panic!("{} is missing; run dev/test-servers.sh mysql mariadb", path.display()))
}

fn program(flavour: Flavour, data: &Path) -> Command {
    let mysqld = std::env::var("HSTREAM_MYSQL_SERVER").unwrap_or_else(|_| "bin/mysqld".to_owned());
    let mut command =
        Command::new(installed(if flavour == Flavour::Mariadb { "bin/mariadbd" } else { &mysqld }));
    command.arg("--no-defaults").arg(format!("--datadir={}", data.display()));
    // A server ignores this option unless root starts it.
    command.args([
        "--user=root",
        "--innodb-buffer-pool-size=32M",
        "--innodb-doublewrite=0",
        "--performance-schema=0",
    ]);
    if flavour == Flavour::Mariadb {
        command
            .arg(format!("--basedir={}", installed("mariadb/usr").display()))
            .arg("--innodb-log-file-size=16M");
    } else {
        command.args(["--innodb-redo-log-capacity=32M", "--innodb-flush-method=nosync", "--mysqlx=0"]);
    }
    command
}

/// Returns an initialised data directory, which is kept for later runs with the same server version.
fn template(flavour: Flavour) -> PathBuf {
    static INITIALISING: Mutex<()> = Mutex::new(());
    let _only_one = INITIALISING.lock();
    let parent = Path::new(env!("CARGO_TARGET_TMPDIR"));
    let version = program(flavour, parent).arg("--version").output().unwrap().stdout;
    let template = parent.join(format!("mysql-{:x}", xxhash_rust::xxh3::xxh3_64(&version)));
    if !template.exists() {
        let folder = tempfile::tempdir_in(parent).unwrap();
        let data = folder.path().join("data");
        let output = if flavour == Flavour::Mariadb {
            Command::new(installed("mariadb/usr/bin/mariadb-install-db"))
                .args(["--no-defaults", "--skip-test-db", "--auth-root-authentication-method=normal"])
                .args([
                    format!("--basedir={}", installed("mariadb/usr").display()),
                    format!("--datadir={}", data.display()),
                ])
                .arg("--innodb-log-file-size=16M")
                .env(
                    "LD_LIBRARY_PATH",
                    installed("mariadb/usr/lib").join(format!("{}-linux-gnu", std::env::consts::ARCH)),
                )
                .output()
        } else {
            program(flavour, &data).args(["--initialize-insecure", "--skip-log-bin"]).output()
        };
        let output = output.unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        // Each copy gets its own UUID.
        let _ = fs::remove_file(data.join("auto.cnf"));
        // Another process may have been faster.
        let _ = fs::rename(data, &template);
    }
    template
}

impl Server {
    pub fn start(flavour: Flavour, options: &[&str]) -> Server {
        let server = Server::empty(flavour, options);
        Client::open(server.port).unwrap().run(&format!(
            "CREATE DATABASE shop CHARACTER SET utf8mb4; CREATE USER reader IDENTIFIED BY '{PASSWORD}';
             GRANT REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO reader; GRANT SELECT ON shop.* TO reader"
        ));
        if flavour == Flavour::MysqlWithoutGtids {
            server.run("GRANT LOCK TABLES ON shop.* TO reader");
        }
        server
    }

    /// Starts a server without the database and the user.
    pub fn empty(flavour: Flavour, options: &[&str]) -> Server {
        let (folder, port) = (tempfile::tempdir().unwrap(), free_port());
        assert!(
            Command::new("cp")
                .arg("-R")
                .arg(template(flavour))
                .arg(folder.path().join("data"))
                .status()
                .unwrap()
                .success()
        );
        let defaults: &[&str] = match flavour {
            Flavour::Mysql => &["--gtid-mode=ON", "--enforce-gtid-consistency=ON"],
            Flavour::MysqlWithoutGtids => &["--gtid-mode=OFF", "--enforce-gtid-consistency=OFF"],
            Flavour::Mariadb => &["--log-bin=binlog", "--binlog-format=ROW"],
        };
        let options: Vec<String> =
            defaults.iter().chain(options).map(|option| (*option).to_owned()).collect();
        let server =
            Server { flavour, port, process: spawn(flavour, port, &options, folder.path()), options, folder };
        server.wait_until_ready();
        server
    }

    fn wait_until_ready(&self) {
        eventually_blocking("the database starts", HANG_TIMEOUT * 2, || {
            Client::open(self.port)
                .map_err(|error| format!("{error}; {:?}", fs::read_to_string(self.folder.path().join("log"))))
        });
    }

    /// Kills the server.
    pub fn crash(&mut self) {
        self.process.wait().unwrap();
    }

    /// Restarts the server with another UUID, which makes it another server with the same data.
    pub fn replace(&mut self, options: &[&str]) {
        self.crash();
        fs::remove_file(self.folder.path().join("data/auto.cnf")).unwrap();
        self.options.extend(options.iter().map(|option| (*option).to_owned()));
        self.start_again();
    }

    pub fn start_again(&mut self) {
        self.process = spawn(self.flavour, self.port, &self.options, self.folder.path());
        self.wait_until_ready();
    }

    pub fn client(&self) -> Client {
        let mut client = Client::open(self.port).unwrap();
        client.run("USE shop");
        client
    }

    /// Runs statements in a new session, and returns the rows of the first.
    pub fn run(&self, sql: &str) -> Vec<Vec<String>> {
        self.client().run(sql)
    }

    /// Returns whether this is MySQL of at least this major and minor version.
    pub fn is_mysql_from(&self, version: (u16, u16)) -> bool {
        let (major, minor, _) = self.client().connection.as_ref().unwrap().server_version();
        self.flavour != Flavour::Mariadb && (major, minor) >= version
    }

    /// Returns the rows of a table with the columns `id` and `n`, as records have them.
    pub fn rows(&self, table: &str) -> Vec<Value> {
        let number = |text: &String| text.parse::<i64>().unwrap();
        let rows = self.run(&format!("SELECT id, n FROM {table}"));
        rows.iter().map(|row| json!({"id": number(&row[0]), "n": number(&row[1])})).collect()
    }

    /// Inserts rows with the ids from 1 to `count`, which is at most a million. `rest` has the other columns' values.
    pub fn fill(&self, table: &str, count: u32, rest: &str) {
        self.run(&format!(
            "INSERT INTO {table} WITH RECURSIVE s (i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM s WHERE i < 999)
             SELECT a.i * 1000 + b.i + 1, {rest} FROM s a, s b WHERE a.i <= {count} DIV 1000 AND a.i * 1000 + b.i < {count}"
        ));
    }

    /// Deletes all binlog files that exist now.
    pub fn purge(&self) {
        self.run("FLUSH BINARY LOGS");
        // A server keeps a file while a reader or its own recovery needs it.
        eventually_blocking("the purge", HANG_TIMEOUT, || {
            let newest = self.run("SHOW BINARY LOGS").pop().unwrap().remove(0);
            let _ = self.client().try_run(&format!("PURGE BINARY LOGS TO '{newest}'"));
            self.run("SHOW BINARY LOGS").len() == 1
        });
    }

    pub fn connector(&self, tables: &str) -> Connector {
        let config = json!({"host": "127.0.0.1", "port": self.port, "user": "reader", "password": PASSWORD,
            "database": "shop", "tables": tables});
        Connector::new("mysql", config)
    }
}

/// Starts a shell that kills the server when its stdin closes: in `Child::wait`, or when this process exits for any
/// reason.
fn spawn(flavour: Flavour, port: u16, options: &[String], folder: &Path) -> Child {
    let server = program(flavour, &folder.join("data"));
    Command::new("/bin/sh")
        .args(["-c", r#""$@" & read -r _; kill -KILL $!; wait"#, "sh"])
        .arg(server.get_program())
        .args(server.get_args())
        .args([
            "--bind-address=127.0.0.1",
            "--socket=socket",
            "--sync-binlog=0",
            "--innodb-flush-log-at-trx-commit=2",
        ])
        .args([
            format!("--port={port}"),
            format!("--server-id={port}"),
            format!("--tmpdir={}", folder.display()),
        ])
        .args(options)
        .stderr(fs::File::create(folder.join("log")).unwrap())
        .stdin(Stdio::piped())
        .spawn()
        .unwrap()
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.process.wait();
    }
}

impl Client {
    pub fn open(port: u16) -> mysql_async::Result<Client> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let options = OptsBuilder::default().ip_or_hostname("127.0.0.1").tcp_port(port).prefer_socket(false);
        let connection =
            runtime.block_on(Conn::new(options.user(Some("root")).init(vec!["SET NAMES utf8mb4"])))?;
        Ok(Client { connection: Some(connection), runtime })
    }

    /// Runs statements, and returns the rows of the first.
    pub fn try_run(&mut self, sql: &str) -> mysql_async::Result<Vec<Vec<String>>> {
        let rows = self.runtime.block_on(async {
            let mut results = self.connection.as_mut().unwrap().query_iter(sql).await?;
            let rows: Vec<Row> = results.collect().await?;
            results.drop_result().await.map(|()| rows)
        })?;
        let text = |value| mysql_async::from_value::<Option<String>>(value).unwrap_or_default();
        Ok(rows.into_iter().map(|row| row.unwrap().into_iter().map(text).collect()).collect())
    }

    pub fn run(&mut self, sql: &str) -> Vec<Vec<String>> {
        self.try_run(sql).unwrap_or_else(|error| panic!("{sql}: {error}"))
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        let _ = self.connection.take().map(|connection| self.runtime.block_on(connection.disconnect()));
    }
}
