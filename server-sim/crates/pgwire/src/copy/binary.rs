//! Splits the binary format into rows and fields.

use super::{Fields, Step, malformed};
use crate::error::Result;
use crate::types::buffer::take;

/// The signature, no flags, and an empty extension.
pub(super) const HEADER: &[u8; 19] = b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0";
const SIGNATURE_BYTES: usize = 11;
pub(super) const TRAILER: [u8; 2] = (-1_i16).to_be_bytes();

/// The length of the header, or `None` if it is incomplete.
pub(super) fn header_length(input: &[u8]) -> Result<Option<usize>> {
    let (signature, mut rest) = input.split_at(input.len().min(SIGNATURE_BYTES));
    if !HEADER.starts_with(signature) {
        return Err(malformed("COPY file signature not recognized"));
    }
    match (take(&mut rest), take(&mut rest).map(|length| u32::from_be_bytes(length) as usize)) {
        (Some([0, 0, _, _]), Some(extension)) => {
            Ok((extension <= rest.len()).then(|| HEADER.len() + extension))
        }
        (Some(_), Some(_)) => Err(malformed("unrecognized critical flags in COPY file header")),
        _ => Ok(None),
    }
}

/// Removes a row from the front of the input, if it is complete.
pub(super) fn next<'a>(input: &mut &'a [u8], columns: usize, fields: &mut Fields<'a>) -> Result<Step> {
    let mut rest = *input;
    let Some(count) = take(&mut rest) else { return Ok(Step::Incomplete) };
    if count == TRAILER {
        *input = rest;
        return Ok(Step::End);
    }
    let count = u16::from_be_bytes(count);
    if usize::from(count) != columns {
        return Err(malformed(format!("row field count is {count}, expected {columns}")));
    }
    for _ in 0..columns {
        fields.push(match take(&mut rest).map(i32::from_be_bytes) {
            Some(-1) => None,
            Some(..-1) => return Err(malformed("invalid field size")),
            Some(length) if length as usize <= rest.len() => rest.split_off(..length as usize),
            _ => return Ok(Step::Incomplete),
        });
    }
    *input = rest;
    Ok(Step::Row)
}
