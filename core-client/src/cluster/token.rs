//! Fetches tokens from the application's provider, and caches them until they expire or are rejected.

use crate::error::{Error, ErrorKind, Result};
use crate::lock::Mutex;
use http::HeaderValue;
use std::{
    fmt,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::{sync::OnceCell, time::Instant};

/// A token is refreshed this long before it expires, or a tenth of its lifetime if that is shorter.
const REFRESH_MARGIN: Duration = Duration::from_secs(30);

/// A token for the `authorization` header, with an optional lifetime. `Debug` prints neither.
#[derive(Clone)]
pub struct AuthToken {
    text: String,
    valid_for: Option<Duration>,
}

impl AuthToken {
    /// Creates a token that is used until a server rejects it.
    ///
    /// It is sent as `Basic <token>`, or unchanged if it starts with `Basic ` or `Bearer `.
    pub fn new(text: impl Into<String>) -> Self {
        AuthToken { text: text.into(), valid_for: None }
    }

    /// Sets the token's remaining lifetime. The client fetches a new token shortly before it expires.
    #[must_use]
    pub fn valid_for(mut self, time: Duration) -> Self {
        self.valid_for = Some(time);
        self
    }
}

impl<T: Into<String>> From<T> for AuthToken {
    fn from(text: T) -> Self {
        AuthToken::new(text)
    }
}

impl fmt::Debug for AuthToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AuthToken").finish_non_exhaustive()
    }
}

/// Converts a token to a sensitive header value, which `Debug` and HTTP/2 header tables omit. Returns `None`
/// if the token is not printable ASCII.
pub(crate) fn header_of(token: &str) -> Option<HeaderValue> {
    let with_scheme = token.starts_with("Basic ") || token.starts_with("Bearer ");
    let mut value = if with_scheme {
        HeaderValue::from_str(token).ok()?
    } else {
        HeaderValue::from_str(&format!("Basic {token}")).ok()?
    };
    value.set_sensitive(true);
    Some(value)
}

type TokenFuture = Pin<Box<dyn Future<Output = Result<AuthToken>> + Send>>;

/// The application's token callback.
#[derive(Clone)]
pub(crate) struct TokenProvider(Arc<dyn Fn() -> TokenFuture + Send + Sync>);

impl TokenProvider {
    pub(crate) fn new<F, Fut>(provider: F) -> Self
    where
        F: Fn() -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<AuthToken>> + Send + 'static,
    {
        TokenProvider(Arc::new(move || Box::pin(provider())))
    }
}

/// Caches a client's current token.
pub(crate) struct TokenSource {
    provider: TokenProvider,
    current: Mutex<Arc<TokenRequest>>,
}

/// One token, from its request to its replacement. Concurrent callers share the request.
#[derive(Default)]
struct TokenRequest {
    token: OnceCell<IssuedToken>,
    /// Whether a server has accepted the token.
    accepted: AtomicBool,
    /// Whether the token replaces a rejected one.
    is_replacement: bool,
}

struct IssuedToken {
    header: HeaderValue,
    replace_at: Option<Instant>,
}

/// The token used by one call.
pub(crate) struct Token {
    pub header: HeaderValue,
    issue: Arc<TokenRequest>,
}

impl TokenSource {
    pub(crate) fn new(provider: TokenProvider) -> Self {
        TokenSource { provider, current: Mutex::default() }
    }

    /// Returns the current token, fetching one if there is none or it expires soon. The provider is never
    /// called under a lock.
    ///
    /// # Errors
    /// The provider's error, or `InvalidArgument` if the token is not a valid header value.
    pub(crate) async fn token(&self) -> Result<Token> {
        let issue = {
            let mut current = self.current.lock();
            let ends = current.token.get().and_then(|token| token.replace_at);
            if ends.is_some_and(|ends| Instant::now() >= ends) {
                *current = Arc::default();
            }
            current.clone()
        };
        let issued = issue.token.get_or_try_init(|| self.ask()).await?;
        Ok(Token { header: issued.header.clone(), issue: issue.clone() })
    }

