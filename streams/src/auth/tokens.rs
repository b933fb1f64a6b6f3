//! All tokens of a server, some of them from a file that is read again.

use super::principal::Principal;
use super::rights::Rights;
use super::token::{Entry, Hash, hash};
use crate::connection::Peer;
use crate::error::{Class, ServerError};
use crate::limits::Notice;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use hstreamdb_proto::written::encoding;
use std::collections::HashMap;
use std::fmt;
use std::fs::DirEntry;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use tonic::metadata::MetadataMap;
use tonic::service::Interceptor;
use tonic::{Request, Status};

/// Who a token is for, by its hash. The time of a look-up says nothing about a near hit.
type Accepted = HashMap<Hash, Principal>;

/// Lets calls through that carry one of the tokens, or all when there are none.
#[derive(Clone, Default)]
pub struct Tokens {
    accepted: Arc<RwLock<Arc<Accepted>>>,
    file: Option<Arc<TokenFile>>,
    refused: Arc<Refused>,
}

/// Calls without a valid token.
#[derive(Default)]
struct Refused {
    count: AtomicU64,
    notice: Notice,
}

/// Tokens that are read again.
struct TokenFile {
    path: PathBuf,
    /// What is accepted besides.
    given: Vec<Entry>,
}

impl TokenFile {
    /// All that is accepted now.
    fn read(&self) -> Result<Arc<Accepted>, String> {
        let read = self.entries();
        let read = read.map_err(|why| format!("cannot use --token-path {}: {why}", self.path.display()))?;
        Ok(accepted(self.given.iter().cloned().chain(read)))
    }

    /// What stands in the file, or in all files of the folder: what mounts secrets makes one for each.
    fn entries(&self) -> Result<Vec<Entry>, String> {
        let mut entries = Vec::new();
        if self.path.is_dir() {
            let found = std::fs::read_dir(&self.path).and_then(Iterator::collect::<Result<Vec<_>, _>>);
            let mut names: Vec<_> =
                found.map_err(|error| error.to_string())?.iter().map(DirEntry::file_name).collect();
            // Kubernetes keeps earlier and later ones in folders whose names begin so.
            names.retain(|name| !name.as_encoded_bytes().starts_with(b"."));
            names.sort();
            for name in names {
                let in_file = |why| format!("{}: {why}", name.display());
                entries.extend(read_entries(&self.path.join(&name)).map_err(in_file)?);
            }
        } else {
            entries = read_entries(&self.path)?;
        }
        if entries.is_empty() {
            // Without any token everybody may call, which an emptied file does not mean.
            return Err("it holds no token; write one a line".to_owned());
        }
        Ok(entries)
    }
}

fn read_entries(path: &Path) -> Result<Vec<Entry>, String> {
    let text = encoding::read(path)?;
    let lines = (1..).zip(text.lines().map(str::trim));
    let lines = lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#'));
    lines.map(|(number, line)| Entry::read(line).map_err(|why| format!("line {number}: {why}"))).collect()
}

fn accepted(entries: impl IntoIterator<Item = Entry>) -> Arc<Accepted> {
    let mut accepted = Accepted::new();
    for Entry { hash, principal } in entries {
        // A token on several lines has the rights of all.
        let both = |known: &Principal| Principal::new(known.name(), known.rights().with(principal.rights()));
        let principal = accepted.get(&hash).map_or(principal.clone(), both);
        accepted.insert(hash, principal);
    }
    Arc::new(accepted)
}

/// What a client has encoded that was given a name and a password, as `name:password`.
pub fn credentials(token: &str) -> Option<String> {
    let text = String::from_utf8(BASE64_STANDARD.decode(token).ok()?).ok()?;
    text.contains(':').then_some(text)
}

/// Tokens as options have them. [`Token`](super::Token) refuses those with wrong rights before.
fn given(tokens: impl IntoIterator<Item = String>) -> Vec<Entry> {
    let whole = |token: &str| Entry { hash: hash(token), principal: Principal::new("token", Rights::ALL) };
    tokens.into_iter().map(|token| Entry::read(&token).unwrap_or_else(|_| whole(&token))).collect()
}

impl Tokens {
    /// Accepts `authorization: Basic <token>` for each of these.
    pub fn new(tokens: impl IntoIterator<Item = String>) -> Self {
        let accepted = accepted(given(tokens));
        Tokens { accepted: Arc::new(RwLock::new(accepted)), ..Tokens::default() }
    }

