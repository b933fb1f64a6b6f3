//! Fetches tokens from the application's provider, and caches them until they expire or are rejected.
//!
//! The provider runs in a task of its own, so it can take longer than any call waits. A token stays in use until it
//! expires. A provider that has worked once is retried like an unavailable node, because its failure is no refusal.

use super::hedging::first_response;
use crate::error::{Error, ErrorKind, Result};
use crate::lock::Mutex;
use futures::future::{BoxFuture, FutureExt as _, Shared};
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
use tokio::{
    task::AbortHandle,
    time::{Instant, timeout},
};

/// A token is refreshed this long before it expires, or a tenth of its lifetime if that is shorter.
const REFRESH_MARGIN: Duration = Duration::from_secs(30);
/// Delay before a failed renewal is repeated.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// A provider that has not answered for this long is called again, in case it hangs. The first answer counts.
const REPEAT_DELAY: Duration = Duration::from_secs(10);
/// Number of these calls, after which the request fails.
const MAX_CONCURRENT_CALLS: u32 = 6;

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
    state: Mutex<TokenState>,
}

#[derive(Default)]
struct TokenState {
    current: Option<Token>,
    /// The last request to the provider. Concurrent callers share it.
    request: Option<(AbortHandle, TokenRequest)>,
    /// Whether the next token replaces a rejected one.
    is_replacing: bool,
    has_worked: bool,
    /// When the provider last failed, unless it has answered since.
    failed_at: Option<Instant>,
}

type TokenRequest = Shared<BoxFuture<'static, Result<Token>>>;

/// The token used by a call.
pub(crate) type Token = Arc<IssuedToken>;

pub(crate) struct IssuedToken {
    pub header: HeaderValue,
    lifetime: Option<Lifetime>,
    /// Whether a server has accepted the token.
    accepted: AtomicBool,
    /// Whether the token replaces a rejected one.
    is_replacement: bool,
}

#[derive(Clone, Copy)]
struct Lifetime {
    renew_at: Instant,
    expires_at: Instant,
}

impl Lifetime {
    /// The renewal begins early enough for a provider that takes as long as this time.
    fn new(asked: Instant, valid_for: Duration) -> Option<Lifetime> {
        let expires_at = asked.checked_add(valid_for)?;
        let margin = REFRESH_MARGIN.min(valid_for / 10) + asked.elapsed();
        Some(Lifetime { renew_at: expires_at - margin.min(valid_for / 2), expires_at })
    }
}

impl TokenSource {
    pub(crate) fn new(provider: TokenProvider) -> Self {
        TokenSource { provider, state: Mutex::default() }
    }

    /// Returns the current token, fetching one if there is none. The provider is never called under a lock.
    ///
    /// # Errors
    /// The provider's error, or `InvalidArgument` if the token is not a valid header value.
    pub(crate) async fn token(self: &Arc<Self>) -> Result<Token> {
        let request = {
            let mut state = self.state.lock();
            let now = Instant::now();
            let is_valid = |token: &Token| token.lifetime.is_none_or(|lifetime| now < lifetime.expires_at);
            if let Some(token) = state.current.clone().filter(is_valid) {
                let is_due = token.lifetime.is_some_and(|lifetime| now >= lifetime.renew_at);
                if is_due && state.failed_at.is_none_or(|failed_at| now >= failed_at + RETRY_INTERVAL) {
                    drop(self.request(&mut state));
                }
                return Ok(token);
            }
            self.request(&mut state)
        };
        request.await
    }

    /// Whether calls are waiting for the provider.
    pub(crate) fn is_awaited(&self) -> bool {
        let state = self.state.lock();
        state.current.is_none() && state.request.as_ref().is_some_and(|(task, _)| !task.is_finished())
    }

    /// Returns the request in progress, or starts one.
    fn request(self: &Arc<Self>, state: &mut TokenState) -> TokenRequest {
        // A task also ends with its runtime.
        if let Some((task, request)) = &state.request
            && !task.is_finished()
        {
            return request.clone();
        }
        let source = self.clone();
        let task = tokio::spawn(async move { source.store(source.ask().await) });
        let handle = task.abort_handle();
        let ended =
            |_| Err(provider_error(ErrorKind::Unauthenticated, "it has panicked, or its runtime has ended"));
        let request = task.map(move |joined| joined.unwrap_or_else(ended)).boxed().shared();
        state.request = Some((handle, request.clone()));
        request
    }

    /// Returns the provider's token, and when the call that gave it began.
    async fn ask(&self) -> Result<(AuthToken, Instant)> {
        let call = |number: u32| async move {
            if number == 1 {
                tracing::warn!("the token provider has not answered for {REPEAT_DELAY:?}; calling it again");
            }
            let asked = Instant::now();
            // A failure is an answer too.
            Ok((self.provider.0)().await.map(|token| (token, asked)))
        };
        let limit = REPEAT_DELAY * MAX_CONCURRENT_CALLS;
        match timeout(limit, first_response(Vec::from_iter(0..MAX_CONCURRENT_CALLS), REPEAT_DELAY, call))
            .await
        {
            Ok(Ok((_, answer))) => answer,
            _ => Err(provider_error(ErrorKind::Unauthenticated, format!("no answer within {limit:?}"))),
        }
    }

