//! Checks that the modules of the server depend on each other in one direction.

use hstream_testkit::modules::{Source, order_violations, sources};
use std::sync::LazyLock;

static SOURCES: LazyLock<Vec<Source>> = LazyLock::new(|| sources("src"));

#[test]
fn no_module_uses_a_later_one() {
    let violations = order_violations(&SOURCES, &[]);
    assert!(violations.is_empty(), "lib.rs has the order of the modules: {violations:#?}");
}

#[test]
fn no_group_of_query_modules_uses_a_later_one() {
    let violations = order_violations(&SOURCES, &["query"]);
    assert!(violations.is_empty(), "query/mod.rs has the order of the groups: {violations:#?}");
}

#[test]
fn statements_operations_and_queries_use_no_transport_library() {
    for folder in ["src/statement", "src/operations", "src/query"] {
        let files = Vec::from_iter(SOURCES.iter().filter(|source| source.file.starts_with(folder)));
        assert!(!files.is_empty(), "{folder} does not exist");
        for source in files {
            let library = ["tonic", "axum", "hyper"].into_iter().find(|library| source.names(library));
            assert_eq!(library, None, "{}", source.file.display());
        }
    }
}