    /// Accepts those in a file, one a line, besides these. [`Tokens::renew`] reads it again.
    ///
    /// # Errors
    /// One sentence with the file and what is wrong with it.
    pub fn with_file(tokens: impl IntoIterator<Item = String>, path: PathBuf) -> Result<Self, String> {
        let file = TokenFile { path, given: given(tokens) };
        let accepted = Arc::new(RwLock::new(file.read()?));
        Ok(Tokens { accepted, file: Some(Arc::new(file)), refused: Arc::default() })
    }

    /// Whether some of them come from a file.
    pub fn have_file(&self) -> bool {
        self.file.is_some()
    }

    /// Whether there are none, so that everybody may call.
    pub fn are_none(&self) -> bool {
        self.accepted().is_empty()
    }

    /// Takes what the file holds now; whether that is new.
    ///
    /// # Errors
    /// As [`Tokens::with_file`]. Everything stays as it was then.
    pub fn renew(&self) -> Result<bool, String> {
        let Some(file) = &self.file else { return Ok(false) };
        let new = file.read()?;
        if *self.accepted() == *new {
            return Ok(false);
        }
        *self.accepted.write().unwrap_or_else(PoisonError::into_inner) = new;
        Ok(true)
    }

    /// What the tokens of this name allow now; `None` if there is none any more.
    pub fn rights_of(&self, name: &str) -> Option<Rights> {
        let accepted = self.accepted();
        let named = accepted.values().filter(|principal| principal.name() == name);
        named.map(|principal| principal.rights().clone()).reduce(|rights, others| rights.with(&others))
    }

    /// How many calls came without a valid token.
    pub fn refused(&self) -> u64 {
        self.refused.count.load(Ordering::Relaxed)
    }

    fn accepted(&self) -> Arc<Accepted> {
        self.accepted.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Who calls with this token, without the word before it.
    pub fn accept(&self, token: Option<&str>) -> Option<Principal> {
        let accepted = self.accepted();
        if accepted.is_empty() {
            return Some(Principal::anybody());
        }
        accepted.get(&hash(token?)).cloned()
    }

    /// Who makes a call with this metadata.
    ///
    /// # Errors
    /// UNAUTHENTICATED, with what to send.
    pub fn check(&self, keys: &MetadataMap) -> Result<Principal, Status> {
        let header = keys.get("authorization").and_then(|value| value.to_str().ok());
        let token = header.and_then(|header| header.strip_prefix("Basic "));
        let accepted = self.accept(token).or_else(|| self.accept(Some(&credentials(token?)?)));
        accepted.ok_or_else(|| {
            let refused = ServerError::new(
                Class::Unauthenticated,
                "send metadata `authorization: Basic <token>` with a valid token",
            );
            let (code, message) = refused.to_wire();
            Status::new(code, message)
        })
    }

    /// Counts a call without a valid token, and tells of it now and then.
    pub fn note_refused(&self, from: impl fmt::Display) {
        self.refused.count.fetch_add(1, Ordering::Relaxed);
        if let Some(times) = self.refused.notice.due() {
            tracing::warn!("a call from {from} had no valid token and was refused{times}");
        }
    }
}

impl fmt::Debug for Tokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Tokens({} accepted)", self.accepted().len())
    }
}

