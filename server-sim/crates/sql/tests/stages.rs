//! Checks that the stages of the crate depend on each other in one direction, and that version numbers stay in their
//! modules.

use hstream_testkit::modules::{order_violations, sources};
use std::collections::BTreeSet;

#[test]
fn no_stage_imports_a_later_one() {
    let violations = order_violations(&sources("src"), &[]);
    assert!(violations.is_empty(), "lib.rs has the order of the stages: {violations:#?}");
}

/// The identifiers with which code could test a version.
const VERSIONS: [&str; 6] =
    ["Dialect", "dialect", "dialect_number", "chose_first_dialect", "needs_first_plan", "second_plan"];

/// Checks that exactly these modules of a crate name a version.
fn assert_versions_only_in(folder: &str, allowed: &[&str]) {
    let naming = sources(folder).into_iter().filter(|source| VERSIONS.iter().any(|name| source.names(name)));
    let modules = BTreeSet::from_iter(naming.map(|source| source.module.join("::")));
    let allowed = BTreeSet::from_iter(allowed.iter().map(ToString::to_string));
    assert_eq!(modules, allowed, "other modules must ask for a field of `Rules`");
}

#[test]
fn the_engine_names_versions_only_to_parse_and_report_them() {
    let own = ["", "binding::dialect_hint", "syntax::server_options"];
    // `sqlparser` has a trait with the name `Dialect`.
    let of_sqlparser = ["syntax::columns", "syntax::hooks"];
    assert_versions_only_in("src", &[&own[..], &of_sqlparser].concat());
}

#[test]
fn the_runtime_names_versions_only_to_declare_and_resolve_them() {
    assert_versions_only_in(
        "../query/src",
        &["default_dialect", "engine", "engine::context", "engine::outline", "engine::rules"],
    );
}

#[test]
fn the_server_names_versions_only_to_store_choose_and_report_them() {
    let store = [
        "query::definitions::capability",
        "query::definitions::definition",
        "query::definitions::inputs",
        "query::definitions::versions",
        "query::definitions::versions::fields",
    ];
    let choose = ["config", "query::planning::dialects", "routing::forwarded_identity"];
    let report = ["http::rest::queries", "operations::query", "statement::catalog"];
    assert_versions_only_in("../../src", &[&store[..], &choose, &report].concat());
}