    async fn ask(&self) -> Result<IssuedToken> {
        let asked = Instant::now();
        let token = (self.provider.0)().await?;
        let header = header_of(&token.text).ok_or_else(|| {
            Error::new(ErrorKind::InvalidArgument, "ask the token provider")
                .with_message("the token is not printable ASCII")
        })?;
        let replace_at = token
            .valid_for
            .and_then(|time| asked.checked_add(time.saturating_sub(REFRESH_MARGIN.min(time / 10))));
        Ok(IssuedToken { header, replace_at })
    }

    /// Records that a server accepted the token.
    pub(crate) fn accepted(&self, token: &Token) {
        // Read first, to avoid contention on a cache line that all calls share.
        if !token.issue.accepted.load(Ordering::Relaxed) {
            token.issue.accepted.store(true, Ordering::Relaxed);
        }
    }

    /// Discards a rejected token. Returns whether a new one may succeed: false if this one replaced a
    /// rejected token and was never accepted.
    pub(crate) fn refused(&self, token: &Token) -> bool {
        let mut current = self.current.lock();
        if !Arc::ptr_eq(&current, &token.issue) {
            // Another call has already replaced it.
            return true;
        }
        let again = !token.issue.is_replacement || token.issue.accepted.load(Ordering::Relaxed);
        *current = Arc::new(TokenRequest { is_replacement: again, ..TokenRequest::default() });
        again
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::AtomicU32;

    /// Returns a source of the tokens `t1`, `t2` and so on, each valid for `valid_for`.
    fn counting(valid_for: Option<Duration>) -> (TokenSource, Arc<AtomicU32>) {
        let asked = Arc::new(AtomicU32::new(0));
        let count = asked.clone();
        let provider = TokenProvider::new(move || {
            let number = count.fetch_add(1, Ordering::Relaxed) + 1;
            async move {
                tokio::time::sleep(Duration::from_millis(10)).await;
                let token = AuthToken::new(format!("Bearer t{number}"));
                Ok(match valid_for {
                    Some(time) => token.valid_for(time),
                    None => token,
                })
            }
        });
        (TokenSource::new(provider), asked)
    }

    #[tokio::test(start_paused = true)]
    async fn concurrent_callers_share_one_token_request() {
        let (source, asked) = counting(None);
        let tokens = futures::future::join_all((0..50).map(|_| source.token())).await;
        assert!(tokens.iter().all(|token| token.as_ref().is_ok_and(|token| token.header == "Bearer t1")));
        assert_eq!(asked.load(Ordering::Relaxed), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn next_caller_repeats_a_cancelled_token_request() {
        let (source, asked) = counting(None);
        let short = tokio::time::timeout(Duration::from_millis(1), source.token()).await;
        assert!(short.is_err());
        assert_eq!(source.token().await.unwrap().header, "Bearer t2");
        assert_eq!(asked.load(Ordering::Relaxed), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn token_is_refreshed_before_it_expires() {
        let (source, _) = counting(Some(Duration::from_secs(100)));
        assert_eq!(source.token().await.unwrap().header, "Bearer t1");
        tokio::time::advance(Duration::from_secs(89)).await;
        assert_eq!(source.token().await.unwrap().header, "Bearer t1");
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!(source.token().await.unwrap().header, "Bearer t2");
    }

    #[tokio::test(start_paused = true)]
    async fn a_refused_token_is_replaced_once() {
        let (source, asked) = counting(None);
        let first = source.token().await.unwrap();
        let same = source.token().await.unwrap();
        assert!(source.refused(&first));
        // Another call that was rejected with the same token may also retry with the next one.
        assert!(source.refused(&same));
        let is_replacement = source.token().await.unwrap();
        assert!(!source.refused(&is_replacement), "two in a row are refused: a third would be, too");
        assert!(source.refused(&source.token().await.unwrap()), "a later call begins afresh");
        let taken = source.token().await.unwrap();
        source.accepted(&taken);
        assert!(source.refused(&taken), "it was good before, so it has ended");
        assert_eq!(asked.load(Ordering::Relaxed), 4);
    }

    #[test]
    fn debug_shows_no_token() {
        assert!(!format!("{:?}", AuthToken::new("hunter2")).contains("hunter2"));
    }
}
