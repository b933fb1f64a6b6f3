//! Tests of stdin, stdout and stderr.

use super::*;
use crate::process::group::Stage;
use proptest::prelude::*;
use std::os::fd::OwnedFd;
use tokio::sync::watch;

#[tokio::test]
async fn program_that_floods_stderr_before_reading_does_not_deadlock() {
    const LINES: usize = 40_000;
    let task = Task::new().await;
    let script = format!(
        "import sys\nfor n in range({LINES}): print('noise', n, 'x' * 80, file=sys.stderr)\n\
         for line in sys.stdin: sys.stdout.write(line)\nprint('that was all', file=sys.stderr)"
    );
    let process = task.launch(&python(&script), &[]).await.unwrap();
    let Process { mut input, mut output, group, .. } = process;
    let write = async {
        for number in 0..LINES {
            input.write(format!("{number} {}\n", "y".repeat(80)).as_bytes()).await.unwrap();
        }
        input.close().await;
        assert_eq!(input.write(b"more").await.unwrap_err().kind(), io::ErrorKind::BrokenPipe);
    };
    let read = async {
        let mut number = 0;
        while let Some(Line::Whole(line)) = output.next().await.unwrap() {
            assert_eq!(line, format!("{number} {}", "y".repeat(80)));
            number += 1;
        }
        number
    };
    let ((), read) = tokio::time::timeout(HANG_TIMEOUT, async { tokio::join!(write, read) }).await.unwrap();
    assert_eq!(read, LINES);
    assert_eq!(group.exit().await.code, Some(0));
    assert_eq!(group.last_stderr_line().as_deref(), Some("that was all"));
}

#[tokio::test]
async fn long_lines_arrive_whole() {
    let sizes = [65_535, 65_536, 65_537, 0, 3, 30 << 20, 1, 30 << 20, 0, 7];
    let task = Task::new().await;
    let script = format!(
        "import sys\nfor n, size in enumerate({sizes:?}):\n  \
         sys.stdout.write(chr(97 + n) * size + ['\\n', '\\r\\n'][n % 2] * (n < {}))",
        sizes.len() - 1
    );
    let mut process = task.launch(&python(&script), &[]).await.unwrap();
    for (number, size) in sizes.into_iter().enumerate() {
        let line = line(&mut process).await.unwrap();
        assert_eq!(line.len(), size, "line {number}");
        assert!(line.iter().all(|byte| *byte == b'a' + number as u8), "line {number}");
    }
    assert_eq!(line(&mut process).await, None);
    assert_eq!(line(&mut process).await, None, "the end stays the end");
}

#[tokio::test]
async fn a_line_that_is_too_long_is_skipped_and_measured() {
    let task = Task::new().await;
    let size = MAX_LINE + 1;
    let script = format!("import sys\nsys.stdout.write('begin' + 'x' * {} + '\\r\\nnext\\n')", size - 5);
    let mut process = task.launch(&python(&script), &[]).await.unwrap();
    let too_long = process.output.next().await.unwrap().unwrap();
    let Line::TooLong { start, bytes } = too_long else { panic!("a whole line") };
    assert_eq!((start.len(), bytes), (64 << 10, size as u64));
    assert!(start.starts_with(b"beginx"));
    assert_eq!(rest(&mut process).await, ["next"]);
}

/// Covers lines near the limit, all terminators and all read sizes. The paused clock advances as
/// soon as nothing is left to read.
#[tokio::test(start_paused = true)]
async fn line_splitting_is_independent_of_read_sizes() {
    const LONGEST: usize = 8;
    let mut text = Vec::new();
    let mut expected = Vec::new();
    for (end, size) in ["\n", "\r\n"].into_iter().flat_map(|end| (0..12).map(move |size| (end, size))) {
        let line = "abcdefghijkl".get(..size).unwrap();
        text.extend(format!("{line}{end}").bytes());
        let bytes = Bytes::from(line);
        expected.push(match size > LONGEST {
            true => Line::TooLong { start: bytes, bytes: size as u64 },
            false => Line::Whole(bytes),
        });
    }
    for last in ["", "z", "0123456789"] {
        let text = [&text[..], last.as_bytes()].concat();
        for size in 1..30 {
            let found = read(text.chunks(size), LONGEST).await;
            let ends: Vec<u64> = found.iter().map(size_of_line).collect();
            assert_eq!(
                ends[..24],
                expected.iter().map(size_of_line).collect::<Vec<_>>()[..],
                "reads of {size}"
            );
            for (found, expected) in found.iter().zip(&expected) {
                let (found, expected) = (found.clone().into_start(), expected.clone().into_start());
                assert!(!found.is_empty() || expected.is_empty());
                // The kept prefix of an oversized line may include part of its terminator.
                let found = found.strip_suffix(b"\r").unwrap_or(&found);
                assert!(expected.starts_with(found), "{found:?} {expected:?}");
            }
            assert_eq!(ends.get(24).copied().unwrap_or_default(), last.len() as u64);
        }
    }
}

