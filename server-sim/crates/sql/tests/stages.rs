//! Checks that the stages of the crate depend on each other in one direction.

use hstream_testkit::modules::{order_violations, sources};

#[test]
fn no_stage_imports_a_later_one() {
    let violations = order_violations(&sources("src"), &[]);
    assert!(violations.is_empty(), "lib.rs has the order of the stages: {violations:#?}");
}
