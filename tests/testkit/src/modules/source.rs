//! Collects the identifiers and paths in the files of a crate. It reads tokens, so it also sees the arguments of
//! macros.

use proc_macro2::TokenTree::{self, Group, Ident, Punct};
use proc_macro2::{Delimiter, TokenStream};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// A source file, without its comments, strings and tests.
#[derive(Debug, Default)]
pub struct Source {
    /// The path of the file.
    pub file: PathBuf,
    /// The path of its module from the crate root.
    pub module: Vec<String>,
    pub(super) text: String,
    /// The paths that begin with `crate` or `super`, resolved from the crate root.
    pub(super) paths: BTreeSet<Vec<String>>,
    identifiers: BTreeSet<String>,
    /// The declared modules that have their own files.
    children: Vec<Vec<String>>,
}

/// Reads `lib.rs` in a folder and all its modules, except those of tests.
///
/// # Panics
/// If a file cannot be read or is not Rust.
pub fn sources(folder: impl AsRef<Path>) -> Vec<Source> {
    let folder = folder.as_ref();
    let (mut found, mut pending) = (Vec::new(), vec![(folder.join("lib.rs"), Vec::new())]);
    while let Some((file, module)) = pending.pop() {
        let source =
            Source::read(&file, &module).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
        for child in &source.children {
            let base = folder.join(child.join("/"));
            let flat = base.with_extension("rs");
            pending.push((if flat.exists() { flat } else { base.join("mod.rs") }, child.clone()));
        }
        found.push(source);
    }
    found
}

impl Source {
    /// Returns whether the code has this identifier.
    pub fn names(&self, identifier: &str) -> bool {
        self.identifiers.contains(identifier)
    }

    fn read(file: &Path, module: &[String]) -> Result<Source, Box<dyn std::error::Error>> {
        let text = std::fs::read_to_string(file)?;
        let tokens = text.parse()?;
        let mut source = Source { file: file.to_owned(), module: module.to_vec(), text, ..Source::default() };
        source.scan(tokens, module);
        Ok(source)
    }

    fn scan(&mut self, tokens: TokenStream, module: &[String]) {
        let tokens = Vec::from_iter(tokens);
        let mut rest = tokens.as_slice();
        loop {
            rest = match rest {
                [] => return,
                [hash, Group(attribute), item @ ..] if is(hash, '#') && is_test_only(attribute) => {
                    item.splitn(2, ends_item).nth(1).unwrap_or_default()
                }
                [Ident(word), Group(scope), rest @ ..] if word == "pub" && is_visibility(scope) => rest,
                [Ident(word), Ident(name), body, rest @ ..] if word == "mod" => {
                    self.identifiers.insert(name.to_string());
                    let child = [module, &[name.to_string()]].concat();
                    match body {
                        Group(body) => self.scan(body.stream(), &child),
                        _ => self.children.push(child),
                    }
                    rest
                }
                [Ident(word), ..] if word == "crate" || word == "super" => self.path(rest, module.to_vec()),
                [Ident(name), rest @ ..] => {
                    self.identifiers.insert(name.to_string());
                    rest
                }
                [Group(group), rest @ ..] => {
                    self.scan(group.stream(), module);
                    rest
                }
                [_, rest @ ..] => rest,
            };
        }
    }

    /// Records the path or the import tree at the start of `tokens`, which continues `path`. Returns the tokens after
    /// it.
    fn path<'a>(&mut self, tokens: &'a [TokenTree], mut path: Vec<String>) -> &'a [TokenTree] {
        let rest = match tokens {
            [Group(group), rest @ ..] => {
                let branches = Vec::from_iter(group.stream());
                for branch in branches.split(|token| is(token, ',')).filter(|branch| !branch.is_empty()) {
                    self.path(branch, path.clone());
                }
                return rest;
            }
            [Ident(name), rest @ ..] => {
                match name.to_string().as_str() {
                    "crate" => path.clear(),
                    "super" => drop(path.pop()),
                    "self" => {}
                    name => path.push(name.to_owned()),
                }
                self.identifiers.insert(name.to_string());
                rest
            }
            rest => rest,
        };
        match rest {
            [first, second, rest @ ..] if is(first, ':') && is(second, ':') => self.path(rest, path),
            _ => {
                self.paths.insert(path);
                rest
            }
        }
    }
}

fn is(token: &TokenTree, character: char) -> bool {
    matches!(token, Punct(punct) if punct.as_char() == character)
}

fn is_test_only(attribute: &proc_macro2::Group) -> bool {
    let text = attribute.stream().to_string().replace(' ', "");
    text == "cfg(test)" || text.starts_with("cfg(all(test,")
}

fn is_visibility(scope: &proc_macro2::Group) -> bool {
    let text = scope.stream().to_string();
    text == "crate" || text == "super" || text.starts_with("in ")
}

fn ends_item(token: &TokenTree) -> bool {
    is(token, ';') || matches!(token, Group(group) if group.delimiter() == Delimiter::Brace)
}
