//! Tests of the task log: paging, rotation, masking and slow disks.

use super::files::{MAX_FILE_BYTES, MAX_FILES};
use super::*;
use crate::secrets::SecretPaths;
use hstream_testkit::HANG_TIMEOUT;
use rustix::fs::{CWD, Mode, mkfifoat};
use std::fs;
use std::os::unix::fs::PermissionsExt as _;

fn secrets(password: &str) -> Secrets {
    let config = serde_json::json!({ "password": password });
    SecretPaths::default().secrets(config.as_object().unwrap())
}

/// Level and text of each line of a page.
fn texts(page: &str) -> Vec<&str> {
    page.lines().map(|line| line.split_once(' ').map_or(line, |(_, rest)| rest)).collect()
}

#[tokio::test]
async fn deleted_log_file_is_recreated() {
    let dir = tempfile::tempdir().unwrap();
    let log = TaskLog::open(dir.path()).await.unwrap();
    log.line(Level::INFO, "before");
    assert_eq!(texts(&log.read(1, 10).await.unwrap()), ["INFO before"]);
    fs::remove_file(dir.path().join("log/1.log")).unwrap();
    log.line(Level::INFO, "after");
    assert_eq!(texts(&log.read(2, 10).await.unwrap()), ["INFO after"]);
}

#[tokio::test]
async fn lines_have_time_and_level_and_no_secrets() {
    let dir = tempfile::tempdir().unwrap();
    let log = TaskLog::open(dir.path()).await.unwrap();
    log.line(Level::INFO, "before hunter2");
    log.set_secrets(secrets("hunter2"));
    log.line(Level::WARN, "at hunter2!\r\n  in line 7\n");
    log.line(Level::ERROR, "\u{1b}[31mred\u{7}\tend");
    let page = log.read(1, 10).await.unwrap();
    let expected =
        ["INFO before hunter2", "WARN at **********!", "WARN   in line 7", "ERROR \\u{1b}[31mred\\u{7}\tend"];
    assert_eq!(texts(&page), expected);
    let time = page.split_once(' ').unwrap().0;
    let age = chrono::Utc::now() - chrono::DateTime::parse_from_rfc3339(time).unwrap().to_utc();
    assert!(time.len() == 24 && age.num_seconds().abs() < 60, "{time}");
    for (begin, count, lines) in
        [(2, 2, &expected[1..3]), (4, 9, &expected[3..]), (5, 9, &[]), (0, 9, &[]), (1, 0, &[])]
    {
        assert_eq!(texts(&log.read(begin, count).await.unwrap()), lines, "{begin} {count}");
    }
    let mode = |path: &Path| path.metadata().unwrap().permissions().mode() & 0o777;
    assert_eq!((mode(&dir.path().join("log")), mode(&dir.path().join("log/1.log"))), (0o700, 0o600));
}

#[tokio::test]
async fn log_continues_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    for text in ["one", "two"] {
        let log = TaskLog::open(dir.path()).await.unwrap();
        log.line(Level::INFO, text);
        log.flush().await;
    }
    // Simulate a crash in the middle of a write.
    let path = dir.path().join("log/1.log");
    fs::write(&path, [&fs::read(&path).unwrap()[..], b"2026-12-20T1"].concat()).unwrap();
    let log = TaskLog::open(dir.path()).await.unwrap();
    log.line(Level::INFO, "three");
    let page = log.read(1, 9).await.unwrap();
    assert_eq!(texts(&page), ["INFO one", "INFO two", "INFO three"]);
    assert!(page.lines().all(|line| line.find(' ') == Some(24)), "{page}");
}

#[tokio::test]
async fn the_last_lines_are_written_after_the_log_is_dropped() {
    let dir = tempfile::tempdir().unwrap();
    let log = TaskLog::open(dir.path()).await.unwrap();
    log.line(Level::INFO, "first");
    log.flush().await;
    log.line(Level::INFO, "last");
    drop(log);
    let read = || async {
        fs::read_to_string(dir.path().join("log/1.log")).ok().filter(|text| text.contains("last"))
    };
    hstream_testkit::eventually("the last line", HANG_TIMEOUT, read).await;
}

fn said(text: String) -> Text {
    Text { time: SystemTime::now(), level: Level::INFO, text, whole: None, secrets: Secrets::default() }
}

