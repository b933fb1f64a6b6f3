//! Appends newline-delimited JSON records while the request body streams in.

use super::annotations::{Defaults, Prepared};
use super::batches::{Batches, MAX_PENDING_BYTES};
use super::outcome::{AppendFailure, Stored};
use crate::http::context::HttpContext;
use crate::http::rest::input::{BODY_IDLE_TIMEOUT, bad_request, read, stalled};
use crate::http::rest::record::NewRecord;
use crate::limits::Charge;
use axum::body::Body;
use bytes::BytesMut;
use encoding_rs::{Encoding, UTF_8};
use futures::StreamExt as _;
use hstreamdb_proto::parse::{encoding, lines};
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// Pending records are stored once the body has been idle this long.
const FLUSH_DELAY: Duration = Duration::from_millis(50);
/// Timeout between lines. A program that streams events may be idle for a while.
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);

/// A request that has held its memory this long gives it to waiting requests, and queues behind them.
const MAX_TURN: Duration = Duration::from_millis(500);
/// Memory for a line and its copies, and for the spare capacity of batches.
const LINE_BYTES: usize = 3 << 20;

/// Appends one record per line, skipping empty lines.
pub(super) async fn append(
    batches: Batches,
    body: Body,
    defaults: &Defaults,
    context: &HttpContext,
) -> Result<Stored, AppendFailure> {
    let mut batches = batches.without_ids();
    let mut body = body.into_data_stream();
    let mut lines = Lines::default();
    let max_bytes = context.max_body;
    // An idle request holds no memory.
    let mut turn: Option<(Charge, Instant)> = None;
    loop {
        let next = match timeout(FLUSH_DELAY, body.next()).await {
            Ok(next) => next,
            Err(_) => {
                batches.settle().await?;
                turn = None;
                let within = if lines.text.is_empty() { IDLE_TIMEOUT } else { BODY_IDLE_TIMEOUT };
                match timeout(within, body.next()).await {
                    Ok(next) => next,
                    Err(_) => return Err(batches.stop(lines.given + 1, stalled(within)).await),
                }
            }
        };
        if turn.as_ref().is_some_and(|(_, since)| since.elapsed() >= MAX_TURN)
            && context.memory.has_waiting_appends()
        {
            batches.settle().await?;
            turn = None;
        }
        if turn.is_none() {
            match context.memory.append(*MAX_PENDING_BYTES + LINE_BYTES).await {
                Ok(charge) => turn = Some((charge, Instant::now())),
                Err(problem) => return Err(batches.stop(lines.given + 1, problem).await),
            }
        }
        match next {
            Some(Ok(bytes)) => lines.text.extend_from_slice(&bytes),
            Some(Err(_)) => {
                return Err(batches.stop(lines.given + 1, bad_request("the body ended early")).await);
            }
            None => break,
        }
        while let Some((line, text)) = lines.take() {
            match record(line, &text, defaults) {
                Ok(Some(record)) => batches.push(line, record).await?,
                Ok(None) => {}
                Err(reason) => return Err(batches.stop(line, bad_request(&reason)).await),
            }
        }
        if lines.text.len() > max_bytes {
            let line = lines.given + 1;
            let text = format!("line {line} is longer than {max_bytes} bytes, more than a record may have");
            return Err(batches.stop(line, bad_request(&text)).await);
        }
    }
    for (line, text) in lines.last() {
        match record(line, text, defaults) {
            Ok(Some(record)) => batches.push(line, record).await?,
            Ok(None) => {}
            Err(reason) => return Err(batches.stop(line, bad_request(&reason)).await),
        }
    }
    Ok(batches.finish().await?.0)
}

/// Splits a chunked body into lines.
#[derive(Debug, Default)]
struct Lines {
    /// Bytes received but not yet returned.
    text: BytesMut,
    /// Length of the prefix of `text` that is known to contain no line end.
    searched: usize,
    /// Number of lines returned.
    given: u64,
}

impl Lines {
    /// Returns the next complete line, including its line end, with its number from 1.
    fn take(&mut self) -> Option<(u64, BytesMut)> {
        let Some(end) = memchr::memchr(b'\n', self.text.get(self.searched..).unwrap_or_default()) else {
            self.searched = self.text.len();
            return None;
        };
        let line = self.text.split_to(self.searched + end + 1);
        (self.searched, self.given) = (0, self.given + 1);
        Some((self.given, line))
    }

    /// Returns what remains at the end of the body: an unterminated line, or all lines if they end with a
    /// bare CR.
    fn last(&self) -> impl Iterator<Item = (u64, &[u8])> {
        (self.given + 1..).zip(lines::split(&self.text))
    }
}

