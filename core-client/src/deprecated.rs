//! Former names of renamed items.

use crate::{cancel_safe, record};

#[doc(hidden)]
#[deprecated(note = "renamed to `CancelSafe`")]
pub type Handout<S> = cancel_safe::CancelSafe<S>;

#[doc(hidden)]
#[deprecated(note = "renamed to `PendingDelivery`")]
pub type Handed = cancel_safe::PendingDelivery;

#[doc(hidden)]
#[deprecated(note = "renamed to `RecordLocation`")]
pub type RecordPlace = record::RecordLocation;
