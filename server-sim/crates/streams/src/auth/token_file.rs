//! Reads the token file, or the folder of token files, that `--token-path` names.

use super::rights::Rights;
use super::token::Entry;
use hstreamdb_proto::parse::{encoding, lines};
use std::fs::DirEntry;
use std::path::Path;

/// The content of one or more token files.
#[derive(Debug, Default)]
pub(super) struct TokenFile {
    pub(super) entries: Vec<Entry>,
    /// Lines that are valid but probably not what their author meant. Warnings never show a token.
    pub(super) warnings: Vec<String>,
}

impl TokenFile {
    /// Reads a file, or all files of a folder: Kubernetes mounts one file for each key of a Secret.
    ///
    /// # Errors
    /// The first malformed line, with its number; an unreadable file; no token at all.
    pub(super) fn read(path: &Path) -> Result<TokenFile, String> {
        let mut content = TokenFile::default();
        if path.is_dir() {
            let found = std::fs::read_dir(path).and_then(Iterator::collect::<Result<Vec<_>, _>>);
            let mut names: Vec<_> =
                found.map_err(|error| error.to_string())?.iter().map(DirEntry::file_name).collect();
            // Kubernetes keeps earlier and later versions in folders whose names start with a dot.
            names.retain(|name| !name.as_encoded_bytes().starts_with(b"."));
            names.sort();
            for name in names {
                let prefix = format!("{}: ", name.display());
                let text = encoding::read(&path.join(&name)).map_err(|why| format!("{prefix}{why}"))?;
                content.add(&text, &prefix)?;
            }
        } else {
            content.add(&encoding::read(path)?, "")?;
        }
        if content.entries.is_empty() {
            // A server without tokens accepts every call, which an emptied file must not cause.
            return Err("it holds no token; write one token per line".to_owned());
        }
        Ok(content)
    }

    /// Adds the lines of one file. Messages start with `prefix`.
    fn add(&mut self, text: &str, prefix: &str) -> Result<(), String> {
        let mut previous_indent = None;
        for (number, line) in (1..).zip(lines::split(text.as_bytes())) {
            // The text is split at ASCII bytes, so nothing is replaced.
            let line = String::from_utf8_lossy(line);
            let content = line.trim();
            if content.is_empty() || content.starts_with('#') {
                continue;
            }
            let about = |what: &dyn std::fmt::Display| format!("{prefix}line {number}: {what}");
            let entry = Entry::read(content).map_err(|why| about(&why))?;
            let indent = line.len() - line.trim_start().len();
            // Only the indentation distinguishes the typo `raed:orders` from a token such as `ops:secret`.
            let continues = previous_indent.replace(indent).is_some_and(|previous| indent > previous);
            if continues && entry.principal.rights().are_all() {
                return Err(about(
                    &"it is indented like a continuation of the line before, but would be a token with all rights. Write rights on \
                      the line of their token, or remove the indentation",
                ));
            }
            if entry.has_spaces {
                self.warnings.push(about(
                    &"the whole line, including its spaces, is one token with all rights. To restrict a token, write describe, read, \
                      write or manage after it",
                ));
            }
            if Rights::starts_with_limited_read(content) {
                self.warnings.push(about(&"its first word looks like a right, but is used as the token"));
            }
            self.entries.push(entry);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<TokenFile, String> {
        let mut content = TokenFile::default();
        content.add(text, "").map(|()| content)
    }

    #[test]
    fn ambiguous_lines_are_refused_with_their_line_number() {
        for (text, expected) in [
            ("longtoken1\n    read:orders\n", "line 2: the token is missing"),
            ("# ops\nlongtoken1\n describe\n", "line 3: the token is missing"),
            ("longtoken1\n\traed:orders\n", "line 2: it is indented"),
            ("longtoken1 read:orders,\n    clicks\n", "line 1: the colon must be followed"),
            ("longtoken1 read:orders\n    clicks\n", "line 2: it is indented"),
            ("longtoken1\nread-only:orders\n", "line 2: the token is missing"),
            ("longtoken1\nread-ack:orders\n", "line 2: the token is missing"),
            ("longtoken1 readonly\n", "line 1: rights are"),
            ("longtoken1 # note\n", "line 1: a comment"),
        ] {
            let why = parse(text).unwrap_err();
            assert!(why.starts_with(expected) && !why.contains("longtoken1"), "{text:?}: {why}");
        }
    }

    #[test]
    fn all_line_ends_and_uniform_indentation_give_the_same_tokens() {
        let expected = parse("# shop\none read\ntwo\n").unwrap().entries;
        assert_eq!(expected.len(), 2);
        for text in ["# shop\rone read\rtwo\r", "# shop\r\none read\r\ntwo", "  # shop\n  one read\n  two\n"]
        {
            assert_eq!(parse(text).unwrap().entries, expected, "{text:?}");
        }
    }

    #[test]
    fn a_token_with_spaces_is_accepted_with_a_warning() {
        let content = parse("one\nhunter2 viewer\n").unwrap();
        assert_eq!(content.entries.len(), 2);
        let [warning] = &content.warnings[..] else { panic!("{:?}", content.warnings) };
        assert!(warning.starts_with("line 2: the whole line") && !warning.contains("hunter2"), "{warning}");
    }
}
