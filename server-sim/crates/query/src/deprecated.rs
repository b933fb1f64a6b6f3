//! Former names of public items.

#[doc(hidden)]
#[deprecated(note = "renamed to `ViewRead`")]
pub type Ask = crate::ViewRead;

#[doc(hidden)]
#[deprecated(note = "renamed to `QuiesceGate`")]
pub type Standstill = crate::QuiesceGate;

#[doc(hidden)]
#[deprecated(note = "renamed to `QuiesceGuard`")]
pub type Still<'a> = crate::QuiesceGuard<'a>;

#[doc(hidden)]
#[deprecated(note = "renamed to `QueryStats`")]
pub type Figures = crate::QueryStats;

#[doc(hidden)]
#[deprecated(note = "renamed to `DroppedRows`")]
pub type Loss = crate::DroppedRows;

#[doc(hidden)]
#[deprecated(note = "renamed to `TransientQuery`")]
pub type Watch = crate::TransientQuery;

#[doc(hidden)]
#[deprecated(note = "renamed to `test_engine`")]
pub mod numbering {
    pub use crate::test_engine::*;
}
