//! Tests of the server against its machine: other users, system limits and a full disk.

use super::*;
use hstream_server::store::disk::FaultDisk;
use hstream_server::store::embedded::{EmbeddedOptions, EmbeddedStore};
use hstream_server::store::{NewBatch, ShardSpec, StoreError};
use std::io::{Read as _, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

/// Builds a shell command that runs `command` and then starts the server.
fn after(command: &str, flags: &[&str], directory: &Path) -> Command {
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("{command} && exec \"$0\" \"$@\""), BINARY]).args(flags);
    shell.current_dir(directory).stdin(Stdio::null());
    shell
}

/// Waits until the log file contains `word` and returns its contents.
async fn logged(log: &Path, word: &str) -> String {
    hstream_testkit::eventually(word, DEADLINE, || {
        let text = std::fs::read_to_string(log).unwrap_or_default();
        async move { text.contains(word).then_some(text) }
    })
    .await
}

fn mode(path: &Path) -> u32 {
    std::fs::metadata(path).unwrap().permissions().mode() & 0o777
}

/// Lists a folder recursively.
fn below(folder: &Path) -> Vec<PathBuf> {
    let entries: Vec<PathBuf> =
        std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    let deeper: Vec<PathBuf> =
        entries.iter().filter(|path| path.is_dir()).flat_map(|path| below(path)).collect();
    [entries, deeper].concat()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_is_private_and_core_dumps_are_off_despite_umask_and_ulimit() {
    let dir = tempfile::tempdir().unwrap();
    let flags = ["--port", "0", "--data-dir", "data", "--file-log-path", "log"];
    let server = Killed(after("umask 000; ulimit -S -c unlimited", &flags, dir.path()).spawn().unwrap());
    logged(&dir.path().join("log"), "Cluster is ready!").await;
    let data = dir.path().join("data");
    assert_eq!(mode(&data), 0o700);
    let all = below(&data);
    assert!(all.len() > 3, "{all:?}");
    for path in all {
        assert_eq!(mode(&path) & 0o077, 0, "{}", path.display());
    }
    #[cfg(target_os = "linux")]
    {
        let process = procfs::process::Process::new(server.0.id().try_into().unwrap()).unwrap();
        let core = process.limits().unwrap().max_core_file_size.soft_limit;
        assert!(matches!(core, procfs::process::LimitValue::Value(0 | 1)), "{core:?}");
    }
}

#[test]
fn test_server_folder_is_private() {
    let dir = tempfile::tempdir().unwrap();
    let mut command = after("umask 000", &["--for-tests"], dir.path());
    let mut server = Killed(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap());
    let lines: Vec<String> = BufReader::new(server.0.stdout.take().unwrap())
        .lines()
        .map(Result::unwrap)
        .take_while(|line| line != "ok" && line != "failed")
        .collect();
    let log = lines.iter().find_map(|line| line.strip_prefix("log ")).unwrap_or_else(|| panic!("{lines:?}"));
    assert_eq!(mode(Path::new(log).parent().unwrap()), 0o700);
    // The server removes its folder when its stdin closes.
    drop(server.0.stdin.take());
    server.0.wait().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn file_descriptor_exhaustion_logs_the_limit_to_raise() {
    const LIMIT: usize = 100;
    let dir = tempfile::tempdir().unwrap();
    let log = dir.path().join("log");
    let flags = ["--port", "0", "--http-port", "none", "--file-log-path", "log"];
    let _server = Killed(after(&format!("ulimit -n {LIMIT}"), &flags, dir.path()).spawn().unwrap());
    let text = logged(&log, "Cluster is ready!").await;
    let port = text.split("Server is started on port ").nth(1).unwrap();
    let port: u16 = port.chars().take_while(char::is_ascii_digit).collect::<String>().parse().unwrap();
    let clients: Vec<_> =
        (0..LIMIT).map(|_| std::net::TcpStream::connect(("127.0.0.1", port)).unwrap()).collect();
    let text = logged(&log, "cannot accept a connection").await;
    let line = text.lines().find(|line| line.contains("cannot accept")).unwrap();
    assert!(line.contains("a limit of 100") && line.contains("LimitNOFILE"), "{line}");
    drop(clients);
    // Clients can connect again.
    create(&mut connect(port).await, "s", 1).await;
    let text = std::fs::read_to_string(&log).unwrap();
    assert!(text.matches("cannot accept").count() < 5, "{text}");
}

/// Captures this process's logging output, which no other test here uses.
#[tokio::test]
async fn full_disk_logs_once_that_appends_are_refused() {
    let mut lines = tempfile::NamedTempFile::new().unwrap();
    tracing_subscriber::fmt().with_writer(Mutex::new(lines.reopen().unwrap())).with_ansi(false).init();
    let disk = FaultDisk::new();
    let options = EmbeddedOptions { reserve_bytes: 1 << 20, ..EmbeddedOptions::default() };
    let store = EmbeddedStore::open(Arc::new(disk.clone()), options).await.unwrap();
    let log = store.log();
    log.create_shards(&[ShardSpec { shard: 1, retention_secs: 0, replicas: 1 }]).await.unwrap();
    disk.set_capacity(Some(disk.used() + 1000));
    let batch = || NewBatch { bytes: vec![7; 100].into(), records: 1, producer: None };
    for _ in 0..3 {
        assert!(matches!(log.append(1, batch()).await, Err(StoreError::DiskFull(_))));
    }
    let mut text = String::new();
    lines.read_to_string(&mut text).unwrap();
    assert_eq!(text.matches("APPENDS ARE REFUSED: the disk is full").count(), 1, "{text}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_certificate_that_expires_soon_is_in_the_json_log_the_metrics_and_the_findings() {
    assert_certificate_is_reported(3, "expires at", "WARNING", "certificate_expires").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_expired_certificate_is_in_the_json_log_the_metrics_and_the_findings() {
    assert_certificate_is_reported(-1, "expired at", "ERROR", "certificate_expired").await;
}

async fn assert_certificate_is_reported(days_left: i64, words: &str, level: &str, finding: &str) {
    let dir = tempfile::tempdir().unwrap();
    let (key, mut params) = (rcgen::KeyPair::generate().unwrap(), rcgen::CertificateParams::default());
    let now_secs = hstream_server::store::now_ms() / 1000;
    let end = Duration::from_secs(now_secs.saturating_add_signed(days_left * 86_400));
    params.not_after = rcgen::date_time_ymd(1970, 1, 1) + end;
    std::fs::write(dir.path().join("key"), key.serialize_pem()).unwrap();
    std::fs::write(dir.path().join("certificate"), params.self_signed(&key).unwrap().pem()).unwrap();
    // Only the extra listener has TLS, so the HTTP port has none.
    let flags = "--port 0 --http-port 0 --data-dir data --file-log-path log --log-format json \
                 --tls-key-path key --tls-cert-path certificate \
                 --advertised-listeners secure:hstream://localhost:0 --enable-tls false";
    let _server = Killed(after("true", &flags.split(' ').collect::<Vec<_>>(), dir.path()).spawn().unwrap());
    logged(&dir.path().join("log"), "Cluster is ready!").await;
    let log = logged(&dir.path().join("log"), &format!("--tls-cert-path {words}")).await;
    let lines = log.split_inclusive('\n').filter(|line| line.ends_with('\n'));
    let entries: Vec<serde_json::Value> = lines.map(|line| serde_json::from_str(line).expect(line)).collect();
    let warning = entries.iter().find(|entry| entry["message"].as_str().unwrap().contains(words));
    assert_eq!(warning.unwrap()["level"], level);

    let address = log.split_once("REST calls are at ").unwrap().1.split('"').next().unwrap();
    let sample =
        format!(r#"hstream_certificate_expiry_timestamp_seconds{{certificate="server"}} {}"#, end.as_secs());
    let get = |path: &str| {
        let mut socket =
            std::net::TcpStream::connect(address.trim_start_matches("http://").trim_end_matches('/'))
                .unwrap();
        write!(socket, "GET {path} HTTP/1.0\r\n\r\n").unwrap();
        std::io::read_to_string(socket).unwrap()
    };
    poll("the metric", async || get("/metrics").lines().any(|line| line == sample)).await;
    poll("the finding", async || get("/v1/findings").contains(finding)).await;
}
