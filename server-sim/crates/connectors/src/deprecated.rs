//! Former names of public items.

#[doc(hidden)]
#[deprecated(note = "renamed to `ConnectorInfo`")]
pub type Shown = crate::manager::ConnectorInfo;

#[doc(hidden)]
#[deprecated(note = "renamed to `ConnectorCounters`")]
pub type Counted = crate::manager::ConnectorCounters;

#[doc(hidden)]
#[deprecated(note = "renamed to `units`")]
pub mod measure {
    pub use crate::units::*;
}

#[doc(hidden)]
#[deprecated(note = "renamed to `error_stream`")]
pub mod notes {
    pub use crate::error_stream::*;
}
