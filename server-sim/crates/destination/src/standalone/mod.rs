//! Formats that the program has only when it runs without `--type`, as a standalone Airbyte destination.
//!
//! They are frozen: they keep existing configurations, files and tables working, and get no new features. `files` is
//! the current JSON Lines writer.

pub mod json_lines;
pub mod label;
