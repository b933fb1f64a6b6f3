//! Tests with unmodified third-party connectors, from a source through a stream to a destination.
//! `make test-connectors` installs them and runs these tests.

use super::io_node::{Delivered, IoNode, fixture, python};
use hstream_testkit::{Store, end_with_this_process};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

fn installed(name: &str, command: &str) -> PathBuf {
    let folder = std::env::var_os("HSTREAM_TEST_CONNECTORS").expect("make test-connectors runs these tests");
    PathBuf::from(folder).join(name).join("bin").join(command)
}

/// Starts a node that allows one additional program.
async fn node(kind: &str, target: &str, command: &str) -> IoNode {
    let entry = format!("{kind} {target} {command}");
    IoNode::start_with(Store::default(), &["--io-connector".into(), entry]).await
}

/// A mock web API that serves a given number of records.
struct Api {
    process: Child,
    url: String,
}

impl Api {
    fn start(records: usize) -> Api {
        let mut command = Command::new(python());
        command.args(["-S", "-E"]).arg(fixture("api.py")).arg(records.to_string());
        let mut process = command.stdout(Stdio::piped()).spawn().expect("it starts");
        end_with_this_process(process.id());
        let mut port = String::new();
        BufReader::new(process.stdout.take().expect("a pipe")).read_line(&mut port).expect("its port");
        Api { process, url: format!("http://127.0.0.1:{}", port.trim()) }
    }
}

impl Drop for Api {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Returns the records that a source wrote to a stream, after checking that the fixture sink receives them unchanged.
async fn carried_on(node: &IoNode, stream: &str, count: usize) -> Vec<Value> {
    let stored = node.stored(stream).await;
    assert_eq!(stored.len(), count);
    node.sink("onward", stream, json!({}), json!({})).await;
    let delivered = node.until_delivered("onward", count).await;
    assert_eq!(delivered.len(), count);
    let stored: Vec<Value> =
        stored.iter().map(|record| serde_json::from_str(&record.data).expect("JSON")).collect();
    let read = |record: &Delivered| -> Value {
        let members = record.members.iter();
        members
            .map(|(name, value)| (name.clone(), serde_json::from_str::<Value>(value).expect("JSON")))
            .collect()
    };
    let delivered: Vec<Value> = delivered.iter().map(read).collect();
    assert_eq!(delivered, stored);
    assert_eq!(node.notes.text("onward", "undeclared"), "");
    stored
}

/// One source and one destination.
mod some {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "run by make test-connectors"]
    async fn faker_source_records_reach_the_ailake_destination() {
        let faker = installed("faker", "source-faker");
        let lake = installed("ailake", "airbyte-destination-ailake");
        let entries =
            [format!("source faker {}", faker.display()), format!("sink ailake {}", lake.display())];
        let flags = entries.map(|entry| ["--io-connector".to_owned(), entry]).concat();
        let node = IoNode::start_with(Store::default(), &flags).await;
        let own = json!({"count": 250, "seed": 42, "records_per_slice": 100, "parallelism": 1});
        let config = json!({"config": own, "streams": ["users"]});
        node.create("people", "SOURCE", "faker", &config).await.expect("it is created");
        node.reaches("people", "COMPLETED").await;
        let people = carried_on(&node, "people_users", 250).await;
        let ids: Vec<u64> = people.iter().map(|person| person["id"].as_u64().expect("a number")).collect();
        assert_eq!(ids, super::super::io_node::up_to(250));
        assert!(
            people.iter().all(|person| person["email"].as_str().is_some_and(|email| email.contains('@')))
        );

        // The destination replies promptly only if Python's output is unbuffered.
        let embed = node.folder().join("embed.py");
        let script = "import json, sys\nprint(json.dumps([[1.0, 2.0] for _ in json.load(sys.stdin)]))\n";
        std::fs::write(&embed, script).expect("a script");
        let own = json!({
            "table_base_path": node.folder().join("lake"), "embed_mode": "cmd", "embedding_dim": 2, "text_field": "email",
            "embed_cmd": format!("{} -S -E {}", python().display(), embed.display()), "batch_size": 1000,
        });
        let config = json!({"config": own, "stream": "people_users", "state_every": {"records": 100}});
        node.create("lake", "SINK", "ailake", &config).await.expect("it is created");
        let confirmed = |now: &hstreamdb_proto::api::Connector| super::super::io_node::counted(now) >= 250;
        node.until("lake", "confirmed", confirmed).await;
        let rows: BTreeMap<u64, String> = rows(&node.folder().join("lake")).into_iter().collect();
        let expected = people.iter().map(|person| {
            (person["id"].as_u64().expect("a number"), person["email"].as_str().expect("a text").to_owned())
        });
        assert_eq!(rows, expected.collect());
    }

