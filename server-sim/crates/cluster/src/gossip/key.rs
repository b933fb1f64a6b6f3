//! The key that the nodes of a cluster share.

use base64::Engine as _;
use base64::alphabet;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use hstreamdb_proto::parse::encoding;
use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::Arc;

/// Shorter keys can be guessed.
const MIN_BYTES: usize = 16;
/// Longer keys add no strength and suggest the wrong file.
const MAX_BYTES: usize = 1024;
/// Maximum size of a key file: the longest key in hex or base64, in UTF-16, plus line endings.
const MAX_TEXT: u64 = 8192;

/// Base64 with optional padding.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// Maximum number of keys: the old one, the new one and some slack.
const MAX_KEYS: usize = 4;

/// The shared secret that authenticates gossip: 16 to 1,024 bytes. It never appears in logs.
///
/// During a rotation it holds several keys. The first key signs, and all keys verify.
#[derive(Clone, PartialEq, Eq, serde::Deserialize)]
#[serde(try_from = "String")]
pub struct GossipKey(Arc<[Box<[u8]>]>);

/// An error from reading a gossip key. The message never includes the input.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum KeyError {
    /// The text is neither hexadecimal nor base64.
    #[error("the gossip key is neither hexadecimal nor base64; make one with `openssl rand -hex 32`")]
    Notation,
    /// The key is too short or too long.
    #[error(
        "the gossip key has {0} bytes; it needs {MIN_BYTES} to {MAX_BYTES}, make one with `openssl rand -hex 32`"
    )]
    Length(usize),
    /// There are too many keys.
    #[error("there are {0} gossip keys; the limit is {MAX_KEYS}, and an old and a new one are enough")]
    Many(usize),
    /// The file cannot be read.
    #[error("cannot read the gossip key from {}: {source}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        source: std::io::Error,
    },
    /// The file does not hold a key.
    #[error("{}: {reason}", path.display())]
    Content {
        /// The file.
        path: PathBuf,
        /// The problem with its content.
        reason: Box<KeyError>,
    },
}

impl GossipKey {
    /// Creates a single key from raw bytes.
    ///
    /// # Errors
    /// [`KeyError::Length`] unless there are 16 to 1,024 bytes.
    pub fn new(bytes: &[u8]) -> Result<Self, KeyError> {
        Ok(GossipKey([checked(bytes.to_vec())?].into()))
    }

    /// Reads a file of hexadecimal or base64 keys, one per line.
    ///
    /// # Errors
    /// [`KeyError::File`] or [`KeyError::Content`].
    pub fn from_file(path: &Path) -> Result<Self, KeyError> {
        use std::io::Read as _;
        let mut bytes = Vec::new();
        std::fs::File::open(path)
            .and_then(|file| file.take(MAX_TEXT).read_to_end(&mut bytes))
            .map_err(|source| KeyError::File { path: path.to_owned(), source })?;
        let refused = |reason| KeyError::Content { path: path.to_owned(), reason: Box::new(reason) };
        let text = encoding::decode(&bytes).map_err(|_| refused(KeyError::Notation))?;
        text.parse().map_err(refused)
    }

    /// Iterates over the keys, starting with the signing key.
    pub fn each(&self) -> impl Iterator<Item = &[u8]> {
        self.0.iter().map(|key| &**key)
    }
}

/// Parses keys separated by commas or white space. Each key is tried as hexadecimal, then as base64.
impl FromStr for GossipKey {
    type Err = KeyError;

    fn from_str(text: &str) -> Result<Self, KeyError> {
        let texts = text.split(|c: char| c == ',' || c.is_whitespace()).filter(|text| !text.is_empty());
        let keys = texts.map(|text| match from_hex(text) {
            Some(bytes) => checked(bytes),
            None => checked(BASE64.decode(text).map_err(|_| KeyError::Notation)?),
        });
        let keys = keys.collect::<Result<Arc<[_]>, _>>()?;
        match keys.len() {
            0 => Err(KeyError::Length(0)),
            1..=MAX_KEYS => Ok(GossipKey(keys)),
            many => Err(KeyError::Many(many)),
        }
    }
}