    /// Ends the request with the provider's answer.
    fn store(&self, answer: Result<(AuthToken, Instant)>) -> Result<Token> {
        let mut state = self.state.lock();
        state.request = None;
        let was_failing = state.failed_at.replace(Instant::now()).is_some();
        let (token, asked) = match answer {
            Ok(answer) => answer,
            Err(error) if !state.has_worked || is_refusal(&error) => return Err(error),
            Err(error) => {
                drop(state);
                if !was_failing {
                    tracing::warn!(%error, "the token provider fails; the client keeps its token until it expires, and asks again");
                }
                // The kind stays that which the call would report without retries.
                let kind = if error.is_retryable() { error.kind() } else { ErrorKind::Unauthenticated };
                return Err(error.with_kind(kind).with_retryable(true));
            }
        };
        let header = header_of(&token.text)
            .ok_or_else(|| provider_error(ErrorKind::InvalidArgument, "the token is not printable ASCII"))?;
        let issued = Arc::new(IssuedToken {
            header,
            lifetime: token.valid_for.and_then(|valid_for| Lifetime::new(asked, valid_for)),
            accepted: AtomicBool::new(false),
            is_replacement: state.is_replacing,
        });
        *state = TokenState { current: Some(issued.clone()), has_worked: true, ..TokenState::default() };
        Ok(issued)
    }

    /// Records that a server accepted the token.
    pub(crate) fn accepted(&self, token: &Token) {
        // Read first, to avoid contention on a cache line that all calls share.
        if !token.accepted.load(Ordering::Relaxed) {
            token.accepted.store(true, Ordering::Relaxed);
        }
    }

    /// Discards a rejected token. Returns whether a new one may succeed: false if this one replaced a
    /// rejected token and was never accepted.
    pub(crate) fn refused(&self, token: &Token) -> bool {
        let mut state = self.state.lock();
        if state.current.take_if(|current| Arc::ptr_eq(current, token)).is_none() {
            // Another call has already replaced it.
            return true;
        }
        state.is_replacing = !token.is_replacement || token.accepted.load(Ordering::Relaxed);
        state.is_replacing
    }
}

fn provider_error(kind: ErrorKind, message: impl Into<String>) -> Error {
    Error::new(kind, "ask the token provider").with_message(message)
}

fn is_refusal(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::PermissionDenied | ErrorKind::InvalidArgument)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::AtomicU32;

    /// Returns a source of the tokens `t1`, `t2` and so on, each valid for `valid_for`.
    fn counting(valid_for: Option<Duration>) -> (Arc<TokenSource>, Arc<AtomicU32>) {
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
        (Arc::new(TokenSource::new(provider)), asked)
    }

    #[tokio::test(start_paused = true)]
    async fn concurrent_callers_share_one_token_request() {
        let (source, asked) = counting(None);
        let tokens = futures::future::join_all((0..50).map(|_| source.token())).await;
        assert!(tokens.iter().all(|token| token.as_ref().is_ok_and(|token| token.header == "Bearer t1")));
        assert_eq!(asked.load(Ordering::Relaxed), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_outlasts_its_callers_and_a_hanging_call() {
        let asked = Arc::new(AtomicU32::new(0));
        let count = asked.clone();
        let source = Arc::new(TokenSource::new(TokenProvider::new(move || {
            let number = count.fetch_add(1, Ordering::Relaxed);
            async move {
                tokio::time::sleep(Duration::from_secs(if number == 0 { 3600 } else { 12 })).await;
                Ok(AuthToken::new(format!("Bearer t{number}")))
            }
        })));
        let began = Instant::now();
        while timeout(Duration::from_secs(5), source.token()).await.is_err() {
            assert!(source.is_awaited());
        }
        assert_eq!(source.token().await.unwrap().header, "Bearer t1");
        assert_eq!((began.elapsed().as_secs(), asked.load(Ordering::Relaxed)), (22, 3));
    }

    #[tokio::test(start_paused = true)]
    async fn token_is_refreshed_before_it_expires() {
        let (source, _) = counting(Some(Duration::from_secs(100)));
        assert_eq!(source.token().await.unwrap().header, "Bearer t1");
        tokio::time::advance(Duration::from_secs(89)).await;
        assert_eq!(source.token().await.unwrap().header, "Bearer t1");
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!(source.token().await.unwrap().header, "Bearer t1", "no call waits for the renewal");
        tokio::time::sleep(Duration::from_millis(20)).await;
        assert_eq!(source.token().await.unwrap().header, "Bearer t2");
    }

    #[tokio::test(start_paused = true)]
    async fn a_failing_provider_costs_no_valid_token_and_is_not_flooded() {
        let asked = Arc::new(AtomicU32::new(0));
        let count = asked.clone();
        let source = Arc::new(TokenSource::new(TokenProvider::new(move || {
            let number = count.fetch_add(1, Ordering::Relaxed);
            let token = AuthToken::new("t").valid_for(Duration::from_secs(20));
            std::future::ready(if number == 1 {
                Ok(token)
            } else {
                Err(Error::new(ErrorKind::Unauthenticated, "x"))
            })
        })));
        assert!(source.token().await.is_err_and(|error| !error.is_retryable()), "it has never worked");
        for _ in 0..2000 {
            assert!(source.token().await.is_ok());
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        assert_eq!(asked.load(Ordering::Relaxed), 2 + 10, "five calls per second, from the renewal on");
        assert!(source.token().await.is_err_and(|error| error.is_retryable()));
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
