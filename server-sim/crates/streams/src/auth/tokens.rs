//! The set of valid tokens, from options and from a reloadable file.

use super::client_address;
use super::principal::{Hash, Principal};
use super::rights::Rights;
use super::token::{Entry, hash};
use super::token_file::TokenFile;
use crate::connection::Peer;
use crate::error::{Class, ServerError};
use crate::limits::LogThrottle;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use std::collections::HashMap;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::watch;
use tonic::metadata::MetadataMap;
use tonic::service::Interceptor;
use tonic::{Request, Status};

/// The valid tokens at one moment.
#[derive(Default, PartialEq)]
struct Accepted {
    /// Principals by token hash. Hashing keeps the lookup time from revealing a partial match.
    principals: HashMap<Hash, Principal>,
    /// Warnings about lines of the token file.
    warnings: Vec<String>,
}

/// Authenticates calls by token. If there are no tokens, all calls are accepted.
#[derive(Clone, Default)]
pub struct Tokens {
    accepted: watch::Sender<Arc<Accepted>>,
    file: Option<Arc<Reloaded>>,
    refused: Arc<Refused>,
}

/// Counts and logs calls without a valid token.
#[derive(Default)]
struct Refused {
    count: AtomicU64,
    throttle: LogThrottle,
}

/// The source of reloadable tokens.
struct Reloaded {
    path: PathBuf,
    /// Tokens from options, accepted in addition to those in the file.
    given: Vec<Entry>,
}

impl Reloaded {
    /// Reads the file and returns all valid tokens.
    fn read(&self) -> Result<Arc<Accepted>, String> {
        let path = self.path.display();
        let TokenFile { entries, warnings } =
            TokenFile::read(&self.path).map_err(|why| format!("cannot use --token-path {path}: {why}"))?;
        let warnings = warnings.iter().map(|warning| format!("--token-path {path}: {warning}")).collect();
        Ok(Arc::new(Accepted { principals: principals(self.given.iter().cloned().chain(entries)), warnings }))
    }
}

fn principals(entries: impl IntoIterator<Item = Entry>) -> HashMap<Hash, Principal> {
    let mut principals = HashMap::new();
    for Entry { hash, principal, .. } in entries {
        // A token that appears on several lines gets the union of their rights.
        let both = |known: &Principal| {
            Principal::holding(hash, known.name(), known.rights().with(principal.rights()))
        };
        let principal = principals.get(&hash).map_or(principal.clone(), both);
        principals.insert(hash, principal);
    }
    principals
}

/// Decodes Base64 Basic credentials to `name:password`. Returns `None` for any other text.
pub fn credentials(token: &str) -> Option<String> {
    let text = String::from_utf8(BASE64_STANDARD.decode(token).ok()?).ok()?;
    text.contains(':').then_some(text)
}

/// Parses tokens from options. [`Token`](super::Token) rejects malformed ones earlier; here they get no
/// rights.
fn given(tokens: impl IntoIterator<Item = String>) -> Vec<Entry> {
    let without_rights = |token: &str| {
        let hash = hash(token);
        Entry {
            hash,
            principal: Principal::holding(hash, "malformed-token", Rights::none()),
            has_spaces: false,
        }
    };
    tokens.into_iter().map(|token| Entry::read(&token).unwrap_or_else(|_| without_rights(&token))).collect()
}

impl Tokens {
    /// Accepts `authorization: Basic <token>` for each of these.
    pub fn new(tokens: impl IntoIterator<Item = String>) -> Self {
        let accepted = Accepted { principals: principals(given(tokens)), warnings: Vec::new() };
        Tokens { accepted: watch::Sender::new(Arc::new(accepted)), ..Tokens::default() }
    }

    /// Accepts the given tokens and those in a file, one per line. [`Tokens::reload`] rereads the file.
    ///
    /// # Errors
    /// Returns a message that names the file and the problem.
    pub fn with_file(tokens: impl IntoIterator<Item = String>, path: PathBuf) -> Result<Self, String> {
        let file = Reloaded { path, given: given(tokens) };
        let accepted = watch::Sender::new(file.read()?);
        Ok(Tokens { accepted, file: Some(Arc::new(file)), refused: Arc::default() })
    }

