//! Serves the console's static files, which are embedded from `page/`.

use crate::http::context::HttpContext;
use axum::Router;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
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

/// Lists the files of `page/` by content type, after the document itself.
macro_rules! files {
    ($($kind:literal: $($name:literal)*;)*) => {
        &[
            File { path: "/", kind: "text/html; charset=utf-8", content: include_str!("page/index.html") },
            $($(File {
                path: concat!("/console/page/", $name),
                kind: $kind,
                content: include_str!(concat!("page/", $name)),
            },)*)*
        ]
    };
}

const FILES: &[File] = files! {
    "image/svg+xml": "icon.svg";
    "text/plain; charset=utf-8": "uplot/LICENSE";
    "text/css; charset=utf-8": "console.css" "forms.css" "charts.css" "lineage.css" "queues.css" "uplot/uPlot.min.css";
    "text/javascript; charset=utf-8":
        "main.js" "address.js" "server.js" "elements.js" "text.js" "table.js" "json.js" "dialog.js" "fields.js"
        "charts.js" "uplot/uPlot.iife.min.js" "overview.js" "store.js" "streams.js" "stream_actions.js" "records.js"
        "search.js" "subscriptions.js" "subscription_actions.js" "connectors.js" "queries.js" "sql.js" "statement.js"
        "queue_actions.js" "tables.js" "table_rows.js" "columns.js" "results.js" "status.js" "lineage.js" "layout.js"
        "listing.js" "holds.js" "queues.js" "jobs.js" "findings.js" "storage.js";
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
        // A site that has opened the console loses its handle on the window.
        (HeaderName::from_static("cross-origin-opener-policy"), "same-origin"),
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
    fn every_page_file_and_its_imports_are_served() {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/http/console/page");
        let names = |below: &'static str| {
            let entries = std::fs::read_dir(folder.join(below)).unwrap().map(Result::unwrap);
            let files = entries.filter(|entry| entry.path().is_file());
            files.map(move |entry| format!("{below}{}", entry.file_name().to_str().unwrap()))
        };
        let there: BTreeSet<String> = names("").chain(names("uplot/")).collect();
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
    fn matching_etag_returns_not_modified() {
        let first = answer(&FILES[0], &HeaderMap::new());
        assert_eq!(first.status(), StatusCode::OK);
        let tag = first.headers().get(header::ETAG).unwrap().clone();
        let again = answer(&FILES[0], &HeaderMap::from_iter([(header::IF_NONE_MATCH, tag)]));
        assert_eq!(again.status(), StatusCode::NOT_MODIFIED);
        assert_eq!(again.headers().get(header::CONTENT_SECURITY_POLICY).unwrap(), POLICY);
    }
}
