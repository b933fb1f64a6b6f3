//! Reads statements from the command line, files and stdin on a dedicated thread.

use super::statement::{Splitter, Statement};
use crate::decoding::{self, HAS_NUL, InputEncoding};
use anyhow::{Context as _, Result, anyhow, bail};
use encoding_rs::Encoding;
use hstreamdb_proto::parse::lines::{self, LineEnd};
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read as _};
use std::path::PathBuf;
use tokio::sync::mpsc;

/// Maximum line length in bytes. The servers' limit is lower.
const MAX_LINE_BYTES: u64 = 4 << 20;
/// Length of the longest byte-order mark.
const MAX_MARK_BYTES: u64 = 3;
/// Maximum number of statements read ahead.
const MAX_QUEUED_STATEMENTS: usize = 16;

/// A source of statements.
#[derive(Debug)]
pub(super) enum Input {
    /// Text from the command line.
    Given(String),
    /// A file; `-` is stdin.
    File(PathBuf, InputEncoding),
}

/// Reads the inputs in order on a new thread. The thread may outlive the command, because a read of stdin cannot be
/// interrupted.
///
/// # Errors
/// The thread cannot be spawned.
pub(super) fn read(inputs: Vec<Input>) -> Result<mpsc::Receiver<Result<Statement>>> {
    let (statements, receiver) = mpsc::channel(MAX_QUEUED_STATEMENTS);
    std::thread::Builder::new().name("input".to_owned()).spawn(move || {
        // The command may have ended.
        let each = |statement| statements.blocking_send(Ok(statement)).is_ok();
        if let Err(error) = inputs.into_iter().try_for_each(|input| input.read(each)) {
            let _ = statements.blocking_send(Err(error));
        }
    })?;
    Ok(receiver)
}

impl Input {
    /// Passes each statement to `each` as soon as it is complete, until `each` returns `false`.
    fn read(self, each: impl Fn(Statement) -> bool) -> Result<()> {
        match self {
            Input::Given(text) => split(text.as_bytes(), None, None, each),
            Input::File(path, encoding) if path.as_os_str() == "-" => {
                split(io::stdin().lock(), Some("stdin"), encoding.named, each)
            }
            Input::File(path, encoding) => {
                let name = path.display().to_string();
                let file = File::open(path).with_context(|| format!("cannot read {name}"))?;
                split(BufReader::new(file), Some(&name), encoding.named, each)
            }
        }
    }
}

