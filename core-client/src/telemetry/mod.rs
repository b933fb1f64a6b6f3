//! OpenTelemetry spans for appends and handlers, by the messaging conventions.
//!
//! Without the feature `opentelemetry`, `disabled` has the same interface, and does nothing.

#[cfg(not(feature = "opentelemetry"))]
mod disabled;
mod origin;
#[cfg(feature = "opentelemetry")]
mod process;
#[cfg(feature = "opentelemetry")]
mod propagation;
#[cfg(feature = "opentelemetry")]
mod send;
#[cfg(feature = "opentelemetry")]
mod tracer;

#[cfg(not(feature = "opentelemetry"))]
pub(crate) use disabled::{SendSpan, Tracing};
pub(crate) use origin::Origin;
#[cfg(feature = "opentelemetry")]
pub(crate) use {send::SendSpan, tracer::Tracing};
