//! Functions that choose between their arguments.

use super::arguments::{ANY, BOOLEAN};
use crate::expressions::function_entry::{Expansion, Function, Outcome};
use crate::values::Value;
use std::cmp::Ordering;

pub(super) static FUNCTIONS: &[Function] = &[
    Function::expanding("COALESCE", &[ANY], Expansion::Coalesce)
        .variadic()
        .doc(
            "value, …",
            "The first argument that is not NULL. Without declared columns, an argument that fails counts as NULL, unless it is the last.",
        )
        .example("COALESCE(NULL, 2, 3)", "2"),
    Function::new("GREATEST", &[ANY], ANY, |of| extreme(of, Ordering::Greater))
        .variadic()
        .accepting_null()
        .doc("value, …", "The largest argument, ignoring NULLs.")
        .example("GREATEST(1, NULL, 2.5)", "2.5"),
    Function::expanding("IF", &[BOOLEAN, ANY, ANY], Expansion::If)
        .alias(&["IIF", "IFF"])
        .doc("condition, a, b", "Returns `a` if the condition is TRUE, and `b` otherwise.")
        .example("IF(1 > 2, 'yes', 'no')", r#""no""#),
    Function::expanding("IFNULL", &[ANY, ANY], Expansion::Coalesce)
        .alias(&["NVL"])
        .doc("a, b", "`COALESCE` of two arguments.")
        .example("IFNULL(NULL, 0)", "0"),
    Function::new("LEAST", &[ANY], ANY, |of| extreme(of, Ordering::Less))
        .variadic()
        .accepting_null()
        .doc("value, …", "The smallest argument, ignoring NULLs.")
        .example("LEAST('b', 'a')", r#""a""#),
    Function::new("NULLIF", &[ANY, ANY], ANY, |of| match of {
        [value, other] if !value.is_null() && !other.is_null() && value.is(other)? => Ok(Value::Null),
        _ => Ok(of[0].clone()),
    })
    .accepting_null()
    .doc("a, b", "Returns NULL if `a` equals `b`, and `a` otherwise.")
    .example("NULLIF(0, 0)", "null"),
    Function::expanding("TRY", &[ANY], Expansion::Try)
        .doc("value", "Returns NULL if the expression fails, without counting the row as failed.")
        .example("TRY(SQRT(-1))", "null"),
];

fn extreme<'a>(of: &[Value<'a>], wanted: Ordering) -> Outcome<'a> {
    let mut best = &Value::Null;
    for value in of.iter().filter(|value| !value.is_null()) {
        if best.is_null() || value.order(best)? == wanted {
            best = value;
        }
    }
    Ok(best.clone())
}
