//! Runs a real PostgreSQL server in a temporary folder.

use crate::{HANG_TIMEOUT, free_port, reaper};
use anyhow::{Context as _, Result, bail, ensure};
use serde_json::{Value, json};
use std::{
    env, fs,
    hash::{DefaultHasher, Hash as _, Hasher as _},
    os::unix::{fs::chown, process::CommandExt as _},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, Instant},
};
use tempfile::TempDir;

/// The environment variable that names the folder of the executables. The default is the PATH, then Debian's location.
const VARIABLE: &str = "HSTREAM_POSTGRES_BIN";
/// [`Postgres::PASSWORD`] as the server stores it, with 2 iterations. The usual 4,096 make each login of an unoptimised
/// client slow.
const VERIFIER: &str = "SCRAM-SHA-256$2:c2FsdA==$wF4CXJtYRtoH5RD4pm4mgxseK/6pi6+AS7hoZVk7qdk=:Iy51lGpZYMUxXwZvE34CbQFhrq3JqZ4jSLrZsm7qNYg=";
/// The column and row separators for `psql`. Neither occurs in values.
const SEPARATORS: [char; 2] = ['\x1f', '\x1e'];

/// A PostgreSQL server on a free loopback port and a Unix socket. It is killed on drop and when this process exits. It
/// does not sync, and its data is not kept.
#[derive(Debug)]
pub struct Postgres {
    process: Child,
    port: u16,
    settings: Vec<String>,
    folder: TempDir,
}

impl Postgres {
    /// The password of the superuser `tester`.
    pub const PASSWORD: &str = "s3cret/word'";

    /// Creates a database cluster, starts the server and waits until it answers.
    ///
    /// # Errors
    /// When PostgreSQL is not installed or does not start.
    pub fn start() -> Result<Postgres> {
        Postgres::start_with(|_| Ok(Vec::new()))
    }

    /// Like [`Postgres::start`], with additional `name=value` settings. The closure gets a folder for the files that
    /// they name.
    ///
    /// # Errors
    /// As [`Postgres::start`], and those of the closure.
    pub fn start_with(settings: impl FnOnce(&Path) -> Result<Vec<String>>) -> Result<Postgres> {
        let folder = tempfile::tempdir()?;
        fs::write(folder.path().join("password"), initial_password()?)?;
        let settings = settings(folder.path())?;
        if let Some((user, group)) = owner()? {
            chown(folder.path(), Some(user), Some(group))?;
            for file in fs::read_dir(folder.path())? {
                chown(file?.path(), Some(user), Some(group))?;
            }
        }
        create_data_directory(folder.path())?;

        let port = free_port();
        let process = launch(folder.path(), port, &settings)?;
        let mut server = Postgres { process, port, settings, folder };
        server.await_ready()?;
        Ok(server)
    }

    /// Ends the server without a checkpoint, calls `while_down` with the data directory, and starts it on the same
    /// port.
    ///
    /// # Errors
    /// When PostgreSQL does not start.
    pub fn crash_and_restart(&mut self, while_down: impl FnOnce(&Path)) -> Result<()> {
        self.stop_and_restart("immediate", while_down)
    }

    /// Like [`Postgres::crash_and_restart`], with a clean shutdown.
    ///
    /// # Errors
    /// When PostgreSQL does not stop within a minute, or does not start.
    pub fn restart(&mut self, while_down: impl FnOnce(&Path)) -> Result<()> {
        self.stop_and_restart("fast", while_down)
    }

    fn stop_and_restart(&mut self, mode: &str, while_down: impl FnOnce(&Path)) -> Result<()> {
        let stopped = command("pg_ctl", self.folder.path())?.args(["stop", "-m", mode]).status()?;
        ensure!(stopped.success(), "PostgreSQL has not stopped");
        reaper::release(self.process.id());
        self.process.wait()?;
        while_down(&self.folder.path().join("data"));
        self.process = launch(self.folder.path(), self.port, &self.settings)?;
        self.await_ready()
    }