fn checked(bytes: Vec<u8>) -> Result<Box<[u8]>, KeyError> {
    if !(MIN_BYTES..=MAX_BYTES).contains(&bytes.len()) {
        return Err(KeyError::Length(bytes.len()));
    }
    Ok(bytes.into())
}

impl TryFrom<String> for GossipKey {
    type Error = KeyError;

    fn try_from(text: String) -> Result<Self, KeyError> {
        text.parse()
    }
}

impl fmt::Debug for GossipKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("GossipKey(..)")
    }
}

fn from_hex(text: &str) -> Option<Vec<u8>> {
    let digits = text.chars().map(|c| c.to_digit(16).and_then(|digit| u8::try_from(digit).ok()));
    let digits = digits.collect::<Option<Vec<u8>>>()?;
    let (pairs, rest) = digits.as_chunks::<2>();
    rest.is_empty().then(|| pairs.iter().map(|[high, low]| high << 4 | low).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEX: &str = "000102030405060708090a0B0C0D0E0Ff0";
    const BYTES: [u8; 17] = [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 0xf0];

    fn read(text: &str) -> Vec<Vec<u8>> {
        text.parse::<GossipKey>().unwrap().each().map(<[u8]>::to_vec).collect()
    }

    #[test]
    fn several_keys_are_read_in_their_order() {
        let other = "ff".repeat(16);
        for between in [",", "\n", " , \n"] {
            assert_eq!(read(&format!("{HEX}{between}{other}\n")), [BYTES.to_vec(), vec![0xff; 16]]);
        }
        let error = [HEX; 5].join(",").parse::<GossipKey>().unwrap_err().to_string();
        assert!(error.contains("5 gossip keys"), "{error}");
        assert!(format!("{HEX},short").parse::<GossipKey>().is_err());
    }

    #[test]
    fn a_key_is_read_in_both_notations_and_from_a_file() {
        for text in [HEX, "AAECAwQFBgcICQoLDA0OD/A=", "AAECAwQFBgcICQoLDA0OD/A", &format!(" {HEX}\n")] {
            assert_eq!(read(text), [BYTES], "{text}");
        }
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("key");
        std::fs::write(&path, format!("{HEX}\n")).unwrap();
        assert_eq!(GossipKey::from_file(&path).unwrap().each().collect::<Vec<_>>(), [BYTES]);
        // UTF-16 with a byte order mark, as Windows saves it.
        let wide: Vec<u8> = format!("\u{feff}{HEX}\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect();
        std::fs::write(&path, wide).unwrap();
        assert_eq!(GossipKey::from_file(&path).unwrap().each().collect::<Vec<_>>(), [BYTES]);
    }

    #[test]
    fn malformed_key_is_refused_with_advice_and_not_echoed() {
        let long = "ab".repeat(MAX_BYTES + 1);
        for (text, reason) in [
            ("", "has 0 bytes"),
            ("c0ffee", "has 3 bytes"),
            ("not-a-key!", "neither hexadecimal nor base64"),
            (long.as_str(), "has 1025 bytes"),
        ] {
            let error = text.parse::<GossipKey>().unwrap_err().to_string();
            assert!(error.contains(reason) && error.contains("openssl rand"), "{text}: {error}");
            assert!(text.is_empty() || !error.contains(text), "{error}");
        }
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("key");
        let error = GossipKey::from_file(&path).unwrap_err().to_string();
        assert!(error.contains("cannot read") && error.contains("key"), "{error}");
        std::fs::write(&path, "short").unwrap();
        let error = GossipKey::from_file(&path).unwrap_err().to_string();
        assert!(error.contains(path.to_str().unwrap()) && error.contains("openssl"), "{error}");
    }

    #[test]
    fn debug_output_hides_the_key() {
        let key: GossipKey = HEX.parse().unwrap();
        assert_eq!(format!("{key:?}"), "GossipKey(..)");
    }
}
