//! Trigonometric and hyperbolic functions.

use super::arguments::{FLOAT, NUMBER, number};
use super::numbers::float;
use crate::expressions::function_entry::Function;
use crate::values::Value;

pub(super) static FUNCTIONS: &[Function] = &[
    Function::new("SIN", &[NUMBER], FLOAT, |of| float(of, f64::sin))
        .doc("x", "Sine of an angle in radians.")
        .example("SIN(0)", "0"),
    Function::new("COS", &[NUMBER], FLOAT, |of| float(of, f64::cos))
        .doc("x", "Cosine of an angle in radians.")
        .example("COS(0)", "1"),
    Function::new("TAN", &[NUMBER], FLOAT, |of| float(of, f64::tan))
        .doc("x", "Tangent of an angle in radians.")
        .example("TAN(0)", "0"),
    Function::new("COT", &[NUMBER], FLOAT, |of| float(of, |x| x.tan().recip()))
        .doc("x", "Cotangent of an angle in radians.")
        .example("ROUND(COT(1), 3)", "0.642"),
    Function::new("ASIN", &[NUMBER], FLOAT, |of| float(of, f64::asin))
        .doc("x", "Inverse sine in radians, for `x` from -1 to 1.")
        .example("ASIN(0)", "0"),
    Function::new("ACOS", &[NUMBER], FLOAT, |of| float(of, f64::acos))
        .doc("x", "Inverse cosine in radians, for `x` from -1 to 1.")
        .example("ACOS(1)", "0"),
    Function::new("ATAN", &[NUMBER], FLOAT, |of| float(of, f64::atan))
        .doc("x", "Inverse tangent in radians.")
        .example("ATAN(0)", "0"),
    Function::new("ATAN2", &[NUMBER, NUMBER], FLOAT, |of| {
        let x = number(&of[1])?;
        float(of, |y| y.atan2(x))
    })
    .doc("y, x", "The angle of the point (`x`, `y`) in radians.")
    .example("ATAN2(0, -1)", "3.141592653589793"),
    Function::new("SINH", &[NUMBER], FLOAT, |of| float(of, f64::sinh))
        .doc("x", "Hyperbolic sine.")
        .example("SINH(0)", "0"),
    Function::new("COSH", &[NUMBER], FLOAT, |of| float(of, f64::cosh))
        .doc("x", "Hyperbolic cosine.")
        .example("COSH(0)", "1"),
    Function::new("TANH", &[NUMBER], FLOAT, |of| float(of, f64::tanh))
        .doc("x", "Hyperbolic tangent.")
        .example("TANH(0)", "0"),
    Function::new("ASINH", &[NUMBER], FLOAT, |of| float(of, f64::asinh))
        .doc("x", "Inverse hyperbolic sine.")
        .example("ASINH(0)", "0"),
    Function::new("ACOSH", &[NUMBER], FLOAT, |of| float(of, f64::acosh))
        .doc("x", "Inverse hyperbolic cosine, for `x` of at least 1.")
        .example("ACOSH(1)", "0"),
    Function::new("ATANH", &[NUMBER], FLOAT, |of| float(of, f64::atanh))
        .doc("x", "Inverse hyperbolic tangent, for `x` strictly between -1 and 1.")
        .example("ATANH(0)", "0"),
    Function::new("DEGREES", &[NUMBER], FLOAT, |of| float(of, f64::to_degrees))
        .doc("x", "Converts radians to degrees.")
        .example("DEGREES(PI())", "180"),
    Function::new("RADIANS", &[NUMBER], FLOAT, |of| float(of, f64::to_radians))
        .doc("x", "Converts degrees to radians.")
        .example("RADIANS(180)", "3.141592653589793"),
    Function::new("PI", &[], FLOAT, |_| Ok(Value::Float(std::f64::consts::PI)))
        .doc("", "The number π.")
        .example("PI()", "3.141592653589793"),
];