    fn await_ready(&mut self) -> Result<()> {
        let end = Instant::now() + HANG_TIMEOUT;
        while let Err(error) = self.ask("SELECT 1") {
            if let Some(status) = self.process.try_wait()? {
                let log = fs::read_to_string(self.folder.path().join("log")).unwrap_or_default();
                bail!("PostgreSQL exited unexpectedly ({status}); its log:\n{log}");
            }
            ensure!(Instant::now() < end, "PostgreSQL is not ready: {error}");
            std::thread::sleep(Duration::from_millis(20));
        }
        Ok(())
    }

    /// Returns the server's port on 127.0.0.1.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Runs SQL as `tester` in the database `postgres`. Returns the rows as `psql` prints them, with `null` for NULL.
    ///
    /// # Panics
    /// If the statement fails.
    pub fn query(&self, sql: &str) -> Vec<Vec<String>> {
        self.ask(sql).unwrap_or_else(|error| panic!("{sql}: {error}"))
    }

    /// Like [`Postgres::query`], for a statement that may fail.
    ///
    /// # Errors
    /// With the output of `psql`.
    pub fn ask(&self, sql: &str) -> Result<Vec<Vec<String>>> {
        let [column, row] = SEPARATORS.map(String::from);
        let output = Command::new(binary("psql")?)
            .args([
                "--no-psqlrc",
                "-qAt",
                "-v",
                "ON_ERROR_STOP=1",
                "-P",
                "null=null",
                "-F",
                &column,
                "-R",
                &row,
            ])
            .args(["-p", &self.port.to_string(), "-U", "tester", "-d", "postgres", "-c", sql, "-h"])
            .arg(self.folder.path())
            .env("PGPASSWORD", Postgres::PASSWORD)
            .stdin(Stdio::null())
            .output()?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let text = String::from_utf8(output.stdout)?;
        // Each result ends with a newline.
        let rows = text.strip_suffix('\n').map_or(Vec::new(), |text| text.split(SEPARATORS[1]).collect());
        Ok(rows.into_iter().map(|row| row.split(SEPARATORS[0]).map(str::to_owned).collect()).collect())
    }

    /// Returns the `hstream-destination` configuration for this server.
    pub fn config(&self) -> Value {
        json!({"host": "127.0.0.1", "port": self.port, "user": "tester", "password": Postgres::PASSWORD, "database": "postgres"})
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        let _ = self.process.kill();
        reaper::release(self.process.id());
        let _ = self.process.wait();
    }
}

/// Returns the content of the password file. The `initdb` of PostgreSQL 13 would truncate the verifier.
fn initial_password() -> Result<&'static str> {
    let version = Command::new(binary("initdb")?).arg("--version").output()?.stdout;
    Ok(if version.starts_with(b"initdb (PostgreSQL) 13.") { Postgres::PASSWORD } else { VERIFIER })
}

/// Runs `initdb`, or copies its result from an earlier test process, which is several times faster.
fn create_data_directory(folder: &Path) -> Result<()> {
    const OPTIONS: &str = "--pwfile password -U tester -A scram-sha-256 -E UTF8 --locale=C --no-sync";
    static IS_FIRST: AtomicBool = AtomicBool::new(true);
    let initdb = || {
        ensure!(command("initdb", folder)?.args(OPTIONS.split(' ')).status()?.success(), "initdb has failed");
        Ok(())
    };
    // Copies have the same system identifier, and the servers of one test must differ in it.
    if !IS_FIRST.swap(false, Ordering::Relaxed) {
        return initdb();
    }
    let (program, mut inputs) = (binary("initdb")?, DefaultHasher::new());
    let password = fs::read(folder.join("password"))?;
    (&program, program.metadata()?.modified()?, owner()?, OPTIONS, password).hash(&mut inputs);
    let template = env::current_exe()?.with_file_name(format!("postgres-{:x}", inputs.finish()));
    if template.exists() {
        return copy_data_directory(&template, folder);
    }
    initdb()?;
    let draft = tempfile::tempdir_in(template.with_file_name(""))?;
    copy_data_directory(folder, draft.path())?;
    // This fails if another process was faster.
    let _ = fs::rename(&draft, template);
    Ok(())
}

