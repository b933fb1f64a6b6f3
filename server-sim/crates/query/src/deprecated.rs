//! Former names of public items.

#[doc(hidden)]
#[deprecated(note = "renamed to `ViewRead`")]
pub type Ask = crate::view_reads::ViewRead;

#[doc(hidden)]
#[deprecated(note = "renamed to `QuiesceGate`")]
pub type Standstill = crate::quiesce::QuiesceGate;

#[doc(hidden)]
#[deprecated(note = "renamed to `QuiesceGuard`")]
pub type Still<'a> = crate::quiesce::QuiesceGuard<'a>;

#[doc(hidden)]
#[deprecated(note = "renamed to `QueryStats`")]
pub type Figures = crate::status::QueryStats;

#[doc(hidden)]
#[deprecated(note = "renamed to `DroppedRows`")]
pub type Loss = crate::status::DroppedRows;

#[doc(hidden)]
#[deprecated(note = "renamed to `TransientQuery`")]
pub type Watch = crate::transient::TransientQuery;

#[doc(hidden)]
#[deprecated(note = "renamed to `test_engine`")]
pub mod numbering {
    pub use crate::test_engine::*;
}
