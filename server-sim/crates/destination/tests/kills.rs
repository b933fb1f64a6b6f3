//! Crash tests: `kill -9` at random points, with the input resuming after the last echoed state.

use crate::support::{Setup, catalog, ended, record, sqlite, state};
use hstream_testkit::{Postgres, sample};
use rand::{Rng as _, SeedableRng as _, rngs::StdRng};
use serde_json::json;
use std::{
    io::{BufRead as _, Write as _},
    time::Duration,
};

const RECORDS: usize = 20_000;
const KILLS: usize = 10;

/// Record `n` of two shards, in batches of ten.
fn line(n: usize) -> String {
    let id = format!("{}-{}-{}", 7 + n % 2, 1_000_000 + n / 20, n % 20 / 2);
    record(&format!(
        r#"{{"_hstream_record_id":"{id}","n":{n},"large":{}{n:05},"price":{n}.2500,"name":"user \"{n}\"\n"}}"#,
        i64::MAX
    ))
}

/// Returns the number of records that were sent.
fn write_with_kills(setup: &Setup) -> usize {
    let fields = json!({"_hstream_record_id": {"type": "string"}, "n": {"type": "integer"}, "large": {"type": "integer"},
        "price": {"type": "number"}, "name": {"type": ["null", "string"]}});
    let catalog = catalog(fields, json!({}));
    let mut random = StdRng::seed_from_u64(sample::seed());
    let (mut confirmed, mut sent) = (0, 0);
    for run in 0.. {
        let (mut child, mut input, output) = setup.start(&catalog);
        let sizes: Vec<usize> = (0..RECORDS).map(|_| random.random_range(1..=500)).collect();
        let from = confirmed;
        let writer = std::thread::spawn(move || {
            let mut next = from;
            for size in sizes {
                let end = (next + size).min(RECORDS);
                let mut lines: Vec<String> = (next..end).map(line).collect();
                lines.push(state(end));
                if end == RECORDS {
                    lines.push(ended("COMPLETE"));
                }
                if input.write_all((lines.join("\n") + "\n").as_bytes()).is_err() {
                    return end - from;
                }
                next = end;
                if next == RECORDS {
                    break;
                }
            }
            next - from
        });
        // Some runs are killed before their first state. The last run completes.
        let die_after = (run < KILLS)
            .then(|| (random.random_range(0..8), Duration::from_micros(random.random_range(0..20_000))));
        let mut states = 0;
        let mut lines = output.lines();
        while die_after.is_none_or(|(after, _)| states < after) {
            let Some(line) = lines.next() else { break };
            let message: serde_json::Value = serde_json::from_str(&line.unwrap()).unwrap();
            confirmed = message["state"]["stream"]["stream_state"]["n"].as_u64().unwrap() as usize;
            states += 1;
        }
        if let Some((_, delay)) = die_after {
            std::thread::sleep(delay);
            // States echoed in the meantime are ignored, so their records are sent again.
            child.kill().unwrap();
        }
        sent += writer.join().unwrap();
        let status = child.wait().unwrap();
        if die_after.is_none() {
            assert!(status.success());
            assert_eq!(confirmed, RECORDS);
            return sent;
        }
    }
    unreachable!("the last run goes to the end")
}

fn expected() -> Vec<String> {
    let sum = RECORDS * (RECORDS - 1) / 2;
    [RECORDS, RECORDS, sum, RECORDS].iter().map(usize::to_string).collect()
}

#[test]
fn sqlite_has_every_record_once() {
    let setup = Setup::new(json!({"type": "sqlite", "path": "people.db"}));
    write_with_kills(&setup);
    let exact = format!(
        "large = '{}' || printf('%05d', n) AND price = n + 0.25 AND name = 'user \"' || n || '\"' || char(10)",
        i64::MAX
    );
    let sql =
        format!("SELECT count(*), count(DISTINCT n), sum(n), count(*) FILTER (WHERE {exact}) FROM users");
    assert_eq!(sqlite(&setup.file("people.db"), &sql), [expected()]);
}

#[test]
fn a_file_has_every_record_once() {
    let setup = Setup::new(json!({"type": "jsonl"}));
    write_with_kills(&setup);
    let text = std::fs::read_to_string(setup.file("users.jsonl")).unwrap();
    let mut lines: Vec<&str> = text.lines().collect();
    let data = |n| {
        let line = line(n);
        let start = line.find(r#""data":"#).unwrap() + 7;
        line[start..line.rfind(r#","emitted_at""#).unwrap()].to_owned()
    };
    assert_eq!(lines.len(), RECORDS);
    assert_eq!(lines[0], data(0));
    let mut expected: Vec<String> = (0..RECORDS).map(data).collect();
    lines.sort_unstable();
    expected.sort_unstable();
    assert!(lines == expected, "the file holds other records");
}

/// Needs PostgreSQL.
mod system {
    use super::*;

    #[test]
    fn postgres_has_every_record_once() {
        let postgres = Postgres::start().unwrap();
        let sent = write_with_kills(&Setup::new(postgres.config()));
        println!("{sent} records sent for {RECORDS}");
        let exact = format!(
            "large::text = '{}' || lpad(n::text, 5, '0') AND price::text = n || '.2500' AND name = 'user \"' || n || E'\"\\n'",
            i64::MAX
        );
        let sql =
            format!("SELECT count(*), count(DISTINCT n), sum(n), count(*) FILTER (WHERE {exact}) FROM users");
        assert_eq!(postgres.query(&sql), [expected()]);
        // A duplicate record leaves no trace, not even a dead row.
        let updated = postgres.query("SELECT n_tup_upd FROM pg_stat_user_tables WHERE relname = 'users'");
        assert_eq!(updated, [["0"]]);
    }
}
