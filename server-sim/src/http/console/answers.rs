//! Generates `page/answers.d.ts`, against which `tsc` checks the page, from the response types.

use super::listing::Page;
use super::{
    charts, connectors, lineage, log_tail, overview, previews, queries, queues, records, search, store,
    streams, subscriptions, tables,
};
use crate::http::rest::findings;
use std::collections::BTreeMap;
use std::path::Path;
use ts_rs::{Config, TS, TypeVisitor};

const HEADER: &str = "// Types of the JSON responses. `cargo test -p hstream-server --lib console::answers` generates this file.\n";

/// The declarations of the visited types and of the types that they contain, by name.
struct Declarations {
    config: Config,
    texts: BTreeMap<String, String>,
}

impl TypeVisitor for Declarations {
    fn visit<T: TS + 'static + ?Sized>(&mut self) {
        // Numbers, strings and containers need no declaration.
        if T::output_path().is_some() {
            let text = T::docs().unwrap_or_default() + "export " + &formatted(&T::decl(&self.config));
            let earlier = self.texts.insert(T::ident(&self.config), text.clone());
            assert!(
                earlier.is_none_or(|earlier| earlier == text),
                "use `ts(rename)`, the name is taken: {text}"
            );
        }
        T::visit_dependencies(self);
    }
}

/// Formats a declaration as prettier does, with one field per line.
fn formatted(declaration: &str) -> String {
    let Some((head, body)) = declaration.strip_suffix("};").and_then(|rest| rest.split_once('{')) else {
        return declaration.trim_end_matches(';').replace('"', "'") + "\n";
    };
    let lines = body.lines().flat_map(|line| {
        if line.starts_with("/**") || line.starts_with(" *") {
            vec![line]
        } else {
            line.split(',').map(str::trim).filter(|field| !field.is_empty()).collect()
        }
    });
    format!("{head}{{\n  {}\n}}\n", lines.collect::<Vec<_>>().join("\n  "))
}

fn generated() -> String {
    let mut all = Declarations { config: Config::new().with_large_int("number"), texts: BTreeMap::new() };
    all.visit::<charts::Charts>();
    all.visit::<Page<connectors::Row>>();
    all.visit::<connectors::Detail>();
    all.visit::<log_tail::LogTail>();
    all.visit::<overview::Overview>();
    all.visit::<previews::SeekPreview>();
    all.visit::<previews::TrimPreview>();
    all.visit::<Page<queries::Row>>();
    all.visit::<queries::Detail>();
    all.visit::<queues::List>();
    all.visit::<queues::DeadLetterGroup>();
    all.visit::<crate::http::rest::jobs::JobPage>();
    all.visit::<records::Newest>();
    all.visit::<records::Detail>();
    all.visit::<search::Found>();
    all.visit::<store::Store>();
    all.visit::<findings::Findings>();
    all.visit::<findings::StorageUsage>();
    all.visit::<streams::List>();
    all.visit::<streams::Detail>();
    all.visit::<Page<subscriptions::Row>>();
    all.visit::<subscriptions::Detail>();
    all.visit::<tables::Detail>();
    all.visit::<lineage::Lineage>();
    all.texts.into_values().fold(HEADER.to_owned(), |file, text| file + "\n" + &text)
}

#[test]
fn declarations_match_the_response_types() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/http/console/page/answers.d.ts");
    let expected = generated();
    if std::fs::read_to_string(&path).unwrap_or_default() != expected {
        std::fs::write(&path, expected).unwrap();
        panic!("{} was outdated and has been rewritten; commit it", path.display());
    }
}