/// Splits an input into statements. Only text from the command line has no `name`.
fn split(
    mut input: impl BufRead,
    name: Option<&str>,
    encoding: Option<&'static Encoding>,
    each: impl Fn(Statement) -> bool,
) -> Result<()> {
    let error_message = |reason: &str| match name {
        Some(name) => anyhow!("{name}: {reason}"),
        None => anyhow!("{reason}"),
    };
    let unreadable = || format!("cannot read {}", name.unwrap_or("the statements"));
    let mut start = Vec::new();
    input.by_ref().take(MAX_MARK_BYTES).read_to_end(&mut start).with_context(unreadable)?;
    let (mut input, decoded) = decoding::to_utf8(start, input, encoding)?;
    let mut splitter = Splitter::new(name.map(Into::into));
    let mut number = 0;
    let mut bytes = Vec::new();
    loop {
        bytes.clear();
        let read = input.by_ref().take(MAX_LINE_BYTES).read_until(b'\n', &mut bytes);
        if read.with_context(unreadable)? == 0 {
            break;
        }
        if bytes.len() as u64 == MAX_LINE_BYTES {
            bail!(error_message(&format!("line {} is longer than {} MiB", number + 1, MAX_LINE_BYTES >> 20)));
        }
        let invalid = |reason: &str| error_message(&format!("line {} {reason}", number + 1));
        if encoding.is_none() && bytes.contains(&0) {
            return Err(invalid(HAS_NUL));
        }
        let text = decoding::checked(&bytes, decoded).map_err(|reason| invalid(&reason))?;
        let lines = match name {
            // An argument keeps its carriage returns, as in the other APIs.
            None => text.split_terminator('\n').map(str::as_bytes).collect(),
            // A file means the same with any line ending. It has CR endings only if it has no LF at all.
            Some(_) if number == 0 => lines::split(text.as_bytes()).collect(),
            Some(_) => vec![LineEnd::Lf.strip(text.as_bytes())],
        };
        for line in lines {
            number += 1;
            for statement in
                splitter.push(&String::from_utf8_lossy(line)).map_err(|reason| anyhow!(reason))?
            {
                if !each(statement) {
                    return Ok(());
                }
            }
        }
    }
    if let Some(last) = splitter.finish().map_err(|reason| anyhow!(reason))? {
        each(last);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::RefCell;

    fn statements(bytes: &[u8]) -> Result<Vec<(String, usize)>> {
        statements_in(bytes, None)
    }

    fn statements_in(bytes: &[u8], encoding: Option<&'static Encoding>) -> Result<Vec<(String, usize)>> {
        let found = RefCell::new(Vec::new());
        // A pipe may deliver one byte at a time.
        split(BufReader::with_capacity(1, bytes), Some("a.sql"), encoding, |statement| {
            found.borrow_mut().push((statement.text, statement.line));
            true
        })?;
        Ok(found.into_inner())
    }

    #[test]
    fn statements_are_independent_of_encoding_and_line_endings() {
        let text = "-- Zürich\nSELECT 'ü\n';\nSHOW STREAMS";
        let expected = [("SELECT 'ü\n'".to_owned(), 2), ("SHOW STREAMS".to_owned(), 4)];
        for end in ["\n", "\r\n", "\r"] {
            let text = text.replace('\n', end);
            let marked = format!("\u{feff}{text}");
            let little: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
            let big: Vec<u8> = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
            for bytes in [text.as_bytes(), marked.as_bytes(), &little] {
                assert_eq!(statements(bytes).unwrap(), expected, "{end:?} {bytes:?}");
            }
            assert_eq!(statements_in(&big, Some(encoding_rs::UTF_16BE)).unwrap(), expected, "{end:?}");
        }
        assert_eq!(statements(b"").unwrap(), []);
    }

    #[test]
    fn code_that_is_a_comment_in_the_first_dialect_is_refused() {
        let line = "SELECT c FROM v; -- old:\r DROP STREAM keep;";
        for (text, name) in [
            (line.to_owned(), None),
            (format!("{line}\n"), Some("a.sql")),
            (format!("-- first\n{line}"), Some("a.sql")),
        ] {
            let error = split(text.as_bytes(), name, None, |statement| panic!("{statement:?}")).unwrap_err();
            assert!(error.to_string().contains("a carriage return ends the comment"), "{error}");
        }
        assert_eq!(statements(b"-- a\r -- b\r\r\nSHOW STREAMS").unwrap(), [("SHOW STREAMS".to_owned(), 2)]);
    }

    #[test]
    fn an_argument_keeps_the_line_endings_in_its_strings() {
        let found = RefCell::new(Vec::new());
        let each = |statement: Statement| {
            found.borrow_mut().push(statement.text);
            true
        };
        Input::Given("-- a\r\nSELECT 'a\r\nb';\r\nSELECT 'c\rd'".to_owned()).read(each).unwrap();
        assert_eq!(found.into_inner(), ["SELECT 'a\r\nb'", "SELECT 'c\rd'"]);
    }

    #[test]
    fn non_text_input_is_refused_with_its_line() {
        for (bytes, says) in [
            (&b"SHOW STREAMS;\nSELECT '\xfc';"[..], "a.sql: line 2 is not UTF-8 text; --encoding"),
            (b"SELECT '\xfc';", "a.sql: line 1 is not UTF-8 text; --encoding"),
            (b"S\0H\0O\0W\0", "a.sql: line 1 has NUL bytes; add --encoding utf-16le"),
            (b"\xff\xfeS\0\0\xd8;\0", "a.sql: line 1 is not UTF-16LE text; --encoding"),
        ] {
            let error = statements(bytes).unwrap_err().to_string();
            assert!(error.contains(says), "{error}");
        }
    }
}
