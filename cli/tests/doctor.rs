//! Tests that `hstream doctor` identifies the failing step. They contact only their own servers and unused ports.

use crate::cluster::{self, Cluster};
use hstream_testkit::free_port;
use serde_json::Value;

/// The failed steps and their advice.
fn problems(cluster: &Cluster, words: &[&str]) -> Vec<(String, String)> {
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_hstream"));
    command.args(["doctor", "--json"]).args(words).env_remove("HSTREAM_TOKEN").env_remove("HSTREAM_CONTEXT");
    command.env("HSTREAM_CONFIG", cluster.dir.path().join("contexts.json"));
    let (code, stdout, stderr) = cluster::parts(command.output().unwrap());
    let steps: Vec<Value> = serde_json::from_str(&stdout).unwrap_or_else(|error| panic!("{error}: {stderr}"));
    let text = |step: &Value, name: &str| step[name].as_str().unwrap().to_owned();
    let problems: Vec<_> = steps
        .iter()
        .filter(|step| step["ok"] == false)
        .map(|step| (text(step, "step"), text(step, "advice")))
        .collect();
    assert_eq!(code, Some(i32::from(!problems.is_empty())));
    problems
}

fn is_one(problems: &[(String, String)], step: &str, says: &str) {
    assert!(
        matches!(problems, [(at, advice)] if at == step && advice.contains(says)),
        "{step}: {problems:?}"
    );
}

#[test]
fn doctor_identifies_each_connection_problem() {
    // A label longer than 63 characters fails to resolve without a DNS query.
    let unknown = "a".repeat(70);
    let http = free_port().to_string();
    let cluster = Cluster::start_with(&["--http-port", &http], &[]);
    is_one(&problems(&cluster, &["--port", &http]), "server", "HTTP port");
    assert_eq!(problems(&cluster, &["--service-url", &cluster.url]), []);
    let table = cluster.printed(&["doctor"]);
    assert!(table.contains("| advertised address | ok "), "{table}");
    is_one(&problems(&cluster, &["--host", &unknown]), "name", "spelling");
    is_one(&problems(&cluster, &["--port", &free_port().to_string()]), "port", "start it");
    let secure = cluster.url.replace("hstream://", "hstreams://");
    is_one(&problems(&cluster, &["--service-url", &secure]), "TLS", "hstream://");

    let guarded = Cluster::start_with(&["--token", "c2VjcmV0"], &[]);
    is_one(&problems(&guarded, &["--service-url", &guarded.url]), "token", "HSTREAM_TOKEN");
    is_one(&problems(&guarded, &["--service-url", &guarded.url, "--token", "eA=="]), "token", "compare");

    let astray = Cluster::start_with(&["--advertised-address", &unknown], &[]);
    is_one(&problems(&astray, &["--service-url", &astray.url]), "advertised address", "--advertised-address");
}

#[test]
fn certificates_are_explained() {
    let dir = tempfile::tempdir().unwrap();
    let file = |name: &str, text: &str| {
        let path = dir.path().join(name);
        std::fs::write(&path, text).unwrap();
        path.to_str().unwrap().to_owned()
    };
    let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let other = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let (key, certificate) =
        (file("key", &made.signing_key.serialize_pem()), file("certificate", &made.cert.pem()));
    let flags = ["--enable-tls", "--tls-key-path", &key, "--tls-cert-path", &certificate];
    let cluster = Cluster::start_with(&flags, &[]);
    let secure = cluster.url.replace("hstream://", "hstreams://");
    assert_eq!(problems(&cluster, &["--service-url", &secure, "--tls-ca", &certificate]), []);
    // `--tls-ca` enables TLS even without hstreams://.
    let (host, port) = cluster.url.rsplit_once('/').unwrap().1.split_once(':').unwrap();
    for address in [&["--host", host, "--port", port][..], &["--port", port]] {
        assert_eq!(problems(&cluster, &[address, &["--tls-ca", &certificate]].concat()), []);
    }
    is_one(&problems(&cluster, &["--service-url", &cluster.url]), "TLS", "--tls-ca");
    let unknown = file("other", &other.cert.pem());
    is_one(&problems(&cluster, &["--service-url", &secure, "--tls-ca", &unknown]), "TLS", "not trusted");
}

#[test]
fn a_held_change_log_is_named_everywhere_and_fails_doctor_only_on_request() {
    let cluster = Cluster::start(&[]);
    let sql = "CREATE TABLE t (id INTEGER PRIMARY KEY); CREATE VIEW v AS SELECT COUNT(*) AS n FROM t; \
               SELECT * FROM v; TERMINATE QUERY v; INSERT INTO t VALUES (1);";
    assert_eq!(cluster.run(&["sql", "-e", sql]).0, Some(0));
    for words in ["storage", "stream describe t", "stream trim t --before latest --force"] {
        let printed = cluster.printed(&Vec::from_iter(words.split(' ')));
        assert!(printed.contains("change log") && printed.contains("view v ("), "{printed}");
    }
    assert_eq!(problems(&cluster, &["--service-url", &cluster.url]), []);
    assert_eq!(problems(&cluster, &["--service-url", &cluster.url, "--fail-on", "error"]), []);
    is_one(
        &problems(&cluster, &["--service-url", &cluster.url, "--fail-on", "warning"]),
        "view",
        "RESUME QUERY v",
    );
}
