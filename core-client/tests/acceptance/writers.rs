//! Builds batches byte by byte, in the formats that the upstream clients write.

use hstreamdb_proto::api::{BatchedRecord, CompressionType};

/// A batch as written by an upstream client.
pub struct Written {
    pub by: &'static str,
    pub batch: BatchedRecord,
    /// The key, the payload and whether the HRecord flag is set.
    pub records: Vec<(&'static str, &'static [u8], bool)>,
}

/// Returns at least one batch for each upstream client.
pub fn all() -> Vec<Written> {
    // {"a": 1.5, "b": null} as a Struct.
    const STRUCT: &[u8] =
        b"\x0a\x0e\x0a\x01a\x12\x09\x11\x00\x00\x00\x00\x00\x00\xf8\x3f\x0a\x07\x0a\x01b\x12\x02\x08\x00";
    let raw = || {
        vec![
            ("key1", &b"one"[..], false),
            ("", &b""[..], false),
            ("\u{4e2d}\u{6587}", &b"\xff\x00"[..], false),
        ]
    };
    let mixed = || vec![("k", STRUCT, true), ("k", &b"raw"[..], false)];
    let written =
        |by, kind, pack: fn(&[u8]) -> Vec<u8>, records: Vec<(&'static str, &'static [u8], bool)>| {
            let batch = BatchedRecord {
                compression_type: kind as i32,
                batch_size: records.len() as u32,
                payload: pack(&content(&records)).into(),
                ..BatchedRecord::default()
            };
            Written { by, batch, records }
        };
    use CompressionType::{Gzip, None, Zstd};
    vec![
        written("Java, none", None, <[u8]>::to_vec, mixed()),
        written("Java, gzip", Gzip, |content| gzip(content, 0, true), mixed()),
        written("Java, zstd", Zstd, |content| zstd(content, true), raw()),
        written("Go, none", None, <[u8]>::to_vec, raw()),
        // Flushed and never closed: no final block, no checksum, no length.
        written("Go, gzip", Gzip, |content| gzip(content, 0, false), raw()),
        written("Go, zstd", Zstd, |content| zstd(content, true), raw()),
        written("Python, none", None, <[u8]>::to_vec, mixed()),
        // Python writes a timestamp into the gzip header.
        written("Python, gzip", Gzip, |content| gzip(content, 1_700_000_000, true), mixed()),
        // Erlang sets the HRecord flag on the caller's text, which is not a Struct.
        written("Erlang, none", None, <[u8]>::to_vec, vec![("k", b"{\"a\":1}", true)]),
        written("Erlang, gzip", Gzip, |content| gzip(content, 0, true), raw()),
        written("Rust, gzip", Gzip, |content| gzip(content, 0, true), mixed()),
        // A streaming encoder leaves the content size out.
        written("Rust, zstd", Zstd, |content| zstd(content, false), mixed()),
    ]
}

/// Encodes a `BatchHStreamRecords`. Field 1 is a record, with the header in field 1 (flag in 1, key in 3) and the
/// payload in field 2. Default values are omitted.
fn content(records: &[(&str, &[u8], bool)]) -> Vec<u8> {
    let mut content = Vec::new();
    for (key, payload, is_hrecord) in records {
        let mut header = Vec::new();
        if !is_hrecord {
            header.extend([0x08, 1]);
        }
        field(&mut header, 0x1a, key.as_bytes());
        let mut record = vec![0x0a, u8::try_from(header.len()).unwrap()];
        record.extend(header);
        field(&mut record, 0x12, payload);
        field(&mut content, 0x0a, &record);
    }
    content
}

/// Lengths below 128 take one byte.
fn field(out: &mut Vec<u8>, tag: u8, value: &[u8]) {
    assert!(value.len() < 128);
    if !value.is_empty() {
        out.extend([tag, value.len() as u8]);
        out.extend(value);
    }
}

/// Encodes a gzip member with one stored block. An incomplete member ends with an empty block, as after a flush.
fn gzip(content: &[u8], time: u32, complete: bool) -> Vec<u8> {
    let length = u16::try_from(content.len()).unwrap();
    let mut out = vec![0x1f, 0x8b, 8, 0];
    out.extend(time.to_le_bytes());
    out.extend([0, 255]);
    out.push(u8::from(complete));
    out.extend(length.to_le_bytes());
    out.extend((!length).to_le_bytes());
    out.extend(content);
    if complete {
        out.extend(crc32(content).to_le_bytes());
        out.extend(u32::from(length).to_le_bytes());
    } else {
        out.extend([0, 0, 0, 0xff, 0xff]);
    }
    out
}

/// A zstd frame with the content in one raw block.
fn zstd(content: &[u8], with_size: bool) -> Vec<u8> {
    let mut out = vec![0x28, 0xb5, 0x2f, 0xfd];
    match with_size {
        // The single-segment flag and a one-byte content size.
        true => out.extend([0x20, u8::try_from(content.len()).unwrap()]),
        // A window of 2 MiB instead.
        false => out.extend([0x00, 0x58]),
    }
    let last_raw_block = (content.len() as u32) << 3 | 1;
    out.extend(&last_raw_block.to_le_bytes()[..3]);
    out.extend(content);
    out
}

/// Computes gzip's CRC-32 bit by bit.
fn crc32(bytes: &[u8]) -> u32 {
    !bytes.iter().fold(u32::MAX, |sum, byte| {
        (0..8).fold(
            sum ^ u32::from(*byte),
            |sum, _| if sum & 1 == 1 { (sum >> 1) ^ 0xedb8_8320 } else { sum >> 1 },
        )
    })
}
