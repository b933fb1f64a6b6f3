//! Protects the HTTP port against cross-site requests from browsers.
//!
//! Any web page can make a browser send requests, even to loopback ports. The guard therefore rejects
//! cross-origin requests, and requests for a host name that an attacker may control ([`super::hosts`]). Other
//! HTTP clients are not affected.
//!
//! Webhook senders use the host name of a tunnel or proxy, and have no client certificate. Their requests pass as
//! [`Foreign`], and then need a signature.

use super::connection_info::{ConnectionInfo, Transport};
use super::context::HttpContext;
use super::hosts::Hosts;
use super::probes;
use super::problem::Problem;
use axum::extract::{MatchedPath, Request, State};
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE, HOST, HeaderName, ORIGIN, X_CONTENT_TYPE_OPTIONS};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};

/// The host that the client requested from a reverse proxy. The proxy may send a different `Host`.
const FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
/// Fetch metadata: the origin and purpose of a request. Browsers send these headers over TLS and on loopback,
/// and pages cannot forge them.
const FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");
const FETCH_DEST: HeaderName = HeaderName::from_static("sec-fetch-dest");
const RESOURCE_POLICY: HeaderName = HeaderName::from_static("cross-origin-resource-policy");

/// Paths that other sites may link to: the console, and what Prometheus links in its target list. Other paths
/// may have side effects.
const LINKABLE_PATHS: [&str; 3] = ["/", "/metrics", "/openapi.json"];
/// The route of webhooks, without and with a trailing slash.
pub(super) const WEBHOOK_ROUTES: [&str; 2] = ["/v1/webhooks/{connector}", "/v1/webhooks/{connector}/"];
/// Maximum characters of a host name in an error message.
const MAX_SHOWN_HOST_CHARS: usize = 80;

/// Marks a webhook request that the guard would reject on any other route.
#[derive(Debug, Clone, Copy)]
pub(super) struct Foreign;

/// Middleware that rejects cross-site requests, and requests without the TLS or the certificate that the port requires.
pub(super) async fn request(
    State(context): State<HttpContext>,
    mut request: Request,
    next: Next,
) -> Response {
    if let Err(problem) = check(&request, &context.hosts) {
        if !may_be_signed(&request) {
            return problem.into_response();
        }
        request.extensions_mut().insert(Foreign);
    }
    next.run(request).await
}

/// Returns whether a request goes to a webhook, over TLS if the port requires it.
fn may_be_signed(request: &Request) -> bool {
    let extensions = request.extensions();
    (request.method() == Method::POST || is_challenge(request))
        && extensions.get::<MatchedPath>().is_some_and(|route| WEBHOOK_ROUTES.contains(&route.as_str()))
        && extensions.get::<ConnectionInfo>().is_some_and(|arrival| arrival.transport != Transport::LacksTls)
}

/// Returns whether a request has the form in which Meta verifies a webhook. Its token takes the place of a signature.
pub(super) fn is_challenge(request: &Request) -> bool {
    request.method() == Method::GET
        && request.uri().query().is_some_and(|query| query.contains("hub.challenge="))
}

/// Adds headers that disable caching, MIME sniffing and cross-origin embedding.
pub(super) async fn answer(mut response: Response) -> Response {
    let headers = response.headers_mut();
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(RESOURCE_POLICY, HeaderValue::from_static("same-origin"));
    // The console's static files set their own policy. All other responses may contain user data.
    headers.entry(CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
    response
}

fn check(request: &Request, hosts: &Hosts) -> Result<(), Problem> {
    // Probes reveal nothing sensitive, and load balancers request them under any host name.
    if probes::PATHS.contains(&request.uri().path()) {
        return Ok(());
    }
    let arrival = request.extensions().get::<ConnectionInfo>().copied().unwrap_or_default();
    if arrival.transport == Transport::LacksTls {
        return Err(Problem::new(StatusCode::BAD_REQUEST, "this port requires TLS: use https://"));
    }
    if arrival.transport == Transport::LacksCertificate {
        return Err(Problem::new(
            StatusCode::FORBIDDEN,
            "this port requires a client certificate, except for signed webhooks",
        ));
    }
    let headers = request.headers();
    // HTTP/2 has the host in the URI. Requests without a host are not from browsers.
    let in_address = request.uri().authority().map(Authority::as_str);
    let asked: Vec<&str> = in_address.into_iter().chain(listed(headers, HOST)).collect();
    let forwarded: Vec<&str> = listed(headers, FORWARDED_HOST).collect();
    if arrival.transport == Transport::Plain {
        let wrong = asked.iter().find(|host| !hosts.allows(name(host), arrival.is_local));
        // A proxy is reachable from other machines, even if this port is on loopback.
        let wrong = wrong.or_else(|| forwarded.iter().find(|host| !hosts.allows(name(host), false)));
        if let Some(host) = wrong {
            return Err(unknown_host(name(host)));
        }
    }
    let site = headers.get(FETCH_SITE).map(HeaderValue::as_bytes);
    if matches!(site, Some(b"cross-site" | b"same-site")) && !is_link(request) {
        return Err(cross_origin());
    }
    let Some(origin) = headers.get(ORIGIN) else { return Ok(()) };
    // `Sec-Fetch-Site: same-origin` is reliable behind any proxy.
    if site != Some(b"same-origin") {
        let origin = origin.to_str().ok().and_then(|origin| origin.parse::<Uri>().ok());
        let origin = origin.and_then(|origin| origin.into_parts().authority).ok_or_else(cross_origin)?;
        let is_asked = asked.iter().chain(&forwarded).any(|host| host.eq_ignore_ascii_case(origin.as_str()));
        // A page on another port may belong to another program. Origins on the default port omit the port.
        let is_listed = origin.port().is_none() && hosts.are_given(origin.host());
        if !is_asked && !is_listed {
            return Err(cross_origin());
        }
    }
    let may_have_body = [Method::POST, Method::PUT, Method::PATCH].contains(request.method());
    if may_have_body && !needs_preflight(headers) {
        let text = "requests from web pages need `content-type: application/json`";
        return Err(Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, text));
    }
    Ok(())
}

