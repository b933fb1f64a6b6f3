//! The included sinks `files` and `s3` on a real node. DuckDB reads their files back.

use super::io_node::{IoNode, TIMEOUT, append_items, counted};
use crate::support::create;
use hstream_testkit::{Port, eventually};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

const SETUP: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../.setup");
const TOTALS: &str =
    "SELECT count(*), count(DISTINCT id), max(id), any_value(typeof(id)) FROM '**/*.parquet'";

/// Returns the rows of a query as Python prints them, or its error.
fn duckdb(folder: &Path, sql: &str) -> String {
    let script = "import duckdb, sys; print(duckdb.execute(sys.argv[1]).fetchall())";
    let mut python = Command::new(format!("{SETUP}/py/bin/python"));
    let output = python.args(["-c", script, sql]).current_dir(folder).output().expect("DuckDB is installed");
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap().trim().to_owned()
}

fn exports(node: &IoNode) -> PathBuf {
    let folder = node.folder().join("data/exports");
    fs::create_dir_all(&folder).unwrap();
    folder
}

/// Exports 900 records, and kills the node twice while the published ones are unconfirmed.
/// `download` brings the files into `folder`.
async fn export_with_kills(
    node: &mut IoNode,
    target: &str,
    settings: &str,
    folder: &Path,
    download: impl Fn(),
) {
    create(&mut node.client(), "items", 2).await;
    node.sql(&format!(
        r#"CREATE SINK CONNECTOR lake TO {target} WITH ("stream" = 'items', "path" = 'lake', "file_size" = '4KB',
            "file_age" = '200ms', "state_every" = '1h'{settings});"#
    ))
    .await;
    let totals = |last: u64| format!("[({last}, {last}, {last}, 'BIGINT')]");
    for done in [0, 400] {
        append_items(node, "items", done + 1..=done + 200).await;
        until_rows(folder, TOTALS, &totals(done + 200), &download).await;
        append_items(node, "items", done + 201..=done + 400).await;
        node.kill_and_start().await;
    }
    append_items(node, "items", 801..=900).await;
    until_rows(folder, TOTALS, &totals(900), &download).await;
    node.pause("lake").await;
    node.until("lake", "confirmed to the last record", |now| counted(now) == 900).await;
}

async fn until_rows(folder: &Path, sql: &str, expected: &str, prepare: impl Fn()) {
    eventually("the rows in the files", TIMEOUT, || async {
        prepare();
        let found = duckdb(folder, sql);
        if found == expected { Ok(()) } else { Err(found) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_directory_gets_each_record_once_despite_kills() {
    let mut node = IoNode::start().await;
    let folder = exports(&node);
    export_with_kills(&mut node, "files", "", &folder, || {}).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_change_logs_of_a_view_fold_into_its_rows_after_a_recreated_sink_is_reset() {
    let node = IoNode::start().await;
    let sink = r#"CREATE SINK CONNECTOR lake TO files WITH ("view" = 'stock', "file_age" = '200ms');"#;
    let fold = "WITH log AS (FROM read_parquet('stock/**/*.parquet', union_by_name = true))
        SELECT item, arg_max_null(n, _hstream_order)::INT FROM log
        WHERE _hstream_order > (SELECT coalesce(max(_hstream_order), '') FROM log WHERE _hstream_change = 'truncate')
        GROUP BY item HAVING arg_max(_hstream_change, _hstream_order) <> 'delete' ORDER BY item";
    for sql in [
        "CREATE STREAM moves;",
        "CREATE VIEW stock AS SELECT item, SUM(n) AS n FROM moves GROUP BY item HAVING SUM(n) > 0;",
        "INSERT INTO moves (item, n) VALUES ('a', 5), ('b', 2), ('c', 1);",
        sink,
    ] {
        node.sql(sql).await;
    }
    until_rows(&exports(&node), fold, "[('a', 5), ('b', 2), ('c', 1)]", || {}).await;
    node.sql("INSERT INTO moves (item, n) VALUES ('a', 1), ('b', -2);").await;
    until_rows(&exports(&node), fold, "[('a', 6), ('c', 1)]", || {}).await;

    node.delete("lake").await;
    node.sql("INSERT INTO moves (item, n) VALUES ('c', -1), ('d', 4);").await;
    node.sql(sink).await;
    node.library().await.reset_connector_stream("lake", "").await.unwrap();
    until_rows(&exports(&node), fold, "[('a', 6), ('d', 4)]", || {}).await;
}

/// A MinIO server with the bucket `bucket`.
struct Minio {
    child: Child,
    url: String,
    _port: Port,
}

impl Minio {
    async fn start(folder: &Path) -> Minio {
        let port = Port::keep();
        let address = format!("127.0.0.1:{}", port.number());
        fs::create_dir_all(folder.join("data/bucket")).unwrap();
        let installed = format!("{SETUP}/bin/minio");
        let child = Command::new(if Path::new(&installed).exists() { installed.as_str() } else { "minio" })
            .args(["server", "--quiet", "--address", &address])
            .arg(folder.join("data"))
            .env("HOME", folder)
            .envs([("MINIO_ROOT_USER", "test-user"), ("MINIO_ROOT_PASSWORD", "test-password")])
            .envs([("MINIO_UPDATE", "off"), ("MINIO_BROWSER", "off"), ("MINIO_CALLHOME_ENABLE", "off")])
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .expect("`dev/test-servers.sh minio` has installed MinIO");
        hstream_testkit::end_with_this_process(child.id());
        let minio = Minio { child, url: format!("http://{address}"), _port: port };
        eventually("MinIO answers", TIMEOUT, || async { minio.get("") }).await;
        minio
    }

    fn get(&self, key: &str) -> Option<Vec<u8>> {
        let output = Command::new("curl")
            .args([
                "-sf",
                "--noproxy",
                "*",
                "--aws-sigv4",
                "aws:amz:us-east-1:s3",
                "-u",
                "test-user:test-password",
            ])
            .arg(format!("{}/bucket/{}", self.url, key.replace('=', "%3D")))
            .output()
            .expect("curl is installed");
        output.status.success().then_some(output.stdout)
    }

    /// Copies the Parquet files that `folder` does not have yet.
    fn download(&self, folder: &Path) {
        let listing = String::from_utf8(self.get("").expect("a listing")).unwrap();
        let keys = listing.split("<Key>").filter_map(|rest| Some(rest.split_once("</Key>")?.0));
        for key in keys.filter(|key| key.ends_with(".parquet") && !folder.join(key).exists()) {
            fs::create_dir_all(folder.join(key).parent().unwrap()).unwrap();
            fs::write(folder.join(key), self.get(key).expect("an object")).unwrap();
        }
    }
}

impl Drop for Minio {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "needs MinIO, which make test-all installs"]
    async fn a_bucket_gets_each_record_once_despite_kills() {
        let [server, copies] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let (minio, mut node) = (Minio::start(server.path()).await, IoNode::start().await);
        let settings = format!(
            r#", "endpoint" = '{}', "bucket" = 'bucket', "access_key_id" = 'test-user', "secret_access_key" = 'test-password'"#,
            minio.url
        );
        export_with_kills(&mut node, "s3", &settings, copies.path(), || minio.download(copies.path())).await;
    }
}
