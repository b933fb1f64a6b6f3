//! Parses a token and its rights from an option or a line of a token file.

use super::principal::{Hash, Principal};
use super::rights::{CONNECTORS, ParseRightError, Rights};
use sha2::{Digest as _, Sha256};
use std::fmt;
use std::str::FromStr;

/// A token with optional rights. Its `Debug` output is redacted.
#[derive(Clone, serde::Deserialize)]
#[serde(try_from = "String")]
pub struct Token(String);

impl Token {
    /// Returns the secret text.
    pub fn reveal(self) -> String {
        self.0
    }
}

impl TryFrom<String> for Token {
    type Error = String;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl FromStr for Token {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text.trim().is_empty() {
            return Err("a token must not be empty".to_owned());
        }
        Entry::read(text).map_err(|why| why.to_string())?;
        Ok(Token(text.to_owned()))
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token(..)")
    }
}

/// Prefix of a token that is given as a hash of 64 hexadecimal digits.
const HASH_PREFIX: &str = "sha256:";
/// Prefix of the word that names the token's holder.
const NAME_PREFIX: &str = "name=";

pub(super) fn hash(token: &str) -> Hash {
    Sha256::digest(token.as_bytes()).into()
}

/// A parsed token and its principal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) hash: Hash,
    pub(super) principal: Principal,
    /// Whether several words were read as one token. They may have been meant as a token and its rights.
    pub(super) has_spaces: bool,
}

/// Maximum length of a token's rights in bytes. They accompany every call forwarded to another node.
const MAX_RIGHTS_BYTES: usize = 2048;

/// The error for an invalid token line. It never quotes the line.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum ParseEntryError {
    #[error("sha256: must be followed by 64 hexadecimal digits, as printed by `printf %s TOKEN | sha256sum`")]
    Hash,
    #[error("a name has 1 to 64 letters, digits, dots, hyphens and underscores")]
    Name,
    #[error("a named token must list its rights: {0}")]
    Nothing(ParseRightError),
    #[error(
        "the rights of a token have at most {MAX_RIGHTS_BYTES} bytes; use name prefixes, as in read:orders-*"
    )]
    Long,
    #[error(
        "the token is missing: the first word is a right or a name. Write the token first and its rights on the same line. If this \
         word is the token, write its sha256: hash instead"
    )]
    MissingToken,
    #[error(
        "a comment must be on a line of its own. If # is part of the token, write the token's sha256: hash instead"
    )]
    Comment,
    #[error("{0}")]
    Right(#[from] ParseRightError),
}

impl Entry {
    /// Parses a token or its hash, followed by optional rights. A token without rights allows everything.
    ///
    /// # Errors
    /// Returns [`ParseEntryError`] if the line is malformed.
    pub(super) fn read(line: &str) -> Result<Entry, ParseEntryError> {
        let line = line.trim();
        // Accept a pasted header value, including its scheme.
        let line = match line.split_once(' ').unwrap_or((line, "")) {
            ("Basic" | "Bearer", rest) => rest.trim(),
            _ => line,
        };
        let mut words: Vec<&str> = line.split_whitespace().collect();
        // A wrapped line or an empty variable leaves rights without their token. They must not become a token with all
        // rights.
        let Some((_, rest)) = words
            .split_first()
            .filter(|(first, _)| !first.starts_with(NAME_PREFIX) && !Rights::is_right(first))
        else {
            return Err(ParseEntryError::MissingToken);
        };
        if rest.iter().any(|word| word.starts_with('#')) {
            return Err(ParseEntryError::Comment);
        }
        let has_rights = rest
            .iter()
            .any(|word| word.starts_with(NAME_PREFIX) || word.contains(':') || Rights::resembles_right(word));
        if !has_rights && Rights::starts_with_limited_read(line) {
            return Err(ParseEntryError::MissingToken);
        }
        // The right to connectors is useless alone, so among ordinary words it stays a part of the token.
        if words.first().is_some_and(|first| first.eq_ignore_ascii_case(CONNECTORS))
            && (has_rights || rest.is_empty())
        {
            return Err(ParseEntryError::MissingToken);
        }
        if !has_rights {
            // A token may contain spaces.
            let hash = read_hash(line)?;
            let principal = Principal::holding(hash, &fingerprint(&hash), Rights::ALL);
            return Ok(Entry { hash, principal, has_spaces: !rest.is_empty() });
        }
        let hash = read_hash(words.remove(0))?;
        let name = words
            .iter()
            .position(|word| word.starts_with(NAME_PREFIX))
            .map(|position| words.remove(position));
        if words.iter().map(|word| word.len() + 1).sum::<usize>() > MAX_RIGHTS_BYTES {
            return Err(ParseEntryError::Long);
        }
        let rights = Rights::read(words.iter().copied());
        let (name, rights) = match name.and_then(|name| name.strip_prefix(NAME_PREFIX)) {
            Some(name) if !is_name(name) => return Err(ParseEntryError::Name),
            Some(_) if words.is_empty() => return Err(ParseEntryError::Nothing(ParseRightError::Word)),
            Some(name) => (name.to_owned(), rights?),
            None => (fingerprint(&hash), rights?),
        };
        Ok(Entry { hash, principal: Principal::holding(hash, &name, rights), has_spaces: false })
    }
}