/// Writes the parts to a pipe and returns the lines read. Requires a paused clock.
async fn read(parts: impl Iterator<Item = &[u8]>, longest: usize) -> Vec<Line> {
    let (read, write) = io::pipe().unwrap();
    let (_stage, program) = watch::channel(Stage::Runs);
    let mut lines = Lines::new(OwnedFd::from(read), program).unwrap().cut_at(longest);
    let mut found = Vec::new();
    for part in parts {
        io::Write::write_all(&mut &write, part).unwrap();
        // Drain the pipe before the next write.
        while let Ok(line) = tokio::time::timeout(Duration::from_millis(1), lines.next()).await {
            found.extend(line.unwrap());
        }
    }
    drop(write);
    while let Some(line) = lines.next().await.unwrap() {
        found.push(line);
    }
    found
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(hstream_testkit::sample::some_or_all(100, 2000)))]

    #[test]
    fn output_is_split_at_lf_and_crlf(
        parts in prop::collection::vec("[ab\r\n]{0,9}|\r?\n|\r", 0..12),
        longest in 0..12_usize,
    ) {
        let text = parts.concat();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build();
        let found = runtime.unwrap().block_on(read(parts.iter().map(String::as_bytes), longest));
        let expected = text.split_terminator('\n').map(|line| line.strip_suffix('\r').unwrap_or(line));
        prop_assert_eq!(found.len(), expected.clone().count(), "{:?}", text);
        for (found, expected) in found.into_iter().zip(expected) {
            match found {
                Line::Whole(line) => {
                    prop_assert_eq!(line, expected);
                    prop_assert!(expected.len() <= longest);
                }
                Line::TooLong { start, bytes } => {
                    prop_assert_eq!(bytes, expected.len() as u64);
                    prop_assert!(expected.len() > longest);
                    let with_end = format!("{expected}\r");
                    prop_assert!(with_end.as_bytes().starts_with(&start));
                }
            }
        }
    }
}

fn size_of_line(line: &Line) -> u64 {
    match line {
        Line::Whole(line) => line.len() as u64,
        Line::TooLong { bytes, .. } => *bytes,
    }
}

#[tokio::test]
async fn output_ends_at_program_exit_even_if_a_child_holds_the_pipe() {
    let task = Task::new().await;
    let mut process = task.shell("sleep 1000 & echo $!; seq 20000 | tr '\\n' ' '; exit 3", &[]).await;
    let child = printed_process(&mut process).await;
    let numbers = text(&mut process).await;
    assert!(numbers.starts_with("1 2 ") && numbers.ends_with(" 19999 20000 "), "{} bytes", numbers.len());
    assert_eq!(line(&mut process).await, None);
    assert_eq!(tokio::time::timeout(HANG_TIMEOUT, process.group.exit()).await.unwrap().code, Some(3));
    let refused = tokio::time::timeout(HANG_TIMEOUT, process.input.write(&[b'x'; 100_000])).await.unwrap();
    assert_eq!(refused.unwrap_err().kind(), io::ErrorKind::BrokenPipe);
    assert!(child.is_alive(), "its end is the business of the group");
    drop(process);
    ends(child).await;
}

#[tokio::test]
async fn output_ends_even_if_a_child_keeps_writing() {
    let task = Task::new().await;
    let mut process = task.shell("yes & yes >&2 & exit 3", &[]).await;
    let output = &mut process.output;
    let read = async { while output.next().await.unwrap().is_some() {} };
    tokio::time::timeout(HANG_TIMEOUT, read).await.unwrap();
    assert_eq!(tokio::time::timeout(HANG_TIMEOUT, process.group.exit()).await.unwrap().code, Some(3));
}

#[tokio::test]
async fn most_relevant_stderr_line_is_kept_with_secrets_masked() {
    let task = Task::new().await;
    let secret_paths = crate::secrets::SecretPaths::default();
    let config = serde_json::json!({"password": "hunter2hunter2"});
    task.log.set_secrets(secret_paths.secrets(config.as_object().unwrap()));
    let process = task.launch(&python("raise KeyError('hunter2hunter2')"), &[]).await.unwrap();
    assert_eq!(process.group.exit().await.to_string(), "exit code 1");
    assert_eq!(process.group.last_stderr_line().as_deref(), Some("KeyError: '**********'"));
    let log = task.log.read(1, 100).await.unwrap();
    assert!(log.contains("Traceback") && log.contains("KeyError: '**********'"), "{log}");
    assert!(!log.contains("hunter2"), "{log}");
}
