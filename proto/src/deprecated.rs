//! Former names of renamed items.

#[doc(hidden)]
#[deprecated(note = "renamed to `parse`")]
pub mod written {
    pub use crate::parse::*;

    #[deprecated(note = "renamed to `parse::duration`")]
    pub mod span {
        pub use crate::parse::duration::*;
    }
}
