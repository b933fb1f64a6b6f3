//! Turns the text of a statement into a checked plan: its versions, its names and their columns.

mod describing;
pub(super) mod dialects;
pub(super) mod following;
pub(super) mod plans;
pub(super) mod resolving;
pub(super) mod schemas;
mod source_columns;
pub(super) mod validation;
pub(super) mod view_copies;