/// Returns all values of a header, which may be repeated and comma-separated.
fn listed(headers: &HeaderMap, name: HeaderName) -> impl Iterator<Item = &str> {
    let texts = headers.get_all(name).into_iter().filter_map(|value| value.to_str().ok());
    texts.flat_map(|text| text.split(',')).map(str::trim).filter(|text| !text.is_empty())
}

/// Strips the port from a host.
fn name(host: &str) -> &str {
    match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    }
}

/// Returns whether the request is a navigation to a linkable path.
fn is_link(request: &Request) -> bool {
    let is_document = request.headers().get(FETCH_DEST).is_some_and(|kind| kind == "document");
    is_document && request.method() == Method::GET && LINKABLE_PATHS.contains(&request.uri().path())
}

/// Returns whether the content type makes browsers send a CORS preflight, which this port never approves. The
/// three form types and bodies without a type need no preflight.
fn needs_preflight(headers: &HeaderMap) -> bool {
    let kind = headers.get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok()).unwrap_or_default();
    let kind = kind.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
    kind.starts_with("application/") && kind != "application/x-www-form-urlencoded"
}

fn unknown_host(host: &str) -> Problem {
    let host: String = host.chars().take(MAX_SHOWN_HOST_CHARS).collect();
    let text = format!(
        "{host:?} is not known as a name of this server: start it with `--http-host {host}`, or use its IP address. Any name works \
         where a token or TLS is needed"
    );
    Problem::new(StatusCode::FORBIDDEN, &text)
}

