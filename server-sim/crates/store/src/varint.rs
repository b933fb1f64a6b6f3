//! Variable-length integers (unsigned LEB128), as used in protobuf.

use prost::encoding::{decode_varint, encode_varint, encoded_len_varint};

/// Appends `value` to `out`.
pub fn put(out: &mut Vec<u8>, value: u64) {
    encode_varint(value, out);
}

/// Decodes a number and advances `input`. Returns `None` for a truncated or non-minimal encoding.
pub fn take(input: &mut &[u8]) -> Option<u64> {
    let before = input.len();
    let value = decode_varint(input).ok()?;
    // prost accepts padded encodings. The store never writes them, so they indicate damage.
    (before - input.len() == encoded_len_varint(value)).then_some(value)
}

/// Like [`take`], for a number of 32 bits.
pub fn take_u32(input: &mut &[u8]) -> Option<u32> {
    u32::try_from(take(input)?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(hstream_testkit::sample::seeded())]

        #[test]
        fn every_number_has_one_form(value: u64, shift in 0..64, behind: Vec<u8>) {
            let value = value >> shift;
            let mut bytes = Vec::new();
            put(&mut bytes, value);
            bytes.extend(&behind);
            let mut input = bytes.as_slice();
            prop_assert_eq!((take(&mut input), input), (Some(value), behind.as_slice()));
            prop_assert_eq!(take_u32(&mut bytes.as_slice()), u32::try_from(value).ok());
        }

        #[test]
        fn arbitrary_bytes_are_refused_or_canonical(
            bytes in proptest::collection::vec(prop_oneof![any::<u8>(), 0x80..=0xff_u8, 0..2_u8], 0..12),
        ) {
            let mut input = bytes.as_slice();
            if let Some(value) = take(&mut input) {
                let mut written = Vec::new();
                put(&mut written, value);
                prop_assert_eq!([written.as_slice(), input].concat(), bytes);
            }
        }
    }

    #[test]
    fn numbers_round_trip_and_truncation_is_detected() {
        for value in [0, 1, 127, 128, 300, u64::from(u32::MAX), 1 << 63, u64::MAX] {
            let mut bytes = Vec::new();
            put(&mut bytes, value);
            for len in 0..bytes.len() {
                assert_eq!(take(&mut &bytes[..len]), None);
            }
            bytes.push(9);
            let mut input = bytes.as_slice();
            assert_eq!((take(&mut input), input), (Some(value), [9].as_slice()));
        }
    }

    #[test]
    fn overlong_and_overflowing_encodings_are_refused() {
        assert_eq!(take(&mut [0x80, 0].as_slice()), None);
        assert_eq!(take(&mut [0xff; 11].as_slice()), None);
        assert_eq!(take(&mut [0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 2].as_slice()), None);
        assert_eq!(take_u32(&mut [0xff, 0xff, 0xff, 0xff, 0x1f].as_slice()), None);
    }
}
