//! Tests of the connector manager, with an in-memory store and small shell programs.

use super::catalog::status_key;
use super::definition::Definition;
use super::*;
use bytes::Bytes;
use hstream_cluster::NodeId;
use hstream_cluster::ownership::{Kind, Ownership, Session};
use hstream_store::disk::{Disk, FaultDisk};
use hstream_store::embedded::{EmbeddedOptions, EmbeddedStore};
use hstream_store::{Expect, FIRST_LSN, MetaStore, NewBatch, ShardSpec, StoreId};
use hstream_streams::auth::{Principal, Tokens};
use hstream_streams::error::{Class, ServerError};
use hstream_streams::stream::{NewStream, Streams};
use hstream_task::{Activity, CheckpointStore, DesiredState, Status, Tasks as _};
use hstream_testkit::{HANG_TIMEOUT, eventually};
use hstreamdb_proto::api::{BatchHStreamRecords, BatchedRecord, HStreamRecord};
use prost::Message as _;
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;

/// A source script. Tests replace `CHECK` and `READ`, which find the configuration file in
/// `$config`.
const SOURCE: &str = r#"#!/bin/sh
command=$1
shift
while [ $# -gt 0 ]; do case $1 in --config) config=$2;; esac; shift; done
say() { printf '%s\n' "$1"; }
case $command in
spec) say '{"type":"SPEC","spec":{"connectionSpecification":{"properties":{"password":{"airbyte_secret":true},"n":{}}}}}';;
check) CHECK;;
discover) say '{"type":"CATALOG","catalog":{"streams":[{"name":"s","json_schema":{},"supported_sync_modes":["full_refresh","incremental"],"source_defined_cursor":true}]}}';;
read) READ;;
esac
"#;
const ACCEPT: &str = r#"say '{"type":"CONNECTION_STATUS","connectionStatus":{"status":"SUCCEEDED"}}'"#;
const ONE_RECORD: &str = r#"say '{"type":"RECORD","record":{"stream":"s","data":{"id":1},"emitted_at":1}}'
say '{"type":"STATE","state":{"type":"STREAM","stream":{"stream_descriptor":{"name":"s"},"stream_state":{"id":1}}}}'"#;

/// A store and a directory that outlive restarts of the connector manager.
struct Harness {
    folder: TempDir,
    store: EmbeddedStore,
}

impl Harness {
    async fn new() -> Harness {
        Harness::with(EmbeddedOptions::default()).await
    }

    async fn with(options: EmbeddedOptions) -> Harness {
        let disk = Arc::new(FaultDisk::new()) as Arc<dyn Disk>;
        let options = EmbeddedOptions { reserve_bytes: 0, ..options };
        let store = EmbeddedStore::open(disk, options).await.unwrap();
        Harness { folder: tempfile::tempdir().unwrap(), store }
    }

    fn meta(&self) -> Arc<dyn MetaStore> {
        self.store.meta()
    }

    fn tasks(&self) -> PathBuf {
        self.folder.path().join("tasks")
    }

    fn program(&self, target: &str, check: &str, read: &str) -> Program {
        let path = self.folder.path().join(target);
        fs::write(&path, SOURCE.replace("CHECK", check).replace("READ", read)).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o700)).unwrap();
        Program::new(ConnectorKind::Source, target, path)
    }

    /// Returns the source "capture", which takes confirmations.
    fn endless(&self, read: &str) -> Program {
        let capture = self.program("capture", ACCEPT, read);
        let script = fs::read_to_string(&capture.path).unwrap();
        let declared = script.replace(r#""spec":{"#, r#""spec":{"hstream":{"confirmations":true},"#);
        fs::write(&capture.path, declared).unwrap();
        capture
    }

    async fn start(&self, registry: Registry) -> Arc<Connectors> {
        let ownership = Ownership::alone(Arc::new(Session::exclusive(NodeId(1))));
        self.start_as(registry, ownership).await
    }

    async fn start_as(&self, registry: Registry, ownership: Arc<Ownership>) -> Arc<Connectors> {
        let streams = Streams::open(self.store.log(), self.meta()).await.unwrap();
        let start = ConnectorsStart {
            tokens: Tokens::default(),
            registry,
            tasks: self.tasks(),
            records: self.store.log(),
            meta: self.meta(),
            streams,
            ownership,
            max_record_size: 1 << 20,
        };
        let connectors = Connectors::open(start).await.unwrap();
        connectors.start();
        connectors
    }

    async fn keys(&self, prefix: &str) -> Vec<String> {
        self.meta().list(prefix).await.unwrap().into_iter().map(|(key, _)| key).collect()
    }
}