/// Handlers find the [`Principal`] among the extensions of their request.
impl Interceptor for Tokens {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        let principal =
            self.check(request.metadata()).inspect_err(|_| match request.extensions().get::<Peer>() {
                Some(peer) => self.note_refused(peer.address),
                None => self.note_refused("an unknown address"),
            })?;
        request.extensions_mut().insert(principal);
        Ok(request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auth::Right;

    #[test]
    fn without_tokens_everybody_may_call() {
        assert_eq!(Tokens::default().accept(None), Some(Principal::anybody()));
        assert_eq!(Tokens::default().accept(Some("anything")), Some(Principal::anybody()));
    }

    #[test]
    fn with_tokens_only_their_holders_may_call() {
        let tokens = Tokens::new(["aHN0cmVhbTpoc3RyZWFt", "b", "ops:secret"].map(str::to_owned));
        for (header, accepted) in [
            (Some("Basic aHN0cmVhbTpoc3RyZWFt"), true),
            (Some("Basic b"), true),
            (Some("Basic ops:secret"), true),
            (Some("Basic b3BzOnNlY3JldA=="), true),
            (Some("Basic c"), false),
            (Some("Basic "), false),
            (Some("b"), false),
            (None, false),
        ] {
            let mut keys = MetadataMap::new();
            if let Some(header) = header {
                keys.insert("authorization", header.parse().unwrap());
            }
            assert_eq!(tokens.check(&keys).is_ok(), accepted, "{header:?}");
        }
    }

    #[test]
    fn tokens_of_a_file_count_as_soon_as_it_is_read_again_and_an_emptied_file_changes_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("tokens");
        let write = |bytes: &[u8]| std::fs::write(&path, bytes).unwrap();
        write(b"\xEF\xBB\xBF# of the ingest service\r\none \r\n\r\n");
        let tokens = Tokens::with_file(["given".to_owned()], path.clone()).unwrap();
        let held = tokens.clone();
        let accepted = |names: &[&str]| {
            let accepts = |name: &&str| held.accept(Some(*name)).is_some();
            names.iter().filter(|name| accepts(name)).count() == names.len()
        };
        assert!(accepted(&["given", "one"]) && !accepted(&["two"]) && held.accept(None).is_none());
        assert_eq!(tokens.renew(), Ok(false));
        write(b"two");
        assert_eq!(tokens.renew(), Ok(true));
        assert!(accepted(&["given", "two"]) && !accepted(&["one"]));
        for emptied in ["", "# nothing\n"] {
            write(emptied.as_bytes());
            assert!(tokens.renew().unwrap_err().contains("holds no token"));
            assert!(accepted(&["given", "two"]) && held.accept(None).is_none());
        }
        std::fs::remove_file(&path).unwrap();
        assert!(tokens.renew().unwrap_err().contains("No such file"));
        assert!(accepted(&["two"]) && held.accept(None).is_none());
    }

    #[test]
    fn a_folder_counts_as_all_of_its_files() {
        let dir = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| std::fs::write(dir.path().join(name), text).unwrap();
        std::fs::create_dir(dir.path().join("..data")).unwrap();
        write("one", "first");
        write("two", "second\n");
        write(".hidden", "third");
        let tokens = Tokens::with_file([], dir.path().to_owned()).unwrap();
        let accepted = || ["first", "second", "third"].map(|name| tokens.accept(Some(name)).is_some());
        assert_eq!(accepted(), [true, true, false]);
        std::fs::remove_file(dir.path().join("one")).unwrap();
        assert_eq!(tokens.renew(), Ok(true));
        assert_eq!(accepted(), [false, true, false]);
        std::fs::remove_file(dir.path().join("two")).unwrap();
        assert!(tokens.renew().unwrap_err().contains("holds no token"));
        assert_eq!(accepted(), [false, true, false]);
    }

    #[test]
    fn rights_are_those_of_the_file_as_it_is_now() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("tokens");
        let write = |text: &str| std::fs::write(&path, text).unwrap();
        write(
            "# both at once while clients change over\nold name=app read:a\nnew name=app write:b\nnew read:c\n",
        );
        let tokens = Tokens::with_file([], path.clone()).unwrap();
        let may = |token, right, stream| {
            tokens.accept(Some(token)).is_some_and(|principal| principal.check(right, stream).is_ok())
        };
        assert!(may("old", Right::Read, "a") && !may("old", Right::Write, "b"));
        assert!(may("new", Right::Write, "b") && may("new", Right::Read, "c"), "a token may have two lines");
        assert_eq!(tokens.rights_of("app").unwrap().to_string().split(' ').count(), 3);
        write("new name=app read:a");
        assert_eq!(tokens.renew(), Ok(true));
        assert!(
            may("new", Right::Read, "a") && !may("new", Right::Write, "b") && !may("old", Right::Read, "a")
        );
        assert_eq!(tokens.rights_of("gone"), None);
        write("new name=app read:a\nother raed:a");
        let why = tokens.renew().unwrap_err();
        assert!(why.contains("line 2") && !why.contains("raed"), "{why}");
    }

    #[test]
    fn debug_output_hides_the_tokens() {
        assert!(!format!("{:?}", Tokens::new(["secret".to_owned()])).contains("secret"));
    }
}
