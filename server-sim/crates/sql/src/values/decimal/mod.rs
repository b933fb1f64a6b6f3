//! Decimals, and the arithmetic on them. Decision 0069 has the reasons for its rules.

mod arithmetic;
#[cfg(test)]
mod tests;
mod unrounded;

pub(crate) use arithmetic::DecimalArithmetic;
pub(crate) use hstreamdb_proto::sql_value::decimal::*;
pub(crate) use unrounded::Unrounded;