    /// Reads the id and text of each row in a lake with the destination's own Parquet library.
    fn rows(lake: &std::path::Path) -> Vec<(u64, String)> {
        let script = "import json, pathlib, sys, pyarrow.parquet as parquet\n\
            for file in pathlib.Path(sys.argv[1]).rglob('*.parquet'):\n    \
            for row in parquet.read_table(file, columns=['id', 'text']).to_pylist(): print(json.dumps([row['id'], row['text']]))";
        let output = Command::new(installed("ailake", "python")).args(["-c", script]).arg(lake).output();
        let output = String::from_utf8(output.expect("Python runs").stdout).expect("text");
        output.lines().map(|line| serde_json::from_str(line).expect("a row")).collect()
    }
}

mod others {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "run by make test-connectors"]
    async fn file_source_delivers_csv_rows() {
        let node = node("source", "file", &installed("file", "source-file").display().to_string()).await;
        let path = node.folder().join("people.csv");
        let rows: String = (1..=300).map(|id| format!("{id},person {id},{}.5\n", id % 7)).collect();
        std::fs::write(&path, format!("id,name,score\n{rows}")).expect("a file");
        let own = json!({
            "dataset_name": "people", "format": "csv", "url": path, "provider": {"storage": "local"},
        });
        node.create("people", "SOURCE", "file", &json!({"config": own})).await.expect("it is created");
        node.reaches("people", "COMPLETED").await;
        let people = carried_on(&node, "people_people", 300).await;
        let expected = (1..=300)
            .map(|id| json!({"id": id, "name": format!("person {id}"), "score": f64::from(id % 7) + 0.5}));
        assert_eq!(people, expected.collect::<Vec<_>>());
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "run by make test-connectors"]
    async fn declarative_yaml_source_delivers_api_pages() {
        let api = Api::start(250);
        let program = installed("faker", "source-declarative-manifest");
        let node = node("source", "api", &program.display().to_string()).await;
        let description = std::fs::read_to_string(fixture("items.yaml")).expect("a description");
        let description: Value = serde_saphyr::from_str(&description).expect("YAML");
        let config = json!({"config": {"base_url": api.url, "__injected_declarative_manifest": description}});
        node.create("people", "SOURCE", "api", &config).await.expect("it is created");
        node.reaches("people", "COMPLETED").await;
        let items = carried_on(&node, "people_items", 250).await;
        assert_eq!(items[249], json!({"id": 250, "name": "item 250", "changed": "2026-01-01T04:10:00Z"}));
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "run by make test-connectors"]
    async fn github_source_delivers_issues() {
        let api = Api::start(250);
        let node =
            node("source", "github", &installed("github", "source-github").display().to_string()).await;
        let own = json!({
            "credentials": {"option_title": "PAT Credentials", "personal_access_token": "a-token-of-the-test"},
            "repositories": ["acme/hello"], "api_url": format!("{}/", api.url), "start_date": "2026-01-01T00:00:00Z",
        });
        let config = json!({"config": own, "streams": ["issues", "tags"]});
        node.create("issues", "SOURCE", "github", &config).await.expect("it is created");
        node.reaches("issues", "COMPLETED").await;
        assert_eq!(node.stored("issues_tags").await.len(), 5);
        let issues = carried_on(&node, "issues_issues", 250).await;
        let numbers: Vec<u64> =
            issues.iter().map(|issue| issue["number"].as_u64().expect("a number")).collect();
        assert_eq!(numbers, super::super::io_node::up_to(250));
        assert!(!node.logs("issues").await.contains("a-token-of-the-test"));
    }
}