fn copy_data_directory(from: &Path, to: &Path) -> Result<()> {
    ensure!(Command::new("cp").arg("-a").arg(from.join("data")).arg(to).status()?.success(), "cp has failed");
    Ok(())
}

/// Prepares one of the server's programs for the data directory in `folder`.
fn command(program: &str, folder: &Path) -> Result<Command> {
    let mut command = Command::new(binary(program)?);
    command.stdin(Stdio::null()).stdout(Stdio::null()).current_dir(folder).arg("-D").arg(folder.join("data"));
    if let Some((user, group)) = owner()? {
        command.uid(user).gid(group);
    }
    Ok(command)
}

fn launch(folder: &Path, port: u16, settings: &[String]) -> Result<Child> {
    let mut server = command("postgres", folder)?;
    server.args(["-h", "127.0.0.1", "-p", &port.to_string(), "-c", "fsync=off"]).arg("-k").arg(folder);
    // A killed server would leave its segments in /dev/shm.
    server.args(["-c", "dynamic_shared_memory_type=mmap"]);
    for setting in settings {
        server.args(["-c", setting]);
    }
    let process = server.stderr(fs::File::create(folder.join("log"))?).spawn()?;
    reaper::hold(process.id());
    Ok(process)
}

/// PostgreSQL refuses to run as root. Under root, use the user that Debian's package creates, or `nobody`.
fn owner() -> Result<Option<(u32, u32)>> {
    let id = |arguments: &[&str]| -> Result<u32> {
        let output = Command::new("id").args(arguments).output()?;
        Ok(String::from_utf8(output.stdout)?.trim().parse()?)
    };
    if id(&["-u"])? != 0 {
        return Ok(None);
    }
    let found = ["postgres", "nobody"]
        .iter()
        .find_map(|user| Some((id(&["-u", user]).ok()?, id(&["-g", user]).ok()?)));
    found
        .map(Some)
        .context("PostgreSQL refuses to run as root, and there is neither a user postgres nor nobody")
}

fn binary(name: &str) -> Result<PathBuf> {
    let named = env::var_os(VARIABLE).map(PathBuf::from);
    let path = env::var_os("PATH").unwrap_or_default();
    let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let mut debian: Vec<PathBuf> = versions.map(|version| version.path().join("bin")).collect();
    debian.sort();
    let folders = match named {
        Some(folder) => vec![folder],
        None => env::split_paths(&path).chain(debian.into_iter().rev()).collect(),
    };
    // Debian's `psql` on the PATH is a slow wrapper script.
    let installations = folders.iter().filter(|folder| folder.join("initdb").is_file());
    let found = installations.map(|folder| folder.join(name)).find(|path| path.is_file());
    found.with_context(|| {
        format!(
            "there is no {name}: `make setup` installs PostgreSQL, or {VARIABLE}=FOLDER names where it is"
        )
    })
}

#[cfg(test)]
mod system {
    use super::*;

    #[test]
    fn query_returns_cells_unchanged() {
        let postgres = Postgres::start().unwrap();
        assert_eq!(
            postgres.query(r"SELECT E'a\tb\n', NULL UNION ALL SELECT '', 'x'"),
            [["a\tb\n", "null"], ["", "x"]]
        );
        assert!(postgres.query("CREATE TABLE empty (a int); SELECT * FROM empty").is_empty());
        assert!(
            postgres.ask("SELECT nothing").unwrap_err().to_string().contains("\"nothing\" does not exist")
        );
    }
}
