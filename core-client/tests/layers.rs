//! Checks that the modules of the client depend on each other in one direction.

use hstream_testkit::modules::{order_violations, sources};

#[test]
fn no_module_uses_a_later_one() {
    let violations = order_violations(&sources("src"), &[]);
    assert!(violations.is_empty(), "lib.rs has the order of the modules: {violations:#?}");
}
