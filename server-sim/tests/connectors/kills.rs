//! Tests that randomly kill a connector, its node, or the node with all its connectors. Every record must
//! arrive, and duplicates may appear only after a kill.

use super::io_node::{IoNode, Stored, TIMEOUT, id_of, up_to};
use super::notes::Notes;
use hstream_testkit::{Postgres, Store, eventually, sample};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::process::Command;

/// Returns the number of kills and a seeded random generator.
pub fn plan() -> (usize, StdRng) {
    (sample::some_or_all(5, 50), StdRng::seed_from_u64(sample::seed()))
}

/// Configures an endless source whose records contain their run number.
pub fn endless() -> Value {
    let data = r#"{"id": $id, "name": "item $id", "run": $run}"#;
    let streams = json!([{"name": "items", "records": null, "data": data}]);
    json!({"streams": streams, "per_second": 200, "state_every": 7})
}

/// Checks the records of `endless`, given in stream order. No record is missing. A record repeats only if a later run
/// resumed before it. No run writes after a later run.
pub fn check(records: &[Value], notes: &Notes, kills: usize) {
    let number = |record: &Value, name: &str| record[name].as_u64().expect("a number");
    let mut times: BTreeMap<u64, usize> = BTreeMap::new();
    records.iter().for_each(|record| *times.entry(number(record, "id")).or_default() += 1);
    let ids: Vec<u64> = times.keys().copied().collect();
    assert_eq!(ids, up_to(ids.last().copied().unwrap_or_default()), "a record is missing");
    // The initial state of each run determines which records it can have sent.
    let runs = notes.starts("people", "read");
    let begin = |run: &Value| run["state"][0]["stream"]["stream_state"]["id"].as_u64().unwrap_or_default();
    let begins: Vec<u64> = runs.iter().map(begin).collect();
    assert!(begins.len() <= kills + 1, "{} runs after {kills} kills", begins.len());
    for (id, times) in times {
        let runs = begins.iter().filter(|begin| **begin < id).count();
        assert!(
            times <= runs,
            "record {id} is there {times} times, {runs} runs can have sent it: {begins:?}"
        );
    }
    assert!(records.is_sorted_by_key(|record| number(record, "run")), "a run wrote behind a later one");
}

pub fn kill(processes: &[u32]) {
    for pid in processes {
        // The process may have exited already.
        let _ = Command::new("kill").args(["-s", "KILL", &pid.to_string()]).status();
    }
}

/// Kills processes repeatedly while records flow, then pauses the source and returns the stream's records.
async fn under_kills(node: &mut IoNode, rounds: usize, random: &mut StdRng) -> Vec<Stored> {
    let mut before = 0;
    for round in 0..rounds {
        // Kill at a random point: between two states, within a batch or during a start.
        before = node.until_ids("people_items", before + random.random_range(1..60)).await.len();
        let processes = node.processes();
        let what = match random.random_range(0..3) {
            0 if !processes.is_empty() => {
                kill(&processes[random.random_range(0..processes.len())..][..1]);
                "a connector"
            }
            1 => {
                node.kill_and_start().await;
                "the node"
            }
            _ => {
                node.kill();
                kill(&processes);
                node.start_again().await;
                "the node and its connectors"
            }
        };
        println!("kill {round}: {what}, after {before} records");
    }
    let kept = node.ids("people_items").await.len();
    node.until_ids("people_items", kept + 30).await;
    node.pause("people").await;
    node.reaches("people", "STOPPED").await;
    let stored = node.stored("people_items").await;
    let records: Vec<Value> = stored.iter().map(|record| record.data.parse().expect("JSON")).collect();
    check(&records, &node.notes, rounds);
    stored
}

/// Id and name of each record, in order.
fn sorted(records: impl Iterator<Item = (u64, String)>) -> Vec<(u64, String)> {
    let mut records: Vec<_> = records.collect();
    records.sort_unstable();
    records
}

fn members(stored: &[Stored]) -> Vec<(u64, String)> {
    sorted(stored.iter().map(|record| (id_of(&record.data), format!("item {}", id_of(&record.data)))))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_record_arrives_despite_random_kills() {
    let (rounds, mut random) = plan();
    let mut node = IoNode::start().await;
    node.source("people", endless(), json!({})).await;
    node.until_ids("people_items", 1).await;
    let often = json!({"state_every": {"records": 9, "time": "200ms"}});
    node.sink("lake", "people_items", json!({}), often).await;
    let stored = under_kills(&mut node, rounds, &mut random).await;

    let delivered = node.until_delivered("lake", stored.len()).await;
    let different: BTreeMap<&String, &BTreeMap<String, String>> =
        delivered.iter().map(|record| (&record.id, &record.members)).collect();
    let written = different.values().map(|members| {
        (members["id"].parse().expect("a number"), members["name"].trim_matches('"').to_owned())
    });
    assert_eq!(sorted(written), members(&stored));
    node.delete("people").await;
    node.delete("lake").await;
    node.until_no_process_is_left().await;
}

mod system {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn table_has_every_record_once_despite_random_kills() {
        let (rounds, mut random) = plan();
        let postgres = Postgres::start().expect("a PostgreSQL server");
        // The destination binary is next to the server binary.
        let flags = ["--io-connector".to_owned(), "sink postgresql hstream-destination".to_owned()];
        let mut node = IoNode::start_with(Store::default(), &flags).await;
        node.source("people", endless(), json!({})).await;
        node.until_ids("people_items", 1).await;
        let config = json!({
            "config": postgres.config(), "stream": "people_items", "state_every": {"records": 9, "time": "200ms"},
        });
        node.create("table", "SINK", "postgresql", &config).await.expect("it is created");
        let stored = under_kills(&mut node, rounds, &mut random).await;

        // The table exists only after the first commit.
        let tables = "SELECT tablename FROM pg_tables WHERE tablename = 'people_items'";
        let count = || match postgres.query(tables).len() {
            0 => 0,
            _ => postgres.query("SELECT count(*) FROM people_items")[0][0].parse().expect("a number"),
        };
        eventually("all rows", TIMEOUT, || async { (count() >= stored.len()).then_some(()) }).await;
        let rows = postgres.query("SELECT id, name FROM people_items");
        let rows = rows.into_iter().map(|row| (row[0].parse().expect("a number"), row[1].clone()));
        assert_eq!(sorted(rows), members(&stored));
    }
}
