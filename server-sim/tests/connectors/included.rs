//! Tests of the included connectors: how the server finds them, and the limits within which they run.

use super::io_node::{IoNode, TIMEOUT, allowed, append_items, counted, fixture, python};
use crate::support::{create, poll, shards};
use hstream_testkit::{ServerOptions, ServerProcess, Store, eventually};
use hstreamdb::{
    Client, ErrorKind,
    admin::{ConnectorKind, ConnectorState},
};
use serde_json::{Value, json};
use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

/// Returns the flags that register the test destination under a name.
pub fn registered_sink(name: &str) -> [String; 2] {
    let command = format!("sink {name} {} -S -E {}", python().display(), fixture("destination.py").display());
    ["--io-connector".to_owned(), command]
}

async fn start(flags: &[&str]) -> IoNode {
    let flags: Vec<String> = flags.iter().map(|flag| (*flag).to_owned()).collect();
    IoNode::start_with(Store::Embedded, &flags).await
}

/// Returns the visible files below a folder.
fn files_below(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let visible = entries.filter(|entry| !entry.file_name().to_string_lossy().starts_with(['.', '_']));
    visible
        .map(|entry| entry.path())
        .flat_map(|path| if path.is_dir() { files_below(&path) } else { vec![path] })
        .collect()
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().permissions().mode() & 0o777
}

#[tokio::test]
async fn a_server_without_its_programs_names_the_missing_file() {
    // A hard link, which needs the same file system, gives the server a folder of its own.
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let mut options = ServerOptions::new(folder.path().join("data"));
    options.binary = folder.path().join("hstream-server");
    fs::hard_link(env!("CARGO_BIN_EXE_hstream-server"), &options.binary).unwrap();
    let server = ServerProcess::start(&options).unwrap();
    let client = Client::connect(&server.url()).await.unwrap();
    let missing = client.connector_spec(ConnectorKind::Source, "generator").await.unwrap_err();
    let path = folder.path().canonicalize().unwrap().join("hstream-source");
    assert_eq!(missing.code(), Some(605));
    assert!(missing.to_string().contains(&format!("\"generator\" needs {}", path.display())), "{missing}");
    let unknown = client.connector_spec(ConnectorKind::Sink, "lake").await.unwrap_err();
    assert!(
        unknown.to_string().contains("it has blackhole, files, http, postgresql, s3, sqlite"),
        "{unknown}"
    );
}

