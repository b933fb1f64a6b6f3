//! Tests of the real binary: start-up, error messages, signals, and durability after SIGKILL.
#![cfg(unix)]

pub mod configurations;
#[cfg(target_os = "linux")]
mod hangup;
mod http_manual;
mod machine;
mod test_folders;
mod webhook_tls;

use crate::support::*;
use hstream_testkit::{ServerOptions, ServerProcess, Store};
use hstreamdb_proto::api::*;
use std::io::{BufRead as _, BufReader};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

const BINARY: &str = env!("CARGO_BIN_EXE_hstream-server");

/// Returns options for the configured test store.
fn options(data_dir: &Path) -> ServerOptions {
    ServerOptions { binary: BINARY.into(), ..ServerOptions::new(data_dir) }
}

/// Returns options for the embedded store in the data directory.
fn embedded_options(data_dir: &Path) -> ServerOptions {
    ServerOptions { store: Store::Embedded, ..options(data_dir) }
}

/// Runs the binary, which is expected to end by itself.
fn run(flags: &[&str], directory: &Path) -> Output {
    let mut child = Command::new(BINARY)
        .args(flags)
        .current_dir(directory)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let end = Instant::now() + DEADLINE;
    while child.try_wait().unwrap().is_none() {
        if Instant::now() > end {
            child.kill().unwrap();
            panic!("{flags:?} did not end");
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    child.wait_with_output().unwrap()
}

/// Waits until a running process has logged all of `words` and returns its output.
async fn logged(log: &Path, words: &[&str]) -> String {
    hstream_testkit::eventually("the log says it", DEADLINE, || {
        let text = std::fs::read_to_string(log).unwrap_or_default();
        async move { words.iter().all(|word| text.contains(word)).then_some(text) }
    })
    .await
}

/// A child process that is killed on drop.
struct Killed(std::process::Child);

impl Drop for Killed {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sigterm_ends_the_server_in_time_although_calls_are_open() {
    let dir = tempfile::tempdir().unwrap();
    let server = ServerProcess::start(&options(dir.path())).unwrap();
    let mut client = connect(server.port()).await;
    let shard = create(&mut client, "s", 1).await[0];
    let follow = ReadShardStreamRequest { shard_id: shard, ..Default::default() };
    let mut answer = client.read_shard_stream(follow).await.unwrap().into_inner();
    assert!(Command::new("kill").arg(server.id().to_string()).status().unwrap().success());
    let outcome = tokio::time::timeout(DEADLINE, answer.message()).await.expect("the call ends");
    assert!(outcome.is_err());
    let port = server.port();
    hstream_testkit::eventually("the port is closed", DEADLINE, || async move {
        tokio::net::TcpStream::connect(("127.0.0.1", port)).await.err()
    })
    .await;
    drop(server);
    // The data directory can be reused immediately.
    let server = ServerProcess::start(&options(dir.path())).unwrap();
    assert_eq!(shards(&mut connect(server.port()).await, "s").await, [shard]);
}

#[test]
fn a_signal_ends_a_server_that_is_still_starting() {
    let dir = tempfile::tempdir().unwrap();
    // This listener accepts connections and never responds.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let store = format!("nats://{}/x", silent.local_addr().unwrap());
    let mut command = Command::new(BINARY);
    command.args(["--port", "0", "--store", &store]).current_dir(dir.path());
    let mut server = Killed(command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap());
    // The server installs its signal handlers before it connects to the store.
    let (_connection, _) = silent.accept().unwrap();
    assert!(Command::new("kill").arg(server.0.id().to_string()).status().unwrap().success());
    let end = Instant::now() + DEADLINE;
    let ended = loop {
        match server.0.try_wait().unwrap() {
            Some(status) => break status,
            None if Instant::now() > end => panic!("it goes on"),
            None => std::thread::sleep(Duration::from_millis(10)),
        }
    };
    assert!(ended.success(), "{ended}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn everything_acknowledged_survives_sigkill() {
    let dir = tempfile::tempdir().unwrap();
    let mut acknowledged: Vec<(RecordId, String)> = Vec::new();
    let mut shard_ids = Vec::new();
    for round in 0..3 {
        let server = ServerProcess::start(&options(dir.path())).unwrap();
        let mut client = connect(server.port()).await;
        if round == 0 {
            shard_ids = create(&mut client, "s", 2).await;
        }
        let before = read_ids(&mut client, &shard_ids).await;
        for (id, payload) in &acknowledged {
            assert!(before.contains(&(*id, payload.clone())), "{id} is lost after round {round}");
        }
        // The writers run until the server exits.
        let gone = Arc::new(AtomicBool::new(false));
        let noted = Arc::new(Mutex::new(Vec::new()));
        let writers: Vec<_> = (0..4)
            .map(|writer| {
                let (mut client, gone, noted) = (client.clone(), gone.clone(), noted.clone());
                let shard = shard_ids[writer % 2];
                tokio::spawn(async move {
                    for number in 0.. {
                        let payload = format!("{round}-{writer}-{number}");
                        let request = append_request(shard, batch(vec![record("", &payload)]));
                        match client.append(request).await {
                            Ok(answer) => {
                                noted.lock().unwrap().push((answer.into_inner().record_ids[0], payload));
                            }
                            Err(_) if gone.load(Ordering::SeqCst) => return,
                            Err(status) => panic!("{status}"),
                        }
                    }
                })
            })
            .collect();
        hstream_testkit::eventually("some appends are acknowledged", DEADLINE, || {
            let enough = noted.lock().unwrap().len() >= 200;
            async move { enough.then_some(()) }
        })
        .await;
        gone.store(true, Ordering::SeqCst);
        server.kill().unwrap();
        for writer in writers {
            tokio::time::timeout(DEADLINE, writer).await.expect("every call ends").unwrap();
        }
        acknowledged.append(&mut noted.lock().unwrap());
    }
    let server = ServerProcess::start(&options(dir.path())).unwrap();
    let mut client = connect(server.port()).await;
    let found = read_ids(&mut client, &shard_ids).await;
    for entry in &acknowledged {
        assert!(found.contains(entry), "{} is lost", entry.0);
    }
    let mut unique: Vec<_> = found.iter().map(|(id, _)| *id).collect();
    unique.sort();
    unique.dedup();
    assert_eq!(unique.len(), found.len(), "an id was handed out twice");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stamped_producer_that_sends_again_after_sigkill_is_stored_exactly_once() {
    let dir = tempfile::tempdir().unwrap();
    let mut shard = 0;
    let mut sequence = 0;
    for round in 1..=4 {
        let server = ServerProcess::start(&options(dir.path())).unwrap();
        let mut client = connect(server.port()).await;
        if round == 1 {
            shard = create(&mut client, "s", 1).await[0];
        }
        let mut server = Some(server);
        let mut killing = None;
        // The first call retries the append whose response was lost in the kill.
        while client.append(stamped(shard, 0, sequence, &sequence.to_string())).await.is_ok() {
            sequence += 1;
            if sequence >= round * 50 && killing.is_none() {
                let server = server.take();
                killing = Some(tokio::task::spawn_blocking(move || server.map(ServerProcess::kill)));
            }
        }
        let killed = killing.expect("no call fails before the kill").await.unwrap();
        killed.expect("a server was there").unwrap();
    }
    let server = ServerProcess::start(&options(dir.path())).unwrap();
    let mut client = connect(server.port()).await;
    client.append(stamped(shard, 0, sequence, &sequence.to_string())).await.unwrap();
    let expected: Vec<_> = (0..=sequence).map(|number| number.to_string()).collect();
    assert_eq!(payloads(&read_all(&mut client, shard).await), expected);
}

async fn read_ids(client: &mut Client, shards: &[u64]) -> std::collections::HashSet<(RecordId, String)> {
    let mut found = std::collections::HashSet::new();
    for shard in shards {
        for received in read_all(client, *shard).await {
            let ids = received.record_ids.clone();
            let fresh = ids.into_iter().zip(payloads(&[received]));
            for entry in fresh {
                assert!(found.insert(entry.clone()), "{} is read twice", entry.0);
            }
        }
    }
    found
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn surprise_23_server_logs_upstream_ready_markers_and_answers_lookups() {
    let dir = tempfile::tempdir().unwrap();
    // The server counts as ready once both markers appear in its log output.
    let server = ServerProcess::start(&options(dir.path())).unwrap();
    let mut client = connect(server.port()).await;
    let found = client.lookup_shard(LookupShardRequest { shard_id: 5 }).await.unwrap().into_inner();
    assert_eq!(found.server_node.unwrap().port, u32::from(server.port()));
    // `hstream init` sends this command.
    let command = AdminCommandRequest { command: "server init".into() };
    let answer = client.send_admin_command(command).await.unwrap().into_inner().result;
    assert!(answer.contains("Server successfully received init signal"), "{answer}");
}

/// Command-line output and errors that do not depend on the store.
mod command_line {
    use super::*;

    #[test]
    fn invalid_startup_options_are_refused_with_the_reason() {
        let dir = tempfile::tempdir().unwrap();
        let taken = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = taken.local_addr().unwrap().port().to_string();
        std::fs::write(dir.path().join("file"), "x").unwrap();
        std::fs::write(dir.path().join("wrong.yaml"), "hserver:\n  prot: 1\n").unwrap();
        for (flags, word) in [
            (vec!["--port", &port], "cannot listen on"),
            (vec!["--port", "0", "--data-dir", "file"], "cannot use the data directory file"),
            (vec!["--prot", "1"], "--prot"),
            (vec!["--port", "0", "--enable-tls"], "--tls-key-path"),
            (
                vec!["--port", "0", "--enable-tls", "--tls-key-path", "file", "--tls-cert-path", "file"],
                "cannot use",
            ),
            (vec!["--advertised-listeners", "k:hstream://a.test"], "\"k:hstream://a.test\" has no port"),
            (vec!["--config-path", "missing.yaml"], "cannot read the configuration file missing.yaml"),
            (vec!["--config-path", "wrong.yaml"], "at line 2"),
            (vec!["--sql-dialect", "3"], "--sql-dialect: 3 is not a dialect"),
            (vec!["--log-format", "xml"], "--log-format: \"xml\" is not a log format"),
            (vec!["--file-log-path", "file/log"], "--file-log-path file/log"),
        ] {
            let output = run(&flags, dir.path());
            let text = String::from_utf8(output.stderr).unwrap();
            assert!(!output.status.success(), "{flags:?}");
            assert!(text.contains(word), "{flags:?}: {text}");
            assert!(!text.contains("panicked"), "{flags:?}: {text}");
        }
    }

    #[test]
    fn log_file_records_the_fatal_error() {
        let dir = tempfile::tempdir().unwrap();
        let taken = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = taken.local_addr().unwrap().port().to_string();
        let output = run(&["--port", &port, "--file-log-path", "log"], dir.path());
        assert!(!output.status.success());
        let text = std::fs::read_to_string(dir.path().join("log")).unwrap();
        let last = text.lines().last().unwrap();
        assert!(last.contains("cannot listen on") && last.contains(&port), "{text}");
        assert!(String::from_utf8_lossy(&output.stderr).contains("cannot listen on"));
    }

    /// An unread pipe simulates an unresponsive disk.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn blocked_log_file_delays_neither_clients_nor_shutdown() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        assert!(Command::new("mkfifo").arg(&path).status().unwrap().success());
        let pipe = std::fs::OpenOptions::new().read(true).write(true).open(&path).unwrap();
        let mut command = Command::new(BINARY);
        command.args(["--port", "0", "--internal-port", "0", "--log-level", "debug", "--file-log-path"]);
        let command = command.arg(&path).current_dir(dir.path()).stdin(Stdio::null()).stdout(Stdio::null());
        let mut server = Killed(command.spawn().unwrap());
        let mut lines = BufReader::new(pipe).lines().map(Result::unwrap);
        let port = lines.find_map(|line| {
            let (_, rest) = line.split_once("Server is started on port ")?;
            rest.split(',').next()?.parse().ok()
        });
        lines.find(|line| line.contains("Cluster is ready!")).unwrap();

        let mut client = connect(port.unwrap()).await;
        let shard = create(&mut client, "s", 1).await[0];
        // Each call logs a few lines, and a pipe holds 64 KiB.
        for number in 0..300 {
            append(&mut client, shard, &number.to_string()).await;
        }
        assert!(Command::new("kill").arg(server.0.id().to_string()).status().unwrap().success());
        drop(client);
        let ended = hstream_testkit::eventually("the server has ended", DEADLINE, || {
            let ended = server.0.try_wait().unwrap();
            async move { ended }
        });
        assert!(ended.await.success());
    }

    #[test]
    fn the_version_is_printed_with_either_flag() {
        let dir = tempfile::tempdir().unwrap();
        for flag in ["--version", "-v", "-V"] {
            let output = run(&[flag], dir.path());
            assert!(output.status.success(), "{flag}");
            let text = String::from_utf8(output.stdout).unwrap();
            let expected = format!(
                "hstream-server {}\nSQL: hstream-sql {}\nTime zones: {}\n",
                hstream_server::RELEASE,
                env!("CARGO_PKG_VERSION"),
                hstream_query::engine::Zone::rules_version()
            );
            assert_eq!(text, expected, "{flag}");
        }
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_configuration_file_sets_up_listeners_tokens_and_the_log() {
        let dir = tempfile::tempdir().unwrap();
        let data_dir = dir.path().join("data");
        let log = dir.path().join("logs/server.log");
        let yaml = format!(
            "hserver:\n  id: 9\n  port: 1\n  metastore-uri: zk://h:1\n  tokens: [c2VjcmV0]\n  \
             advertised-listeners:\n    public:\n      - address: a.test\n        port: 0\n  \
             file-log-path: {}\nhstore:\n  data-dir: {}\n",
            log.display(),
            data_dir.display()
        );
        let path = dir.path().join("config.yaml");
        std::fs::write(&path, yaml).unwrap();
        // The port in the file may be unavailable. The flag overrides it.
        let child = Command::new(BINARY)
            .args(["--port", "0", "--config-path", path.to_str().unwrap()])
            .env("HSTREAM_INTERNAL_STARTUP_EXTRA_DELAY_MS", "50")
            .stdin(Stdio::null())
            .spawn();
        let _child = Killed(child.unwrap());
        let text = hstream_testkit::eventually("the server is ready", DEADLINE, || {
            let text = std::fs::read_to_string(&log).unwrap_or_default();
            async move { text.contains("recovered tasks").then_some(text) }
        })
        .await;
        // Test harnesses for upstream servers wait for these exact lines, in this order.
        let mut rest = text.as_str();
        for marker in [
            "Server is started on port ",
            "Extra listener is started on port ",
            "Only one node in the cluster, no bootstrapping needed",
            "Delaying for 50ms before I can make resource allocation decisions...",
            "Cluster is ready!",
            "recovered tasks",
        ] {
            rest = rest.split_once(marker).unwrap_or_else(|| panic!("no {marker:?} in its place: {text}")).1;
        }
        let port = |marker: &str| -> u16 {
            let rest = text.split(marker).nth(1).unwrap_or_else(|| panic!("no {marker:?} in {text}"));
            rest.chars().take_while(char::is_ascii_digit).collect::<String>().parse().unwrap()
        };
        let extra = port("Extra listener is started on port ");
        port("Server is started on port ");
        let warning = text.lines().find(|line| line.contains("hserver.metastore-uri")).unwrap();
        assert!(warning.starts_with("[WARNING][") && warning.contains("NO ZOOKEEPER"), "{warning}");
        let mut request = tonic::Request::new(());
        request.metadata_mut().insert("authorization", "Basic c2VjcmV0".parse().unwrap());
        let cluster = connect(extra).await.describe_cluster(request).await.unwrap().into_inner();
        let this = &cluster.server_nodes[0];
        assert_eq!((this.id, &*this.host, this.port), (9, "a.test", u32::from(extra)));
        assert!(data_dir.exists());
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn kubernetes_service_variables_do_not_prevent_startup() {
        let dir = tempfile::tempdir().unwrap();
        let (log, path) = (dir.path().join("log"), dir.path().join("config.yaml"));
        std::fs::write(&path, "hserver:\n  port: 0\n  internal-port: 0\n").unwrap();
        let mut command = Command::new(BINARY);
        command.arg("--config-path").arg(&path).arg("--file-log-path").arg(&log);
        // The kubelet sets these variables for the services `hstream` and `hstream-internal`.
        for (service, port) in [("HSTREAM", 6570), ("HSTREAM_INTERNAL", 6571)] {
            let address = format!("tcp://10.96.12.7:{port}");
            command
                .env(format!("{service}_SERVICE_HOST"), "10.96.12.7")
                .env(format!("{service}_SERVICE_PORT"), port.to_string())
                .env(format!("{service}_PORT"), &address)
                .env(format!("{service}_PORT_{port}_TCP"), &address)
                .env(format!("{service}_PORT_{port}_TCP_ADDR"), "10.96.12.7");
        }
        let _child = Killed(command.current_dir(dir.path()).stdin(Stdio::null()).spawn().unwrap());
        let text = logged(&log, &["Cluster is ready!"]).await;
        assert!(!text.contains("started on port 6570"), "{text}");
        for name in ["HSTREAM_PORT", "HSTREAM_INTERNAL_PORT"] {
            let warning = text.lines().find(|line| line.contains(name)).unwrap();
            assert!(warning.starts_with("[WARNING]") && warning.contains("IGNORED"), "{warning}");
        }
        // Any other invalid port is still an error.
        let output = Command::new(BINARY).env("HSTREAM_PORT", "many").output().unwrap();
        assert!(String::from_utf8_lossy(&output.stderr).contains("invalid value 'many'"));
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn node_with_an_unresolvable_name_waits_and_reports_the_name() {
        let dir = tempfile::tempdir().unwrap();
        let log = dir.path().join("log");
        // The label is too long for DNS, so resolution fails without querying a name server.
        let name = "x".repeat(64);
        let seed = format!("127.0.0.1:{}", hstream_testkit::free_port());
        let mut command = Command::new(BINARY);
        command
            .args(["--port", "0", "--internal-port", "0", "--bind-address", "0.0.0.0", "--insecure"])
            .args(["--seed-nodes", &seed, "--advertised-address", &name, "--file-log-path"])
            .arg(&log);
        let _child = Killed(command.current_dir(dir.path()).stdin(Stdio::null()).spawn().unwrap());
        let text = logged(&log, &["Server is started on port ", "publishNotReadyAddresses"]).await;
        let port = text.split("Server is started on port ").nth(1).unwrap().split(',').next().unwrap();
        let channel = tonic::transport::Channel::from_shared(format!("http://127.0.0.1:{port}")).unwrap();
        let mut probe = tonic_health::pb::health_client::HealthClient::new(channel.connect().await.unwrap());
        let answer = probe.check(tonic_health::pb::HealthCheckRequest::default()).await.unwrap().into_inner();
        assert_eq!(answer.status(), tonic_health::pb::health_check_response::ServingStatus::NotServing);
        let refused = connect(port.parse().unwrap()).await.describe_cluster(()).await.unwrap_err();
        assert_eq!(refused.code(), tonic::Code::Unavailable);
        assert!(refused.message().contains(&name), "{refused}");
    }
}

/// Tests specific to the embedded store.
mod embedded {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_second_server_on_the_same_data_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let server = ServerProcess::start(&embedded_options(dir.path())).unwrap();
        let data_dir = dir.path().to_str().unwrap();
        let output = run(&["--port", "0", "--data-dir", data_dir], dir.path());
        assert!(!output.status.success());
        let text = String::from_utf8(output.stderr).unwrap();
        assert!(text.contains("cannot use the data directory"), "{text}");
        server.kill().unwrap();
    }

    /// Simulates a volume snapshot: copies all files at one instant while the server appends and consumers acknowledge.
    #[cfg(target_os = "linux")]
    fn snapshot(server: &ServerProcess, data_dir: &Path) -> tempfile::TempDir {
        let copy = tempfile::tempdir().unwrap();
        server.pause().unwrap();
        let end = Instant::now() + DEADLINE;
        let process = procfs::process::Process::new(server.id().try_into().unwrap()).unwrap();
        while process.stat().unwrap().state != 'T' {
            assert!(Instant::now() < end, "the server does not stand still");
            std::thread::yield_now();
        }
        let copied = Command::new("cp").arg("-a").arg(data_dir.join(".")).arg(copy.path()).status().unwrap();
        server.resume().unwrap();
        assert!(copied.success());
        copy
    }

    #[cfg(target_os = "linux")]
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn snapshot_of_a_running_server_has_all_acknowledged_records() {
        let dir = tempfile::tempdir().unwrap();
        let server = ServerProcess::start(&embedded_options(dir.path())).unwrap();
        let mut client = connect(server.port()).await;
        let shard = create(&mut client, "s", 1).await[0];
        fetch::subscribe(&mut client, "sub", "s").await;
        let mut consumer = consumer::Consumer::attach(&client, "sub", "c").await.unwrap();
        let (end, noted) = (Arc::new(AtomicBool::new(false)), Arc::new(Mutex::new(Vec::new())));
        let consuming = {
            let end = end.clone();
            tokio::spawn(async move {
                while !end.load(Ordering::SeqCst) {
                    let id = consumer.next_id().await;
                    consumer.ack(vec![id]).await;
                }
            })
        };
        let writing = {
            let (mut client, end, noted) = (client.clone(), end.clone(), noted.clone());
            tokio::spawn(async move {
                while !end.load(Ordering::SeqCst) {
                    let id = append(&mut client, shard, "payload").await;
                    noted.lock().unwrap().push(id);
                }
            })
        };
        for round in 1..=3 {
            hstream_testkit::eventually("appends go on", DEADLINE, || {
                let enough = noted.lock().unwrap().len() >= round * 50;
                async move { enough.then_some(()) }
            })
            .await;
            let acknowledged = noted.lock().unwrap().clone();
            let copy = snapshot(&server, dir.path());
            let opened = ServerProcess::start(&embedded_options(copy.path())).unwrap();
            let mut client = connect(opened.port()).await;
            let found: std::collections::HashSet<_> = read_all(&mut client, shard)
                .await
                .into_iter()
                .flat_map(|received| received.record_ids)
                .collect();
            let lost: Vec<_> = acknowledged.iter().filter(|id| !found.contains(id)).collect();
            assert!(lost.is_empty(), "{lost:?} of {} are lost in round {round}", acknowledged.len());
            // The restored server resumes the subscription and accepts new appends.
            let last = append(&mut client, shard, "later").await;
            let mut consumer = consumer::Consumer::attach(&client, "sub", "c").await.unwrap();
            while consumer.next_id().await != last {}
        }
        end.store(true, Ordering::SeqCst);
        writing.await.unwrap();
        append(&mut client, shard, "the last one").await;
        consuming.await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_damaged_log_is_refused_untouched_and_served_only_when_asked() {
        let dir = tempfile::tempdir().unwrap();
        let server = ServerProcess::start(&embedded_options(dir.path())).unwrap();
        let mut client = connect(server.port()).await;
        let shard = create(&mut client, "s", 1).await[0];
        for number in 0..20 {
            append(&mut client, shard, &format!("{number:01000}")).await;
        }
        server.kill().unwrap();
        let log = std::fs::read_dir(dir.path())
            .unwrap()
            .map(|entry| entry.unwrap().path())
            .find(|path| path.extension().is_some_and(|extension| extension == "log"))
            .unwrap();
        let mut bytes = std::fs::read(&log).unwrap();
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        std::fs::write(&log, &bytes).unwrap();

        let flags = ["--port", "0", "--internal-port", "0", "--data-dir", dir.path().to_str().unwrap()];
        let output = run(&flags, dir.path());
        let text = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(1), "{text}");
        assert!(text.contains("is damaged at byte") && text.contains("--serve-damaged-log"), "{text}");
        assert_eq!(std::fs::read(&log).unwrap(), bytes, "a refused log is left as it is");

        let flags = vec!["--serve-damaged-log".to_owned()];
        let server = ServerProcess::start(&ServerOptions { flags, ..embedded_options(dir.path()) }).unwrap();
        let mut client = connect(server.port()).await;
        assert_eq!(read_all(&mut client, shard).await.len(), 19, "all but the damaged batch are served");
    }
}

mod system {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn nodes_of_one_process_share_a_store_and_stop_gracefully() {
        let dir = tempfile::tempdir().unwrap();
        let start = || ServerProcess::start(&ServerOptions { nodes: 3, ..options(dir.path()) }).unwrap();
        let server = start();
        let ports = server.ports().to_vec();
        assert_eq!(ports.len(), 3);
        let shard = create(&mut connect(ports[0]).await, "s", 1).await[0];
        let id = append(&mut connect(ports[1]).await, shard, "x").await;
        let read = read_all(&mut connect(ports[2]).await, shard).await;
        assert_eq!((payloads(&read), &read[0].record_ids), (vec!["x".to_owned()], &vec![id]));
        let mut cluster = connect(ports[2]).await;
        let mut members = async || {
            let described = cluster.describe_cluster(()).await.unwrap().into_inner();
            let mut ids: Vec<u32> = described.server_nodes.iter().map(|node| node.id).collect();
            ids.sort_unstable();
            ids
        };
        poll("they see each other", async || members().await == [1, 2, 3]).await;
        assert!(Command::new("kill").arg(server.id().to_string()).status().unwrap().success());
        hstream_testkit::eventually("all ports are closed", DEADLINE, || {
            let ports = ports.clone();
            async move {
                for port in ports {
                    tokio::net::TcpStream::connect(("127.0.0.1", port)).await.err()?;
                }
                Some(())
            }
        })
        .await;
        drop(server);
        // The data directory can be reused immediately, even by a single node.
        let server = ServerProcess::start(&options(dir.path())).unwrap();
        let read = read_all(&mut connect(server.port()).await, shard).await;
        assert_eq!(payloads(&read), ["x"]);
        server.kill().unwrap();
        // Several nodes can use it again, although no lease was released.
        let server = start();
        server.kill().unwrap();
        let server = start();
        assert_eq!(payloads(&read_all(&mut connect(server.port()).await, shard).await), ["x"]);
    }

    #[test]
    fn multi_node_process_tags_lines_by_node_and_warns_of_test_only_use() {
        let dir = tempfile::tempdir().unwrap();
        let log = dir.path().join("log");
        let mut child = Command::new(BINARY);
        child.args(["--nodes", "2", "--port", "0", "--server-id", "7", "--file-log-path"]).arg(&log);
        let _child = Killed(
            child.arg("--data-dir").arg(dir.path().join("data")).stdin(Stdio::null()).spawn().unwrap(),
        );
        let deadline = Instant::now() + DEADLINE;
        let text = loop {
            let text = std::fs::read_to_string(&log).unwrap_or_default();
            if text.contains("clients connect to") {
                break text;
            }
            assert!(Instant::now() < deadline, "{text}");
            std::thread::sleep(Duration::from_millis(10));
        };
        assert!(text.contains("[WARNING]") && text.contains("for development and tests only"), "{text}");
        for marker in ["Server is started on port", "All servers have been initialized", "Cluster is ready!"]
        {
            for node in ["[node#7]", "[node#8]"] {
                let lines = text.lines().filter(|line| line.contains(marker) && line.contains(node)).count();
                assert_eq!(lines, 1, "{marker} of {node} in {text}");
            }
        }
    }
}