    /// Returns whether a token file is configured.
    pub fn have_file(&self) -> bool {
        self.file.is_some()
    }

    /// Returns whether there are no tokens, which disables authentication.
    pub fn are_none(&self) -> bool {
        self.accepted().principals.is_empty()
    }

    /// Rereads the token file and returns whether anything changed.
    ///
    /// # Errors
    /// As [`Tokens::with_file`]. The previous tokens then stay in effect.
    pub fn reload(&self) -> Result<bool, String> {
        let Some(file) = &self.file else { return Ok(false) };
        let new = file.read()?;
        if *self.accepted() == *new {
            return Ok(false);
        }
        self.accepted.send_replace(new);
        Ok(true)
    }

    /// Lines of the token file that are valid but probably not what their author meant.
    pub fn warnings(&self) -> Vec<String> {
        self.accepted().warnings.clone()
    }

    /// Runs `check` now and after each token change, and returns its first error.
    ///
    /// Long-running work selects on this with the check that authorised it, and stops if access is revoked.
    pub async fn until_refused<E>(&self, check: impl Fn(&Tokens) -> Result<(), E>) -> E {
        let mut changes = self.accepted.subscribe();
        loop {
            if let Err(error) = check(self) {
                return error;
            }
            // It cannot fail: `self` is a sender.
            let _ = changes.changed().await;
        }
    }

    /// Resolves when `check` succeeds, now or after a change of the tokens.
    pub async fn until_allowed<E>(&self, check: impl Fn(&Tokens) -> Result<(), E>) {
        self.until_refused(|tokens| if check(tokens).is_ok() { Err(()) } else { Ok(()) }).await;
    }

    /// Returns a previously authenticated caller with its current rights.
    ///
    /// If its token was replaced, the rights of its name apply. Returns `None` if both are gone. A caller
    /// that another node authenticated is returned unchanged, because that node tracks its token.
    pub fn current(&self, caller: &Principal) -> Option<Principal> {
        let Some(token) = caller.token() else { return Some(caller.clone()) };
        let same_token = self.accepted().principals.get(token).cloned();
        same_token.or_else(|| Some(Principal::holding(*token, caller.name(), self.rights_of(caller.name())?)))
    }

    /// Authenticates the token of an earlier caller again. Unlike [`Tokens::current`], it refuses a replaced token.
    pub fn accept_again(&self, caller: &Principal) -> Option<Principal> {
        let Some(token) = caller.token() else { return self.accept(None) };
        self.accepted().principals.get(token).cloned()
    }

    /// Returns the combined rights of all tokens with this name, or `None` if there is none.
    pub fn rights_of(&self, name: &str) -> Option<Rights> {
        let accepted = self.accepted();
        let named = accepted.principals.values().filter(|principal| principal.name() == name);
        named.map(|principal| principal.rights().clone()).reduce(|rights, others| rights.with(&others))
    }

    /// Returns the number of calls rejected for lack of a valid token.
    pub fn refused(&self) -> u64 {
        self.refused.count.load(Ordering::Relaxed)
    }

    fn accepted(&self) -> Arc<Accepted> {
        self.accepted.borrow().clone()
    }

    /// Returns the principal for a token, given without its scheme, or `None` if it is invalid.
    pub fn accept(&self, token: Option<&str>) -> Option<Principal> {
        let accepted = self.accepted();
        if accepted.principals.is_empty() {
            return Some(Principal::anonymous());
        }
        accepted.principals.get(&hash(token?)).cloned()
    }

    /// Authenticates a call from its metadata.
    ///
    /// # Errors
    /// Returns UNAUTHENTICATED, with a message that says which metadata to send.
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

    /// Counts a call without a valid token and logs a rate-limited warning.
    pub fn note_refused(&self, from: impl fmt::Display) {
        self.refused.count.fetch_add(1, Ordering::Relaxed);
        if let Some(times) = self.refused.throttle.due() {
            tracing::warn!("a call from {from} had no valid token and was refused{times}");
        }
    }
}

impl fmt::Debug for Tokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Tokens({} accepted)", self.accepted().principals.len())
    }
}