#[test]
fn log_keeps_only_the_newest_lines_and_pages_are_contiguous() {
    let dir = tempfile::tempdir().unwrap();
    let folder = dir.path().join("log");
    let mut log = Files::open(folder.clone()).unwrap();
    let line = |number: u64| format!("line {number} {}", "x".repeat(number as usize % 200));
    let last = 100_000;
    for first in (1..=last).step_by(500) {
        log.write(&(first..first + 500).map(|number| said(line(number))).collect::<Vec<_>>(), 0);
    }
    let sizes: Vec<u64> =
        fs::read_dir(&folder).unwrap().map(|file| file.unwrap().metadata().unwrap().len()).collect();
    assert_eq!(sizes.len(), MAX_FILES);
    assert!(sizes.iter().sum::<u64>() < MAX_FILES as u64 * (MAX_FILE_BYTES + 1000), "{sizes:?}");

    let gone = files::read(&folder, 1, 100).unwrap();
    let oldest: u64 = gone.trim_end_matches("]\n").rsplit_once(' ').unwrap().1.parse().unwrap();
    assert_eq!(gone, format!("[lines 1 to {} are gone, the oldest line is {oldest}]\n", oldest - 1));
    assert_eq!(files::read(&folder, oldest - 1, 100).unwrap(), gone);
    let mut next = oldest;
    while next <= last {
        let page = files::read(&folder, next, 777).unwrap();
        let lines = texts(&page);
        assert!(lines.len() == 777 || next + lines.len() as u64 == last + 1, "{} at {next}", lines.len());
        for text in lines {
            assert_eq!(text, format!("INFO {}", line(next)));
            next += 1;
        }
    }
    assert_eq!(files::read(&folder, next, 100).unwrap(), "");
    assert!(files::read(&folder, oldest, u64::MAX).unwrap().len() <= 1 << 20);
}

#[tokio::test]
async fn stalled_disk_does_not_block_logging_and_dropped_lines_are_counted() {
    const LINES: usize = 50_000;
    let dir = tempfile::tempdir().unwrap();
    let log = TaskLog::open(dir.path()).await.unwrap();
    // Opening a FIFO without a reader blocks the writer, which simulates a hung disk.
    let stalled = dir.path().join("log/1.log");
    mkfifoat(CWD, &stalled, Mode::RUSR | Mode::WUSR).unwrap();
    log.line(Level::INFO, "the first");
    let taken = || async { log.queue.0.waiting().texts.is_empty().then_some(()) };
    hstream_testkit::eventually("writing the first line", HANG_TIMEOUT, taken).await;
    for number in 0..LINES {
        log.line(Level::INFO, &format!("{number} {}", "x".repeat(100)));
    }
    assert!(log.queue.0.waiting().bytes < MAX_QUEUED_BYTES + 1000);
    // The writer is unblocked, and its first write fails because a FIFO cannot be truncated.
    let reader = fs::File::open(&stalled).unwrap();
    fs::remove_file(&stalled).unwrap();
    let page = log.read(1, u64::MAX).await.unwrap();
    drop(reader);
    let (reported, kept): (Vec<&str>, Vec<&str>) =
        texts(&page).into_iter().partition(|text| text.starts_with("WARN "));
    let missing = reported.iter().map(|text| {
        text["WARN ".len()..].split_once(" lines are missing here").unwrap().0.parse::<usize>().unwrap()
    });
    assert_eq!(missing.sum::<usize>() + kept.len(), LINES + 1);
    assert!(kept.len() > 1000 && texts(&page).last() == reported.last(), "{} lines were kept", kept.len());
}

#[tokio::test]
async fn long_text_is_truncated_without_exposing_part_of_a_secret() {
    let dir = tempfile::tempdir().unwrap();
    let log = TaskLog::open(dir.path()).await.unwrap();
    let secret = "0123456789".repeat(300);
    log.set_secrets(secrets(&secret));
    // The truncation falls inside the last secret, and masking the earlier ones shortens the text.
    let text = format!("{}\n", secret.repeat(3)).repeat(20);
    log.line(Level::INFO, &text);
    log.line(Level::INFO, &"ü".repeat(9000));
    let page = log.read(1, 100).await.unwrap();
    assert!(!page.contains("0123456789"), "{page}");
    assert!(page.contains("the rest is left out: it had 180020 bytes in all"), "{page}");
    let last = texts(&page).pop().unwrap();
    assert_eq!(last, format!("INFO {} [and 9808 bytes]", "ü".repeat(4096)));
}