async fn create(connectors: &Connectors, name: &str, target: &str) -> Result<ConnectorInfo, ServerError> {
    connectors.create(&Principal::anonymous(), name, "SOURCE", target, "{}").await
}

async fn until(connectors: &Connectors, name: &str, holds: impl Fn(&ConnectorInfo) -> bool) -> ConnectorInfo {
    eventually("the expected state of the connector", HANG_TIMEOUT, async || {
        let shown = connectors.get(name).await.unwrap();
        if holds(&shown) { Ok(shown) } else { Err(format!("{shown:?}")) }
    })
    .await
}

fn is(activity: Activity) -> impl Fn(&ConnectorInfo) -> bool {
    move |shown| shown.status.activity == activity
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connector_waits_for_a_node_with_its_features() {
    let harness = Harness::new().await;
    let registry = Registry::default().with(harness.endless("exec sleep 1000"));
    let mut stored = Definition::new("shop".into(), ConnectorKind::Source, "capture".into(), 1);
    stored.features.insert("a later setting".into());
    harness.meta().put(&Definition::key("shop"), stored.encode().unwrap(), Expect::Any).await.unwrap();

    let earlier = harness.start(registry.clone()).await;
    let reason = "the connector needs a later setting; upgrade these nodes, which run an earlier release: 1";
    until(&earlier, "shop", |shown| format!("{:?}", shown.status).contains(reason)).await;
    let refusal = earlier.alter(&Principal::anonymous(), "shop", "{}").await.unwrap_err();
    assert!(refusal.to_string().contains(reason), "{refusal}");
    earlier.close(HANG_TIMEOUT).await;

    let session = Session::exclusive_with(NodeId(1), stored.features);
    let later = harness.start_as(registry, Ownership::alone(Arc::new(session))).await;
    until(&later, "shop", is(Activity::Running)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connectors_beyond_max_running_are_queued() {
    let harness = Harness::new().await;
    let mut registry = Registry::default().with(harness.program("endless", ACCEPT, "exec sleep 1000"));
    registry.max_running = 1;
    let connectors = harness.start(registry).await;
    create(&connectors, "first", "endless").await.unwrap();
    until(&connectors, "first", is(Activity::Running)).await;
    create(&connectors, "second", "endless").await.unwrap();
    let second = until(&connectors, "second", is(Activity::InLine)).await;
    assert_eq!(second.status.word(), "NEW");
    assert!(second.status.line(0).starts_with("queued: this node is at its limit"));
    let alive: Vec<(String, bool)> =
        connectors.counted().into_iter().map(|one| (one.name, one.is_alive)).collect();
    assert_eq!(alive, [("first".to_owned(), true), ("second".to_owned(), false)]);
    connectors.pause("first").await.unwrap();
    until(&connectors, "second", is(Activity::Running)).await;
    // A queued connector can be paused, too.
    connectors.resume("first").await.unwrap();
    until(&connectors, "first", is(Activity::InLine)).await;
    connectors.pause("first").await.unwrap();
    assert_eq!(connectors.get("first").await.unwrap().status.word(), "STOPPED");
    connectors.close(HANG_TIMEOUT).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_start_of_a_copy_is_repeatable_and_stops_runs_on_other_nodes() {
    let harness = Harness::new().await;
    let connectors = harness.start(Registry::default().with(harness.endless("exec sleep 1000"))).await;
    create(&connectors, "shop", "capture").await.unwrap();
    until(&connectors, "shop", is(Activity::Running)).await;
    let meta = harness.meta();
    let start = async |name| {
        pause_before_start(&*meta, Some(name)).await.unwrap();
        let stored = meta.get(&Definition::key("shop")).await.unwrap().unwrap();
        let intent = Definition::decode("shop", &stored.value).unwrap().intent;
        (intent.wanted, intent.revision)
    };
    // An earlier release has stored only the name.
    StoreId::for_clients(&*meta, Some("known")).await.unwrap();
    assert_eq!(start("known").await, (DesiredState::Running, 1));
    let nodes = futures::future::join_all([start("new"), start("new"), start("new")]).await;
    assert_eq!(nodes, [(DesiredState::Paused, 2); 3]);
    let has_stopped = async || connectors.counted().iter().all(|one| !one.is_alive).then_some(());
    eventually("the end of the run", HANG_TIMEOUT, has_stopped).await;
    connectors.close(HANG_TIMEOUT).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_endless_source_has_its_own_slot_and_keeps_it_after_a_failure() {
    let harness = Harness::new().await;
    let marker = harness.folder.path().join("fail");
    let read = format!("until rm '{}' 2>/dev/null; do sleep 0.05; done; exit 1", marker.display());
    let capture = harness.endless(&read);
    let mut registry =
        Registry::default().with(capture).with(harness.program("plain", ACCEPT, "exec sleep 1000"));
    registry.max_running = 1;
    let connectors = harness.start(registry).await;
    for (name, target, activity) in [
        ("plain", "plain", Activity::Running),
        ("first", "capture", Activity::Running),
        ("second", "capture", Activity::InLine),
    ] {
        create(&connectors, name, target).await.unwrap();
        until(&connectors, name, is(activity)).await;
    }
    fs::write(&marker, "").unwrap();
    until(&connectors, "first", |shown| shown.status.restarts == 1).await;
    assert_eq!(connectors.get("second").await.unwrap().status.activity, Activity::InLine);
    connectors.pause("first").await.unwrap();
    until(&connectors, "second", is(Activity::Running)).await;
    connectors.close(HANG_TIMEOUT).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn next_scheduled_run_survives_a_restart() {
    let harness = Harness::new().await;
    let registry = Registry::default().with(harness.program("some", ACCEPT, ONE_RECORD));
    let connectors = harness.start(registry.clone()).await;
    let config = r#"{"config": {}, "interval": "1h"}"#;
    connectors.create(&Principal::anonymous(), "people", "source", "some", config).await.unwrap();
    let rests = until(&connectors, "people", is(Activity::Resting)).await;
    assert_eq!((rests.status.word(), rests.status.delivered().0), ("RUNNING", 1));
    connectors.close(HANG_TIMEOUT).await;
    drop(connectors);
    let connectors = harness.start(registry).await;
    let again = until(&connectors, "people", |shown| shown.status.next_ms.is_some()).await;
    let moved = again.status.next_ms.unwrap().abs_diff(rests.status.next_ms.unwrap());
    assert!(moved < 1000, "it moved by {moved} ms");
    // The user can resume it before the next run is due.
    connectors.resume("people").await.unwrap();
    let twice =
        |shown: &ConnectorInfo| shown.status.activity == Activity::Resting && shown.status.delivered().0 == 2;
    until(&connectors, "people", twice).await;
    connectors.close(HANG_TIMEOUT).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn warnings_and_retries_of_a_program_reach_its_health_without_secrets() {
    let harness = Harness::new().await;
    let notice = |message: &str, notice: &str| {
        format!("say '{{\"type\":\"LOG\",\"log\":{{\"message\":\"{message}\",\"hstream\":{{{notice}}}}}}}'\n")
    };
    let check = notice("weak hunter2", r#""warning":"a""#) + ACCEPT;
    let read = notice("gone", r#""warning":"a""#)
        + &notice("stays", r#""warning":"b""#)
        + &notice("ignored", r#""warning":7"#)
        + &notice("repaired", r#""resolved":"a""#)
        + &notice("503 for hunter2", r#""failed_attempts":2"#)
        + "exec sleep 1000";
    let registry = Registry::default().with(harness.program("some", &check, &read));
    let (connectors, caller) = (harness.start(registry.clone()).await, Principal::anonymous());
    connectors.create(&caller, "people", "source", "some", r#"{"password": "hunter2"}"#).await.unwrap();
    let shown =
        until(&connectors, "people", |shown| shown.status.line(0).contains("; stays; retrying")).await;
    let retry = connectors.health(&shown).await.retry.unwrap();
    assert_eq!((retry.attempts, &*retry.reason), (2, "503 for **********"));
    connectors.pause("people").await.unwrap();
    connectors.close(HANG_TIMEOUT).await;
    drop(connectors);
    let connectors = harness.start(registry).await;
    assert_eq!(connectors.config_warnings(&shown.definition).await.unwrap(), ["weak **********"]);
    let tested = connectors.test(&caller, crate::Subject::Connector("people")).await;
    assert_eq!(tested.unwrap(), ["stays", "weak **********"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_warning_stays_until_a_run_has_completed_without_it() {
    let harness = Harness::new().await;
    let begun = harness.folder.path().join("begun");
    let status = |status: &str| {
        format!(
            r#"say '{{"type":"TRACE","trace":{{"type":"STREAM_STATUS","stream_status":{{"stream_descriptor":{{"name":"s"}},"status":"{status}"}}}}}}'"#
        )
    };
    let (skipped, whole, begun) = (status("INCOMPLETE"), status("COMPLETE"), begun.display());
    let read = format!(
        "echo >> {begun}; case $(wc -l < {begun}) in 1) {skipped};; 2) while [ ! -e {begun}.go ]; do sleep 0.01; done; {whole};; *) {whole};; esac"
    );
    let connectors = harness.start(Registry::default().with(harness.program("some", ACCEPT, &read))).await;
    let config = r#"{"config": {}, "interval": "1s"}"#;
    connectors.create(&Principal::anonymous(), "people", "source", "some", config).await.unwrap();
    let warned =
        |shown: &ConnectorInfo| shown.status.notes.iter().any(|note| note.contains("skipped stream s"));
    let runs = || fs::read(begun.to_string()).map_or(0, |lines| lines.len());
    hstream_testkit::eventually("the second run", HANG_TIMEOUT, async || runs() == 2).await;
    let second = until(&connectors, "people", is(Activity::Running)).await;
    assert!(warned(&second), "the second run has not ended: {second:?}");
    assert!(second.status.line(0).contains("skipped stream s"), "{}", second.status.line(0));
    fs::write(format!("{begun}.go"), "").unwrap();
    until(&connectors, "people", |shown| is(Activity::Resting)(shown) && !warned(shown)).await;
    connectors.close(HANG_TIMEOUT).await;
}

/// This happens after a power failure between two syncs, or with an older backup of the log.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn log_that_lost_its_tail_issues_lsns_beyond_sink_offsets() {
    let harness = Harness::with(EmbeddedOptions { serve_damaged: true, ..EmbeddedOptions::default() }).await;
    let log = harness.store.log();
    log.create_shards(&[ShardSpec { shard: 7, retention_secs: 0, replicas: 1 }]).await.unwrap();
    let definition = Definition::new("lake".to_owned(), ConnectorKind::Sink, "none".into(), 0);
    let key = Definition::key(&definition.name);
    harness.meta().put(&key, definition.encode().unwrap(), Expect::Any).await.unwrap();
    let ownership = Ownership::alone(Arc::new(Session::exclusive(NodeId(1))));
    let claim = ownership.claim(Kind::Connector, "lake").await.unwrap();
    let saved = CheckpointStore::new(harness.meta(), ownership, claim, definition.saved());
    let delivered = FIRST_LSN + 100;
    let offsets = json!({"7": {"lsn": delivered, "index": 0, "whole": true}});
    saved.put(vec![("offsets/s".to_owned(), offsets.to_string().into())]).await.unwrap();

    let connectors = harness.start(Registry::default()).await;
    let batch = NewBatch { bytes: Bytes::from_static(b"new"), records: 1, producer: None };
    let appended = log.append(7, batch).await.unwrap();
    assert!(appended.lsn > delivered, "the sink would never deliver {appended:?}");
    connectors.close(HANG_TIMEOUT).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn interrupted_deletion_is_finished_by_the_next_owner() {
    let harness = Harness::new().await;
    let registry = Registry::default().with(harness.program("some", ACCEPT, ONE_RECORD));
    let connectors = harness.start(registry.clone()).await;
    create(&connectors, "people", "some").await.unwrap();
    let shown = until(&connectors, "people", is(Activity::Completed)).await;
    connectors.close(HANG_TIMEOUT).await;
    drop(connectors);
    assert!(!harness.keys("io/task/").await.is_empty());
    // The first step of a deletion.
    let mut definition = (*shown.definition).clone();
    definition.intent.want(DesiredState::Deleted);
    harness.meta().put("io/connector/people", definition.encode().unwrap(), Expect::Any).await.unwrap();
    // Keys of an unknown connector, left by another release.
    harness.meta().put("io/task/gone/number", Bytes::from("x"), Expect::Any).await.unwrap();
    harness.meta().put("io/status/gone", Bytes::from("{}"), Expect::Any).await.unwrap();
    let connectors = harness.start(registry).await;
    let missing = connectors.get("people").await.unwrap_err();
    assert_eq!(missing.class(), Some(Class::ConnectorNotFound));
    // The name is free at once.
    create(&connectors, "people", "some").await.unwrap();
    until(&connectors, "people", is(Activity::Completed)).await;
    connectors.clean().await.unwrap();
    let task = connectors.get("people").await.unwrap().definition.task.clone();
    assert_ne!(task, shown.definition.task);
    let left = harness.keys("io/").await;
    let expected = |key: &String| key.ends_with("/people") || key.starts_with(&format!("io/task/{task}/"));
    assert!(left.iter().all(expected) && left.len() > 2, "{left:?}");
    let folders: Vec<_> =
        fs::read_dir(harness.tasks()).unwrap().map(|entry| entry.unwrap().file_name()).collect();
    assert_eq!(folders, [task.as_str()]);
    connectors.close(HANG_TIMEOUT).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn token_refreshed_by_a_check_is_saved_even_if_the_check_fails() {
    let harness = Harness::new().await;
    // Each check issues a new token. The check with n = 2 fails.
    let check = r#"n=$(sed 's/.*"n":\([0-9]*\).*/\1/' "$config")
say '{"type":"CONTROL","control":{"type":"CONNECTOR_CONFIG","emitted_at":1,"connectorConfig":{"config":{"token":"new '"$n"'"}}}}'
if [ "$n" = 2 ]; then say '{"type":"CONNECTION_STATUS","connectionStatus":{"status":"FAILED","message":"n is hunter2"}}'
else say '{"type":"CONNECTION_STATUS","connectionStatus":{"status":"SUCCEEDED"}}'; fi"#;
    let registry = Registry::default().with(harness.program("tokens", check, "exec sleep 1000"));
    let connectors = harness.start(registry).await;
    let config = r#"{"n": 1, "token": "old", "password": "hunter2"}"#;
    connectors.create(&Principal::anonymous(), "people", "SOURCE", "tokens", config).await.unwrap();
    let own = async || connectors.get("people").await.unwrap().definition.config.own.clone();
    let expect = |token: &str, n: u32| json!({"n": n, "password": "hunter2", "token": token});
    assert_eq!(Value::Object(own().await), expect("new 1", 1));
    let alter = async |n: u32, token: &str| {
        connectors
            .alter(
                &Principal::anonymous(),
                "people",
                &json!({"n": n, "token": token, "password": "hunter2"}).to_string(),
            )
            .await
    };
    let (_, text) = alter(2, "new 1").await.unwrap_err().to_wire();
    assert!(text.contains("\"error\":604") && text.contains("n is **********"), "{text}");
    assert_eq!(Value::Object(own().await), expect("new 2", 1), "only the token is another one");
    alter(3, "new 2").await.unwrap();
    assert_eq!(Value::Object(own().await), expect("new 3", 3));
    connectors.close(HANG_TIMEOUT).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn config_change_without_its_secrets_never_reaches_the_program() {
    let harness = Harness::new().await;
    let checked = harness.folder.path().join("checked");
    let check = format!("cat \"$config\" >> {}; echo >> {0}; {ACCEPT}", checked.display());
    let connectors =
        harness.start(Registry::default().with(harness.program("some", &check, "exec sleep 1000"))).await;
    let own = json!({"host": "db", "password": "hunter2"});
    connectors.create(&Principal::anonymous(), "people", "SOURCE", "some", &own.to_string()).await.unwrap();
    for change in [
        json!({"host": "evil"}),
        json!({"host": "evil", "password": "**********"}),
        json!({"config": {"proxy": "evil"}, "interval": "1h"}),
    ] {
        let refused =
            connectors.alter(&Principal::anonymous(), "people", &change.to_string()).await.unwrap_err();
        assert_eq!(refused.class(), Some(Class::ConnectorCheckFailed));
        assert!(refused.to_wire().1.contains("give again: \\\"password\\\""), "{refused}");
    }
    // A change to the server's settings cannot redirect a secret.
    let settings = json!({"config": {"host": "db", "password": "**********"}, "interval": "1h"});
    connectors.alter(&Principal::anonymous(), "people", &settings.to_string()).await.unwrap();
    connectors.alter(&Principal::anonymous(), "people", r#"{"config": {}, "prefix": "p_"}"#).await.unwrap();
    connectors
        .alter(&Principal::anonymous(), "people", r#"{"host": "new", "password": "hunter2"}"#)
        .await
        .unwrap();
    let seen: Vec<Value> = fs::read_to_string(&checked)
        .unwrap()
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    let new = json!({"host": "new", "password": "hunter2"});
    assert_eq!(seen, [own.clone(), own.clone(), own, new.clone()]);
    let stored = connectors.get("people").await.unwrap().definition.config.join();
    assert_eq!(stored, json!({"config": new, "interval": "1h", "prefix": "p_"}));
    connectors.close(HANG_TIMEOUT).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refused_connector_leaves_no_keys_or_folders() {
    let harness = Harness::new().await;
    let no = r#"say '{"type":"CONNECTION_STATUS","connectionStatus":{"status":"FAILED","message":"no"}}'"#;
    let mut registry = Registry::default().with(harness.program("no", no, "exit 1"));
    registry.add(harness.program("dies", "exit 3", "exit 1"));
    let connectors = harness.start(registry).await;
    for (target, config, class) in [
        ("no", "{}", Class::ConnectorCheckFailed),
        ("no", "[]", Class::ConnectorCheckFailed),
        ("no", r#"{"config": {}, "colour": "blue"}"#, Class::ConnectorCheckFailed),
        ("no", r#"{"password": "**********"}"#, Class::ConnectorCheckFailed),
        ("dies", "{}", Class::ConnectorProgramFailed),
        ("none", "{}", Class::ConnectorUnimplemented),
    ] {
        let error =
            connectors.create(&Principal::anonymous(), "people", "SOURCE", target, config).await.unwrap_err();
        assert_eq!(error.class(), Some(class), "{target} {config}: {error}");
    }
    assert_eq!(harness.keys("io/").await, Vec::<String>::new());
    assert_eq!(fs::read_dir(harness.tasks()).unwrap().count(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn program_exits_after_ownership_loss_before_the_next_one_starts() {
    let harness = Harness::new().await;
    let pids = harness.folder.path().join("pids");
    let read = format!("echo $$ >> {}; exec sleep 1000", pids.display());
    let registry = Registry::default().with(harness.program("endless", ACCEPT, &read));
    let ownership = Ownership::sharing(harness.meta(), NodeId(1)).await;
    let connectors = harness.start_as(registry, ownership.clone()).await;
    create(&connectors, "people", "endless").await.unwrap();
    let begun = async |count: usize| {
        eventually(&format!("the start of {count} programs"), HANG_TIMEOUT, async || {
            let text = fs::read_to_string(&pids).unwrap_or_default();
            let started: Vec<_> = text.lines().map(str::to_owned).collect();
            if started.len() == count && text.ends_with('\n') {
                Ok(started)
            } else {
                Err(format!("{text:?}"))
            }
        })
        .await
    };
    begun(1).await;
    // The store names another owner. That node does not exist, so this one may claim the connector
    // again.
    let key = "owner/connector/people";
    let record = harness.meta().get(key).await.unwrap().unwrap();
    let mut other: Value = serde_json::from_slice(&record.value).unwrap();
    other["node"] = json!(2);
    harness.meta().put(key, Bytes::from(other.to_string()), Expect::Any).await.unwrap();
    let pids = begun(2).await;
    assert!(!PathBuf::from(format!("/proc/{}", pids[0])).exists(), "both run");
    assert!(ownership.held(Kind::Connector, "people").is_some());
    connectors.close(HANG_TIMEOUT).await;
    assert!(!PathBuf::from(format!("/proc/{}", pids[1])).exists(), "it runs after the end of its node");
}

#[test]
fn listing_connectors_during_status_writes_does_not_deadlock() {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(4).enable_all().build().unwrap();
    let (done, finished) = std::sync::mpsc::channel();
    runtime.spawn(async move {
        let harness = Harness::new().await;
        let connectors = harness.start(Registry::default()).await;
        let done_since = |since_ms| {
            let status = Status { revision: 1, activity: Activity::Completed, since_ms, ..Status::default() };
            status.encode().unwrap()
        };
        for number in 0..20 {
            let definition = Definition::new(format!("c{number}"), ConnectorKind::Source, "none".into(), 0);
            harness.meta().put(&status_key(&definition.name), done_since(0), Expect::Any).await.unwrap();
            let key = Definition::key(&definition.name);
            harness.meta().put(&key, definition.encode().unwrap(), Expect::Any).await.unwrap();
        }
        let looking = async || {
            for _ in 0..500 {
                connectors.to_do();
                tokio::task::yield_now().await;
            }
        };
        let (one, other) = (connectors.clone(), connectors.clone());
        let writers = [one, other].map(|connectors| {
            tokio::spawn(async move {
                for number in 0..500 {
                    let key = status_key(&format!("c{}", number % 20));
                    connectors.context.catalog.put(&key, done_since(number), Expect::Any).await.unwrap();
                }
            })
        });
        looking().await;
        for writer in writers {
            writer.await.unwrap();
        }
        done.send(()).unwrap();
    });
    let outcome = finished.recv_timeout(HANG_TIMEOUT);
    // Do not join the threads: they may be deadlocked.
    runtime.shutdown_background();
    assert!(outcome.is_ok(), "everything waits for everything");
}

/// A destination that writes at the end of its input, with a delay that the test controls.
const SLOW_SINK: &str = r#"#!/bin/sh
case $1 in
spec) echo '{"type":"SPEC","spec":{"connectionSpecification":{},"supported_destination_sync_modes":["append"]}}';;
check) echo '{"type":"CONNECTION_STATUS","connectionStatus":{"status":"SUCCEEDED"}}';;
write) echo >> HERE.begun; last=$(grep '"STATE"' | tail -n 1); while [ ! -e HERE.go ]; do sleep 0.05; done; echo "$last";;
esac
"#;

impl Harness {
    /// The program with [`SLOW_SINK`], and a stream `s` with one record.
    async fn slow_sink(&self) -> Program {
        let path = self.folder.path().join("slow");
        fs::write(&path, SLOW_SINK.replace("HERE", path.to_str().unwrap())).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o700)).unwrap();
        let streams = Streams::open(self.store.log(), self.meta()).await.unwrap();
        let new = NewStream { name: "s".into(), replication_factor: None, backlog_secs: 0, shard_count: 1 };
        let stream = streams.create(new).await.unwrap();
        let record = HStreamRecord { header: None, payload: Bytes::from_static(b"{\"n\":1}") };
        let payload = BatchHStreamRecords { records: vec![record] }.encode_to_vec().into();
        let batch = BatchedRecord { compression_type: 0, publish_time: None, batch_size: 1, payload };
        let batch = NewBatch { bytes: batch.encode_to_vec().into(), records: 1, producer: None };
        self.store.log().append(stream.shards[0].id, batch).await.unwrap();
        Program::new(ConnectorKind::Sink, "slow", path)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn destination_finishes_flushing_across_pause_and_resume() {
    let harness = Harness::new().await;
    let registry = Registry::default().with(harness.slow_sink().await);
    let connectors = harness.start(registry).await;
    let config = r#"{"config": {}, "stream": "s", "state_every": "100ms"}"#;
    connectors.create(&Principal::anonymous(), "lake", "SINK", "slow", config).await.unwrap();
    let says = |text: &'static str| move |shown: &ConnectorInfo| shown.status.line(0).contains(text);
    until(&connectors, "lake", says("1 record was handed over")).await;
    connectors.pause("lake").await.unwrap();
    let paused = connectors.get("lake").await.unwrap().status;
    assert_eq!(paused.word(), "STOPPED");
    assert!(paused.line(0).contains("its program is ending: 1 record was handed over"), "{}", paused.line(0));
    connectors.resume("lake").await.unwrap();
    until(&connectors, "lake", says("starts soon: the program of the last run is still flushing")).await;
    fs::write(harness.folder.path().join("slow.go"), "").unwrap();
    let goes_on = until(&connectors, "lake", says("there are no new records")).await;
    assert_eq!(goes_on.status.delivered().0, 1);
    let begun = fs::read_to_string(harness.folder.path().join("slow.begun")).unwrap();
    assert_eq!(begun.lines().count(), 1, "nothing is sent again");
    connectors.close(HANG_TIMEOUT).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn destination_that_does_not_exit_is_killed_after_the_grace_period() {
    let harness = Harness::new().await;
    let program = Program { end_within: Duration::from_millis(200), ..harness.slow_sink().await };
    let connectors = harness.start(Registry::default().with(program)).await;
    let config = r#"{"config": {}, "stream": "s", "state_every": "100ms"}"#;
    connectors.create(&Principal::anonymous(), "lake", "SINK", "slow", config).await.unwrap();
    until(&connectors, "lake", |shown| shown.status.line(0).contains("was handed over")).await;
    connectors.pause("lake").await.unwrap();
    let paused = until(&connectors, "lake", |shown| shown.status.waits_for.is_none()).await;
    assert_eq!((paused.status.word(), paused.status.delivered().0), ("STOPPED", 0));
    connectors.close(HANG_TIMEOUT).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sink_of_streams_that_do_not_exist_is_not_created() {
    let harness = Harness::new().await;
    let streams = Streams::open(harness.store.log(), harness.meta()).await.unwrap();
    let name = "people_users".to_owned();
    streams
        .create(NewStream { name, replication_factor: None, backlog_secs: 0, shard_count: 1 })
        .await
        .unwrap();
    let connectors = harness.start(Registry::default().with(harness.slow_sink().await)).await;
    let create = async |streams: Value| {
        let config = json!({"config": {}, "streams": streams}).to_string();
        connectors.create(&Principal::anonymous(), "lake", "SINK", "slow", &config).await
    };
    let many: Vec<String> = (0..9).map(|number| format!("s{number}")).collect();
    for (streams, why) in [
        (
            json!(["people_usres"]),
            "there is no stream \\\"people_usres\\\"; create it; similar names: people_users",
        ),
        (json!(many), "at most 8 streams"),
    ] {
        let refused = create(streams).await.unwrap_err();
        assert_eq!(refused.class(), Some(Class::ConnectorCheckFailed));
        assert!(refused.to_wire().1.contains(why), "{refused}");
    }
    create(json!(["people_users"])).await.expect("the name is free");
    // An alter also rejects a misspelt stream, but a deleted stream does not block other changes.
    let alter =
        async |change: Value| connectors.alter(&Principal::anonymous(), "lake", &change.to_string()).await;
    assert!(alter(json!({"config": {}, "stream": "userss"})).await.is_err());
    streams.delete("people_users", true, |_| Box::pin(async { Ok(false) })).await.unwrap();
    alter(json!({"config": {}, "state_every": "5s"})).await.unwrap();
    connectors.close(HANG_TIMEOUT).await;
}
