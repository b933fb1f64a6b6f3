//! The payload of a record: its number, the padding, and a trailer by which a tap recognises it.

use crate::consumer_histories::plan::Plan;
use hstreamdb::ReceivedRecord;
use std::io::BufRead as _;

/// The length of a trailer, such as ` ~000017;`.
pub const TRAILER_BYTES: usize = 9;

pub fn of(plan: &Plan, record: usize) -> String {
    let trailer = if plan.is_observed { format!(" ~{record:06};") } else { String::new() };
    format!("{record}{}{trailer}", " ".repeat(plan.records[record].bytes))
}

pub fn number_of(record: &ReceivedRecord) -> usize {
    record.payload.split(|byte| *byte == b' ').next().and_then(parse).unwrap()
}

/// Returns the numbers of the records whose whole trailers are in `bytes`.
pub fn trailers(bytes: &[u8]) -> Vec<usize> {
    let (mut rest, mut records) = (bytes.get(1..).unwrap_or_default(), Vec::new());
    // Unlike a loop over the bytes, this search is fast without optimisation.
    while rest.skip_until(b'~').unwrap() > 0 {
        records.extend(rest.get(..TRAILER_BYTES - 2).and_then(|text| parse(text.strip_suffix(b";")?)));
    }
    records
}

fn parse(digits: &[u8]) -> Option<usize> {
    std::str::from_utf8(digits).ok()?.parse().ok()
}