/// Adds the [`Principal`] to the request's extensions.
impl Interceptor for Tokens {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        let peer = || request.extensions().get::<Peer>().map(|peer| peer.address);
        let address = client_address::attached(request.metadata()).or_else(peer);
        let principal = self.check(request.metadata()).inspect_err(|_| match address {
            Some(address) => self.note_refused(address),
            None => self.note_refused("an unknown address"),
        })?;
        request.extensions_mut().insert(principal.with_address(address));
        Ok(request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auth::Right;

    #[test]
    fn all_callers_are_accepted_if_no_tokens_are_configured() {
        assert_eq!(Tokens::default().accept(None), Some(Principal::anonymous()));
        assert_eq!(Tokens::default().accept(Some("anything")), Some(Principal::anonymous()));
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
    fn reload_applies_new_tokens_and_ignores_an_empty_or_missing_file() {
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
        assert_eq!(tokens.reload(), Ok(false));
        write(b"two");
        assert_eq!(tokens.reload(), Ok(true));
        assert!(accepted(&["given", "two"]) && !accepted(&["one"]));
        for emptied in ["", "# nothing\n"] {
            write(emptied.as_bytes());
            assert!(tokens.reload().unwrap_err().contains("holds no token"));
            assert!(accepted(&["given", "two"]) && held.accept(None).is_none());
        }
        std::fs::remove_file(&path).unwrap();
        assert!(tokens.reload().unwrap_err().contains("No such file"));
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
        assert_eq!(tokens.reload(), Ok(true));
        assert_eq!(accepted(), [false, true, false]);
        std::fs::remove_file(dir.path().join("two")).unwrap();
        assert!(tokens.reload().unwrap_err().contains("holds no token"));
        assert_eq!(accepted(), [false, true, false]);
    }

    #[test]
    fn rights_follow_the_reloaded_file() {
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
        assert_eq!(tokens.reload(), Ok(true));
        assert!(
            may("new", Right::Read, "a") && !may("new", Right::Write, "b") && !may("old", Right::Read, "a")
        );
        assert_eq!(tokens.rights_of("gone"), None);
        write("new name=app read:a\nother raed:a");
        let why = tokens.reload().unwrap_err();
        assert!(why.contains("line 2") && !why.contains("raed"), "{why}");
    }

    #[test]
    fn a_malformed_line_keeps_the_previous_tokens_and_a_malformed_option_allows_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("tokens");
        std::fs::write(&path, "longtoken1 read:orders\n").unwrap();
        let tokens = Tokens::with_file([], path.clone()).unwrap();
        std::fs::write(&path, "longtoken1\n    read:orders\n").unwrap();
        assert!(tokens.reload().unwrap_err().contains("line 2: the token is missing"));
        assert_eq!(tokens.accept(Some("longtoken1")).unwrap().rights().to_string(), "read:orders");
        assert_eq!(tokens.accept(Some("read:orders")), None);

        let tokens = Tokens::new(["read:orders".to_owned()]);
        assert_eq!(tokens.accept(None), None);
        assert_eq!(tokens.accept(Some("read:orders")).unwrap().rights(), &Rights::none());
    }

    #[test]
    fn an_earlier_caller_has_the_rights_of_its_token_or_else_of_its_name() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("tokens");
        std::fs::write(&path, "one name=app read:a").unwrap();
        let tokens = Tokens::with_file([], path.clone()).unwrap();
        let caller = tokens.accept(Some("one")).unwrap();
        for (file, expected) in [
            ("one name=app read:b\ntwo name=app read:a", Some("read:b")),
            ("two name=app read:a", Some("read:a")),
            ("one name=renamed read:c", Some("read:c")),
            ("two name=other all", None),
        ] {
            std::fs::write(&path, file).unwrap();
            tokens.reload().unwrap();
            let rights = tokens.current(&caller).map(|caller| caller.rights().to_string());
            assert_eq!(rights.as_deref(), expected, "{file:?}");
        }
        let forwarded = Principal::from_text(&caller.to_text()).unwrap();
        assert_eq!(tokens.current(&forwarded), Some(forwarded));
    }

    #[test]
    fn debug_output_hides_the_tokens() {
        assert!(!format!("{:?}", Tokens::new(["secret".to_owned()])).contains("secret"));
    }
}
