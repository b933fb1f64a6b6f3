//! Tests behind PgBouncer in transaction mode.

use super::{Database, Run, keyed};
use hstream_testkit::{HANG_TIMEOUT, Postgres, end_with_this_process, eventually_blocking, free_port};
use serde_json::{Value, json};
use std::{
    fs,
    net::TcpStream,
    os::unix::fs::{MetadataExt as _, PermissionsExt as _},
    path::Path,
    process::{Child, Command, Stdio},
};
use tempfile::TempDir;

/// A PgBouncer with one connection to the server, so that every client sees what another has left in the session.
struct Pooler {
    process: Child,
    port: u16,
    _folder: TempDir,
}

impl Pooler {
    fn start(postgres: &Postgres) -> Pooler {
        let (folder, port) = (tempfile::tempdir().unwrap(), free_port());
        fs::set_permissions(folder.path(), fs::Permissions::from_mode(0o755)).unwrap();
        let (users, settings) = (folder.path().join("users"), folder.path().join("pgbouncer.ini"));
        fs::write(&users, format!("\"tester\" \"{}\"\n", Postgres::PASSWORD)).unwrap();
        let text = format!(
            "[databases]\npostgres = host=127.0.0.1 port={}\n[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {port}\n\
             unix_socket_dir =\nauth_type = scram-sha-256\nauth_file = {}\npool_mode = transaction\ndefault_pool_size = 1\n",
            postgres.port(),
            users.display()
        );
        fs::write(&settings, text).unwrap();
        let installed = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../.setup/bin/pgbouncer");
        let mut command = Command::new(if installed.exists() { &installed } else { Path::new("pgbouncer") });
        // PgBouncer refuses to run as root.
        if fs::metadata(&settings).unwrap().uid() == 0 {
            command.args(["-u", "nobody"]);
        }
        let process =
            command.arg(&settings).stderr(Stdio::null()).spawn().expect("`make setup` installs PgBouncer");
        end_with_this_process(process.id());
        let pooler = Pooler { process, port, _folder: folder };
        eventually_blocking("PgBouncer listens", HANG_TIMEOUT, || {
            TcpStream::connect(("127.0.0.1", port)).is_ok()
        });
        pooler
    }
}

impl Drop for Pooler {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[test]
fn sinks_share_one_pooled_connection_and_leave_nothing_in_it() {
    let database = Database::postgres();
    let Database::Postgres(postgres) = &database else { unreachable!() };
    let pooler = Pooler::start(postgres);
    let catalog = keyed("id:integer n:integer _hstream_change", "id");
    let mut setups = [database.sink("a"), database.sink("b"), database.standalone("c")];
    for setup in &mut setups {
        setup.config["port"] = json!(pooler.port);
        assert_eq!(setup.check_with(Some(&catalog)), None);
    }
    let mut runs: Vec<Run> = setups.iter().map(|setup| Run::start(setup, &catalog)).collect();
    // The first round is loaded with COPY.
    for n in 0..3 {
        let rows: Vec<Value> = (0..600).map(|id| json!({"id": id, "n": n})).collect();
        runs.iter_mut().for_each(|run| run.confirm(&rows));
        runs.iter_mut().for_each(|run| run.confirm(&[json!({"id": 0, "_hstream_change": "delete"})]));
    }
    for table in ["a", "b", "c"] {
        assert_eq!(database.rows(&format!("SELECT count(*), min(n) FROM {table}")), ["599 2"]);
    }
    let mut config = postgres::Config::new();
    config.host("127.0.0.1").port(pooler.port).user("tester").password(Postgres::PASSWORD).dbname("postgres");
    let left = "SELECT name FROM pg_prepared_statements UNION ALL SELECT relname::text FROM pg_class WHERE relpersistence = 't'
        UNION ALL SELECT name FROM pg_settings WHERE source = 'session' AND name <> 'application_name'";
    let left = config.connect(postgres::NoTls).unwrap().query_typed(left, &[]).unwrap();
    assert_eq!(left.iter().map(|row| row.get(0)).collect::<Vec<String>>(), [""; 0]);
    runs.into_iter().for_each(Run::end);
}