fn is_name(name: &str) -> bool {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
    (1..=64).contains(&name.len()) && name.bytes().all(allowed)
}

/// Returns a short hash prefix that names an unnamed token without revealing it.
fn fingerprint(hash: &Hash) -> String {
    let digits: String = hash.iter().take(4).map(|byte| format!("{byte:02x}")).collect();
    format!("token-{digits}")
}

fn read_hash(text: &str) -> Result<Hash, ParseEntryError> {
    let Some(digits) = text.strip_prefix(HASH_PREFIX) else { return Ok(hash(text)) };
    let is_hash = digits.len() == 64 && digits.bytes().all(|digit| digit.is_ascii_hexdigit());
    let half = |range| u128::from_str_radix(digits.get(range).unwrap_or_default(), 16);
    match (is_hash, half(0..32), half(32..64)) {
        (true, Ok(first), Ok(second)) => {
            let mut hash = Hash::default();
            hash[..16].copy_from_slice(&first.to_be_bytes());
            hash[16..].copy_from_slice(&second.to_be_bytes());
            Ok(hash)
        }
        _ => Err(ParseEntryError::Hash),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auth::Right;

    #[test]
    fn a_token_without_rights_allows_everything() {
        for line in ["aHN0cmVhbTpoc3RyZWFt", " abc ", "with some blanks"] {
            let entry = Entry::read(line).unwrap();
            assert_eq!(entry.hash, hash(line.trim()));
            assert_eq!(Entry::read(&format!("Basic {line}")).unwrap(), entry);
            assert!(entry.principal.rights().are_all(), "{line:?}");
        }
    }

    #[test]
    fn token_with_rights_allows_only_the_listed_ones() {
        let entry = Entry::read("abc  name=ingest write:orders-* describe").unwrap();
        assert_eq!((entry.hash, entry.principal.name()), (hash("abc"), "ingest"));
        let rights = entry.principal.rights();
        assert!(rights.allow_one(Right::Write, "orders-eu") && !rights.allow_one(Right::Write, "clicks"));
        assert_eq!(Entry::read("abc read").unwrap().principal.name(), "token-ba7816bf");
        assert!(Entry::read("abc name=ops all").unwrap().principal.rights().are_all());
    }

    #[test]
    fn hashed_token_equals_the_plain_token() {
        // The SHA-256 test vector for "abc" from FIPS 180-4.
        let hashed = "sha256:ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
        assert_eq!(Entry::read(hashed), Entry::read("abc"));
        assert_eq!(
            Entry::read(&format!("{} read", hashed.to_uppercase().replace("SHA256", "sha256"))),
            Entry::read("abc read")
        );
    }

    #[test]
    fn rights_without_a_token_are_refused() {
        for line in [
            "read:orders",
            "describe",
            "all",
            "READ:orders",
            "read: orders",
            "read,write",
            "read:orders write:clicks",
            "name=shop",
            "name=shop all",
            "Bearer read:orders",
            "Bearer",
            "Basic ",
        ] {
            assert_eq!(Entry::read(line), Err(ParseEntryError::MissingToken), "{line:?}");
        }
        for token in ["ops:secret", "reader", "readonly", "allowed:x", "bmFtZQ=="] {
            assert_eq!(Entry::read(token).unwrap().hash, hash(token));
        }
    }

    #[test]
    fn a_misspelt_right_or_a_comment_does_not_become_part_of_the_token() {
        for line in ["abc readonly", "abc read_only", "abc READ", "abc read,write", "abc ALL"] {
            assert_eq!(Entry::read(line), Err(ParseEntryError::Right(ParseRightError::Word)), "{line:?}");
        }
        for line in ["abc # note", "abc #read:orders", "abc read:orders # note"] {
            assert_eq!(Entry::read(line), Err(ParseEntryError::Comment), "{line:?}");
        }
    }

    #[test]
    fn malformed_entries_are_refused_and_not_echoed() {
        for line in [
            "hunter2 raed:orders",
            "hunter2 name=ops",
            "hunter2 name=a/b read",
            "hunter2 read write:",
            "sha256:hunter2",
            "sha256:ab read",
        ] {
            let why = Entry::read(line).unwrap_err().to_string();
            assert!(!why.contains("hunter2") && !why.contains("raed"), "{why}");
        }
    }

    #[test]
    fn the_right_to_connectors_never_becomes_a_token() {
        for line in ["connectors", "connectors read:orders"] {
            assert_eq!(Entry::read(line), Err(ParseEntryError::MissingToken), "{line}");
        }
        let rights = Entry::read("secret connectors read").unwrap().principal.rights().clone();
        assert!(rights.allow_connectors() && !rights.are_all());
        assert_eq!(Entry::read("my connectors token").unwrap().hash, hash("my connectors token"));
    }
}