/// Parses the record of a line. Returns `None` for an empty line.
fn record(line: u64, text: &[u8], defaults: &Defaults) -> Result<Option<Prepared>, String> {
    let text = match Encoding::for_bom(text) {
        _ if line > 1 => text,
        // Some editors write a byte order mark.
        Some((encoding, mark)) if encoding == UTF_8 => text.get(mark..).unwrap_or_default(),
        Some((encoding, _)) => return Err(format!("the body is in {}; send it in UTF-8", encoding.name())),
        None => text,
    };
    if text.trim_ascii().is_empty() {
        return Ok(None);
    }
    let several = "a line holds one record; curl joins lines unless they are sent with --data-binary";
    let record: NewRecord = read(text, several).map_err(|reason| match encoding::decode(text) {
        // The decoder sees only this line, and calls it line 1.
        Err(reason) => reason.replacen("line 1 ", &format!("line {line} "), 1),
        Ok(_) if text.trim_ascii_start().starts_with(b"[") => {
            format!("line {line} is wrong: a list begins there; send it as application/json, or each record on a line")
        }
        Ok(_) => format!("line {line} is wrong{}", reason.replace(" at line 1 column ", " at column ")),
    })?;
    defaults.prepare(line, record).map(Some).map_err(|reason| format!("line {line} is wrong: {reason}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn blank_lines_are_skipped_and_invalid_lines_are_reported_by_number() {
        let wide: Vec<u8> = "\u{feff}{\"data\":1}\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(
            record(1, &wide, &Defaults::default()).unwrap_err(),
            "the body is in UTF-16LE; send it in UTF-8"
        );
        assert!(record(1, b"\r\n", &Defaults::default()).unwrap().is_none());
        assert!(record(1, b"\xef\xbb\xbf{\"data\":1}\r\n", &Defaults::default()).unwrap().is_some());
        for (text, expected_text) in [
            (&b"{\"data\":}"[..], "line 7 is wrong at data: expected value at column 9"),
            (b"{\"data\":1,\"keys\":2}", "line 7 is wrong at keys: unknown field `keys`"),
            (b"{\"data\":1} {", "more data after the JSON value"),
            (b"{\"data\":1} {\"data\":2}", "--data-binary"),
            (b"\xef\xbb\xbf{}", "line 7 is wrong"),
            (b"{\"data\":\"Z\xfcrich\"}", "line 7 is not in UTF-8; save it as UTF-8"),
            (b"{\0}\0", "line 7 has a NUL byte"),
            (b"[\n", "line 7 is wrong: a list begins there; send it as application/json"),
            (
                b"{\"data\":{\"a\":NaN}}",
                "line 7 is wrong at data: expected value at column 14; JSON has no NaN",
            ),
            (b"{\"data\":\"?\",\"encoding\":\"base64\"}", "line 7 is wrong: data is not base64"),
        ] {
            let reason = record(7, text, &Defaults::default()).unwrap_err();
            assert!(reason.contains(expected_text), "{reason}");
        }
    }

    /// Generates bytes, favouring those that are significant for lines and JSON.
    fn texts() -> impl Strategy<Value = Vec<u8>> {
        let pieces: [&[u8]; 8] = [
            b"\n",
            b"\r",
            b"\r\n",
            b"{\"data\":1}",
            b"\xef\xbb\xbf",
            b"[",
            b" \t",
            b"{\"key\":\"\xc3\xa9\",\"data\":\"x\"}",
        ];
        let piece = prop_oneof![
            4 => proptest::sample::select(pieces.map(<[u8]>::to_vec).to_vec()),
            1 => proptest::collection::vec(any::<u8>(), 0..6),
        ];
        proptest::collection::vec(piece, 0..12).prop_map(|pieces| pieces.concat())
    }

    proptest! {
        #![proptest_config(crate::sample::seeded())]

        #[test]
        fn line_splitting_is_independent_of_body_chunking(text in texts(), cuts in proptest::collection::vec(1_usize..9, 1..8)) {
            let (mut lines, mut found, mut rest) = (Lines::default(), Vec::new(), &text[..]);
            for size in cuts.iter().cycle() {
                let (piece, behind) = rest.split_at((*size).min(rest.len()));
                lines.text.extend_from_slice(piece);
                while let Some((line, text)) = lines.take() {
                    found.push((line, text.to_vec()));
                }
                rest = behind;
                if rest.is_empty() {
                    break;
                }
            }
            found.extend(lines.last().map(|(line, text)| (line, text.to_vec())));
            let without_end = |text: &[u8]| text.strip_suffix(b"\n").map(|text| text.strip_suffix(b"\r").unwrap_or(text).to_vec());
            let found: Vec<_> = found.into_iter().map(|(line, text)| (line, without_end(&text).unwrap_or(text))).collect();
            // With LF line ends, the rest after the last LF may still contain CR-terminated lines.
            let whole = text.iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1);
            let expected = lines::split(&text[..whole]).chain(lines::split(&text[whole..]));
            let expected: Vec<_> = (1_u64..).zip(expected.map(<[u8]>::to_vec)).collect();
            prop_assert_eq!(found, expected);
        }

        #[test]
        fn arbitrary_line_is_parsed_skipped_or_refused_with_its_number(text in texts(), line in 1_u64..9) {
            let text = text.split(|byte| *byte == b'\n').next().unwrap_or_default();
            match record(line, text, &Defaults::default()) {
                Ok(Some(Prepared { record, .. })) => prop_assert!(record.header.is_some()),
                Ok(None) => prop_assert!(text.iter().all(|byte| b" \t\r\x0c\xef\xbb\xbf".contains(byte))),
                Err(reason) => {
                    prop_assert!(reason.contains(&format!("line {line}")) || reason.contains("send it in UTF-8"), "{reason}");
                }
            }
        }
    }
}
