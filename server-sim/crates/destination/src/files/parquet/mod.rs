//! Encodes records as Parquet.
//!
//! A record first becomes a row of cells, which is compact and known to fit. Each cell is a 32-bit length
//! followed by that many bytes, or [`layout::NULL`] alone. A batch of rows then becomes a row group.

mod file;
mod history;
mod layout;
mod types;
mod value;

pub use file::ParquetFile;
pub use history::ColumnHistory;
pub use layout::{Added, EXTRA, Layout};
