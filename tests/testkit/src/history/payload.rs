//! Verifiable payloads that encode their record number.

const NUMBER: usize = size_of::<u64>();

/// Builds the payload of a record. It has `length` bytes, but at least 8.
pub fn payload(record: u64, length: usize) -> Vec<u8> {
    let mut bytes = record.to_be_bytes().to_vec();
    bytes.extend((NUMBER..length).map(|index| filler(record, index)));
    bytes
}

/// Returns the record number of a payload, or `None` if it was altered or not built by [`payload`].
pub fn record_of(payload: &[u8]) -> Option<u64> {
    let record = u64::from_be_bytes(payload.get(..NUMBER)?.try_into().ok()?);
    let rest = payload.iter().enumerate().skip(NUMBER);
    rest.into_iter().all(|(index, byte)| *byte == filler(record, index)).then_some(record)
}

/// A compressible filler byte that depends on the record and the position.
fn filler(record: u64, index: usize) -> u8 {
    (record.wrapping_mul(31) as u8) ^ (index as u8 & 0x0f)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn payload_identifies_its_record_unless_altered() {
        for length in [0, 8, 9, 500] {
            let mut bytes = payload(77, length);
            assert_eq!(bytes.len(), length.max(8));
            assert_eq!(record_of(&bytes), Some(77));
            if length > 8 {
                bytes[length - 1] ^= 1;
                assert_eq!(record_of(&bytes), None);
            }
        }
        assert_eq!(record_of(b"short"), None);
    }
}