#[tokio::test]
async fn the_manual_names_each_setting() {
    let sources = ["postgresql", "mysql", "generator", "webhook"].map(|name| (ConnectorKind::Source, name));
    let sinks = ["postgresql", "sqlite", "files", "s3", "http"].map(|name| (ConnectorKind::Sink, name));
    let pages = files_below(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference/connectors"));
    let manual: String = pages.iter().map(|page| fs::read_to_string(page).unwrap()).collect();
    let node = start(&[]).await;
    let client = node.library().await;
    let mut missing = Vec::new();
    for (kind, target) in sources.into_iter().chain(sinks) {
        let spec: Value = serde_json::from_str(&client.connector_spec(kind, target).await.unwrap()).unwrap();
        for setting in spec["properties"].as_object().unwrap().keys() {
            if !manual.contains(&format!("`{setting}`")) {
                missing.push(format!("{setting} of {target}"));
            }
        }
    }
    assert_eq!(missing, Vec::<String>::new());
}

#[tokio::test]
async fn a_registered_program_wins_and_its_connectors_never_become_included() {
    let flags = registered_sink("blackhole");
    let mut node = IoNode::start_with(Store::Embedded, &flags).await;
    create(&mut node.client(), "items", 1).await;
    append_items(&node, "items", 1..=3).await;
    let file = node.folder().join("lake.jsonl");
    let config = json!({"stream": "items", "file": file, "task.reader.fromOffset": "LATEST"});
    let created = node.create("lake", "SINK", "blackhole", &config).await.unwrap();
    assert!(created.docker_status.contains("does not apply task.reader.fromOffset"), "{created:?}");
    node.until_delivered("lake", 3).await;
    let bypass =
        node.create("other", "SINK", "included:blackhole", &json!({"stream": "items"})).await.unwrap_err();
    assert!(bypass.message().contains("this server has no sink"), "{bypass}");

    node.kill();
    // `remove_flag` removes every occurrence, so the other registrations go, too.
    flags.iter().chain(&allowed(&node.folder().join("tasks"))[..4]).for_each(|flag| node.remove_flag(flag));
    node.start_again().await;
    let stranded = node.reaches("lake", "FAILED").await;
    assert!(stranded.docker_status.contains("created for a registered program"), "{stranded:?}");
    assert_eq!(node.processes(), [0; 0]);
}

#[tokio::test]
async fn upstream_statements_generate_and_discard_records() {
    let mut node = start(&[]).await;
    node.sql(r#"CREATE SOURCE CONNECTOR a FROM generator WITH ("stream" = "demo", "batchSize" = 5, "period" = 0.05, "shards" = '2');"#)
        .await;
    node.sql(
        r#"CREATE SINK CONNECTOR b TO blackhole WITH ("stream" = "demo", "buffer.batch.maxAge" = 100);"#,
    )
    .await;
    let sink = node.until("b", "busy", |now| counted(now) > 0).await;
    assert_eq!((sink.target.as_str(), sink.image.as_str()), ("blackhole", "hstream-destination"));
    assert_eq!(shards(&mut node.client(), "demo").await.len(), 2);
    let shown: Value = serde_json::from_str(&node.get("a").await.config).unwrap();
    assert_eq!((&shown["stream"], &shown["shards"]), (&json!("demo"), &json!(2)));

    node.kill_and_start().await;
    let before = node.stored("demo").await.len();
    poll("further records", async || node.stored("demo").await.len() > before).await;
    let config = json!({"stream": "demo", "task.error.skipStrategy": "SkipSome"});
    let refused = node
        .library()
        .await
        .create_connector("c", ConnectorKind::Sink, "blackhole", &config.to_string())
        .await;
    let refused = refused.unwrap_err().to_string();
    assert!(refused.contains("(SkipSome and") && !refused.contains('{'), "{refused}");
}

#[tokio::test]
async fn files_stay_below_the_export_directory_and_have_the_usual_modes() {
    let node = start(&[]).await;
    create(&mut node.client(), "items", 1).await;
    append_items(&node, "items", 1..=3).await;
    let (data, exports) = (node.folder().join("data"), node.folder().join("data/exports"));
    assert!(!exports.exists(), "nothing has been exported");
    let config = json!({
        "stream": "items", "path": "out", "format": "jsonl", "rotate_after": "1s", "task.reader.fromOffset": "LATEST",
    });
    node.create("lake", "SINK", "files", &config).await.unwrap();
    append_items(&node, "items", 4..=4).await;
    let file = eventually("a file", TIMEOUT, async || files_below(&exports).pop()).await;
    let text = fs::read_to_string(&file).unwrap();
    assert!(text.lines().count() == 1 && text.contains("item 4"), "{text}");
    // The server has the umask of this process.
    let (own_file, own_folder) = (node.folder().join("file"), node.folder().join("folder"));
    fs::write(&own_file, "").unwrap();
    fs::create_dir(&own_folder).unwrap();
    assert_eq!((mode(&file), mode(&exports.join("out"))), (mode(&own_file), mode(&own_folder)));

    std::os::unix::fs::symlink(&data, exports.join("link")).unwrap();
    for target in ["files", "sqlite"] {
        for path in ["../stray", "link/stray", data.join("stray").to_str().unwrap()] {
            let refused = node
                .create("stray", "SINK", target, &json!({"stream": "items", "path": path}))
                .await
                .unwrap_err();
            assert!(refused.message().contains("--io-export-path"), "{target} {path}: {refused}");
        }
    }
    assert!(!data.join("stray").exists());
}

#[tokio::test]
async fn only_allowed_hosts_are_reached() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let address = listener.local_addr().unwrap();
    let database = json!({
        "stream": "items", "host": "127.0.0.1", "port": address.port(), "user": "u", "database": "d", "table": "t",
    });
    let url = format!("http://{address}");
    let bucket = json!({"stream": "items", "endpoint": url, "bucket": "lake", "access_key_id": "k", "secret_access_key": "hunter2"});
    let post = json!({"stream": "items", "url": url});
    let connectors = [
        ("SOURCE", "postgresql", &database),
        ("SOURCE", "mysql", &database),
        ("SINK", "postgresql", &database),
        ("SINK", "s3", &bucket),
        ("SINK", "http", &post),
    ];
    let other_port = format!("127.0.0.1:{}", hstream_testkit::free_port());
    // A host name for the console makes the server count as reachable, although the test binds only loopback.
    for (flags, logged) in [
        (["--http-host", "console.test"], "no host without --io-allowed-hosts"),
        (["--io-allowed-hosts", &other_port], &other_port),
    ] {
        let node = start(&flags).await;
        let line = format!("included connectors may connect to {logged}");
        poll(&line, async || node.log().contains(&line)).await;
        create(&mut node.client(), "items", 1).await;
        for (kind, target, config) in connectors {
            let refused = node.create("c", kind, target, config).await.unwrap_err();
            assert!(refused.message().contains("--io-allowed-hosts"), "{kind} {target}: {refused}");
        }
        assert!(listener.accept().is_err(), "a connector has connected");
    }
    for flags in [&[][..], &["--http-host", "console.test", "--io-allowed-hosts", &address.to_string()]] {
        let node = start(flags).await;
        create(&mut node.client(), "items", 1).await;
        let connected = eventually("a connection", TIMEOUT, async || listener.accept().map(drop).ok());
        let (created, ()) = tokio::join!(node.create("c", "SINK", "postgresql", &database), connected);
        assert!(!created.unwrap_err().message().contains("--io-allowed-hosts"));
    }
}

#[tokio::test]
async fn an_included_connector_needs_its_right_in_every_call_and_while_it_runs() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("tokens");
    let grant = |more: &str| {
        let streams = "write:demo manage:demo";
        fs::write(
            folder.path().join("new"),
            format!("one name=app {streams} {more}\ntwo name=plain {streams}\n"),
        )
        .unwrap();
        fs::rename(folder.path().join("new"), &path).unwrap();
    };
    grant("connectors");
    let node = start(&["--token-path", path.to_str().unwrap()]).await;
    let connect =
        async |token| Client::builder().url(node.url()).auth_token(token).unwrap().connect().await.unwrap();
    let (app, plain) = (connect("one").await, connect("two").await);
    let config = r#"{"stream": "demo", "period": 0.1}"#;
    app.test_connector_config(ConnectorKind::Source, "generator", config).await.unwrap();
    app.create_connector("a", ConnectorKind::Source, "generator", config).await.unwrap();
    let elsewhere = app.alter_connector_config("a", r#"{"stream": "other"}"#).await.unwrap_err();
    assert_eq!(elsewhere.kind(), ErrorKind::PermissionDenied, "{elsewhere}");
    for refused in [
        plain.create_connector("b", ConnectorKind::Source, "generator", config).await.unwrap_err(),
        plain.test_connector_config(ConnectorKind::Source, "generator", config).await.unwrap_err(),
        plain.discover_source_streams("generator", config).await.unwrap_err(),
        plain.test_connector("a").await.unwrap_err(),
        plain.list_connector_streams("a").await.unwrap_err(),
        plain.alter_connector_config("a", r#"{"period": 1}"#).await.unwrap_err(),
    ] {
        assert_eq!(refused.kind(), ErrorKind::PermissionDenied, "{refused}");
        assert!(refused.to_string().contains("needs the right \"connectors\""), "{refused}");
    }
    plain
        .create_connector("f", ConnectorKind::Source, "fixture", r#"{"stream": "demo", "config": {}}"#)
        .await
        .unwrap();

    let reaches = async |state: ConnectorState| {
        eventually("the state", TIMEOUT, async || {
            Some(app.get_connector("a").await.unwrap()).filter(|now| now.state == state)
        })
        .await
    };
    grant("");
    assert!(reaches(ConnectorState::Failed).await.docker_status.contains("needs the right"));
    grant("connectors");
    reaches(ConnectorState::Running).await;
    plain.alter_connector_config("a", r#"{"cleanup": "false"}"#).await.unwrap();
    plain.delete_connector("a").await.unwrap();
}
