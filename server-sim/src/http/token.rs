//! Token authentication of HTTP requests.

use super::caller::Caller;
use super::connection_info::ConnectionInfo;
use super::context::HttpContext;
use super::problem::Problem;
use crate::auth::{Principal, Tokens, credentials};
use axum::extract::{Request, State};
use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderValue, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};

/// Middleware that rejects requests without a valid token, and stores the token for the request's gRPC calls.
pub(super) async fn check(State(context): State<HttpContext>, mut request: Request, next: Next) -> Response {
    let header = request.headers().get(AUTHORIZATION).and_then(|header| header.to_str().ok());
    let from = request.extensions().get::<ConnectionInfo>().and_then(|arrival| arrival.from);
    let Some((token, principal)) = accepted(&context.tokens, header) else {
        match from {
            Some(from) => context.tokens.note_refused(from),
            None => context.tokens.note_refused("an unknown address"),
        }
        let text = "send the header `authorization: Bearer <token>` with a valid token; browsers take any user name and the token \
                    as the password";
        return Problem::new(StatusCode::UNAUTHORIZED, text).into_response();
    };
    let token = token.and_then(|token| HeaderValue::from_str(&format!("Basic {token}")).ok());
    request.extensions_mut().insert(Caller { token, principal: principal.with_address(from) });
    next.run(request).await
}

/// Returns the accepted token of a header and its principal. gRPC clients send `Basic <token>`, many HTTP
/// tools can only send `Bearer <token>`, and browsers send Basic credentials with the token as the password.
fn accepted(tokens: &Tokens, header: Option<&str>) -> Option<(Option<String>, Principal)> {
    let (kind, token) = header.and_then(|header| header.split_once(' ')).unwrap_or_default();
    let kind = kind.to_ascii_lowercase();
    let token = token.trim();
    if !["basic", "bearer"].contains(&kind.as_str()) {
        return Some((None, tokens.accept(None)?));
    }
    if let Some(principal) = tokens.accept(Some(token)) {
        return Some((Some(token.to_owned()), principal));
    }
    let credentials = credentials(token).filter(|_| kind == "basic")?;
    // The token may also be the whole `user:password`.
    let (_, password) = credentials.split_once(':')?;
    let found = [credentials.as_str(), password]
        .into_iter()
        .find_map(|token| Some((token, tokens.accept(Some(token))?)));
    found.map(|(token, principal)| (Some(token.to_owned()), principal))
}

#[cfg(test)]
mod tests {
    use super::*;
    use base64::Engine as _;
    use base64::prelude::BASE64_STANDARD;

    #[test]
    fn token_is_accepted_in_bearer_and_basic_forms() {
        // The header that a browser sends for the user "me" and the password "s3cret".
        let typed = BASE64_STANDARD.encode("me:s3cret");
        let both = BASE64_STANDARD.encode("ops:both");
        let tokens =
            Tokens::new(["s3cret".to_owned(), BASE64_STANDARD.encode("app:other"), "ops:both".to_owned()]);
        let whole = BASE64_STANDARD.encode("app:other");
        for (header, token) in [
            ("Bearer s3cret", Some("s3cret")),
            ("basic s3cret", Some("s3cret")),
            (&format!("Basic {typed}"), Some("s3cret")),
            (&format!("Basic {whole}"), Some(&whole)),
            (&format!("Basic {both}"), Some("ops:both")),
            (&format!("Bearer {typed}"), None),
            ("Digest s3cret", None),
            ("s3cret", None),
            (&format!("Basic {}", BASE64_STANDARD.encode("s3cret:me")), None),
        ] {
            let found = accepted(&tokens, Some(header)).map(|(token, _)| token);
            assert_eq!(found, token.map(|token| Some(token.to_owned())), "{header}");
        }
        assert_eq!(accepted(&tokens, None), None);
        assert_eq!(accepted(&Tokens::default(), None), Some((None, Principal::anonymous())));
    }
}