fn cross_origin() -> Problem {
    let text = "cross-origin requests are not allowed. If this server is reached by another name, \
                start it with `--http-host NAME`";
    Problem::new(StatusCode::FORBIDDEN, text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::listener::{Address, Advertised};
    use crate::node_state::config::NodeConfig;
    use axum::body::Body;

    const JSON: (&str, &str) = ("content-type", "application/json");
    const LISTED: &str = "console.example.com";

    /// Returns the status of the rejection, or 0 if the request passes.
    fn refusal(arrival: ConnectionInfo, method: &str, path: &str, headers: &[(&str, &str)]) -> u16 {
        let main = Address { host: "127.0.0.1".to_owned(), port: 6570 };
        let config = NodeConfig { http_hosts: vec![LISTED.to_owned()], ..NodeConfig::default() };
        let hosts = Hosts::new(&config, &Advertised { main, extra: Vec::new() });
        let mut request = Request::builder().method(method).uri(path);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let mut request = request.body(Body::empty()).unwrap();
        request.extensions_mut().insert(arrival);
        check(&request, &hosts).err().map_or(0, |problem| problem.status.as_u16())
    }

    fn open() -> ConnectionInfo {
        ConnectionInfo::default()
    }

    fn local() -> ConnectionInfo {
        ConnectionInfo { is_local: true, ..open() }
    }

    #[test]
    fn untrusted_hosts_are_refused_except_over_tls() {
        for (host, refused) in [
            ("127.0.0.1:6572", 0),
            ("localhost:6572", 0),
            ("[::1]:6572", 0),
            ("[::1]", 0),
            (LISTED, 0),
            ("evil.example:6572", 403),
            ("127.0.0.1, evil.example", 403),
            // Only non-browser clients omit it.
            ("", 0),
        ] {
            for arrival in [open(), local()] {
                assert_eq!(refusal(arrival, "GET", "/v1/streams", &[("host", host)]), refused, "{host:?}");
            }
            let tls = ConnectionInfo { transport: Transport::Tls, ..open() };
            assert_eq!(refusal(tls, "GET", "/v1/streams", &[("host", host)]), 0, "{host:?}");
        }
        assert_eq!(refusal(open(), "GET", "http://evil.example/v1/streams", &[]), 403, "as HTTP/2 has it");
        assert_eq!(refusal(open(), "GET", "/", &[("host", "other-node:6572")]), 0);
        assert_eq!(refusal(local(), "GET", "/", &[("host", "other-node:6572")]), 403);
    }

    #[test]
    fn forwarded_host_is_checked_in_addition_to_the_host() {
        let behind = |host| [("host", "127.0.0.1:6572"), ("x-forwarded-host", host)];
        assert_eq!(refusal(local(), "GET", "/", &behind(LISTED)), 0);
        assert_eq!(
            refusal(local(), "GET", "/", &behind("console.lan")),
            0,
            "the proxy is not only for this machine"
        );
        assert_eq!(refusal(local(), "GET", "/", &behind("evil.example")), 403);
        assert_eq!(refusal(local(), "GET", "/", &behind("console.example.com, evil.example")), 403);
        // A page can add this header to a same-origin request.
        let forged = [("host", "evil.example"), ("x-forwarded-host", "localhost")];
        assert_eq!(refusal(open(), "GET", "/", &forged), 403);
    }

    #[test]
    fn cross_origin_writes_are_refused() {
        let listed = format!("https://{LISTED}");
        let to_node = ("host", "10.0.0.1:6572");
        for (origin, refused) in [
            ("http://10.0.0.1:6572", 0),
            ("https://10.0.0.1:6572", 0),
            (&*listed, 0),
            ("https://console.example.com:8443", 403),
            ("http://10.0.0.1", 403),
            ("http://10.0.0.1:8080", 403),
            ("http://localhost", 403),
            ("http://evil.example:6572", 403),
            ("null", 403),
            ("", 403),
        ] {
            let headers = [to_node, ("origin", origin), JSON];
            assert_eq!(refusal(open(), "POST", "/v1/streams", &headers), refused, "{origin:?}");
        }
        let behind =
            [to_node, ("x-forwarded-host", "console.lan:8080"), ("origin", "http://console.lan:8080"), JSON];
        assert_eq!(refusal(open(), "POST", "/v1/streams", &behind), 0);
        // The proxy adds no header, but the browser does.
        let from_here = [to_node, ("origin", "https://any.example"), ("sec-fetch-site", "same-origin"), JSON];
        assert_eq!(refusal(open(), "POST", "/v1/streams", &from_here), 0);
    }

    #[test]
    fn browser_requests_with_form_content_types_are_refused() {
        let from_here = [("host", "localhost:6572"), ("origin", "http://localhost:6572")];
        for (kind, refused) in [
            ("application/json", 0),
            ("Application/JSON; charset=utf-8", 0),
            ("application/x-ndjson", 0),
            ("text/plain", 415),
            ("text/plain; application/json", 415),
            ("application/x-www-form-urlencoded", 415),
            ("multipart/form-data; boundary=x", 415),
            ("", 415),
        ] {
            let headers = [from_here[0], from_here[1], ("content-type", kind)];
            assert_eq!(refusal(open(), "POST", "/v1/streams", &headers), refused, "{kind:?}");
            // Programs such as curl send no origin, and label JSON as form data.
            let headers = [from_here[0], ("content-type", kind)];
            assert_eq!(refusal(open(), "POST", "/v1/streams", &headers), 0, "{kind:?}");
        }
        assert_eq!(refusal(open(), "DELETE", "/v1/streams/s", &from_here), 0, "it has no body");
    }

    #[test]
    fn cross_site_requests_are_allowed_only_as_navigation_to_read_only_pages() {
        let from =
            |site, kind| [("host", "localhost:6572"), ("sec-fetch-site", site), ("sec-fetch-dest", kind)];
        for (site, kind, path, refused) in [
            ("cross-site", "document", "/", 0),
            ("cross-site", "document", "/metrics", 0),
            ("cross-site", "iframe", "/", 403),
            ("cross-site", "image", "/metrics", 403),
            ("cross-site", "document", "/v1/connector-specs/source/faker", 403),
            ("same-site", "empty", "/v1/streams", 403),
            ("same-origin", "empty", "/v1/streams", 0),
            ("none", "document", "/v1/streams", 0),
        ] {
            assert_eq!(refusal(open(), "GET", path, &from(site, kind)), refused, "{site} {kind} {path}");
        }
        assert_eq!(refusal(open(), "POST", "/", &from("cross-site", "document")), 403);
    }

    #[test]
    fn only_probes_are_answered_in_plain_text_on_a_tls_port() {
        let plain = ConnectionInfo { transport: Transport::LacksTls, ..open() };
        let odd =
            [("host", "evil.example"), ("origin", "http://evil.example:1"), ("sec-fetch-site", "cross-site")];
        for path in probes::PATHS {
            assert_eq!(
                (refusal(plain, "GET", path, &[]), refusal(local(), "GET", path, &odd)),
                (0, 0),
                "{path}"
            );
        }
        assert_eq!(refusal(plain, "GET", "/metrics", &[]), 400);
    }
}
