//! Serves the console's static files, which are embedded from `page/`.

use crate::http::context::HttpContext;
use axum::Router;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

/// Content security policy: same-origin resources only, no inline code, no framing. Stored user data can
/// never run as script.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; \
                      form-action 'none'; frame-ancestors 'none'";

struct File {
    path: &'static str,
    kind: &'static str,
    content: &'static str,
}

macro_rules! files {
    ($($path:literal $name:literal $kind:literal;)*) => {
        &[$(File { path: $path, kind: $kind, content: include_str!(concat!("page/", $name)) }),*]
    };
}

const FILES: &[File] = files! {
    "/" "index.html" "text/html; charset=utf-8";
    "/console/page/console.css" "console.css" "text/css; charset=utf-8";
    "/console/page/icon.svg" "icon.svg" "image/svg+xml";
    "/console/page/main.js" "main.js" "text/javascript; charset=utf-8";
    "/console/page/address.js" "address.js" "text/javascript; charset=utf-8";
    "/console/page/server.js" "server.js" "text/javascript; charset=utf-8";
    "/console/page/elements.js" "elements.js" "text/javascript; charset=utf-8";
    "/console/page/text.js" "text.js" "text/javascript; charset=utf-8";
    "/console/page/table.js" "table.js" "text/javascript; charset=utf-8";
    "/console/page/overview.js" "overview.js" "text/javascript; charset=utf-8";
    "/console/page/streams.js" "streams.js" "text/javascript; charset=utf-8";
    "/console/page/records.js" "records.js" "text/javascript; charset=utf-8";
    "/console/page/subscriptions.js" "subscriptions.js" "text/javascript; charset=utf-8";
    "/console/page/connectors.js" "connectors.js" "text/javascript; charset=utf-8";
    "/console/page/queries.js" "queries.js" "text/javascript; charset=utf-8";
};

pub(super) fn routes() -> Router<HttpContext> {
    FILES.iter().fold(Router::new(), |router, file| {
        router.route(file.path, get(move |headers: HeaderMap| async move { answer(file, &headers) }))
    })
}

/// Returns the file, or 304 if the browser's copy is current. Browsers revalidate on every load, so they pick
/// up a new server release immediately.
fn answer(file: &File, headers: &HeaderMap) -> Response {
    let mut hasher = DefaultHasher::new();
    file.content.hash(&mut hasher);
    let tag = format!("\"{:x}\"", hasher.finish());
    let is_known = headers.get(header::IF_NONE_MATCH).is_some_and(|known| known.as_bytes() == tag.as_bytes());
    let mut response =
        if is_known { StatusCode::NOT_MODIFIED.into_response() } else { file.content.into_response() };
    let response_headers = response.headers_mut();
    for (name, value) in [
        (header::CONTENT_TYPE, file.kind),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_FRAME_OPTIONS, "DENY"),
        (header::REFERRER_POLICY, "no-referrer"),
        (header::CACHE_CONTROL, "no-cache"),
    ] {
        response_headers.insert(name, HeaderValue::from_static(value));
    }
    if let Ok(tag) = HeaderValue::from_str(&tag) {
        response_headers.insert(header::ETAG, tag);
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;
    use std::path::Path;

    #[test]
    fn every_file_of_the_page_is_served_and_names_only_served_ones() {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/http/console/page");
        let there = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().file_name());
        let there: BTreeSet<String> = there.map(|name| name.into_string().unwrap()).collect();
        let name = |file: &File| match file.path {
            "/" => "index.html".to_owned(),
            path => path.trim_start_matches("/console/page/").to_owned(),
        };
        let served: BTreeSet<String> = FILES.iter().map(name).collect();
        // Files that only the type checker reads are not served.
        let read: BTreeSet<String> =
            there.into_iter().filter(|name| !name.ends_with(".d.ts") && !name.ends_with(".json")).collect();
        assert_eq!(served, read);
        for file in FILES.iter().filter(|file| file.path.ends_with(".js")) {
            for line in
                file.content.lines().filter(|line| line.starts_with("import ") && line.contains(" from '"))
            {
                let from = line.split('\'').nth(1).unwrap();
                let imported = from.strip_prefix("./").unwrap_or_else(|| panic!("{}: {line}", file.path));
                assert!(served.contains(imported), "{} imports {imported}", file.path);
            }
        }
    }

    #[test]
    fn a_browser_that_has_a_file_does_not_get_it_again() {
        let first = answer(&FILES[0], &HeaderMap::new());
        assert_eq!(first.status(), StatusCode::OK);
        let tag = first.headers().get(header::ETAG).unwrap().clone();
        let again = answer(&FILES[0], &HeaderMap::from_iter([(header::IF_NONE_MATCH, tag)]));
        assert_eq!(again.status(), StatusCode::NOT_MODIFIED);
        assert_eq!(again.headers().get(header::CONTENT_SECURITY_POLICY).unwrap(), POLICY);
    }
}
