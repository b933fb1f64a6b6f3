//! Reads that store nothing: views, scans and transient queries, with their warnings.

mod export_health;
pub(super) mod held_views;
pub(super) mod page;
pub(super) mod pins;
mod rebuilding;
pub(super) mod sampled_warnings;
pub(super) mod scan;
pub(super) mod scan_memory;
pub(super) mod scan_views;
pub(super) mod shared_sources;
mod stack_warnings;
pub(super) mod tables;
pub(super) mod transient;
mod transient_hold;
pub(super) mod views;
pub(crate) mod warnings;
