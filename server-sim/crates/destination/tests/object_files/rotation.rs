//! Rotation, partitions and settings.

use super::{
    duckdb::query,
    lake::{
        DAY_MS, MORNING_MS, appended, confirmed, files_below, names_below, numbers, numbers_below,
        numbers_catalog, send,
    },
};
use crate::support::{Setup, catalog, state};
use serde_json::json;
use std::{fs, io::BufRead as _};

#[test]
fn a_quiet_stream_is_published_by_age_and_only_then_confirmed() {
    let setup = Setup::of_type("files", json!({"format": "jsonl", "file_age": "300ms"}));
    let (mut child, mut input, output) = setup.start(&numbers_catalog());
    let mut states = output.lines().filter_map(|line| confirmed(&line.unwrap()));
    for end in [10, 20] {
        send(&mut input, &numbers(end - 10..end));
        assert_eq!(states.next(), Some(end));
        assert_eq!(numbers_below(&setup.file("users")), Vec::from_iter(0..end));
    }
    send(&mut input, &[state(21)]);
    assert_eq!(states.next(), Some(21), "a state without new records");
    drop(input);
    assert!(child.wait().unwrap().success());
    for file in files_below(&setup.file("users")) {
        assert!(fs::metadata(&file).unwrap().len() > 0, "{file:?} is empty");
    }
}

#[test]
fn check_names_each_problem_and_leaves_nothing() {
    let mut setup = Setup::of_type("files", json!({"path": "a/b"}));
    assert_eq!(setup.check_with(Some(&numbers_catalog())), None);
    assert_eq!(fs::read_dir(setup.file("")).unwrap().count(), 0);

    let replacing = catalog(json!({}), json!({"minimum_generation_id": 1}));
    assert!(setup.check_with(Some(&replacing)).unwrap().contains("cannot be overwritten"));
    fs::write(setup.file("taken"), "").unwrap();
    for (config, expected) in [
        (json!({"path": "../out"}), "without .."),
        (json!({"path": "taken/below"}), "cannot write to the folder"),
        (json!({"format": "csv"}), "parquet, jsonl, jsonl.gz"),
        (json!({"file_size": 5}), "from 1KB"),
        (json!({"file_age": "0s"}), "above zero"),
        (json!({"numbers": "decimal(39,0)"}), "at most 38"),
        (json!({"partition_prefix": "../"}), "letters"),
        (json!({"partition_by": "none", "partition_field": "at"}), "date or hour"),
    ] {
        setup.config = config;
        let message = setup.check().unwrap();
        assert!(message.contains(expected), "{message}");
    }
}

/// Needs DuckDB.
mod system {
    use super::*;

    #[test]
    fn files_rotate_by_size_and_their_names_sort_in_order() {
        for format in ["parquet", "jsonl"] {
            let setup = Setup::of_type(
                "files",
                json!({"format": format, "file_size": 40_000, "partition_by": "none"}),
            );
            setup.write_all(&numbers_catalog(), &numbers(0..8000));
            let files = files_below(&setup.file("users"));
            let sizes: Vec<u64> = files.iter().map(|file| fs::metadata(file).unwrap().len()).collect();
            let (_, full) = sizes.split_last().unwrap();
            assert!(full.len() >= 2 && full.iter().all(|size| (40_000..60_000).contains(size)), "{sizes:?}");
            let [found] = query(&setup.file(""), [&format!("SELECT n FROM '**/*.{format}'")]);
            assert!(found.into_iter().eq((0..8000).map(|n| n.to_string())));
        }
    }

    #[test]
    fn a_field_selects_the_partition() {
        let config = json!({"partition_by": "hour", "partition_field": "at", "partition_prefix": "p_"});
        let mut setup = Setup::of_type("files", config);
        setup.notes_rejected = true;
        let times = [
            r#""2026-03-01T01:30:00+02:00""#,
            r#""2026-03-02""#,
            "1767607200000",
            "null",
            "1767607200",
            r#""soon""#,
        ];
        let lines = times
            .iter()
            .enumerate()
            .map(|(n, at)| appended(&format!("1-1-{n}"), 0, &format!(r#""date":{n},"at":{at}"#)));
        let catalog = catalog(json!({"date": {"type": "integer"}, "at": {}}), json!({}));
        assert_eq!(setup.write_all(&catalog, &lines.collect::<Vec<_>>()).rejected(), ["1-1-4", "1-1-5"]);
        assert!(names_below(&setup.file("users"))[0].starts_with("p_date=2026-01-05/p_hour=10/"));
        assert_eq!(
            query(&setup.file(""), ["SELECT date, p_date, p_hour::INT FROM '**/*.parquet' ORDER BY date"]),
            [["0|2026-02-28|23", "1|2026-03-02|0", "2|2026-01-05|10", "3|NULL|NULL"]]
        );
    }

    #[test]
    fn a_field_with_the_name_of_a_folder_is_kept_with_a_warning() {
        let mut setup = Setup::of_type("files", json!({"path": "parquet", "partition_by": "hour"}));
        let catalog = catalog(json!({"Date": {"type": "string"}}), json!({}));
        let lines = [appended("1-1-0", MORNING_MS, r#""Date":"yesterday","hour":"late""#)];
        assert_eq!(setup.check_with(Some(&catalog)), None);
        let log = setup.write_all(&catalog, &lines).text;
        assert!(log.contains("_hstream_field_Date") && log.contains("_hstream_field_hour"), "{log}");
        setup.config = json!({"path": "lines", "format": "jsonl"});
        assert!(setup.write_all(&catalog, &lines).text.contains("Hive partitioning turned off"));
        let found = query(
            &setup.file(""),
            [
                "SELECT date, hour, _hstream_field_date, _hstream_field_hour FROM '**/*.parquet'",
                "SELECT date FROM read_json('**/*.jsonl', hive_partitioning = false)",
            ],
        );
        assert_eq!(found, [["2026-01-05|10|yesterday|late"], ["yesterday"]]);
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn unordered_partitions_take_bounded_memory_and_no_open_files() {
        const RECORDS: u64 = 3000;
        let setup = Setup::of_type("files", json!({"file_age": "1h"}));
        let (mut child, mut input, output) =
            setup.start(&catalog(json!({"text": {"type": "string"}}), json!({})));
        // 120 MB in 300 partitions.
        let fields = format!(r#""text":"{}""#, "x".repeat(40_000));
        for n in 0..RECORDS {
            send(&mut input, &[appended(&format!("1-1-{n}"), MORNING_MS + n * 7 % 300 * DAY_MS, &fields)]);
        }
        let process = format!("/proc/{}", child.id());
        let status = fs::read_to_string(format!("{process}/status")).unwrap();
        let peak =
            status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.trim().strip_suffix(" kB")).unwrap();
        assert!(peak.parse::<u64>().unwrap() < 90_000, "{peak} kB");
        assert!(fs::read_dir(format!("{process}/fd")).unwrap().count() < 20);
        assert!(!setup.file("users").exists(), "unfinished files are invisible");
        drop(input);
        assert!(child.wait().unwrap().success());
        drop(output);
        let sql = "SELECT count(*), count(DISTINCT date), count(DISTINCT filename), min(length(text))
            FROM read_parquet('**/*.parquet', filename = true)";
        assert_eq!(query(&setup.file(""), [sql]), [["3000|300|300|40000"]]);
    }
}
