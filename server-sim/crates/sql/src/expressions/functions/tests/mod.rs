//! Tests of the scalar functions and operators.

mod properties;
mod reference;
mod released;
mod standard;

use crate::binding::constant;

/// Evaluates an expression with and without compiling it first, and returns its value as JSON.
fn value(text: &str) -> String {
    let expression = constant(text).unwrap_or_else(|error| panic!("{text}: {error}"));
    let [plain, folded] = [expression.clone(), expression.folded()].map(|expression| {
        expression.evaluate(&[]).map_or_else(|error| format!("error: {error}"), |value| value.to_json())
    });
    assert_eq!(plain, folded, "{text}");
    plain
}
