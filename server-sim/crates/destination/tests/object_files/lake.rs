//! Numbered records, and access to the published files of a directory or a bucket.

use super::minio::Minio;
use crate::support::{Setup, catalog, state};
use hstream_testkit::sample;
use rand::{Rng as _, SeedableRng as _, rngs::StdRng};
use serde_json::{Value, json};
use std::{
    fs,
    io::{BufRead as _, Write as _},
    ops::Range,
    path::{Path, PathBuf},
};

/// 2026-01-05T10:00:00Z.
pub const MORNING_MS: u64 = 1_767_607_200_000;
pub const DAY_MS: u64 = 86_400_000;

/// Returns a record of the stream `users` as the server sends it. `fields` is inserted verbatim.
pub fn appended(id: &str, time_ms: u64, fields: &str) -> String {
    format!(
        r#"{{"type":"RECORD","record":{{"stream":"users","emitted_at":{time_ms},"data":{{"_hstream_record_id":"{id}",{fields}}}}}}}"#
    )
}

pub fn numbers_catalog() -> Value {
    catalog(json!({"n": {"type": "integer"}}), json!({}))
}

/// Returns the records with these numbers, in three shards and two partitions. `state(n)` follows every tenth.
pub fn numbers(range: Range<u64>) -> Vec<String> {
    let lines = range.flat_map(|n| {
        let id = format!("{}-{}-{}", n % 3, n / 12 + 1, n % 12);
        let record = appended(&id, MORNING_MS + n % 2 * DAY_MS, &format!(r#""n":{n}"#));
        [Some(record), (n % 10 == 9).then(|| state(n as usize + 1))]
    });
    lines.flatten().collect()
}

/// Returns the number of an echoed state.
pub fn confirmed(line: &str) -> Option<u64> {
    serde_json::from_str::<Value>(line).ok()?["state"]["stream"]["stream_state"]["n"].as_u64()
}

pub fn send(input: &mut impl std::io::Write, lines: &[String]) {
    input.write_all((lines.join("\n") + "\n").as_bytes()).unwrap();
}

/// Returns the files below a folder in the order of their paths.
pub fn files_below(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().map(|entry| entry.unwrap().path());
    let mut files: Vec<PathBuf> =
        entries.flat_map(|path| if path.is_dir() { files_below(&path) } else { vec![path] }).collect();
    files.sort();
    files
}

/// Returns the paths of the files below a folder, relative to it.
pub fn names_below(folder: &Path) -> Vec<String> {
    files_below(folder).iter().map(|path| path.strip_prefix(folder).unwrap().display().to_string()).collect()
}

/// Returns the sorted numbers in the JSON Lines files below a folder.
pub fn numbers_below(folder: &Path) -> Vec<u64> {
    let text: String = files_below(folder).iter().map(|path| fs::read_to_string(path).unwrap()).collect();
    let number = |line: &str| serde_json::from_str::<Value>(line).unwrap()["n"].as_u64().unwrap();
    let mut numbers: Vec<u64> = text.lines().map(number).collect();
    numbers.sort_unstable();
    numbers
}

/// Moves the published files of the stream `users` into a separate folder, as a loader does. Returns that folder.
pub fn take_files(setup: &Setup, bucket: Option<(&Minio, &str)>) -> PathBuf {
    let taken = setup.folder.path().join("taken");
    let keep = |name: &str, contents: &[u8]| {
        let path = taken.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        let file = fs::File::create_new(path);
        file.unwrap_or_else(|_| panic!("{name} was published twice")).write_all(contents).unwrap();
    };
    match bucket {
        Some((minio, path)) => {
            let prefix = format!("{path}/users/");
            for key in minio.keys(&prefix) {
                keep(&key[prefix.len()..], &minio.get(&key));
                minio.delete(&key);
            }
        }
        None => {
            let folder = setup.file("users");
            for name in names_below(&folder) {
                keep(&name, &fs::read(folder.join(&name)).unwrap());
            }
            let _ = fs::remove_dir_all(folder);
        }
    }
    taken
}

/// Delivers `total` numbers as the server does, and kills the program at `kills` seeded points.
/// `after_each` runs between two runs. Returns the number of kills that left records unconfirmed.
pub fn deliver_with_kills(setup: &Setup, total: u64, kills: u64, mut after_each: impl FnMut()) -> u64 {
    let (mut from, mut effective) = (0, 0);
    let mut random = StdRng::seed_from_u64(sample::seed());
    for kill in 1..=kills {
        let (mut child, mut input, output) = setup.start(&numbers_catalog());
        let end = total * kill / kills;
        let lines = numbers(from..end);
        let writer = std::thread::spawn(move || {
            let _ = input.write_all((lines.join("\n") + "\n").as_bytes());
        });
        // Kill it at a random time after a confirmation beyond the previous run's input.
        let mut states = output.lines().map_while(Result::ok).filter_map(|line| confirmed(&line));
        let reached = states.find(|n| *n > end - total / kills).expect("the run confirms records");
        std::thread::sleep(std::time::Duration::from_micros(random.random_range(0..20_000)));
        child.kill().unwrap();
        child.wait().unwrap();
        writer.join().unwrap();
        let reached = states.last().unwrap_or(reached);
        effective += u64::from(reached < end);
        // The server may lose confirmations too.
        from = if random.random_ratio(1, 3) { from } else { reached };
        after_each();
    }
    setup.write_all(&numbers_catalog(), &numbers(from..total));
    effective
}
