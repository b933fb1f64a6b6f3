//! Turns the text of a statement into a checked plan: its versions, its names and their columns.

mod defaults;
mod describing;
mod dialects;
mod existing;
pub(super) mod following;
pub(super) mod parsed;
mod parsing;
pub(super) mod plans;
pub(super) mod rendering;
pub(super) mod resolving;
pub(super) mod schemas;
pub(super) mod settings;
mod source_columns;
pub(super) mod stalling;
mod state_default;
mod strict_default;
pub(super) mod validation;
pub(super) mod view_copies;
