//! Aggregate functions and their per-group state.
//!
//! Most aggregates ignore NULLs. Without any other value, the counts are 0 and the others are NULL. Whole numbers are
//! INTEGERs whether they arrive as `7` or `7.0`, so a result does not depend on how rows are divided into steps.
//!
//! An aggregate is an [`Accumulator`](accumulator::Accumulator). If its state is bounded, `column` stores the state
//! whole. Otherwise `paged` stores a log of its input rows, and rebuilds the state from that log.

mod accumulator;
mod binding;
mod bits;
mod collect;
mod column;
mod declared_types;
mod distinct;
pub(crate) mod exact_codec;
mod extremes;
mod first_last;
mod float_sum;
mod function;
mod hyperloglog;
mod min_max;
mod mode;
mod moments;
mod numbers;
mod occurrences;
mod page_log;
mod paged;
mod percentile;
mod quantile_sketch;
mod ranking;
mod reference;
mod reversible_sum;
mod sorted_list;
mod wide_sum;

pub(crate) use binding::{Call, bind};
pub(crate) use column::Column;
pub(crate) use function::{Function, Retraction};
pub(crate) use reference::{REFERENCE, names};

#[cfg(test)]
mod tests;
